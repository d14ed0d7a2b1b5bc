/* Two clusters may have written different records at the same offsets. A claim keeps one history,
 * salvages the other, and finds the offset at which they fork. "A claim" in
 * docs/internals/tiered-storage.md has an example.
 *
 * "The manifest" is the one that the partition goes on with, and "own" is what the image has now.
 * A loser is a data object that the manifest does not list.
 */
#include "broker/handlers/cluster/tier_admin_adoption.h"

#include <inttypes.h>

#include "broker/context/node_context.h"
#include "broker/tier/tier_salvage.h"
#include "protocol/base/mutant.h"
#include "replication/replica_tier.h"

struct work {
    struct tier_call *call;
    struct tier_adoption *out;
    const struct partition_image *partition;
    struct replica *replica; /* NULL: this node has none that is online */
    bool leads;
    struct tier_merge merge;
    /* The manifest lacks these records of the log. The replicas will delete them as uploaded or as
     * below the start offset, so they are salvaged first. */
    int64_t local_offset, local_end_offset;
};

int32_t tier_adoption_node(const struct image *i, const struct partition_image *p)
{
    for (int16_t k = 0; p->leader < 0 && k < p->replica_count; k++) {
        const struct broker_image *b = image_broker(i, p->replicas[k]);

        if (b != NULL && !b->fenced)
            return b->id;
    }
    return p->leader;
}

/* ---- the plan ---- */

static bool keeps_log(const struct work *w)
{
    return w->leads && w->out->log.continues;
}

/* If the log stays, the leader uploads its records above the manifest's end again. So the losers
 * that have only those records need no salvage entry. */
static void forget_losers_in_log(struct work *w)
{
    struct tier_entries *own = &w->merge.losers[0];
    int64_t from = MAX(w->out->log.log_start_offset, w->merge.manifest.end_offset);

    while (keeps_log(w) && own->count > 0 && own->v[own->count - 1].base_offset >= from)
        own->count--;
}

/* These are the records below a start offset that the manifest raises, and those in its hole. */
static void find_local_losers(struct work *w)
{
    const struct tier_merge *m = &w->merge;
    struct log *log = replica_log(w->replica);

    w->local_offset =
        m->manifest.start_offset > m->own.start_offset ? m->own.start_offset : m->hole_offset;
    w->local_offset = MAX(w->local_offset, log_start_offset(log));
    w->local_end_offset =
        MIN(MAX(m->manifest.start_offset, m->hole_end_offset), log_end_offset(log));
    if (m->manifest.start_offset <= m->own.start_offset && m->hole_end_offset == 0)
        w->local_end_offset = w->local_offset;
}

/* TS9: the plan counts every offset that this cluster has served and will no longer serve. */
static void count_offsets(struct work *w)
{
    const struct tier_merge *m = &w->merge;
    struct tier_adoption *out = w->out;
    int64_t start = MAX(m->manifest.start_offset, m->own.start_offset);
    int64_t end = MAX(m->manifest.end_offset, start);
    int64_t local_start = w->leads ? out->log.log_start_offset : INT64_MAX;

    out->deleted_count = start - m->own.start_offset + m->hole_end_offset - m->hole_offset;
    if (keeps_log(w)) /* The other cluster may have deleted records that it never uploaded. */
        out->deleted_count += MAX(MIN(out->bucket_start_offset, local_start) - end, INT64_C(0));
    if (m->outcome != TIER_UNCHANGED)
        out->lost_count = MAX(MIN(m->own.end_offset, local_start) - end, INT64_C(0));
    out->copied_count = MAX(w->local_end_offset - w->local_offset, INT64_C(0));
    if (out->copied_count > 0)
        out->copied_bytes =
            log_bytes_between(replica_log(w->replica), w->local_offset, w->local_end_offset);
    for (const struct tier_entries *e = m->losers; e < m->losers + m->loser_count; e++) {
        for (int32_t i = 0; i < e->count; i++) {
            out->copied_count += e->v[i].end_offset - e->v[i].base_offset;
            out->copied_bytes += e->v[i].size_bytes;
        }
    }
}

/* After a recovery or a restore, the epochs have jumped, and the bucket's older ones are those of
 * the original cluster. One epoch of one cluster has only one record at each offset. */
static bool epochs_show_own_upload(const struct work *w)
{
    const struct tier_merge *m = &w->merge;
    const struct leader_epochs *epochs = &m->manifest.epochs;

    for (int32_t k = 0; k < epochs->count; k++) {
        int64_t end =
            k + 1 < epochs->count ? epochs->v[k + 1].start_offset : m->manifest.end_offset;

        if (epochs->v[k].epoch == m->own.end_epoch && end >= m->own.end_offset)
            return tier_compare_trusts_epochs(w->partition, &m->manifest);
    }
    return false;
}

/* TS9: if this cluster's records are neither in the store nor in its log, nothing can be compared
 * with the manifest's. The plan says so, unless something later is shared. */
static void count_unchecked(struct work *w)
{
    const struct tier_merge *m = &w->merge;
    struct tier_adoption *out = w->out;
    int64_t end = MIN(m->own.end_offset, m->manifest.end_offset);

    if (w->leads)
        end = MIN(end, out->log.log_start_offset);
    if (m->unknown_offset >= end || out->log.has_equal_batch || epochs_show_own_upload(w) ||
        MUTANT(738))
        return;
    out->unchecked_offset = m->unknown_offset;
    out->unchecked_count = end - m->unknown_offset;
}

static bool plan(struct work *w)
{
    struct tier_merge *m = &w->merge;
    struct s3_failure f;

    if (!tier_merge_plan(m))
        return false;
    if (m->outcome != TIER_UNCHANGED && w->leads &&
        (tier_compare(m->bucket, &m->manifest, w->partition, w->replica, m->fork_offset,
                      &w->out->log, &f) != S3_OK ||
         tier_compare_below(m->bucket, &m->manifest, w->replica, m->unknown_offset, &w->out->log,
                            &f) != S3_OK)) {
        m->failure = f;
        return false;
    }
    tier_merge_review_rewind(m, w->out->log.differs_offset >= 0);
    w->out->fork = tier_fork_find(w->partition, m, w->leads ? &w->out->log : NULL);
    forget_losers_in_log(w);
    if (m->outcome != TIER_UNCHANGED && w->replica != NULL && (!w->leads || keeps_log(w)))
        find_local_losers(w);
    count_offsets(w);
    count_unchecked(w);
    return true;
}

/* ---- carrying it out ---- */

static enum err copy_losers(struct work *w, struct errmsg *why)
{
    const struct tier_merge *m = &w->merge;
    enum err e = ERR_NONE;

    if (w->replica == NULL) {
        errmsg_set(why, "this node has no replica of the partition");
        return ERR_NO_SPACE;
    }

    struct log *log = replica_log(w->replica);

    if (w->local_offset < w->local_end_offset && !MUTANT(425))
        e = tier_salvage_local(log, w->local_offset, w->local_end_offset, why);
    for (int k = 0; e == ERR_NONE && k < m->loser_count;) {
        bool has_more;

        e = tier_salvage_objects(m->bucket, &m->place, &m->losers[k], log, &has_more, why);
        if (e == ERR_NONE && has_more && tier_call_is_slice_over(w->call)) {
            errmsg_set(why, "the copying is not finished");
            e = ERR_OPERATION_NOT_ATTEMPTED;
        }
        k += !has_more;
    }
    return e;
}

static bool salvage(struct work *w)
{
    struct tier_adoption *out = w->out;
    struct errmsg why = {""};
    enum err e = out->copied_count > 0 ? copy_losers(w, &why) : ERR_NONE;

    if (e == ERR_NONE)
        return true;

    bool is_lasting = e == ERR_NO_SPACE || e == ERR_CORRUPT; /* an outage can be retried */

    if (is_lasting && w->call->in.accepts_loss) {
        out->lost_count += out->copied_count;
        return true;
    }
    out->error = is_lasting ? ERR_KAFKA_STORAGE_ERROR : e;
    errmsg_set(&out->why,
               "%" PRId64 " bytes of records that the claim replaces cannot be salvaged: %.250s%s",
               out->copied_bytes, why.text,
               is_lasting ? ". Correct that, or give them up with --accept-loss" : "");
    return false;
}

/* Whether a replica's log may have other records than the manifest (TS5). Two copies of a cluster
 * use the same epochs, so without a leader's comparison only a jump of the epochs rules that out.
 */
static bool may_differ(const struct work *w)
{
    if (w->leads)
        return !w->out->log.continues;
    return w->merge.outcome == TIER_TAKES_BUCKET &&
           !tier_compare_trusts_epochs(w->partition, &w->merge.manifest);
}

static bool carry_out(struct work *w)
{
    struct tier_merge *m = &w->merge;

    if (w->out->lost_count > 0 && !w->call->in.accepts_loss) {
        w->out->error = ERR_POLICY_VIOLATION;
        errmsg_set(&w->out->why,
                   "%" PRId64 " uploaded offsets are neither in the bucket nor known to be on the "
                   "leader's disk. Read the plan of `fluxmq tier claim --dry-run`",
                   w->out->lost_count);
        return true;
    }
    if (!salvage(w) || m->outcome == TIER_UNCHANGED)
        return true;
    if (may_differ(w))
        tier_merge_end_epoch(m, w->partition->leader_epoch);
    /* The log is about to be salvaged, so the leader refuses writes until the adoption. */
    if (w->leads && !keeps_log(w))
        replica_tier_set_behind(w->replica, w->partition->leader_epoch, true);
    return !m->must_store || tier_merge_store(m, w->call->request->home->env);
}

static struct tier_partition state_of(const struct tier_merge *m)
{
    return (struct tier_partition){.start_offset =
                                       MAX(m->manifest.start_offset, m->own.start_offset),
                                   .end_offset = m->manifest.end_offset,
                                   .size_bytes = m->manifest.size_bytes,
                                   .generation = MAX(m->manifest.name.generation, UINT64_C(1)),
                                   .manifest_id = m->manifest.name.id,
                                   .end_epoch = m->manifest.end_epoch,
                                   .open_transactions = m->manifest.open_count};
}

void tier_adoption_prepare(struct tier_call *c, struct tier_item *t, bool acts,
                           struct tier_adoption *out)
{
    const struct node *n = c->request->home;
    struct replica *r = replica_manager_find(n->replicas, &t->topic_id, t->place.partition);
    struct work w = {
        .call = c,
        .out = out,
        .partition = topic_partition(image_topic_by_id(c->image, &t->topic_id), t->place.partition),
        .replica = r != NULL && log_offline_reason(replica_log(r)) == NULL ? r : NULL,
        .merge = {.bucket = c->bucket,
                  .place = t->place,
                  .own =
                      tier_table_partition(image_tiers(c->image), &t->topic_id, t->place.partition),
                  .foreign = {t->state.generation, t->state.manifest_id},
                  .rivals = t->rivals,
                  .rival_count = t->rival_count}};

    int32_t adopter = tier_adoption_node(c->image, w.partition);

    /* Right after an adoption, the newest head is the loser's. Its records were salvaged then, and
     * a node without a replica must not refuse the claim for them. */
    if (t->heads.count > 0 && t->heads.v[0].generation < w.merge.own.generation &&
        (w.replica != NULL || adopter < 0 || adopter == n->config->node_id || MUTANT(739)))
        w.merge.older_head = t->heads.v[0];
    w.leads = w.replica != NULL && w.partition->leader == n->config->node_id;
    *out = (struct tier_adoption){
        .bucket_start_offset = t->state.generation > 0 ? t->state.start_offset : -1,
        .fork = {.offset = -1},
        .log = {.log_start_offset = -1, .log_end_offset = -1, .differs_offset = -1}};
    if (!plan(&w) || (acts && !carry_out(&w)))
        t->failure = w.merge.failure;
    out->outcome = w.merge.outcome;
    t->adopts = t->failure.status == S3_OK && out->outcome != TIER_UNCHANGED;
    if (t->adopts)
        t->state = state_of(&w.merge);
    tier_merge_deinit(&w.merge);
    replica_unref(r);
}
