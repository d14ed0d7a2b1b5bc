#include "storage/journal/journal_recovery.h"

#include <stdlib.h>

enum err journal_recovery_open(struct journal_recovery *r, bool has_kafkas_marker,
                               struct errmsg *why)
{
    enum err e = journal_reader_open(r->env, r->dir, &r->reader, why);

    if (e != ERR_NONE)
        return e;
    if (journal_reader_damage(r->reader) != NULL)
        r->on_loss(r->ctx, journal_reader_damage(r->reader));
    if (has_kafkas_marker && journal_recovery_log_count(r) > 0) {
        r->on_loss(r->ctx, "Kafka has run on the directory since fluxmq crashed");
        journal_reader_free(r->reader);
        r->reader = NULL;
    }
    r->has_log = xcalloc((size_t)journal_recovery_log_count(r) + 1, sizeof *r->has_log);
    return ERR_NONE;
}

void journal_recovery_deinit(struct journal_recovery *r)
{
    journal_reader_free(r->reader);
    free(r->has_log);
}

int journal_recovery_log_count(const struct journal_recovery *r)
{
    return r->reader != NULL ? journal_reader_log_count(r->reader) : 0;
}

bool journal_recovery_has_runs(const struct journal_recovery *r, const struct uuid *topic_id,
                               int32_t partition)
{
    return r->reader != NULL && journal_reader_find(r->reader, topic_id, partition) >= 0;
}

/* Reports the error as a loss if it is `loss`, and returns any other. */
static enum err take_loss(const struct journal_recovery *r, enum err e, enum err loss,
                          struct errmsg *why)
{
    if (e != loss)
        return e;
    r->on_loss(r->ctx, why->text);
    why->text[0] = '\0';
    return ERR_NONE;
}

enum err journal_recovery_replay(struct journal_recovery *r, const struct journal_target *t,
                                 int32_t partition, int64_t *durable_end_offset, struct errmsg *why)
{
    int index = r->reader != NULL ? journal_reader_find(r->reader, &t->topic_id, partition) : -1;
    struct journal_runs runs;
    enum err e = ERR_NONE;

    *durable_end_offset = 0;
    if (t->folder->runs)
        e = take_loss(r, journal_replay_saved(t, r->dir, partition, durable_end_offset, why),
                      ERR_CORRUPT, why);
    if (e != ERR_NONE || index < 0)
        return e;
    atomic_store(&r->has_log[index], true);
    e = journal_reader_collect(r->reader, index, &runs, why);
    if (e == ERR_NONE)
        e = journal_replay(t, &runs, durable_end_offset, why);
    free(runs.bytes);
    return take_loss(r, e, ERR_CORRUPT, why);
}

void journal_recovery_check_end(const struct journal_recovery *r, const char *path,
                                int64_t end_offset, int64_t durable_end_offset)
{
    struct errmsg why;

    if (end_offset >= durable_end_offset)
        return;
    errmsg_set(&why, "%s ends at offset %lld, but was durable up to offset %lld", path,
               (long long)end_offset, (long long)durable_end_offset);
    r->on_loss(r->ctx, why.text);
}

static enum err save(const struct journal_recovery *r, const struct journal_runs *runs,
                     struct errmsg *why)
{
    enum err e = journal_save(r->env, r->dir, runs, why);
    struct journal_entry first;
    size_t at = 0;

    if (e != ERR_NOT_FOUND)
        return e;
    CHECK(journal_runs_next(runs, &at, &first));

    const char *other = r->find_moved != NULL ? r->find_moved(r->ctx, &first) : NULL;

    if (other != NULL)
        return journal_save(r->env, other, runs, why);
    errmsg_set(why, "%s/%.*s-%d is missing", r->dir, STR_ARG(first.topic), first.partition);
    return e;
}

enum err journal_recovery_save_rest(const struct journal_recovery *r, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; e == ERR_NONE && i < journal_recovery_log_count(r); i++) {
        struct journal_runs runs;

        if (atomic_load(&r->has_log[i]))
            continue;
        e = journal_reader_collect(r->reader, i, &runs, why);
        if (e == ERR_NONE)
            e = take_loss(r, save(r, &runs, why), ERR_NOT_FOUND, why);
        free(runs.bytes);
    }
    return e;
}
