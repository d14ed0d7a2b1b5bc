#include "tests/sim/tier/tiered_space.h"

#include <stdlib.h>

#include "replication/replica_manager.h"
#include "storage/dir/log_dir_tier.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_upload.h"
#include "tests/sim/tier/tiered.h"

#define EVICTED_WITHIN_NS SIM_MS(2500)

/* The end of the replica's first segment if the image and the replica allow its deletion, or 0. */
static int64_t evictable_end(const struct node *n, const struct image *i,
                             const struct uuid *topic_id, int32_t index)
{
    const struct partition_image *p = topic_partition(image_topic_by_id(i, topic_id), index);
    struct tier_partition tiered = tier_table_partition(image_tiers(i), topic_id, index);
    struct replica *r = replica_manager_find(n->replicas, topic_id, index);
    struct log_piece *pieces;
    struct replica_view v;
    int64_t end = 0;

    if (r == NULL)
        return 0;
    replica_look(r, &v);
    if (log_upload_pieces(replica_log(r), 0, &pieces) > 0 && v.offline_reason == NULL &&
        log_directory(replica_log(r)) == &n->logs->dirs[0] &&
        log_latest_epoch(replica_log(r)) >= p->recovering_epoch &&
        pieces[0].end_offset <= MIN(v.high_watermark, tier_partition_limit(&tiered)))
        end = pieces[0].end_offset;
    free(pieces);
    replica_unref(r);
    return end;
}

static int64_t sum_evictable_ends(struct machine *m)
{
    struct image *i = machine_image(m);
    int64_t sum = 0;

    if (i == NULL)
        return 0;
    for (const struct tier_topic *t = tier_table_topic_next(image_tiers(i), NULL); t != NULL;
         t = tier_table_topic_next(image_tiers(i), &t->topic_id))
        for (int32_t k = 0; k < image_topic_by_id(i, &t->topic_id)->partition_count; k++)
            sum += evictable_end(machine_node(m), i, &t->topic_id, k);
    image_unref(i);
    return sum;
}

void tiered_space_check(struct tiered_space *s, struct run *r, int node, bool is_undisturbed)
{
    struct machine *m = run_machine(r, node);

    if (r->tiered == NULL)
        return;
    if (!machine_is_ready(m) || !is_undisturbed) {
        s->since_ns = 0;
        return;
    }
    if (!machine_is_quiet(m)) /* its locks cannot be taken now */
        return;

    const struct log_manager *logs = machine_node(m)->logs;
    bool is_full = atomic_load(&logs->dirs[0].below_reserve);
    int64_t sum = is_full && log_manager_may_evict(logs) ? sum_evictable_ends(m) : 0;

    if (log_manager_evicted_bytes(logs) > 0 && !s->has_evicted) {
        s->has_evicted = true;
        tiered_count(r->tiered, "segment evicted");
    }
    sim_checked(r->sim, "SP9");
    if (sum == 0 || sum < s->ends_sum || s->since_ns == 0)
        s->since_ns = sum != 0 ? sim_now(r->sim) : 0;
    s->ends_sum = sum;
    if (s->since_ns != 0 && sim_now(r->sim) - s->since_ns > EVICTED_WITHIN_NS)
        sim_violation(r->sim, "SP9", "the disk of node %d stays full, and has uploaded segments",
                      node);
}
