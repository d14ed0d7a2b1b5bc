#include "broker/context/in_sync.h"

#include <inttypes.h>

#include "storage/dir/log_late.h"

static bool lists(const int32_t *ids, int16_t count, int32_t id)
{
    for (int16_t k = 0; k < count; k++)
        if (ids[k] == id)
            return true;
    return false;
}

static bool is_behind(const struct partition_image *p, int32_t node_id)
{
    return p->leader >= 0 && lists(p->replicas, p->replica_count, node_id) &&
           !lists(p->isr, p->isr_count, node_id) && !lists(p->adding, p->adding_count, node_id);
}

static int64_t count_behind(const struct image *i, int32_t node_id)
{
    int64_t count = 0;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name))
        for (int32_t p = 0; p < t->partition_count; p++)
            count += is_behind(topic_partition(t, p), node_id);
    return count;
}

/* After the loss of its disk, a node is first a voter with another directory, and then joining. */
static bool waits_for_vote(const struct image *i, int32_t node_id, const struct uuid *directory)
{
    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id))
        if (v->node_id == node_id &&
            (v->stage == VOTER_JOINING || !uuid_eq(&v->directory_id, directory)))
            return true;
    return false;
}

bool in_sync_by_image(const struct image *i, int32_t node_id, const struct uuid *directory,
                      struct errmsg *why)
{
    const struct broker_image *me = image_broker(i, node_id);
    int64_t behind = count_behind(i, node_id);

    if (me == NULL || me->fenced || me->in_controlled_shutdown)
        errmsg_set(why, "node %d is fenced or stopping", node_id);
    else if (me->has_late_directories)
        errmsg_set(why, "node %d waits for the disk of a log directory", node_id);
    else if (waits_for_vote(i, node_id, directory))
        errmsg_set(why, "node %d is a voter, but cannot vote yet", node_id);
    else if (behind > 0) /* The response has no authentication, so it names no topic. */
        errmsg_set(why, "node %d is outside the ISR of %" PRId64 " partition(s)", node_id, behind);
    else
        return true;
    return false;
}

bool in_sync_is_stale(struct node *n, struct errmsg *why)
{
    uint64_t now_ns = env_now_ns(n->env);
    struct quorum_view quorum;

    raft_node_quorum(n->raft, &quorum);

    int64_t age_ms = quorum_view_age_ms(&quorum, now_ns);

    if (age_ms < 0)
        errmsg_set(why, "the view of node %d has not been confirmed by the metadata quorum yet",
                   n->config->node_id);
    else
        errmsg_set(
            why, "the view of node %d was last confirmed by the metadata quorum %" PRId64 " s ago",
            n->config->node_id, age_ms / 1000);
    return quorum_view_is_stale(&quorum, now_ns);
}

bool in_sync_waits_for_disk(struct node *n, struct errmsg *why)
{
    const char *path = log_manager_late_path(n->logs);

    if (path != NULL)
        errmsg_set(why, "node %d waits for the disk of %s", n->config->node_id, path);
    return path != NULL;
}

bool in_sync_now(struct node *n, struct errmsg *why)
{
    struct quorum_view quorum;

    if (atomic_load(&n->awaits_name)) {
        errmsg_set(why, "node %d waits until the DNS and its caches have its address",
                   n->config->node_id);
        return false;
    }
    if (in_sync_waits_for_disk(n, why))
        return false;
    if (!node_is_ready(n)) {
        errmsg_set(why, "node %d has not joined its cluster yet", n->config->node_id);
        return false;
    }
    raft_node_quorum(n->raft, &quorum);
    if (quorum.leader_id < 0) { /* Without a leader, the image may be out of date. */
        errmsg_set(why, "node %d knows no leader of the metadata quorum", n->config->node_id);
        return false;
    }
    if (in_sync_is_stale(n, why))
        return false;

    struct image *i = image_slot_acquire(&n->images);
    bool in_sync =
        in_sync_by_image(i, n->config->node_id, log_manager_metadata_directory_id(n->logs), why);

    image_unref(i);
    return in_sync;
}

/* An ISR that still lists the node waits for its previous process, until the node registers. */
bool in_sync_is_needed(const struct image *i, int32_t id)
{
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t k = 0; k < t->partition_count; k++) {
            const struct partition_image *p = topic_partition(t, k);

            if (lists(p->replicas, p->replica_count, id) &&
                (p->leader < 0 || p->isr_count < p->effective_min_isr ||
                 lists(p->isr, p->isr_count, id)))
                return true;
        }
    }
    return false;
}
