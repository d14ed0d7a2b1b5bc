#include "tests/sim/world/durable_ends.h"

#include "protocol/base/grow.h"
#include "storage/dir/log_manager.h"

/* A log start offset raises the recovery point without a sync. */
bool durable_ends_counts(const struct log *l)
{
    return log_durable_end_offset(l) > log_start_offset(l);
}

void durable_ends_note(struct durable_ends *e, const struct log_manager *logs)
{
    e->count = 0;
    for (struct hmap_node *n = hmap_begin(&logs->by_id); n != NULL;
         n = hmap_after(&logs->by_id, n)) {
        const struct log *l = CONTAINER_OF(n, struct log, by_id);

        if (!durable_ends_counts(l))
            continue;
        e->v = grow_by_one(e->v, e->count, sizeof *e->v);
        e->v[e->count] = (struct durable_end){.topic_id = l->id.topic_id,
                                              .directory_id = log_dir_id(l->dir),
                                              .partition = l->id.partition,
                                              .offset = log_durable_end_offset(l),
                                              .dir_path = l->dir->path};
        log_name(l, e->v[e->count++].folder);
    }
}

static bool is_of(const struct durable_end *end, const struct log *l)
{
    const struct uuid directory_id = log_dir_id(l->dir);

    return end->partition == l->id.partition && uuid_eq(&end->topic_id, &l->id.topic_id) &&
           uuid_eq(&end->directory_id, &directory_id);
}

void durable_ends_compare(struct durable_ends *e, const struct log_manager *logs)
{
    for (struct hmap_node *n = hmap_begin(&logs->by_id); n != NULL;
         n = hmap_after(&logs->by_id, n)) {
        const struct log *l = CONTAINER_OF(n, struct log, by_id);

        for (size_t i = 0; i < e->count && log_offline_reason(l) == NULL; i++) {
            if (is_of(&e->v[i], l) && log_end_offset(l) < e->v[i].offset && e->loss.text[0] == '\0')
                errmsg_set(&e->loss, "%s-%d was durable up to %lld, but was recovered up to %lld",
                           l->id.topic, l->id.partition, (long long)e->v[i].offset,
                           (long long)log_end_offset(l));
        }
    }
    e->count = 0;
}
