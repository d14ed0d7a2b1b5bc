#include "storage/format/loans.h"

#include <stdlib.h>

struct loans {
    atomic_int refs;
    struct mutex lock;
    struct list out; /* struct loan, under `lock` */
};

struct loan {
    struct iobuf buf;
    struct iobuf *view;
    struct loans *owner;
    struct list_node node;
    atomic_bool recalled;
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
