#include "broker/share/share_failures.h"

#include "broker/share/share_leader_internal.h"
#include "protocol/base/utf8.h"

static bool are_equal(const struct share_failures *a, const struct share_failures *b)
{
    return a->count == b->count && a->first_offset == b->first_offset &&
           a->first_delivery_count == b->first_delivery_count && a->is_full == b->is_full;
}

void share_failures_publish(struct share_entry *e)
{
    const struct share_failures *now = &e->core.summary.failures;
    struct share_leader *l = e->owner->leader;

    if (are_equal(now, &e->failures))
        return;
    mutex_lock(&l->lock);
    if (e->failures.count == 0)
        list_push_back(&l->failing, &e->in_failing);
    else if (now->count == 0)
        list_remove(&e->in_failing);
    e->failures = *now;
    mutex_unlock(&l->lock);
}

int32_t share_failures_list(struct node *n, struct share_failures_row *rows, int32_t capacity)
{
    struct share_leader *l = atomic_load(&n->share_leader);
    int32_t count = 0;

    if (l == NULL)
        return 0;
    mutex_lock(&l->lock);
    list_for_each (node, &l->failing) {
        const struct share_entry *e = list_entry(node, struct share_entry, in_failing);

        if (count++ >= capacity)
            continue;

        struct share_failures_row *row = &rows[count - 1];

        (void)utf8_escape(share_entry_group(e), UTF8_PLAIN, row->group, sizeof row->group);
        row->place = e->place;
        row->failures = e->failures;
    }
    mutex_unlock(&l->lock);
    return count;
}
