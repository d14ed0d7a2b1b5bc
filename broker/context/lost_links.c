#include "broker/context/lost_links.h"

static uint32_t slot_of(int32_t node_id)
{
    return (uint32_t)node_id % LOST_LINKS_SLOTS;
}

void lost_links_on_lost(struct lost_links *l, int32_t node_id, uint64_t now_ns)
{
    struct lost_link *slot = &l->slots[slot_of(node_id)];

    atomic_store(&slot->node_id, node_id);
    atomic_store(&slot->until_ns, now_ns + LOST_LINK_NS);
    atomic_store(&l->any_until_ns, now_ns + LOST_LINK_NS);
}

void lost_links_on_heard(struct lost_links *l, int32_t node_id)
{
    struct lost_link *slot = &l->slots[slot_of(node_id)];

    if (atomic_load(&slot->node_id) == node_id)
        atomic_store(&slot->until_ns, 0);
}

bool lost_links_any(const struct lost_links *l, uint64_t now_ns)
{
    return now_ns < atomic_load(&l->any_until_ns);
}

bool lost_links_has(const struct lost_links *l, int32_t node_id, uint64_t now_ns)
{
    const struct lost_link *slot = &l->slots[slot_of(node_id)];

    return atomic_load(&slot->node_id) == node_id && now_ns < atomic_load(&slot->until_ns);
}
