#include "broker/links/link_reverse_match.h"

#include "raft-meta/fsm/fsm_reverse.h"

#define COPY_ANEW                                                                                  \
    "To copy the topic again, save what you need from it and delete it here. The link then "       \
    "creates it as a mirror."

const char *reverse_verdict_name(enum reverse_verdict v)
{
    static const char *const names[] = {"ready",     "longer", "waiting", "refused",
                                        "unrelated", "mirror", "writable"};

    return names[v];
}

/* Why the records below `shared` are not known to be the same on both sides, or NULL. */
static const char *difference(const struct peer_link_result_peer_partition_log *here,
                              const struct peer_link_result_peer_partition_log *there,
                              int64_t shared, bool was_its_mirror)
{
    bool has_epochs = shared == there->cut && there->cut_source_epoch >= 0;
    bool has_batches = here->batch_base_offset >= 0 && there->batch_base_offset >= 0;
    bool is_same_batch = has_batches && here->batch_base_offset == there->batch_base_offset &&
                         here->batch_last_offset == shared - 1 &&
                         there->batch_last_offset == shared - 1 &&
                         here->batch_crc == there->batch_crc;
    bool is_compacted = MAX(here->touched_offset, there->touched_offset) > here->batch_base_offset;

    if (here->start_offset >= shared)
        return NULL; /* none of them is kept */
    if ((has_epochs && here->batch_epoch != there->cut_source_epoch) ||
        (has_batches && !is_same_batch && !is_compacted) || here->batch_last_offset >= shared)
        return "the two logs differ below the cut";
    if (has_epochs || is_same_batch)
        return NULL;
    /* The source has copied nothing since this log was promoted from it. */
    if (was_its_mirror && shared == there->cut && shared <= here->cut &&
        here->batch_epoch < here->writable_epoch)
        return NULL;
    return "retention or compaction has removed the batch by which the logs are compared";
}

/* Why the partition can never become a mirror, or NULL. */
static const char *obstacle(const struct peer_link_result_peer_partition_log *here,
                            const struct peer_link_result_peer_partition_log *there,
                            bool was_its_mirror)
{
    bool is_longer = here->end_offset > there->cut;

    if (there->end_offset < there->cut ||
        (there->writable_epoch > 0 && there->batch_epoch >= there->writable_epoch))
        return "the source has lost records below the cut";
    if (is_longer && here->touched_offset > there->cut) /* RV5 */
        return "it has been compacted above the cut";
    if (is_longer && here->start_offset > there->cut)
        return "its log starts above the cut";
    /* The source no longer knows which transactions the failover aborted. */
    if (is_longer && there->start_offset > there->cut)
        return "the source's log starts above the cut";
    if (here->end_offset < there->cut && there->touched_offset > here->end_offset) /* Y9 */
        return "it ends below the cut, and the source has compacted the records between";
    return difference(here, there, MIN(here->end_offset, there->cut), was_its_mirror);
}

static enum reverse_verdict match_partition(const struct reverse_facts *f, int32_t p,
                                            struct errmsg *why)
{
    const struct peer_link_result_peer_partition_log *here = &f->here->topic.partitions.v[p];
    const struct peer_link_result_peer_partition_log *there = &f->there->topic.partitions.v[p];
    bool is_frozen = f->mirror != NULL && f->mirror->state == MIRROR_FROZEN;
    bool is_longer = here->end_offset > there->cut;
    const char *cause = obstacle(
        here, there,
        f->mirror != NULL && uuid_eq(&f->mirror->source_topic_id, &f->there->topic.topic_id));

    if (cause == NULL && is_longer && f->image != NULL)
        cause = fsm_reverse_tier_obstacle(f->image, &f->topic_id, p, there->cut);
    if (cause != NULL) {
        errmsg_set(why,
                   "Partition %d, whose cut is %lld, cannot be matched, because %s. " COPY_ANEW, p,
                   (long long)there->cut, cause);
        return REVERSE_REFUSED;
    }
    if (is_frozen && here->high_watermark < here->end_offset) {
        errmsg_set(why, "The last records of partition %d are not replicated yet.", p);
        return REVERSE_WAITING;
    }
    if (is_frozen && is_longer && here->last_stable_offset < here->end_offset) {
        errmsg_set(why, "Partition %d has an open transaction at offset %lld.", p,
                   (long long)here->last_stable_offset);
        return REVERSE_WAITING;
    }
    if (is_longer && (p >= f->saved_ends.n || f->saved_ends.v[p] != here->end_offset)) { /* RV3 */
        errmsg_set(why, "Partition %d ends at %lld, which is above its cut %lld.", p,
                   (long long)here->end_offset, (long long)there->cut);
        return REVERSE_LONGER;
    }
    return REVERSE_READY;
}

static enum reverse_verdict say(struct errmsg *why, enum reverse_verdict v, const char *text)
{
    errmsg_set(why, "%s", text);
    return v;
}

/* RV1 */
static enum reverse_verdict match_topic(const struct reverse_facts *f, struct errmsg *why)
{
    const struct peer_link_result_peer_topic_log *there = &f->there->topic;

    if (!f->there->is_known || f->there->is_disputed)
        return say(why, REVERSE_WAITING, "The source's brokers have not described it alike.");
    if (there->error_code == ERR_TOPIC_AUTHORIZATION_FAILED)
        return say(why, REVERSE_REFUSED, "The link's principal lacks Read on it at the source.");
    if (there->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION) /* Y16 */
        return say(why, REVERSE_UNRELATED,
                   "The source has no topic with this name. If it was deleted there, delete it "
                   "here too, or its old records return to service.");
    if (there->error_code != 0 || there->state < 0 ||
        !uuid_eq(&there->source_topic_id, &f->topic_id))
        return say(why, REVERSE_UNRELATED, "The source has no topic that was a mirror of it.");
    if (there->state != MIRROR_PROMOTED)
        return say(why, REVERSE_UNRELATED, "It is not promoted at the source.");
    if (f->mirror != NULL && uuid_eq(&f->mirror->source_topic_id, &there->topic_id) &&
        f->mirror->reversed_unix_ms == there->sealed_ms)
        return say(why, REVERSE_REFUSED,
                   "It was promoted here later than at the source, so this cluster has the newer "
                   "records. Run `fluxmq link reverse` against the other cluster.");
    if (!link_log_is_complete(f->there))
        return say(why, REVERSE_WAITING,
                   "A partition of it has no leader at the source, or that leader cannot read its "
                   "log or its tiered storage.");
    if (!link_log_is_complete(f->here) || !uuid_eq(&f->here->topic.topic_id, &f->topic_id))
        return say(why, REVERSE_WAITING,
                   "The leader of a partition has not described its log. If the topic is tiered, "
                   "run `fluxmq tier status`.");
    if (f->here->topic.partition_count <= there->partition_count)
        return REVERSE_READY;
    errmsg_set(why, "It has %d partitions here and %d at the source. Add the missing ones there.",
               f->here->topic.partition_count, there->partition_count);
    return REVERSE_REFUSED;
}

enum reverse_verdict reverse_match(const struct reverse_facts *f, struct errmsg *why)
{
    enum reverse_verdict worst = match_topic(f, why);

    if (worst != REVERSE_READY)
        return worst;
    for (int32_t p = 0; p < f->here->topic.partition_count && worst != REVERSE_REFUSED; p++) {
        struct errmsg text;
        enum reverse_verdict v = match_partition(f, p, &text);

        if (v > worst) {
            worst = v;
            *why = text;
        }
    }
    return worst;
}
