#include "broker/commands/link_copy_back.h"

#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/client/producer.h"
#include "broker/commands/link_copy_back_internal.h"
#include "broker/commands/link_records.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"

#define PROGRESS_MS 5000
#define PAUSE_MS    100 /* the throttle sleeps at most this long at a time */

const struct cli_flag link_copy_back_flags[] = {
    {"--to", "HOST:PORT", .help = "brokers of the old cluster, separated by commas"},
    {"--to-config", "FILE",
     .help = "a Kafka client's file with the old cluster's TLS and SASL keys"},
    {"--surplus", "WHAT",
     "whether groups read or skip the records that the old cluster has beyond the cut",
     .choices = "read skip"},
    {"--throttle", "RATE", .help = "bytes of records to copy in a second, such as 10MiB"},
    {"--compression", "CODEC", "compress the batches (default: lz4)",
     .choices = "none gzip snappy lz4 zstd"},
    {0},
};

/* How far one partition has come. */
struct cursor {
    struct copy_back_offset **offsets; /* that are not translated yet, in rising order */
    int32_t offset_count;
    /* A group that has read all acknowledged records goes on here in the old cluster. */
    int64_t next;
    bool is_interleaved; /* another producer has written at `next`, so that stays */
};

struct copy {
    struct copy_back *x;
    int64_t throttle, began_ms, reported_ms;
    int64_t bytes, offsets_done, offsets_total;
    int codec;
    struct record_header *headers; /* of one record */
    size_t header_capacity;
    /* Of the topic that is being copied. */
    const struct copy_back_topic *topic;
    struct producer *producer;
    struct cursor *cursors;
    int32_t partition;
};

/* ---- translating offsets ---- */

static int compare_offsets(const void *a, const void *b)
{
    const struct copy_back_offset *x = *(struct copy_back_offset *const *)a;
    const struct copy_back_offset *y = *(struct copy_back_offset *const *)b;

    return x->partition != y->partition ? x->partition - y->partition
                                        : (x->here > y->here) - (x->here < y->here);
}

static struct cursor *make_cursors(struct admin *a, const struct copy_back_topic *t)
{
    struct cursor *cursors = admin_alloc(a, (size_t)t->log.topic.partition_count, sizeof *cursors);
    size_t count = 0;

    for (const struct copy_back_offset *o = t->offsets; o != NULL; o = o->next)
        count++;

    struct copy_back_offset **sorted = admin_alloc(a, count + 1, sizeof(struct copy_back_offset *));

    count = 0;
    for (struct copy_back_offset *o = t->offsets; o != NULL; o = o->next) {
        sorted[count++] = o;
        cursors[o->partition].offset_count++;
    }
    qsort(sorted, count, sizeof(struct copy_back_offset *), compare_offsets);
    for (int32_t p = 0; p < t->log.topic.partition_count; p++) {
        cursors[p].next = t->ends_there[p];
        cursors[p].offsets = sorted;
        sorted += cursors[p].offset_count;
    }
    return cursors;
}

/* Translates the offsets up to `limit`. No group skips a record, unless --surplus skip allows it.
 */
static void translate_up_to(struct copy *c, int32_t partition, int64_t limit)
{
    struct cursor *cursor = &c->cursors[partition];
    int64_t cut = c->topic->log.topic.partitions.v[partition].cut;
    int64_t end = c->topic->ends_there[partition];

    for (; cursor->offset_count > 0 && cursor->offsets[0]->here <= limit; cursor->offset_count--) {
        struct copy_back_offset *o = *cursor->offsets++;
        int64_t unread = MAX(o->there, c->topic->agreed_ends[partition]);

        o->translated = o->here < cut ? o->here : cursor->next;
        if (!c->x->skips_surplus && unread < end)
            o->translated = MIN(o->translated, unread);
    }
}

static void on_stored(void *ctx, int32_t partition, int64_t offset_here, int64_t offset_there)
{
    struct copy *c = ctx;
    struct cursor *cursor = &c->cursors[partition];

    translate_up_to(c, partition, offset_here);
    if (offset_there > cursor->next && !c->x->skips_surplus && !cursor->is_interleaved) {
        admin_warn(c->x->here,
                   "another producer has written to %.*s-%d in the old cluster, so groups go on at "
                   "offset %lld at most, and repeat the records after it",
                   STR_ARG(c->topic->name), partition, (long long)cursor->next);
        cursor->is_interleaved = true;
    }
    if (!cursor->is_interleaved) /* an unknown offset is -1, and at least `next` */
        cursor->next = MAX(cursor->next, offset_there) + 1;
}

/* Commits the offsets of one group from `o` on, and returns those of the next group. */
static const struct copy_back_offset *commit_group(struct copy *c, const struct copy_back_offset *o)
{
    struct admin *there = c->x->there;
    struct partition_list list = {0};
    struct str id = o->group_id;
    json_t *row = o->group;

    for (; o != NULL && o->group == row; o = o->next) {
        struct listed_partition *p = partitions_add(there, &list, c->topic->name, o->partition);

        p->offset = o->translated;
        p->metadata = o->metadata;
        p->leader_epoch = -1;
        rows_add(json_object_get(row, "offsets"), "{so si sI sI}", "topic",
                 json_of_text(c->topic->name), "partition", o->partition, "offset",
                 (json_int_t)o->here, "translated", (json_int_t)o->translated);
    }
    partitions_sort(&list);
    if (partitions_commit(there, id, -1, STR_EMPTY, &list) != ERR_NONE) {
        admin_warn(c->x->here, "%s", there->why.text);
        for (int32_t i = 0; i < list.n; i++)
            cli_say(c->x->cli, "Group %.*s should go on at offset %lld of %.*s-%d.", STR_ARG(id),
                    (long long)list.v[i].offset, STR_ARG(c->topic->name), list.v[i].index);
        json_object_set_new(row, "state", json_string("failed"));
    } else if (str_eq_lit(row_text(row, "state"), "planned")) {
        json_object_set_new(row, "state", json_string("translated"));
    }
    return o;
}

/* ---- copying ---- */

/* Reports the progress and obeys the throttle. Returns false after an interrupt. */
static bool pace(struct copy *c, int64_t offsets_done)
{
    double due_ms = c->throttle > 0 ? 1000.0 * (double)c->bytes / (double)c->throttle : 0;
    char size[UNITS_TEXT_SIZE];

    while (!interrupt_is_pending()) {
        int64_t now_ms = clock_now_ms(), early_ms = (int64_t)due_ms - (now_ms - c->began_ms);

        if (now_ms - c->reported_ms >= PROGRESS_MS) {
            admin_warn(c->x->here, "copying topic %.*s; %lld of %lld offsets and %s are done",
                       STR_ARG(c->topic->name), (long long)offsets_done,
                       (long long)c->offsets_total, units_format_bytes(c->bytes, size));
            c->reported_ms = now_ms;
        }
        if (early_ms <= 0)
            return true;
        clock_sleep_ms(MIN(early_ms, (int64_t)PAUSE_MS));
    }
    admin_fail(c->x->here, EXIT_FINDING, "the command was interrupted");
    return false;
}

static bool copy_record(void *ctx, const struct record *r)
{
    struct copy *c = ctx;
    struct outgoing_record out = {.key = r->key, .value = r->value, .timestamp = r->timestamp};
    struct bytes rest = r->headers;

    if ((size_t)r->header_count > c->header_capacity) {
        c->header_capacity = (size_t)r->header_count;
        c->headers = xrealloc(c->headers, c->header_capacity * sizeof *c->headers);
    }
    out.headers = c->headers;
    while (out.header_count < r->header_count &&
           record_header_next(&rest, &out.headers[out.header_count].key,
                              &out.headers[out.header_count].value))
        out.header_count++;
    c->bytes += r->size_bytes;
    if (!pace(c, c->offsets_done + r->offset - c->topic->log.topic.partitions.v[c->partition].cut))
        return false;
    return producer_add(c->producer, &out, r->offset) || copy_back_fail_there(c->x);
}

static bool copy_records(struct copy *c)
{
    const struct peer_link_result_peer_topic_log *log = &c->topic->log.topic;

    producer_observe(c->producer, on_stored, c);
    for (c->partition = 0; c->partition < log->partitions.n; c->partition++) {
        const struct peer_link_result_peer_partition_log *p = &log->partitions.v[c->partition];

        producer_set_partition(c->producer, c->partition);
        if (!link_records_read(c->x->here, c->topic->name, &log->topic_id, p, copy_record, c))
            return false;
        c->offsets_done += p->end_offset - p->cut;
    }
    return producer_flush(c->producer) || copy_back_fail_there(c->x);
}

static bool copy_topic(struct copy *c, const struct copy_back_topic *t)
{
    c->topic = t;
    c->cursors = make_cursors(c->x->here, t);
    c->producer = producer_new(c->x->there, t->name, t->log.topic.partition_count - 1, c->codec,
                               "the record at offset");
    if (c->producer == NULL)
        return copy_back_fail_there(c->x);

    bool ok = copy_records(c);
    struct producer_progress progress = producer_progress(c->producer);

    producer_free(c->producer);
    json_object_set_new(t->row, "copied_records", json_integer(progress.stored));
    json_object_set_new(t->row, "records_in_doubt", json_integer(progress.in_doubt));
    json_object_set_new(t->row, "state", json_string("incomplete"));
    for (int32_t p = 0; ok && p < t->log.topic.partition_count; p++)
        translate_up_to(c, p, INT64_MAX);
    for (const struct copy_back_offset *o = t->offsets; ok && o != NULL;)
        o = commit_group(c, o);
    if (!ok || !copy_back_check_again(c->x, t))
        return false;
    json_object_set_new(t->row, "state", json_string("copied"));
    return true;
}

/* ---- the command ---- */

static int32_t count_groups(const struct cli *cli, const char *state)
{
    const json_t *groups = json_object_get(cli->result, "groups");
    int32_t count = 0;

    for (size_t i = 0; i < json_array_size(groups); i++)
        count += str_eq_lit(row_text(json_array_get(groups, i), "state"), state);
    return count;
}

static void print_groups(const struct cli *cli)
{
    if (json_array_size(json_object_get(cli->result, "groups")) > 0)
        cli_print_table(cli, json_object_get(cli->result, "groups"), "group state");
    if (count_groups(cli, "active_there") > 0)
        cli_say(cli, "A group that has members in the old cluster keeps its offsets there, and "
                     "reads all copied records.");
}

static int fail_midway(const struct copy_back *x, int32_t done)
{
    const struct copy_back_topic *t = &x->topics[done];
    int64_t repeated = json_integer_value(json_object_get(t->row, "copied_records")) +
                       json_integer_value(json_object_get(t->row, "records_in_doubt"));

    if (repeated == 0 && done == 0)
        return x->here->failure;
    admin_warn(x->here,
               "a second run starts at the cuts again, so it repeats up to %lld records of topic "
               "%.*s%s",
               (long long)repeated, STR_ARG(t->name),
               done > 0 ? "; name only the topics that are not copied, or it repeats the copied "
                          "ones too"
                        : "");
    return x->here->failure;
}

static int copy_all(struct copy *c)
{
    struct copy_back *x = c->x;
    int32_t done = 0;

    for (int32_t k = 0; k < x->count; k++)
        c->offsets_total += json_integer_value(json_object_get(x->topics[k].row, "offsets"));
    interrupt_catch();
    c->began_ms = c->reported_ms = clock_now_ms();
    while (done < x->count && copy_topic(c, &x->topics[done]))
        done++;
    free(c->headers);
    cli_print_table(x->cli, json_object_get(x->cli->result, "topics"),
                    "topic state copied_records");
    if (done < x->count)
        return fail_midway(x, done);
    print_groups(x->cli);
    if (count_groups(x->cli, "failed") > 0)
        return admin_fail(x->here, EXIT_FINDING,
                          "all records are copied, but some groups lack their new offsets; set "
                          "these by hand, because a second run would repeat all records");
    json_object_set_new(x->cli->result, "applied", json_true());
    cli_say(x->cli, "Start the clients against the old cluster. A second run would copy all of "
                    "these records again.");
    return EXIT_OK;
}

/* The command's own profile and credentials never go to the old cluster. */
static bool choose_target(struct cli *cli, struct admin *there)
{
    struct client_settings *s = admin_alloc(there, 1, sizeof *s);
    const char *file = cli_flag(cli, "--to-config");
    struct errmsg why;
    struct str wrong;

    s->arena = there->arena;
    if (!cli_has(cli, "--to") ||
        !node_addresses_add_list(&there->bootstrap, str_from(cli_flag(cli, "--to")), &wrong))
        admin_fail(cli->admin, EXIT_USAGE, "--to needs the old cluster's address, as HOST:PORT");
    else if ((file != NULL && !client_settings_add_file(s, file, &why)) ||
             !client_settings_resolve(s, &why) ||
             client_security_load(&there->security, s, &why) != ERR_NONE)
        admin_fail(cli->admin, EXIT_USAGE, "--to-config: %s", why.text);
    else
        return true;
    return false;
}

static int run(struct copy_back *x)
{
    struct cli *cli = x->cli;
    const char *codec = cli_flag(cli, "--compression");
    struct copy c = {.x = x, .codec = codec != NULL ? COMPRESSION_NONE : COMPRESSION_LZ4};

    for (int i = COMPRESSION_GZIP; codec != NULL && i <= COMPRESSION_ZSTD; i++)
        if (strcmp(compression_name(i), codec) == 0)
            c.codec = i;
    if (!cli_flag_bytes(cli, "--throttle", &c.throttle) || !choose_target(cli, x->there))
        return x->here->failure;
    cli->result = json_pack("{so sb s[] s[]}", "link", json_of_text(cli_operand(cli, 0)), "applied",
                            false, "topics", "groups");
    if (!copy_back_plan(x))
        return x->here->failure;
    print_groups(cli);
    if (!cli_confirm(cli, admin_printf(x->here, "produce these records into the cluster at %.100s",
                                       cli_flag(cli, "--to"))
                              .ptr))
        return x->here->failure;
    return copy_all(&c);
}

int link_copy_back_run(struct cli *cli)
{
    struct admin *here = cli->admin, *there = admin_alloc(here, 1, sizeof *there);
    struct copy_back x = {.cli = cli,
                          .here = here,
                          .there = there,
                          .skips_surplus =
                              str_eq_lit(str_from(cli_flag(cli, "--surplus")), "skip")};

    there->timeout_ms = here->timeout_ms;
    there->is_timeout_chosen = here->is_timeout_chosen;
    there->arena = here->arena;
    there->on_warning = here->on_warning;
    there->ctx = here->ctx;

    int code = run(&x);

    admin_disconnect(there);
    client_security_deinit(&there->security);
    return code;
}
