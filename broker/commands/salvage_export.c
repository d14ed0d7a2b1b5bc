#include "broker/commands/salvage_export.h"

#include <errno.h>
#include <stdlib.h>

#include "broker/cli/record_text.h"
#include "broker/cli/terminal.h"
#include "broker/client/salvage_calls.h"
#include "broker/client/salvage_merge.h"
#include "broker/text/words.h"

#define PAGE_BYTES         ((size_t)1 << 20)
#define PROBLEMS_SHOWN_MAX 100

struct exporter {
    struct admin *a;
    struct env *env;
    int64_t from_offset;
    bool includes_undecided;
    long long written, aborted, undecided, problems;
    int write_error;
};

static bool read_page(void *ctx, const struct salvage_item *item, struct salvage_cursor at,
                      struct salvage_page *out, struct errmsg *why)
{
    const struct exporter *x = ctx;

    if (item->node < 0)
        return salvage_read(x->env, item->path, &item->entry.manifest, at, PAGE_BYTES, out, why) ==
               ERR_NONE;

    bool ok = salvage_calls_read(x->a, item, at, out);

    *why = x->a->why;
    return ok;
}

static void on_problem(void *ctx, const struct salvage_item *item, const char *text)
{
    struct exporter *x = ctx;

    if (x->problems++ < PROBLEMS_SHOWN_MAX)
        admin_warn(x->a, "cannot read all of entry %s of %s-%d: %s", item->id,
                   item->entry.manifest.topic, item->entry.manifest.partition, text);
}

static bool on_record(void *ctx, const struct salvage_item *item, const struct record *r,
                      enum salvage_outcome outcome)
{
    const struct salvage_manifest *m = &item->entry.manifest;
    struct exporter *x = ctx;

    if (r->offset < x->from_offset)
        return true;
    x->aborted += outcome == SALVAGE_ABORTED;
    x->undecided += outcome == SALVAGE_UNDECIDED;
    if (outcome == SALVAGE_ABORTED || (outcome == SALVAGE_UNDECIDED && !x->includes_undecided))
        return true;
    record_text_write_json(stdout, str_from(m->topic), m->partition, r);
    x->written++;
    x->write_error = errno;
    return ferror(stdout) == 0;
}

/* Producing these records would repeat all that the topic serves, or undo a topic's deletion. */
static void leave_out_obsolete(struct cli *cli, struct salvage_list *l)
{
    size_t kept = 0;

    for (size_t i = 0; i < l->count; i++)
        if (!salvage_is_obsolete(&l->v[i].entry) || cli_has(cli, "--cause") ||
            salvage_choice_is_named(cli, &l->v[i]))
            l->v[kept++] = l->v[i];
    if (kept < l->count)
        admin_warn(
            cli->admin,
            "note: left out %zu moved, deleted or damaged replica%s; --cause or an id selects them",
            l->count - kept, words_plural((int64_t)(l->count - kept)));
    l->count = kept;
}

/* `fluxmq produce` writes its whole input to one topic. */
static bool check_one_topic(struct admin *a, const struct salvage_list *l)
{
    bool has_several_ids = false;

    for (size_t i = 1; i < l->count; i++) {
        const struct salvage_manifest *first = &l->v[0].entry.manifest,
                                      *m = &l->v[i].entry.manifest;

        if (strcmp(first->topic, m->topic) != 0) {
            admin_fail(a, EXIT_USAGE,
                       "the entries belong to several topics, such as %.200s and %.200s; export "
                       "one topic at a time",
                       first->topic, m->topic);
            return false;
        }
        has_several_ids |= !uuid_eq(&first->topic_id, &m->topic_id);
    }
    if (has_several_ids)
        admin_warn(a, "warning: several topics had this name; the one with the oldest first record "
                      "comes first, and a record that two of them hold is written twice; `fluxmq "
                      "salvage list --json` shows their ids, and --topic-id selects one");
    return true;
}

/* The entries that have one partition and one topic id. */
struct log_entries {
    const struct salvage_item *items;
    size_t count;
    int64_t first_timestamp, created_unix_ms; /* the earliest; set only if the order needs them */
};

static void ignore_problem(UNUSED void *ctx, UNUSED const struct salvage_item *item,
                           UNUSED const char *text)
{
}

/* The export reads these pages again, and then reports their problems. */
static void find_age(struct exporter *x, struct log_entries *log)
{
    const struct salvage_source source = {read_page, ignore_problem, x, 1};

    log->first_timestamp = log->created_unix_ms = INT64_MAX;
    for (size_t i = 0; i < log->count; i++) {
        struct salvage_stream *s = salvage_stream_new(&source, &log->items[i]);
        const struct salvage_record *first = salvage_stream_next(s);

        if (first != NULL)
            log->first_timestamp = MIN(log->first_timestamp, first->record.timestamp);
        log->created_unix_ms =
            MIN(log->created_unix_ms, log->items[i].entry.manifest.created_unix_ms);
        salvage_stream_free(s);
    }
}

/* A topic id has no time, and one start may have set aside both topics, so the records decide. */
static int by_age(const void *left, const void *right)
{
    const struct log_entries *a = left, *b = right;

    if (a->first_timestamp != b->first_timestamp)
        return a->first_timestamp < b->first_timestamp ? -1 : 1;
    return (a->created_unix_ms > b->created_unix_ms) - (a->created_unix_ms < b->created_unix_ms);
}

/* Returns false if a write has failed. */
static bool write_partition(struct exporter *x, const struct salvage_item *items, size_t count)
{
    const struct salvage_source source = {read_page, on_problem, x, SALVAGE_STREAM_WINDOW};
    struct log_entries *logs = admin_alloc(x->a, count, sizeof *logs);
    size_t log_count = 0;

    for (size_t i = 0; i < count; i++) {
        if (i == 0 || !salvage_list_same_log(&items[i - 1], &items[i]))
            logs[log_count++].items = &items[i];
        logs[log_count - 1].count++;
    }
    for (size_t i = 0; log_count > 1 && i < log_count; i++)
        find_age(x, &logs[i]);
    qsort(logs, log_count, sizeof *logs, by_age);
    for (size_t i = 0; i < log_count; i++) {
        if (logs[i].count > SALVAGE_MERGE_ITEMS_MAX)
            on_problem(x, logs[i].items,
                       "its partition has too many entries; export them by their ids");
        else if (!salvage_merge(&source, logs[i].items, logs[i].count, on_record))
            return false;
    }
    return true;
}

static bool write_records(struct exporter *x, const struct salvage_list *l)
{
    for (size_t from = 0, to = 0; from < l->count; from = to) {
        while (to < l->count && salvage_list_same_partition(&l->v[from], &l->v[to]))
            to++;
        if (!write_partition(x, &l->v[from], to - from))
            return false;
    }

    bool ok = terminal_sync_output();

    x->write_error = errno;
    return ok;
}

static void report_counts(const struct exporter *x, size_t entry_count)
{
    admin_warn(x->a, "exported %lld record%s from %zu %s", x->written, words_plural(x->written),
               entry_count, entry_count == 1 ? "entry" : "entries");
    if (x->aborted > 0)
        admin_warn(x->a, "left out %lld record%s of aborted transactions", x->aborted,
                   words_plural(x->aborted));
    if (x->undecided > 0)
        admin_warn(x->a, "%s %lld record%s of transactions that have no marker in the entries%s",
                   x->includes_undecided ? "included" : "left out", x->undecided,
                   words_plural(x->undecided),
                   x->includes_undecided ? "" : "; --include-undecided exports them");
}

int salvage_export(struct cli *cli, struct salvage_choice *c)
{
    struct exporter x = {.a = cli->admin,
                         .env = c->env,
                         .from_offset = cli_number(cli, "--from-offset", 0),
                         .includes_undecided = cli_has(cli, "--include-undecided")};

    if (!salvage_choice_check_operands(c, cli))
        return x.a->failure;
    leave_out_obsolete(cli, &c->list);
    if (c->list.count == 0)
        return admin_fail(x.a, EXIT_FINDING, "found no entry to export");
    if (!check_one_topic(x.a, &c->list))
        return x.a->failure;
    terminal_ignore_closed_pipes();
    if (!write_records(&x, &c->list))
        return admin_fail(x.a, EXIT_FINDING,
                          "cannot write the output: %s; the export is incomplete",
                          strerror(x.write_error));
    report_counts(&x, c->list.count);
    if (x.problems > 0 || c->is_incomplete)
        return admin_fail(x.a, EXIT_FINDING,
                          "the export has all records that could be read, but may be incomplete");
    return EXIT_OK;
}
