#include "broker/planner/loads.h"

#include <stdlib.h>

struct loads_entry {
    struct uuid topic_id;
    int32_t number, partition;
    bool has_leaders_report;
};

static int by_key(const void *left, const void *right)
{
    const struct loads_entry *x = left, *y = right;
    int order = uuid_cmp(&x->topic_id, &y->topic_id);

    return order != 0 ? order : (x->number > y->number) - (x->number < y->number);
}

void loads_init(struct loads *s, struct layout *l)
{
    *s = (struct loads){.layout = l,
                        .index = xcalloc((size_t)l->partition_count + 1, sizeof *s->index)};
    for (int32_t p = 0; p < l->partition_count; p++)
        s->index[p] = (struct loads_entry){.topic_id = l->topics[l->partitions[p].topic].id,
                                           .number = l->partitions[p].index,
                                           .partition = p};
    qsort(s->index, (size_t)l->partition_count, sizeof *s->index, by_key);
}

void loads_deinit(struct loads *s)
{
    free(s->index);
}

static bool add_bounded(int64_t *sum, int64_t value)
{
    if (value < 0 || value > LOADS_BYTES_MAX - *sum)
        return false;
    *sum += value;
    return true;
}

static bool is_valid(const struct peer_load *report)
{
    int64_t bytes = 0, rates = 0;

    if (report->dirs.n > LOADS_DIRS_MAX || !add_bounded(&bytes, report->deleting_bytes))
        return false;
    for (int32_t d = 0; d < report->dirs.n; d++) {
        const struct peer_load_peer_load_dir *dir = &report->dirs.v[d];

        if (dir->file_system < 0 || dir->file_system > d || dir->usable_bytes < 0 ||
            dir->usable_bytes > dir->total_bytes || dir->last_copy_bytes < 0 ||
            dir->disposable_bytes < 0 ||
            dir->disposable_bytes > dir->usable_bytes - dir->last_copy_bytes)
            return false;
    }
    for (int32_t t = 0; t < report->topics.n; t++) {
        for (int32_t i = 0; i < report->topics.v[t].replicas.n; i++) {
            const struct peer_load_peer_load_replica *r = &report->topics.v[t].replicas.v[i];

            if (!add_bounded(&bytes, r->local_bytes) || !add_bounded(&rates, r->write_rate) ||
                !add_bounded(&rates, r->read_rate) || r->copy_bytes < 0 || r->swing_bytes < 0 ||
                r->copy_bytes > r->local_bytes || r->swing_bytes > LOADS_BYTES_MAX)
                return false;
        }
    }
    return true;
}

static void add_capped(int64_t *sum, int64_t value)
{
    *sum += MIN(value, LOADS_BYTES_MAX - *sum);
}

struct space_account loads_account(const struct peer_load_peer_load_dir *dir)
{
    int64_t free_bytes = dir->usable_bytes - dir->last_copy_bytes - dir->disposable_bytes;

    return (struct space_account){.capacity_bytes = MIN(dir->total_bytes, LOADS_BYTES_MAX),
                                  .last_copy_bytes = MIN(dir->last_copy_bytes, LOADS_BYTES_MAX),
                                  .disposable_bytes = MIN(dir->disposable_bytes, LOADS_BYTES_MAX),
                                  .free_bytes = MIN(free_bytes, LOADS_BYTES_MAX)};
}

static void fold_disk(struct layout_node *n, const struct peer_load_peer_load_dir *dir)
{
    struct space_account disk = loads_account(dir);

    add_capped(&n->space.capacity_bytes, disk.capacity_bytes);
    if (dir->is_cordoned) {
        add_capped(&n->spare_bytes, space_for_clients(&disk));
        return;
    }
    add_capped(&n->space.last_copy_bytes, disk.last_copy_bytes);
    add_capped(&n->space.disposable_bytes, disk.disposable_bytes);
    add_capped(&n->space.free_bytes, disk.free_bytes);
    if (space_for_copies(&disk) >= space_for_copies(&n->roomiest)) /* LO3 */
        n->roomiest = disk;
}

static void fold_dirs(struct layout_node *n, const struct peer_load *report)
{
    /* One working directory stands for each file system, if possible one that is not cordoned. */
    const struct peer_load_peer_load_dir *chosen[LOADS_DIRS_MAX] = {0};
    bool takes_replicas = false, is_known = true;

    for (int32_t d = 0; d < report->dirs.n; d++) {
        const struct peer_load_peer_load_dir *dir = &report->dirs.v[d];

        if (dir->is_failed)
            continue;
        if (chosen[dir->file_system] == NULL || !dir->is_cordoned)
            chosen[dir->file_system] = dir;
        takes_replicas = takes_replicas || !dir->is_cordoned;
        is_known = is_known && dir->total_bytes > 0;
    }
    n->cordoned = n->cordoned || !takes_replicas;
    if (!is_known)
        return;
    n->space = n->roomiest = (struct space_account){0};
    n->spare_bytes = report->deleting_bytes;
    for (int32_t d = 0; d < report->dirs.n; d++)
        if (chosen[d] != NULL)
            fold_disk(n, chosen[d]);
}

static void fold_replica(struct loads *s, struct layout_node *n, struct loads_entry *entry,
                         const struct peer_load_peer_load_replica *r)
{
    struct layout_partition *p = &s->layout->partitions[entry->partition];

    if (!layout_holds(p->replicas, n->id) && !layout_holds(p->removing, n->id)) {
        add_capped(&n->spare_bytes, r->local_bytes); /* the broker is about to delete it */
        return;
    }
    /* The planner subtracts the whole partition from the free space, and this part is there. */
    if (layout_holds(p->adding, n->id))
        add_capped(&n->spare_bytes, r->local_bytes);
    if (p->leader == n->id) {
        entry->has_leaders_report = true;
        p->copy_bytes = r->copy_bytes;
    } else if (!entry->has_leaders_report) {
        p->copy_bytes = MAX(p->copy_bytes, r->copy_bytes);
    }
    /* A copy would take the last leader offline, or a move could drop the replica that is right. */
    s->suspects += r->is_suspect && !p->frozen;
    p->frozen = p->frozen || r->is_suspect;
    p->bytes = MAX(p->bytes, r->local_bytes);
    p->swing_bytes = MAX(p->swing_bytes, r->swing_bytes);
    p->write_rate = MAX(p->write_rate, r->write_rate);
    p->read_rate += r->read_rate;
    n->write_rate += r->write_rate;
}

bool loads_fold(struct loads *s, int32_t node_id, const struct peer_load *report)
{
    struct layout *l = s->layout;
    int32_t node = layout_find(l, node_id);

    if (node < 0 || report->node_id != node_id || !is_valid(report))
        return false;
    fold_dirs(&l->nodes[node], report);
    for (int32_t t = 0; t < report->topics.n; t++) {
        const struct peer_load_peer_load_topic *topic = &report->topics.v[t];

        for (int32_t i = 0; i < topic->replicas.n; i++) {
            struct loads_entry key = {.topic_id = topic->topic_id,
                                      .number = topic->replicas.v[i].partition};
            struct loads_entry *entry =
                bsearch(&key, s->index, (size_t)l->partition_count, sizeof key, by_key);

            if (entry != NULL)
                fold_replica(s, &l->nodes[node], entry, &topic->replicas.v[i]);
        }
    }
    return true;
}
