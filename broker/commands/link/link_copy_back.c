#include "broker/commands/link/link_copy_back.h"

#include "broker/cli/output.h"
#include "broker/commands/link/link_copy_back_internal.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"

#define BATCH_BYTES_MAX (900 << 10)
#define RECORD_OVERHEAD 16    /* a record can have longer deltas in its new batch */
#define REQUEST_MS      10000 /* a leader that hangs must leave time to try its successor */
#define PAUSE_MS        100   /* the throttle sleeps at most this long at a time */

const struct cli_flag link_copy_back_flags[] = {
    {"--to", "HOST:PORT", .help = "brokers of the old cluster, separated by commas"},
    {"--to-config", "FILE",
     .help = "a Kafka client's file with the old cluster's TLS and SASL keys"},
    {"--surplus", "WHAT",
     "whether groups read or skip the records that the old cluster has beyond the cut",
     .choices = "read skip"},
    {"--delete-records", NULL,
     .help = "delete the old cluster's records that have been deleted here"},
    {"--throttle", "RATE", .help = "bytes of records to copy in a second, such as 10MiB"},
    {"--compression", "CODEC", "compress the batches (default: lz4)",
     .choices = "none gzip snappy lz4 zstd"},
    {0},
};

struct copy {
    struct copy_back *x;
    int64_t began_ms, bytes, offsets_done, offsets_total;
    struct arena responses; /* of the old cluster, to one batch */
    /* Of the topic and the partition that are being copied. */
    int64_t stored, in_doubt;
    struct copy_back_partition *p;
    struct copy_back_offset *offset; /* the first one that has no number */
    struct record_batch_builder batch;
    int64_t batch_end; /* the offset here after its last record */
};

/* ---- sending ---- */

/* It sends the same bytes again until they are stored. Returns NULL after a failure. */
static const struct produce_response_partition_produce_response *produce(
    struct admin *a, const struct copy_back_partition *p, const struct iobuf *batch)
{
    struct produce_request_partition_produce_data data = {
        .index = p->log->index, .records = {batch->ptr, (int32_t)batch->len, NULL}};
    struct produce_request_topic_produce_data topic = {.name = p->topic->name,
                                                       .partition_data = {&data, 1}};
    struct produce_request q = {.transactional_id = STR_NULL,
                                .acks = -1,
                                .timeout_ms = (int32_t)MIN(a->timeout_ms, (int64_t)REQUEST_MS),
                                .topic_data = {&topic, 1}};
    struct admin_retry retry = admin_retry_begin(a);
    const struct produce_response *r;

    a->response_ms = q.timeout_ms + 2000;
    do
        r = admin_call(a, TO_LEADER(topic.name, data.index), API_PRODUCE, &q, "write to %.*s-%d",
                       STR_ARG(topic.name), data.index);
    while (r == NULL &&
           (a->error_code == ERR_NOT_ENOUGH_REPLICAS ||
            a->error_code == ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND) &&
           !interrupt_is_pending() && admin_retry(&retry));
    a->response_ms = 0;
    if (r == NULL && (a->error_code == ERR_OUT_OF_ORDER_SEQUENCE_NUMBER ||
                      a->error_code == ERR_DUPLICATE_SEQUENCE_NUMBER))
        admin_fail(a, EXIT_FINDING,
                   "another run of this command has written to %.*s-%d meanwhile, or that log has "
                   "lost records",
                   STR_ARG(topic.name), data.index);
    if (r == NULL)
        return NULL;
    if (r->responses.n != 1 || r->responses.v[0].partition_responses.n != 1 ||
        r->responses.v[0].partition_responses.v[0].base_offset < p->map.end) {
        admin_fail(a, EXIT_FINDING, "the leader of %.*s-%d has returned no valid offset",
                   STR_ARG(topic.name), data.index);
        return NULL;
    }
    clock_sleep_ms(r->throttle_time_ms);
    return r->responses.v[0].partition_responses.v;
}

static void on_stored(struct copy *c, int64_t offset, int32_t count)
{
    struct copy_back_partition *p = c->p;

    if (offset > p->end_there && p->map.surplus.first == NULL)
        admin_warn(c->x->here,
                   "another producer has written to %.*s-%d in the old cluster, at offset %lld; "
                   "its records count as a surplus",
                   STR_ARG(p->topic->name), p->log->index, (long long)p->end_there);
    admin_need_memory(
        copy_map_add_surplus(&p->map, c->x->lasting, p->end_there, offset - p->end_there) &&
        copy_map_add_copies(&p->map, c->x->lasting, copy_map_sequence(&p->map), offset, count));
    p->end_there = MAX(p->end_there, p->map.end);
    p->note.offset = p->note.batch_end;
    p->note.batch_count = 0;
    c->stored += count;
    c->in_doubt = 0;
}

static bool send_batch(struct copy *c)
{
    struct copy_back *x = c->x;
    struct copy_back_partition *p = c->p;
    int32_t count = c->batch.record_count;
    struct iobuf *batch = NULL;

    if (count == 0)
        return true;
    p->note.batch_end = c->batch_end;
    p->note.batch_count = count;
    if (!copy_back_write_notes(x, p, 1)) /* RV8 */
        return false;
    c->batch.codec = x->codec;
    c->batch.producer_id = p->topic->producer_id; /* RV7 */
    c->batch.producer_epoch = 0;
    c->batch.base_sequence = copy_map_sequence(&p->map);
    if (record_batch_builder_finish(&c->batch, &batch) != ERR_NONE) {
        admin_fail(x->here, EXIT_FINDING, "a record of topic %.*s is too large for a batch",
                   STR_ARG(p->topic->name));
        return false;
    }
    c->in_doubt = count;
    arena_reset(&c->responses);
    x->there->arena = &c->responses;

    const struct produce_response_partition_produce_response *r = produce(x->there, p, batch);

    x->there->arena = x->lasting;
    iobuf_unref(batch);
    if (r == NULL)
        return copy_back_fail_there(x);
    on_stored(c, r->base_offset, count);
    return true;
}

/* ---- copying ---- */

/* Reports the progress and obeys the throttle. Returns false after an interrupt. */
static bool pace(struct copy *c, int64_t offsets_done)
{
    double due_ms = c->x->throttle > 0 ? 1000.0 * (double)c->bytes / (double)c->x->throttle : 0;
    char size[UNITS_TEXT_SIZE];

    while (!interrupt_is_pending()) {
        int64_t now_ms = clock_now_ms(), early_ms = (int64_t)due_ms - (now_ms - c->began_ms);

        if (copy_back_is_report_due(c->x)) {
            admin_warn(c->x->here, "copying topic %.*s; %lld of %lld offsets and %s are done",
                       STR_ARG(c->p->topic->name), (long long)offsets_done,
                       (long long)c->offsets_total, units_format_bytes(c->bytes, size));
        }
        if (early_ms <= 0)
            return true;
        clock_sleep_ms(MIN(early_ms, (int64_t)PAUSE_MS));
    }
    admin_fail(c->x->here, EXIT_FINDING, "the command was interrupted");
    return false;
}

/* A batch that an earlier run may have sent gets the same records again, so that the leader
 * recognizes it. Any other batch holds at most a second of the throttle. */
static bool fits(const struct copy *c, const struct record *r)
{
    int64_t size = (int64_t)c->batch.records_size + r->size_bytes + RECORD_OVERHEAD;

    if (size > MIN(copy_back_safe_bytes(c->p->topic), (int64_t)BATCH_BYTES_MAX))
        return false;
    if (c->p->note.batch_count > 0)
        return r->offset < c->p->note.batch_end;
    return c->x->throttle <= 0 || size <= c->x->throttle;
}

static void number_up_to(struct copy *c, int64_t offset)
{
    for (; c->offset != NULL && c->offset->here <= offset; c->offset = c->offset->next)
        if (c->offset->here >= c->p->resumed_at)
            c->offset->number = c->p->map.count + c->batch.record_count;
}

static bool copy_record(void *ctx, const struct record *r)
{
    struct copy *c = ctx;

    if (!fits(c, r) && !send_batch(c))
        return false;
    number_up_to(c, r->offset);
    copy_back_add_record(&c->batch, r);
    c->batch_end = r->offset + 1;
    c->bytes += r->size_bytes;
    return pace(c, c->offsets_done + r->offset - c->p->resumed_at);
}

static bool copy_partition(struct copy *c, struct copy_back_partition *p)
{
    struct link_range range = {p->topic->name, p->topic->log.topic.topic_id, p->log->index,
                               p->resumed_at, p->log->end_offset};

    c->p = p;
    c->offset = p->offsets;
    if (!link_records_read_range(c->x->here, &range, copy_record, c) || !send_batch(c))
        return false;
    number_up_to(c, INT64_MAX);
    p->note.offset = p->note.batch_end = range.end;
    p->note.batch_count = 0;
    p->counted_from = INT64_MAX; /* the plan has checked the count */
    c->offsets_done += range.end - range.first;
    return true;
}

static bool copy_topic(struct copy *c, const struct copy_back_topic *t)
{
    bool ok = true;

    c->stored = 0;
    for (int32_t i = 0; ok && i < t->log.topic.partition_count; i++)
        ok = copy_partition(c, &t->partitions[i]);
    json_object_set_new(t->row, "copied_records", json_integer(c->stored));
    json_object_set_new(t->row, "records_in_doubt", json_integer(c->in_doubt));
    json_object_set_new(t->row, "state", json_string(ok ? "copied" : "incomplete"));
    return ok;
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

static int copy_all(struct copy *c)
{
    struct copy_back *x = c->x;
    int32_t done = 0;

    for (int32_t k = 0; k < x->count; k++)
        c->offsets_total += json_integer_value(json_object_get(x->topics[k].row, "offsets"));
    interrupt_catch();
    c->began_ms = x->reported_ms = clock_now_ms();
    arena_init(&c->responses, ADMIN_ARENA_BYTES_MAX);
    record_batch_builder_init(&c->batch, 0);
    while (done < x->count && copy_topic(c, &x->topics[done]))
        done++;
    record_batch_builder_deinit(&c->batch);
    arena_deinit(&c->responses);
    cli_print_table(x->cli, json_object_get(x->cli->result, "topics"),
                    "topic state copied_records");
    if (done < x->count || !copy_back_check_again(x) || !copy_back_delete_records(x)) { /* RV9 */
        admin_warn(x->here, "no group has been moved; run the command again, and it goes on "
                            "without repeating a record");
        return x->here->failure;
    }
    if (!copy_back_commit_groups(x))
        return x->here->failure;
    print_groups(x->cli);
    if (count_groups(x->cli, "failed") > 0)
        return admin_fail(x->here, EXIT_FINDING,
                          "all records are copied, but some groups lack their new offsets; run the "
                          "command again");
    json_object_set_new(x->cli->result, "applied", json_true());
    cli_say(x->cli, "Start the clients against the old cluster.");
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
    struct copy c = {.x = x};

    x->codec = codec != NULL ? COMPRESSION_NONE : COMPRESSION_LZ4;
    for (int i = COMPRESSION_GZIP; codec != NULL && i <= COMPRESSION_ZSTD; i++)
        if (strcmp(compression_name(i), codec) == 0)
            x->codec = i;
    if (!cli_flag_bytes(cli, "--throttle", &x->throttle) || !choose_target(cli, x->there))
        return x->here->failure;
    cli->result = json_pack("{so sb s[] s[] s[]}", "link", json_of_text(cli_operand(cli, 0)),
                            "applied", false, "topics", "groups", "left_out");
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
                          .lasting = here->arena,
                          .deletes_records = cli_has(cli, "--delete-records"),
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
