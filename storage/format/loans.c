#include "storage/format/loans.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/format/segment.h"

struct loans {
    atomic_int refs;
    struct mutex lock;
    struct list out; /* struct loan, under `lock` */
    bool has_damage; /* under `lock` */
};

struct loan {
    struct iobuf buf;
    struct iobuf *view;
    struct loans *owner;
    struct list_node node;
    atomic_bool recalled;
    bool is_old; /* under the owner's lock */
    _Atomic enum loan_state state;
};

struct loans *loans_new(struct env *env)
{
    struct loans *l = xcalloc(1, sizeof *l);

    l->refs = 1;
    mutex_init(&l->lock, env);
    list_init(&l->out);
    return l;
}

struct loans *loans_ref(struct loans *l)
{
    atomic_fetch_add_explicit(&l->refs, 1, memory_order_relaxed);
    return l;
}

void loans_unref(struct loans *l)
{
    if (atomic_fetch_sub_explicit(&l->refs, 1, memory_order_acq_rel) != 1)
        return;
    mutex_deinit(&l->lock);
    free(l);
}

static void end_loan(struct iobuf *b)
{
    struct loan *loan = CONTAINER_OF(b, struct loan, buf);

    iobuf_unref(loan->view);
    mutex_lock(&loan->owner->lock);
    list_remove(&loan->node);
    mutex_unlock(&loan->owner->lock);
    loans_unref(loan->owner);
    free(loan);
}

struct iobuf *loans_lend(struct loans *l, struct iobuf *view)
{
    struct loan *loan = xmalloc(sizeof *loan);

    *loan = (struct loan){.buf = {.refs = 1,
                                  .len = view->len,
                                  .ptr = view->ptr,
                                  .file = view->file,
                                  .file_offset = view->file_offset,
                                  .release = end_loan},
                          .view = view,
                          .owner = loans_ref(l)};
    mutex_lock(&l->lock);
    list_push_back(&l->out, &loan->node);
    if (l->has_damage)
        loans_distrust(&loan->buf);
    mutex_unlock(&l->lock);
    return &loan->buf;
}

bool loans_recall(struct loans *l, uint64_t position)
{
    bool any = false;

    mutex_lock(&l->lock);
    list_for_each (n, &l->out) {
        struct loan *loan = list_entry(n, struct loan, node);

        if (loan->buf.file_offset + loan->buf.len > position) {
            atomic_store(&loan->recalled, true);
            any = true;
        }
    }
    mutex_unlock(&l->lock);
    return any;
}

bool loans_is_recalled(const struct iobuf *b)
{
    return b->release == end_loan && atomic_load(&CONTAINER_OF(b, struct loan, buf)->recalled);
}

/* ---- bytes that may come from the disk ---- */

enum loan_state loans_state(const struct iobuf *b)
{
    return b->release == end_loan ? atomic_load(&CONTAINER_OF(b, struct loan, buf)->state)
                                  : LOAN_TRUSTED;
}

void loans_distrust(struct iobuf *b)
{
    enum loan_state trusted = LOAN_TRUSTED;

    CHECK(b->release == end_loan);
    (void)atomic_compare_exchange_strong(&CONTAINER_OF(b, struct loan, buf)->state, &trusted,
                                         LOAN_UNCHECKED);
}

bool loans_age(struct loans *l)
{
    mutex_lock(&l->lock);
    bool had_damage = l->has_damage;

    l->has_damage = false;
    list_for_each (n, &l->out) {
        struct loan *loan = list_entry(n, struct loan, node);

        if (loan->is_old)
            loans_distrust(&loan->buf);
        loan->is_old = true;
    }
    mutex_unlock(&l->lock);
    return had_damage;
}

static bool has_intact_batches(const struct iobuf *b)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    struct record_batch batch, before = {.base_offset = -1, .partition_leader_epoch = INT32_MIN};
    struct batch_reader reader;
    struct errmsg why;
    enum err e;

    batch_reader_init(&reader, b->file, b->file_offset, b->file_offset + b->len, buffer,
                      BATCH_READER_LARGE);
    while ((e = batch_reader_next(&reader, !MUTANT(962), &batch, &why)) == ERR_NONE &&
           batch.base_offset > record_batch_last_offset(&before) &&
           batch.partition_leader_epoch >= before.partition_leader_epoch)
        before = batch;
    free(buffer);
    return e == ERR_NOT_FOUND;
}

static void note_damage(struct loans *l)
{
    mutex_lock(&l->lock);
    l->has_damage = true;
    list_for_each (n, &l->out)
        loans_distrust(&list_entry(n, struct loan, node)->buf);
    mutex_unlock(&l->lock);
}

void loans_load(struct iobuf *b, uint64_t offset, size_t size)
{
    if (b->release == end_loan) {
        struct loan *loan = CONTAINER_OF(b, struct loan, buf);
        bool is_intact = has_intact_batches(b);

        atomic_store(&loan->state, is_intact ? LOAN_TRUSTED : LOAN_DAMAGED);
        if (!is_intact)
            note_damage(loan->owner);
    }
    (void)!file_load(b->file, offset, size); /* if it fails, so does the send that follows */
}
