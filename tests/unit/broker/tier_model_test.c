/* Every order of writes, uploads, deletions, purges, sweeps, restores and claims of two clusters
 * that share a bucket, up to a bound.
 *
 * The rules are TS5 to TS7, TS9 and KP4. Only the owner changes the bucket. No cluster serves a
 * record that it has deleted, unless it restores the topic, and none serves a purged one. A record
 * stays readable or is salvaged, unless the plan of a claim or the check of the bucket counts it.
 *
 * The product supplies the state machine, the rounds and sweeps, all steps of a claim, the check of
 * a new leader's log, and the formats of the bucket.
 *
 * The model supplies the rest (model_node.h, model_bucket.h). Each cluster has one node and one
 * partition, without transactions, retention or pages. A round, a sweep and each call of a claim
 * are atomic. A crash is a history in which the next step of an upload or a claim does not follow.
 * A leader that is behind goes on taking writes. The model builds the command of a restore from the
 * head that the product finds. No metadata is recovered from a backup, and no group reads.
 */
#include "broker/config/config.h"
#include "broker/handlers/cluster/tier_admin_call.h"
#include "broker/network/worker.h"
#include "broker/tier/tier.h"
#include "broker/tier/tier_round.h"
#include "broker/tier/tier_sweep.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/tier_state.h"
#include "tests/support/c/model_bucket.h"
#include "tests/support/c/model_node.h"
#include "tests/support/c/tier_commands.h"

#define CLUSTERS 2
#define PREFIX   "p"

typedef uint8_t records;

/* What the oracle knows of a cluster. */
struct truth {
    records at[MODEL_RECORDS]; /* what it has last served at each offset */
    records owed, deleted, purged;
    uint8_t may_write;
    uint8_t is_current; /* nothing else has changed the bucket since its last adoption */
};

enum claim_stage { NO_CLAIM, FENCED, ADOPTED };

struct cluster {
    struct model_node node;
    struct truth truth;
    uint8_t exists, claim_stage, restore_count, needs_head;
    struct uuid claim_token;
    /* The manifest that a round has stored, and has not proposed yet. */
    struct tier_partition draft;
    struct uuid draft_owner;
    int32_t draft_epoch;
};

struct world {
    struct cluster clusters[CLUSTERS];
    struct model_objects objects;
    records erased; /* by a purge that has finished */
    uint8_t record_count, loss_count;
};

enum outcome {
    UNCHANGED,
    TAKES_BUCKET,
    KEEPS_OWN,
    UPLOADS_AGAIN,
    LOG_DIFFERS,
    COPIES_TO_SALVAGE,
    RIVAL_HEADS,
    LOSS_IS_ANNOUNCED,
    REPLACEMENT_IS_ANNOUNCED,
    CLAIM_IS_OVERTAKEN,
    NOT_OWNER,
    FOREIGN_HEAD,
    COMMIT_IS_REFUSED,
    SWEEP_DELETES,
    PURGE_FINISHES,
};

static const char *const OUTCOMES[] = {
    [UNCHANGED] = "unchanged",
    [TAKES_BUCKET] = "takes-bucket",
    [KEEPS_OWN] = "keeps-own",
    [UPLOADS_AGAIN] = "uploads-again",
    [LOG_DIFFERS] = "a claim finds other records in the log",
    [COPIES_TO_SALVAGE] = "a claim copies records to salvage",
    [RIVAL_HEADS] = "a claim finds two heads of one generation",
    [LOSS_IS_ANNOUNCED] = "records are gone, as the plan has said",
    [REPLACEMENT_IS_ANNOUNCED] = "records are replaced that the plan could not check",
    [CLAIM_IS_OVERTAKEN] = "another claim has come between",
    [NOT_OWNER] = "a round finds another owner",
    [FOREIGN_HEAD] = "a round finds another cluster's head",
    [COMMIT_IS_REFUSED] = "the quorum refuses a manifest",
    [SWEEP_DELETES] = "a sweep deletes keys",
    [PURGE_FINISHES] = "a sweep finishes a purge",
};

static struct test_env env;
static struct model_bucket store = {.store = {&MODEL_BUCKET_OPS}};
static struct tier tier;
static struct node node;
static struct worker worker;
static struct tier_place place;
static uint32_t empty_image; /* of a new cluster */

/* ---- the cluster that acts ---- */

static struct world *world;
static struct cluster *own, *other;

static struct meta *meta(void)
{
    static struct meta m;

    m.image = fake.images.images[own->node.image];
    return &m;
}

static void look_at(struct world *w, int cluster)
{
    world = w;
    own = &w->clusters[cluster];
    other = &w->clusters[1 - cluster];
    fake.node = &own->node;
    store.present = &w->objects;
    if (!own->exists)
        return;
    fake.identity.topic_id = tiered(meta(), "t")->topic_id;
    fake.leader_epoch = partition_of(meta(), "t", 0)->leader_epoch;
}

/* Returns whether the cluster exists. Equal steps draw equal ids, so that their states meet. */
static bool begin(struct world *w, int cluster)
{
    look_at(w, cluster);
    store.change_count = 0;
    env.random_state = hash_bytes(hash_bytes((uint64_t)cluster, &w->objects, sizeof w->objects),
                                  &own->node, sizeof own->node);
    return own->exists;
}

static bool begin_as_user(struct world *w, int cluster)
{
    return begin(w, cluster) && !tier_topic_borrows(tiered(meta(), "t"));
}

static enum err propose(MetaCommand *c)
{
    return model_images_do(&fake.images, &own->node.image, c, own->restore_count);
}

static void must_apply(MetaCommand *c)
{
    const int type = (int)c->body_case;
    const enum err e = propose(c);

    model_require(e == ERR_NONE, "the command %d is refused with %s", type, err_name(e));
}

/* ---- reading, as a consumer does ---- */

struct reading {
    records at[MODEL_RECORDS], all;
    records in_bucket[MODEL_RECORDS];
    bool has_head;
};

static const struct model_object *find_object(enum tier_kind kind, struct tier_name name)
{
    return model_bucket_find(&store, tier_key_of(PREFIX, &place, kind, name).text);
}

static void read_bucket(const struct tier_partition *p, struct reading *out)
{
    const struct tier_name name = {p->generation, p->manifest_id};
    const struct model_object *stored = p->generation > 0 ? find_object(TIER_MANIFEST, name) : NULL;
    struct tier_manifest m;

    if (stored == NULL)
        return;
    out->has_head = find_object(TIER_HEAD, name) != NULL;
    CHECK(tier_manifest_decode((struct bytes){stored->bytes, (int32_t)stored->size}, &m));
    for (int32_t k = 0; k < m.objects.count; k++) {
        const struct tier_entry *e = &m.objects.v[k];
        const struct model_object *data = find_object(TIER_DATA, e->name);

        for (int64_t offset = MAX(MAX(e->base_offset, m.start_offset), p->start_offset);
             data != NULL && offset < e->end_offset; offset++)
            out->in_bucket[offset] = model_record_in(data->bytes, (size_t)e->size_bytes, offset);
    }
    tier_manifest_deinit(&m);
}

static struct reading read_all(const struct cluster *c)
{
    const struct meta m = {.image = fake.images.images[c->node.image]};
    const struct tier_partition p = tier_state_of(&m, 0);
    struct reading r = {.all = 0};

    read_bucket(&p, &r);
    for (int64_t offset = p.start_offset; offset < c->node.end; offset++) {
        r.at[offset] = offset >= c->node.start ? c->node.at[offset] : r.in_bucket[offset];
        r.all |= r.at[offset];
    }
    return r;
}

/* ---- the oracle ---- */

static void oracle_on_read(struct truth *t, const struct reading *r, records salvaged)
{
    const records missing = t->owed & (records) ~(r->all | salvaged);

    model_require((r->all & t->purged) == 0, "the purged records %#x are back", r->all & t->purged);
    model_require((r->all & t->deleted) == 0, "the deleted records %#x are back",
                  r->all & t->deleted);
    model_require(!t->is_current || missing == 0, "the records %#x are gone without a word",
                  missing);
    t->owed |= r->all;
    for (int offset = 0; offset < MODEL_RECORDS; offset++) {
        model_require(!t->is_current || r->in_bucket[offset] == 0 ||
                          r->in_bucket[offset] == r->at[offset],
                      "the log and the bucket have different records at offset %d", offset);
        t->at[offset] = r->at[offset] != 0 ? r->at[offset] : t->at[offset];
    }
}

/* The plan has said that the bucket may have other records at these offsets. */
static void oracle_on_unchecked(struct truth *t, const struct reading *r, int64_t from,
                                int64_t count)
{
    for (int64_t offset = from; offset < from + count; offset++) {
        if (r->at[offset] != 0 && (t->at[offset] & t->owed & ~r->all) != 0) {
            t->owed &= (records)~t->at[offset];
            model_note(REPLACEMENT_IS_ANNOUNCED);
        }
    }
}

/* A claim has no excuse for a record on its own disk, and hides none that the bucket has. */
static void oracle_on_replacement(const struct model_node *log, const struct reading *before,
                                  records present, int64_t start_offset)
{
    for (int offset = 0; offset < log->end; offset++) {
        model_require(offset < log->start || (log->at[offset] & present) != 0,
                      "the claim has dropped the log's record at offset %d", offset);
        model_require(offset >= start_offset || before->in_bucket[offset] == 0,
                      "the start offset has passed the object of offset %d", offset);
    }
}

/* `foreign` is what the other cluster has committed, and the claim could find. */
static void oracle_on_adoption(struct truth *t, records present, records foreign, int64_t announced)
{
    const records missing = t->owed & (records)~present;

    model_require(__builtin_popcount(missing) <= announced,
                  "the claim has lost the records %#x, and its plan has counted %d", missing,
                  (int)announced);
    model_require((foreign & ~present) == 0, "the claim has dropped the other's records %#x",
                  foreign & ~present);
    if (missing != 0)
        model_note(LOSS_IS_ANNOUNCED);
    t->owed &= present;
    t->is_current = true;
}

/* ---- the end of each step ---- */

/* The leader makes its log continue the bucket, and follows the start offset. */
static void lead(void)
{
    const struct partition_image *p = partition_of(meta(), "t", 0);
    const struct tier_partition t = tier_state_of(meta(), 0);
    const struct tier_facts facts = {.leader_epoch = p->leader_epoch,
                                     .recovering_epoch = p->recovering_epoch,
                                     .start_offset = t.start_offset,
                                     .end_offset = t.end_offset,
                                     .end_epoch = t.end_epoch};

    if (replica_tier_needs(&fake.replica, &facts).mismatch != TIER_MISMATCH_NONE)
        CHECK(replica_tier_restart(&fake.replica, &facts) == ERR_NONE);
    own->node.start = (uint8_t)MAX((int64_t)own->node.start, t.start_offset);
    if (p->leader_recovery == LEADER_RECOVERED)
        return;

    MetaCommand *c = partition_change(meta(), 1, -1, 1, 1);
    MetaPartitionChange__LogReport *r =
        tier_message(&meta_partition_change__log_report__descriptor);

    r->start_offset = own->node.start;
    r->high_watermark = r->end_offset = r->base_end_offset = own->node.end;
    r->last_epoch = FAKE(log_latest_epoch)(NULL);
    c->partition_change->items[0]->has_leader_recovery = true;
    c->partition_change->items[0]->log_report = r;
    must_apply(c);
}

static bool end_step(void)
{
    other->truth.is_current = other->truth.is_current && store.change_count == 0;
    lead();

    const struct reading r = read_all(own);

    oracle_on_read(&own->truth, &r, own->node.salvaged);
    return true;
}

static bool end_task(const struct tier_task *t)
{
    const enum tier_problem problem = t->failure.problem;

    model_require(store.change_count == 0 || own->truth.may_write,
                  "a cluster that is not the owner has changed the bucket");
    model_require(problem == TIER_PROBLEM_NONE || !own->truth.may_write || !own->truth.is_current,
                  "the owner cannot go on: %s", t->failure.why.text);
    if (problem == TIER_PROBLEM_NOT_OWNER || problem == TIER_PROBLEM_FOREIGN_HEAD)
        model_note(problem == TIER_PROBLEM_NOT_OWNER ? NOT_OWNER : FOREIGN_HEAD);
    return end_step();
}

/* ---- records ---- */

static bool write_record(void *state, int cluster)
{
    if (!begin_as_user(state, cluster) || world->record_count == MODEL_RECORDS)
        return false;
    own->node.epochs[own->node.end] = fake.leader_epoch;
    own->node.at[own->node.end++] = (records)(1 << world->record_count++);
    return end_step();
}

static bool trim_log(void *state, int cluster)
{
    if (!begin(state, cluster) || own->node.start >= tier_state_of(meta(), 0).end_offset)
        return false;
    own->node.start = (uint8_t)tier_state_of(meta(), 0).end_offset;
    return end_step();
}

static bool delete_record(void *state, int cluster)
{
    if (!begin_as_user(state, cluster) || tier_state_of(meta(), 0).start_offset >= own->node.end)
        return false;

    const int64_t offset = tier_state_of(meta(), 0).start_offset;

    must_apply(tier_trim(meta(), 0, offset + 1));
    own->truth.deleted |= own->truth.at[offset];
    own->truth.owed &= (records)~own->truth.deleted;
    return end_step();
}

static bool purge(void *state, int cluster)
{
    if (!begin_as_user(state, cluster) || (own->truth.deleted & ~own->truth.purged) == 0)
        return false;

    MetaCommand *c = command_new(META_COMMAND__BODY_FORGET_KEPT);

    c->forget_kept = tier_message(&meta_forget_kept__descriptor);
    c->forget_kept->topic_id = binary(fake.identity.topic_id.b, sizeof(struct uuid));
    must_apply(c);
    own->truth.purged |= own->truth.deleted;
    return end_step();
}

/* ---- rounds and sweeps ---- */

static struct tier_task new_task(void)
{
    return (struct tier_task){.node = &node,
                              .bucket = tier.bucket,
                              .place = place,
                              .topic_id = fake.identity.topic_id,
                              .leader_epoch = fake.leader_epoch};
}

static void forget_draft(void)
{
    memset(&own->draft, 0, sizeof own->draft);
    own->draft_owner = (struct uuid){{0}};
    own->draft_epoch = 0;
}

static bool store_manifest(void *state, int cluster)
{
    struct tier_quota quota = {.burst_ns = 0};

    if (!begin_as_user(state, cluster))
        return false;

    struct tier_round r = {.task = new_task(), .quota = &quota};

    tier_round_run(&r);
    forget_draft();
    own->needs_head = false;
    if (r.has_item && r.item.manifest != NULL) {
        CHECK(tier_state_read(r.item.manifest, &own->draft));
        own->draft_owner = r.owner;
        own->draft_epoch = fake.leader_epoch;
    }
    return end_task(&r.task);
}

static bool commit_manifest(void *state, int cluster)
{
    if (!begin(state, cluster) || own->draft.generation == 0)
        return false;

    MetaCommand *c = tier_trim(meta(), 0, 0);
    MetaTierAdvance__Item *item = c->tier_advance->items[0];

    item->leader_epoch = own->draft_epoch;
    item->owner = binary(own->draft_owner.b, sizeof own->draft_owner);
    item->manifest = xmalloc(sizeof *item->manifest);
    tier_state_write(&own->draft, item->manifest);
    own->needs_head = propose(c) == ERR_NONE;
    if (!own->needs_head)
        model_note(COMMIT_IS_REFUSED);
    forget_draft();
    return end_step();
}

static bool store_head(void *state, int cluster)
{
    if (!begin(state, cluster) || !own->needs_head)
        return false;

    const struct tier_partition p = tier_state_of(meta(), 0);
    struct tier_round r = {.task = new_task(),
                           .is_only_head = true,
                           .memory.summary.name = {p.generation, p.manifest_id}};

    tier_round_run(&r);
    own->needs_head = false;
    return end_task(&r.task);
}

static bool upload(void *state, int cluster)
{
    return store_manifest(state, cluster) && commit_manifest(state, cluster) &&
           store_head(state, cluster);
}

static bool write_and_upload(void *state, int cluster)
{
    return write_record(state, cluster) && upload(state, cluster);
}

/* The delete delay has passed, and the operator has resumed the cleanup after any claim. */
static bool sweep(void *state, int cluster)
{
    if (!begin_as_user(state, cluster))
        return false;
    if (tier_task_is_paused(&node, meta()->image))
        must_apply(
            set_config(CONFIG_BROKER, "", "log.cleanup.paused", META_SET_CONFIGS__OP__DELETE, ""));

    struct tier_sweep s = {.task = new_task(), .delay_ms = 1};

    tier_sweep_run(&s);
    if (s.has_item) {
        MetaCommand *c = tier_trim(meta(), 0, 0);
        const uint64_t limit = c->tier_advance->items[0]->swept_generation =
            s.item.swept_generation;

        must_apply(c);
        s = (struct tier_sweep){.task = new_task(), .delay_ms = 1, .raised_limit = limit};
        tier_sweep_run(&s);
    }
    if (store.change_count > 0)
        model_note(SWEEP_DELETES);
    for (int64_t offset = 0; offset < s.erased.offset; offset++) {
        world->erased |= own->truth.at[offset] & own->truth.purged;
        model_note(PURGE_FINISHES);
    }
    return end_task(&s.task);
}

/* The bucket is replaced by a copy that lacks the owner's last upload. No upload is under way. */
static bool lose_upload(void *state, int cluster)
{
    if (!begin_as_user(state, cluster) || world->loss_count++ > 0 || !own->truth.may_write ||
        !own->truth.is_current || world->erased != 0)
        return false;
    for (const struct cluster *c = world->clusters; c < world->clusters + CLUSTERS; c++) {
        if (c->needs_head || c->draft.generation > 0)
            return false;
    }

    const uint64_t generation = tier_state_of(meta(), 0).generation;

    for (uint32_t at = world->objects.count; at-- > 0;) {
        const char *key = model_bucket_at(&store, at)->key;
        struct tier_place ignored;
        struct tier_name name;
        enum tier_kind kind;

        if (tier_key_parse(PREFIX, key, &ignored, &kind, &name) && name.generation >= generation)
            model_bucket_drop(&store, key);
    }
    own->truth.is_current = false;
    return generation > 0 && end_step();
}

/* ---- claims ---- */

struct call {
    struct request request;
    struct describe_cluster_response response;
    struct tier_call call;
};

/* Returns whether the call has succeeded. The caller releases the request's arena. */
static bool make_call(struct call *x, tier_step_fn *action)
{
    *x = (struct call){
        .request = {.home = &node,
                    .worker = &worker,
                    .response = &x->response,
                    .handler_state = &x->call},
        .call = {.request = &x->request, .bucket = tier.bucket, .image = meta()->image}};
    arena_init(&x->request.arena, 1 << 20);
    codec_init(&peer_tier_call_desc, &x->call.in);
    codec_init(&peer_tier_result_desc, &x->call.out);
    x->call.in.token = own->claim_token;
    x->call.in.accepts_loss = true;
    action(&x->call);
    (void)test_env_run(&env);
    return x->request.state == REQUEST_ANSWERED && x->call.out.error_code == 0;
}

static void end_claim(const struct call *x, bool is_done)
{
    const struct str why = x->call.out.error_message;

    if (x->call.out.error_code == ERR_FENCED_STATE_EPOCH && other->exists)
        model_note(CLAIM_IS_OVERTAKEN);
    else
        model_require(is_done, "the claim fails: %.*s", STR_ARG(why));
    own->claim_stage = NO_CLAIM;
    own->claim_token = (struct uuid){{0}};
}

static bool fence_bucket(void *state, int cluster)
{
    struct call x;

    if (!begin(state, cluster))
        return false;

    const bool is_fenced = make_call(&x, tier_admin_fence);

    /* Without any of its manifests or its token, the bucket may be the wrong one. */
    model_require(is_fenced || world->loss_count > 0, "the fence fails: %.*s",
                  STR_ARG(x.call.out.error_message));
    arena_deinit(&x.request.arena);
    own->claim_stage = FENCED;
    own->claim_token = x.call.out.token;
    own->truth.may_write = other->truth.may_write = false;
    return is_fenced && end_step();
}

/* The offsets that the plan of a claim counts as deleted or lost. If the claim keeps the image's
 * manifest, the check of the bucket reports that manifest's missing objects instead (TS15). */
static int64_t announced_count(struct world before, int cluster)
{
    struct world *now = world;
    struct call x;
    int64_t count = 0;

    look_at(&before, cluster);
    if (make_call(&x, tier_admin_plan)) {
        const struct peer_tier_result_peer_tier_partition *row = x.call.out.partitions.v;
        struct tier_sweep s = {.task = new_task(), .must_check = true};
        const struct tier_loss *missing = &s.check.result.losses[TIER_MISSING];

        if (!row->adopts)
            tier_sweep_run(&s);
        count = row->deleted_count + row->lost_count + missing->last_end_offset - missing->offset;
    }
    arena_deinit(&x.request.arena);
    look_at(now, cluster);
    return count;
}

static records committed_by_other(void)
{
    const struct reading r = other->exists ? read_all(other) : (struct reading){.all = 0};
    records all = 0;

    for (int64_t offset = tier_state_of(meta(), 0).start_offset; offset < MODEL_RECORDS; offset++)
        all |= r.has_head ? r.in_bucket[offset] : 0;
    return all;
}

static void note_adoption(const struct peer_tier_result_peer_tier_partition *row)
{
    for (int k = UNCHANGED; k <= UPLOADS_AGAIN; k++) {
        if (str_eq_lit(row->outcome, OUTCOMES[k]))
            model_note(k);
    }
    if (row->differs_offset >= 0)
        model_note(LOG_DIFFERS);
    if (row->copied_count > 0)
        model_note(COPIES_TO_SALVAGE);
    if (row->head_count > 1)
        model_note(RIVAL_HEADS);
}

static bool adopt(void *state, int cluster)
{
    struct call x;

    if (!begin(state, cluster) || own->claim_stage != FENCED)
        return false;

    const struct world before = *world;
    const records foreign = committed_by_other();
    const struct reading old = read_all(own);

    if (make_call(&x, tier_admin_adopt)) {
        const struct peer_tier_result_peer_tier_partition *row = x.call.out.partitions.v;

        note_adoption(row);
        lead();

        const struct reading r = read_all(own);
        const records present = r.all | own->node.salvaged;

        oracle_on_replacement(&before.clusters[cluster].node, &old, present,
                              tier_state_of(meta(), 0).start_offset);
        model_require(row->unchecked_count == 0 || old.at[row->unchecked_offset] == 0,
                      "the claim has not checked a record that it could read");
        oracle_on_unchecked(&own->truth, &r, row->unchecked_offset, row->unchecked_count);
        oracle_on_adoption(&own->truth, present, foreign,
                           (own->truth.owed & ~present) != 0 ? announced_count(before, cluster)
                                                             : 0);
        own->claim_stage = ADOPTED;
        own->needs_head = false;
    } else {
        end_claim(&x, false);
    }
    arena_deinit(&x.request.arena);
    return end_step();
}

static bool crash_in_adoption(void *state, int cluster)
{
    struct call x;

    if (!begin(state, cluster) || own->claim_stage != FENCED)
        return false;
    fake.loses_adoption = true;
    (void)make_call(&x, tier_admin_adopt);
    fake.loses_adoption = false;
    end_claim(&x, true);
    arena_deinit(&x.request.arena);
    return x.request.state != REQUEST_ANSWERED && end_step();
}

static bool commit_claim(void *state, int cluster)
{
    struct call x;

    if (!begin(state, cluster) || own->claim_stage != ADOPTED)
        return false;

    const bool is_done = make_call(&x, tier_admin_commit);

    own->truth.may_write = own->truth.may_write || is_done;
    model_require(!is_done || !other->truth.may_write, "two clusters own the bucket");
    end_claim(&x, is_done);
    arena_deinit(&x.request.arena);
    return end_step();
}

static bool claim(void *state, int cluster)
{
    return fence_bucket(state, cluster) && adopt(state, cluster) && commit_claim(state, cluster);
}

/* ---- copies and restores ---- */

static void restart(struct world *w, int cluster)
{
    look_at(w, cluster);

    MetaCommand *c = register_with_store(1, (uint8_t)(2 + cluster), true);

    vouch_for(c->register_broker, 1, true);
    must_apply(fence(meta(), 1));
    must_apply(c);
    must_apply(unfence(meta(), 1));
    forget_draft();
    own->needs_head = false;
}

/* The first cluster stops, and its disks are copied. Both start with the same token. */
static bool copy_cluster(void *state, UNUSED int argument)
{
    if (begin(state, 1))
        return false;
    memcpy(own, other, sizeof *own);
    own->claim_stage = NO_CLAIM;
    own->claim_token = (struct uuid){{0}};
    restart(state, 0);
    restart(state, 1);
    return end_step();
}

/* The second cluster notices that it is a copy, and drops its token. */
static bool disown(void *state, UNUSED int argument)
{
    if (!begin(state, 1) || !own->truth.may_write)
        return false;

    MetaCommand *c = command_new(META_COMMAND__BODY_TIER_OWNER);

    c->tier_owner = tier_message(&meta_tier_owner__descriptor);
    c->tier_owner->is_claim = true;
    must_apply(c);
    own->truth.may_write = false;
    return end_step();
}

static MetaCommand *new_topic(void)
{
    MetaCommand *c = create_topic("t", 1, 1);

    add_config(c, TIER_ENABLE_KEY, "true");
    add_config(c, "retention.ms", "-1");
    return c;
}

/* The restore asks for all that the bucket has, so only purged records must not return. */
static bool restore(bool borrows)
{
    struct tier_call call = {.bucket = tier.bucket};
    struct tier_item item = {.place = place};

    tier_item_find_head(&call, &item);
    if (item.failure.status != S3_OK || item.state.generation == 0)
        return false;

    MetaCommand *c = new_topic();
    MetaTierRestore *r = topic_of(c)->restore = tier_message(&meta_tier_restore__descriptor);
    MetaTierState *state = xmalloc(sizeof *state);

    topic_of(c)->num_partitions = topic_of(c)->replication_factor = -1;
    add_manual(c, 0, 1, 1);
    tier_state_write(&item.state, state);
    r->folder = binary(place.folder.b, sizeof place.folder);
    r->partitions = (MetaTierState **)tier_list_of(state);
    r->n_partitions = 1;
    if (borrows) {
        r->loan = tier_message(&meta_tier_loan__descriptor);
        r->loan->ends_with_claim = true;
    }
    own->restore_count++;
    must_apply(c);
    own->node = (struct model_node){.image = own->node.image, .salvaged = own->node.salvaged};
    own->truth.owed = own->truth.deleted = 0;
    own->needs_head = false;
    forget_draft();
    return end_step();
}

static bool restore_in_new_cluster(void *state, UNUSED int argument)
{
    if (begin(state, 1))
        return false;
    own->exists = true;
    own->node.image = empty_image;
    own->truth = (struct truth){.purged = world->erased, .is_current = other->truth.is_current};
    return restore(true);
}

static bool delete_and_restore(void *state, UNUSED int argument)
{
    if (!begin(state, 0) || other->exists || !own->truth.may_write || own->restore_count > 0 ||
        !own->truth.is_current)
        return false;
    must_apply(delete_topic("t"));
    return restore(false);
}

/* ---- the search ---- */

static const struct model_kind KINDS[] = {
    {"write", CLUSTERS, write_record},
    {"write and upload", CLUSTERS, write_and_upload},
    {"upload", CLUSTERS, upload},
    {"store manifest", CLUSTERS, store_manifest},
    {"commit manifest", CLUSTERS, commit_manifest},
    {"store head", CLUSTERS, store_head},
    {"trim", CLUSTERS, trim_log},
    {"delete records", CLUSTERS, delete_record},
    {"purge", CLUSTERS, purge},
    {"sweep", CLUSTERS, sweep},
    {"lose upload", CLUSTERS, lose_upload},
    {"claim", CLUSTERS, claim},
    {"fence", CLUSTERS, fence_bucket},
    {"adopt", CLUSTERS, adopt},
    {"crash in adoption", CLUSTERS, crash_in_adoption},
    {"commit claim", CLUSTERS, commit_claim},
    {"copy", 1, copy_cluster},
    {"disown", 1, disown},
    {"restore elsewhere", 1, restore_in_new_cluster},
    {"delete and restore", 1, delete_and_restore},
};

static const struct model_root ROOTS[] = {
    {"write and upload 0", 4},
    {"write and upload 0, write 0, store manifest 0", 3},
    {"write and upload 0, trim 0, write 0, copy 0", 4},
    {"write and upload 0, copy 0, write 0, write 1, store manifest 0, store manifest 1", 4},
    {"write and upload 0, write 0, copy 0, delete records 1, write and upload 1", 4},
    {"write and upload 0, copy 0, delete records 1, write and upload 1, sweep 1", 3},
    {"write and upload 0, copy 0, delete records 0, upload 0", 2},
    {"write and upload 0, copy 0, write 0, write 1, store manifest 0, store manifest 1, disown 0, "
     "claim 1",
     3},
};

static void set_up(struct world *first)
{
    struct meta *m = meta_new(1);

    assert_int_equal(meta_do(m, register_with_store(1, 1, true)), ERR_NONE);
    assert_int_equal(meta_do(m, raise_level(KEPT_OWNERS_LEVEL)), ERR_NONE);
    empty_image = model_images_add(&fake.images, m->image);
    m->dice = 100;
    assert_int_equal(meta_do(m, new_topic()), ERR_NONE);
    assert_int_equal(meta_do(m, tier_owner(1, false)), ERR_NONE);
    place.folder = tiered(m, "t")->folder;
    memset(first, 0, sizeof *first);
    first->clusters[0].exists = true;
    first->clusters[0].truth = (struct truth){.may_write = true, .is_current = true};
    first->clusters[0].node.image = model_images_add(&fake.images, m->image);
    meta_free(m);
}

static void only_the_owner_writes_and_a_claim_drops_no_record_unannounced(UNUSED void **state)
{
    const char *const settings[] = {"node.id=1"};
    struct config *config;
    struct errmsg why;
    struct world first;

    test_env_init(&env);
    model_node_init();
    assert_int_equal(
        config_load(&(struct config_arguments){.overrides = settings, .override_count = 1}, &config,
                    &why),
        ERR_NONE);
    node = (struct node){
        .env = &env.env, .config = config, .metrics = metrics_new(&env.env), .tier = &tier};
    worker.loop = test_env_loop(&env);
    tier.bucket = tier_bucket_new(&store.store, PREFIX, node.metrics);
    set_up(&first);
    model_search(&(struct model){sizeof first, &first, KINDS, ARRAY_COUNT(KINDS), OUTCOMES,
                                 ARRAY_COUNT(OUTCOMES), ROOTS, ARRAY_COUNT(ROOTS), NULL});
    tier_bucket_free(tier.bucket);
    metrics_free(node.metrics);
    config_free(config);
    model_images_deinit(&fake.images);
    test_env_deinit(&env);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_owner_writes_and_a_claim_drops_no_record_unannounced),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
