/* storage/log/log_salvage_txn.c -- salvages the first part of the transactions that a truncation
 * splits (SV5). Their markers are truncated, so the new leader may abort the part that stays. */
#include <stdlib.h>

#include "storage/log/log_internal.h"
#include "storage/log/log_salvage.h"
#include "storage/log/recovery.h"

struct copying {
    struct log *log;
    struct producer_state producers; /* at end_offset */
    int64_t start_offset, end_offset;
    struct file *to;
};

static bool is_wanted(const struct copying *c, const struct record_batch *b)
{
    const struct producer *p = producer_state_find(&c->producers, b->producer_id);

    return p != NULL && p->txn_first_offset >= 0 &&
           b->base_offset >= MAX(p->txn_first_offset, c->start_offset);
}

static enum err copy_batch(const struct copying *c, struct file *from, uint64_t position,
                           size_t size, struct errmsg *why)
{
    uint64_t at = file_size(c->to);
    struct space_claim space;
    enum err e = log_space_claim(c->log, at, at + size, at + size, &space, why);

    if (e != ERR_NONE)
        return e;
    e = log_copy_bytes(from, position, c->to, size, why);
    log_space_end_claim(&space);
    return e;
}

static enum err copy_from_segment(const struct copying *c, struct segment *s, struct errmsg *why)
{
    struct segment_view v;
    struct batch_reader r;
    struct record_batch b;
    enum err e = log_view_segment(c->log, s, &v, why);

    if (e != ERR_NONE)
        return e;
    batch_reader_init(&r, v.file, 0, v.size_bytes, xmalloc(BATCH_READER_LARGE), BATCH_READER_LARGE);
    while (e == ERR_NONE && (e = batch_reader_next(&r, false, &b, why)) == ERR_NONE &&
           record_batch_last_offset(&b) < c->end_offset) {
        size_t size = (size_t)b.size_bytes;

        if (is_wanted(c, &b))
            e = copy_batch(c, v.file, r.position - size, size, why);
    }
    free(r.buffer);
    segment_view_drop(&v);
    log_descriptors_close(c->log, s);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static enum err write_file(struct copying *c, const char *folder, struct errmsg *why)
{
    struct log *l = c->log;
    struct text path = {.ptr = NULL};
    char name[SEGMENT_NAME_SIZE];
    struct errmsg ignored;

    segment_file_name(c->end_offset, SALVAGE_BEGUN_SUFFIX, name);
    text_add(&path, "%s/%s", folder, name);

    enum err e = file_open(l->env, path.ptr, FILE_CREATE | FILE_TRUNCATE, &c->to, why);

    for (int i = 0; e == ERR_NONE && i < l->segment_count; i++) {
        struct segment *s = l->segments[i];

        if (s->next_offset > c->start_offset && s->base_offset < c->end_offset)
            e = copy_from_segment(c, s, why);
    }
    if (e == ERR_NONE)
        e = file_sync(c->to, why);
    if (c->to != NULL)
        file_unref(c->to);
    if (e != ERR_NONE)
        (void)!disk_unlink(l->env, path.ptr, &ignored);
    text_deinit(&path);
    return e;
}

enum err log_salvage_begun(struct log *l, int64_t offset, const char *folder, struct errmsg *why)
{
    struct copying c = {.log = l, .end_offset = offset};

    mutex_lock(&l->lock);
    bool has_transactions = l->producers->marked_count > 0 || l->producers->open_count > 0;

    log_unlock(l);
    if (!has_transactions || offset <= log_start_offset(l))
        return ERR_NONE;
    producer_state_init(&c.producers, env_random_u64(l->env));

    enum err e = log_replay_producers(l, offset, &c.producers, why);

    c.start_offset = MAX(producer_state_first_open(&c.producers), log_start_offset(l));
    if (e == ERR_NONE && c.start_offset < offset)
        e = write_file(&c, folder, why);
    producer_state_deinit(&c.producers);
    if (e == ERR_NO_SPACE)
        log_warn(l->logger, "storage",
                 "%s-%d: the disk has no space to salvage the first records of the transactions "
                 "that are open at offset %lld; they stay in the log, where they may be aborted",
                 l->id.topic, l->id.partition, (long long)offset);
    return e;
}
