/* broker/handlers/cluster/tier_admin_claim.c -- the steps of `fluxmq tier claim` (TS9).
 *
 *   fence   writes a new token to the owner object. From then on, no cluster uploads or deletes.
 *   adopt   gives one page of partitions the manifests with which they go on. Only a leader can
 *           compare its log, so the command first has each broker adopt its own partitions.
 *   commit  puts the token into the image, so that this cluster's leaders go on.
 *   barrier makes one broker apply the commit. Until then, that broker refuses writes to a topic
 *           that was restored before the claim, with an error that clients do not retry.
 *
 * If a claim is interrupted, no cluster is the owner and nothing is lost. The next claim begins
 * with the fence again. `plan` is `adopt` without any change.
 *
 * A leader stores a head only after the quorum has committed its manifest. So the heads are listed
 * first, and compared with the image after a barrier. Then no head of this cluster looks foreign.
 */
#include <stdlib.h>

#include "broker/config/config_tier.h"
#include "broker/handlers/cluster/tier_admin_adoption.h"
#include "broker/tier/tier.h"
#include "broker/tier/tier_behind.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"

/* How many manifests `fence` looks for. `plan` and `adopt` look for all of them. */
#define FENCE_CHECKS_MAX 64
#define RIVALS_MAX       256

#define MISSING_ADVICE                                                                             \
    "Check the bucket and the prefix. If the topic's objects are gone for good, delete the topic."

struct claim {
    tier_item_fn *compare;
    tier_step_fn *after_comparison;
    bool acts;
    struct tier_cursor *places;      /* of each item, and of the partition after the last one */
    struct tier_adoption *adoptions; /* of each item */
};

/* ---- comparing the bucket with the image ---- */

static struct tier_partition image_state(const struct image *i, const struct tier_item *t)
{
    return tier_table_partition(image_tiers(i), &t->topic_id, t->place.partition);
}

static struct tier_name name_of(struct tier_partition state)
{
    return (struct tier_name){state.generation, state.manifest_id};
}

static bool is_still_tiered(const struct tier_call *c, const struct tier_item *t)
{
    const struct tier_topic *tiered = tier_table_topic(image_tiers(c->image), &t->topic_id);

    return tiered != NULL && uuid_eq(&tiered->folder, &t->place.folder);
}

static void add_rival(struct tier_item *t, struct tier_name name)
{
    if (t->rivals == NULL)
        t->rivals = xcalloc(RIVALS_MAX, sizeof *t->rivals);
    if (t->rival_count < RIVALS_MAX &&
        (t->rival_count == 0 || !tier_name_eq(t->rivals[t->rival_count - 1], name)))
        t->rivals[t->rival_count++] = name;
}

static void list_heads(struct tier_call *c, struct tier_item *t)
{
    const char *prefix = tier_bucket_prefix(c->bucket);
    struct tier_key heads = tier_key_of_heads(prefix, &t->place);
    struct s3_query query = {
        .prefix = heads.text, .entries_max = TIER_MERGE_HEADS_MAX - 1, .may_be_incomplete = true};
    struct tier_newest_heads *newest = &t->heads;
    struct tier_name name, previous = {0};
    struct s3_listing listing;
    struct tier_place place;
    enum tier_kind kind;
    struct s3_failure f;

    if (tier_bucket_list(c->bucket, &query, &listing, &f) != S3_OK)
        t->failure = f;
    for (size_t n = 0; n < listing.count; n++) {
        if (!tier_key_parse(prefix, listing.entries[n].key, &place, &kind, &name))
            continue;
        if (newest->count == 0 ||
            (newest->count < TIER_NEWEST_HEADS_MAX && name.generation == newest->v[0].generation))
            newest->v[newest->count++] = name;
        if (name.generation == previous.generation) {
            add_rival(t, previous);
            add_rival(t, name);
        }
        previous = name;
    }
    s3_listing_deinit(&listing);
}

/* If the uploads go on, a sweep may have deleted a manifest that was replaced meanwhile. */
static bool has_moved_on(const struct tier_call *c, const struct tier_item *t)
{
    struct image *now = image_slot_acquire(&c->request->home->images);
    bool has_moved = !tier_name_eq(name_of(image_state(now, t)), name_of(image_state(c->image, t)));

    image_unref(now);
    return has_moved;
}

static void compare(struct tier_call *c, struct tier_item *t)
{
    const struct claim *claim = c->state;
    struct tier_adoption *adoption = &claim->adoptions[t - c->items];
    struct tier_name own = name_of(image_state(c->image, t));
    struct tier_owner owner = tier_table_owner(image_tiers(c->image));
    uint64_t newest = t->heads.count > 0 ? t->heads.v[0].generation : 0;

    if (t->failure.status != S3_OK || !is_still_tiered(c, t))
        return;
    if (tier_behind_has_foreign_head(&t->heads, own)) {
        tier_item_read_head(c, t);
        tier_item_read_successor(c, t, t->state.end_offset);
    } else if (uuid_is_zero(&owner.token) && own.generation == newest) {
        /* Without a token this cluster uploads nothing, so a successor is another cluster's. */
        tier_item_read_successor(c, t, image_state(c->image, t).end_offset);
    }
    if (t->failure.status == S3_OK)
        tier_adoption_prepare(c, t, claim->acts, adoption);
    if (adoption->outcome == TIER_REWINDS && has_moved_on(c, t)) {
        *adoption = (struct tier_adoption){.outcome = TIER_UNCHANGED};
        t->adopts = false;
    }
}

static void compare_all(struct tier_call *c)
{
    const struct claim *claim = c->state;

    if (claim->compare == compare)
        tier_call_run_slice(c, TIER_CALL_JOBS_MAX, compare, claim->after_comparison);
    else
        tier_call_run_all(c, TIER_CALL_JOBS_MAX, claim->compare, claim->after_comparison);
}

static void on_heads_listed(struct tier_call *c)
{
    tier_call_barrier(c, compare_all);
}

static bool is_wanted(const struct tier_call *c, const struct tier_cursor *at, bool only_uploaded)
{
    if (at->tiered->tenure == TIER_BORROWS)
        return false;
    if (only_uploaded)
        return tier_table_partition(image_tiers(c->image), &at->topic->id, at->partition)
                   .generation > 0;
    return !c->in.only_led ||
           tier_adoption_node(c->image, topic_partition(at->topic, at->partition)) ==
               c->request->home->config->node_id;
}

static void compare_page(struct tier_call *c, struct tier_cursor at, bool only_uploaded,
                         struct claim steps)
{
    int32_t count = 0, count_max = only_uploaded ? FENCE_CHECKS_MAX : TIER_CALL_ITEMS_MAX;
    struct claim *claim = c->state = tier_call_array(c, 0, sizeof *claim);

    *claim = steps;
    claim->places = tier_call_array(c, count_max + 1, sizeof *claim->places);
    for (; at.tiered != NULL && count < count_max; tier_cursor_next(c->image, &at))
        if (is_wanted(c, &at, only_uploaded))
            claim->places[count++] = at;
    claim->adoptions = tier_call_array(c, count, sizeof *claim->adoptions);
    claim->places[count] = at;
    tier_call_new_items(c, count);
    for (int32_t n = 0; n < count; n++) {
        c->items[n].topic_id = claim->places[n].topic->id;
        c->items[n].place =
            (struct tier_place){claim->places[n].tiered->folder, claim->places[n].partition};
    }
    tier_call_run_slice(c, TIER_CALL_JOBS_MAX, list_heads, on_heads_listed);
}

/* Returns true after it has refused the call. */
static bool refuse_failed_item(struct tier_call *c)
{
    const struct claim *claim = c->state;

    for (int32_t n = 0; n < c->item_count; n++) {
        const struct tier_item *t = &c->items[n];
        const struct tier_adoption *adoption = &claim->adoptions[n];
        struct str topic = claim->places[n].topic->name;

        if (t->failure.status != S3_OK) {
            c->out.store_status = str_from(s3_status_name(t->failure.status));
            tier_call_refuse(c, ERR_KAFKA_STORAGE_ERROR, "%.*s-%d: %s. " MISSING_ADVICE,
                             STR_ARG(topic), t->place.partition, t->failure.why.text);
            return true;
        }
        if (adoption->error != ERR_NONE) {
            tier_call_refuse(c, adoption->error, "%.*s-%d: %s.", STR_ARG(topic), t->place.partition,
                             adoption->why.text);
            return true;
        }
    }
    return false;
}

/* If another cluster has written, the topics' configs here may be outdated. A topic that has only
 * borrowed its folder may have a rehearsal's retention. The operator must check both first. */
static bool must_pause(const struct tier_call *c, int32_t index)
{
    const struct claim *claim = c->state;
    enum tier_outcome outcome = claim->adoptions[index].outcome;
    struct tier_settings s;

    if (outcome == TIER_TAKES_BUCKET || outcome == TIER_KEEPS_OWN)
        return true;
    if (!tier_topic_borrows(claim->places[index].tiered))
        return false;
    config_tier_settings(c->request->home->config, c->image, claim->places[index].topic->name, &s);
    return s.retention_ms >= 0 || s.retention_bytes >= 0;
}

static void show_adoption(const struct tier_adoption *a,
                          struct peer_tier_result_peer_tier_partition *row)
{
    static const char *const outcomes[] = {[TIER_UNCHANGED] = "unchanged",
                                           [TIER_TAKES_BUCKET] = "takes-bucket",
                                           [TIER_KEEPS_OWN] = "keeps-own",
                                           [TIER_REWINDS] = "uploads-again"};

    row->outcome = str_from(outcomes[a->outcome]);
    row->copied_count = a->copied_count;
    row->copied_bytes = a->copied_bytes;
    if (a->outcome == TIER_UNCHANGED)
        return;
    row->bucket_start_offset = a->bucket_start_offset;
    row->local_start_offset = a->log.log_start_offset;
    row->log_end_offset = a->log.log_end_offset;
    row->differs_offset = a->log.differs_offset;
    row->drops_log = !a->log.continues;
    row->deleted_count = a->deleted_count;
    row->lost_count = a->lost_count;
    row->unchecked_offset = a->unchecked_offset;
    row->unchecked_count = a->unchecked_count;
}

static void send_page(struct tier_call *c)
{
    const struct claim *claim = c->state;

    tier_call_reserve_rows(c, c->item_count);
    for (int32_t n = 0; n < c->item_count; n++) {
        const struct tier_item *t = &c->items[n];
        const struct topic_image *topic = claim->places[n].topic;
        struct peer_tier_result_peer_tier_partition *row = tier_call_add_row(c);

        tier_call_show_head(c, t, row);
        row->topic = topic->name;
        row->topic_id = topic->id;
        row->leader = tier_adoption_node(c->image, topic_partition(topic, t->place.partition));
        row->adopts = t->adopts;
        row->head_count = MAX(row->head_count, t->rival_count);
        row->image_start_offset = image_state(c->image, t).start_offset;
        row->image_end_offset = image_state(c->image, t).end_offset;
        row->pauses_cleanup = must_pause(c, n);
        show_adoption(&claim->adoptions[n], row);
    }
    tier_call_end_page(c, &claim->places[c->item_count]);
    tier_call_send(c);
}

/* ---- plan ---- */

static void plan_page(struct tier_call *c)
{
    compare_page(c, tier_cursor_at(c->image, &c->in.topic_id, c->in.partition), false,
                 (struct claim){.compare = compare, .after_comparison = send_page});
}

void tier_admin_plan(struct tier_call *c)
{
    tier_call_barrier(c, plan_page);
}

/* ---- fence ---- */

static void find_own_manifest(struct tier_call *c, struct tier_item *t)
{
    struct tier_manifest m;
    struct s3_failure f;

    if (t->failure.status != S3_OK || t->heads.count > 0 || !is_still_tiered(c, t))
        return;
    if (tier_bucket_manifest(c->bucket, &t->place, name_of(image_state(c->image, t)), &m, &f) ==
        S3_OK)
        tier_manifest_deinit(&m);
    else if (f.status == S3_NO_SUCH_KEY)
        t->is_left_out = true;
    else
        t->failure = f;
}

/* A copy of the bucket may lack whole partitions, but then it has this cluster's token. */
static bool is_wrong_bucket(struct tier_call *c)
{
    struct tier_owner own = tier_table_owner(image_tiers(c->image));
    struct s3_failure f;
    struct uuid token;

    for (int32_t n = 0; n < c->item_count; n++)
        if (!c->items[n].is_left_out)
            return false;
    return c->item_count > 0 &&
           (tier_bucket_owner(c->bucket, &token, &f) != S3_OK || !uuid_eq(&token, &own.token));
}

static void put_token(struct tier_call *c, struct tier_item *t)
{
    const struct claim *claim = c->state;
    struct s3_failure f;

    if (is_wrong_bucket(c))
        (void)s3_failure_set(&t->failure, S3_NO_SUCH_KEY,
                             "%.*s-%d: the bucket lacks the manifest that this cluster has "
                             "committed. " MISSING_ADVICE,
                             STR_ARG(claim->places[0].topic->name), claim->places[0].partition);
    else if (tier_bucket_put_owner(c->bucket, &c->out.token, true, &f) != S3_OK)
        t->failure = f;
}

/* A write that has timed out may still arrive after the next claim, so a repeated claim has the
 * same token. A copy of this cluster has other processes, and so gets another one. Only the public
 * 32 bits of each incarnation are used. */
static struct uuid next_token(const struct image *i)
{
    struct uuid token = tier_table_owner(image_tiers(i)).token;

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        uint64_t process = (uint32_t)hash_bytes(0, b->incarnation.b, sizeof b->incarnation.b);

        for (size_t at = 0; at < sizeof token.b; at += sizeof(uint64_t))
            store_be64(token.b + at,
                       hash_bytes((uint64_t)b->epoch << 32 | process, token.b, sizeof token.b) | 1);
    }
    return token;
}

static void fence(struct tier_call *c)
{
    if (refuse_failed_item(c))
        return;
    c->out.token = next_token(c->image);
    tier_call_run_once(c, put_token, tier_call_send);
}

/* In a wrong bucket, the new token would fence a cluster that has nothing to do with this one. */
static void check_bucket(struct tier_call *c)
{
    compare_page(c, tier_cursor_at(c->image, &(struct uuid){{0}}, 0), true,
                 (struct claim){.compare = find_own_manifest, .after_comparison = fence});
}

void tier_admin_fence(struct tier_call *c)
{
    tier_call_barrier(c, check_bucket);
}

/* ---- adopt ---- */

/* Returns true after it has refused the call. */
static bool refuse_other_token(struct tier_call *c)
{
    if (!uuid_is_zero(&c->owner) && uuid_eq(&c->owner, &c->in.token))
        return false;
    tier_call_refuse(c, ERR_FENCED_STATE_EPOCH,
                     "The owner object does not have this claim's token, so another claim is "
                     "running or has finished.");
    return true;
}

/* Uploads stop at two heads of the newest generation, and sweeps at two of any. Below the kept
 * manifest it is unknown which of them has led to it, so both go. The kept manifest gets its head
 * first, so that a restore never falls back to an older one. */
static void settle_heads(struct tier_call *c, struct tier_item *t)
{
    const char *prefix = tier_bucket_prefix(c->bucket);
    struct tier_name kept = name_of(t->adopts ? t->state : image_state(c->image, t));
    enum s3_status status = S3_OK;
    struct s3_failure f;

    if (t->rival_count == 0 || !is_still_tiered(c, t))
        return;
    if (kept.generation > t->heads.v[0].generation) {
        struct tier_key key = tier_key_of(prefix, &t->place, TIER_HEAD, kept);

        status = tier_bucket_put(c->bucket, &key, (struct bytes){(const uint8_t *)"", 0}, &f);
    }
    for (int32_t n = 0; status == S3_OK && n < t->rival_count; n++) {
        struct tier_key key = tier_key_of(prefix, &t->place, TIER_HEAD, t->rivals[n]);

        if (!tier_name_eq(t->rivals[n], kept))
            status = tier_bucket_remove(c->bucket, key.text, &f);
    }
    if (status != S3_OK)
        t->failure = f;
}

static void on_heads_settled(struct tier_call *c)
{
    if (!refuse_failed_item(c))
        send_page(c);
}

static void settle_all(struct tier_call *c)
{
    if (!refuse_other_token(c))
        tier_call_run_all(c, TIER_CALL_JOBS_MAX, settle_heads, on_heads_settled);
}

static void on_adopted(struct tier_call *c)
{
    const MetaOutcome *outcome = c->request->proposal.outcome;

    for (size_t n = 0; n < outcome->n_items; n++) {
        const MetaItemOutcome *item = outcome->items[n];

        if (item->error != ERR_NONE) {
            tier_call_refuse(c, (enum err)item->error, "The quorum has refused to adopt a head. %s",
                             item->message);
            return;
        }
    }
    tier_call_read_owner(c, settle_all);
}

static MetaTierAdopt__Item__Fork *fork_message(struct tier_call *c, const struct tier_adoption *a)
{
    if (a->fork.offset < 0 || image_feature(c->image, "fluxmq.version") < LOG_LOSS_LEVEL)
        return NULL;

    MetaTierAdopt__Item__Fork *fork = tier_call_array(c, 0, sizeof *fork);

    meta_tier_adopt__item__fork__init(fork);
    fork->offset = a->fork.offset;
    fork->epochs_are_shared = a->fork.epochs_are_shared;
    return fork;
}

static void propose_heads(struct tier_call *c)
{
    const struct claim *claim = c->state;
    MetaCommand *command = tier_call_array(c, 0, sizeof *command);
    MetaTierAdopt *adopt = tier_call_array(c, 0, sizeof *adopt);
    MetaTierAdopt__Item *items = tier_call_array(c, c->item_count, sizeof *items);

    meta_command__init(command);
    meta_tier_adopt__init(adopt);
    adopt->items = (MetaTierAdopt__Item **)tier_call_array(c, c->item_count, sizeof *adopt->items);
    for (struct tier_item *t = c->items; t < c->items + c->item_count; t++) {
        if (!t->adopts)
            continue;

        MetaTierAdopt__Item *item = &items[adopt->n_items];

        meta_tier_adopt__item__init(item);
        item->topic_id = binary_of(&t->topic_id);
        item->folder = binary_of(&t->place.folder);
        item->partition = t->place.partition;
        item->expected_generation = image_state(c->image, t).generation;
        item->state = tier_call_state_message(c, &t->state);
        item->fork = fork_message(c, &claim->adoptions[t - c->items]);
        adopt->items[adopt->n_items++] = item;
    }
    command->body_case = META_COMMAND__BODY_TIER_ADOPT;
    command->tier_adopt = adopt;
    if (adopt->n_items > 0)
        tier_call_propose(c, command, on_adopted);
    else
        tier_call_read_owner(c, settle_all);
}

static void on_paused(struct tier_call *c)
{
    const MetaOutcome *outcome = c->request->proposal.outcome;

    if (outcome->n_items > 0 && outcome->items[0]->error != ERR_NONE)
        tier_call_refuse(c, (enum err)outcome->items[0]->error,
                         "The quorum has refused to pause the cleanup. %s",
                         outcome->items[0]->message);
    else
        propose_heads(c);
}

static void pause_cleanup(struct tier_call *c, tier_step_fn *next)
{
    struct {
        MetaCommand command;
        MetaSetConfigs body;
        MetaSetConfigs__Resource resource, *resources[1];
        MetaSetConfigs__Entry entry, *entries[1];
        char key[sizeof "log.cleanup.paused"], value[sizeof "true"];
    } *m = tier_call_array(c, 0, sizeof *m);

    meta_set_configs__entry__init(&m->entry);
    m->entry.key = memcpy(m->key, "log.cleanup.paused", sizeof m->key);
    m->entry.value = memcpy(m->value, "true", sizeof m->value);
    m->entries[0] = &m->entry;
    meta_set_configs__resource__init(&m->resource);
    m->resource.type = CONFIG_BROKER;
    m->resource.n_entries = 1;
    m->resource.entries = m->entries;
    m->resources[0] = &m->resource;
    meta_set_configs__init(&m->body);
    m->body.n_resources = 1;
    m->body.resources = m->resources;
    meta_command__init(&m->command);
    m->command.body_case = META_COMMAND__BODY_SET_CONFIGS;
    m->command.set_configs = &m->body;
    tier_call_propose(c, &m->command, next);
}

static void pause_and_adopt(struct tier_call *c)
{
    bool pauses = false;

    if (refuse_failed_item(c))
        return;
    for (int32_t n = 0; n < c->item_count && !pauses; n++)
        pauses = must_pause(c, n);
    if (pauses && !MUTANT(426))
        pause_cleanup(c, on_paused);
    else
        propose_heads(c);
}

static void adopt_page(struct tier_call *c)
{
    struct tier_owner own = tier_table_owner(image_tiers(c->image));

    if (uuid_eq(&own.token, &c->in.token)) {
        tier_call_refuse(c, ERR_FENCED_STATE_EPOCH,
                         "Another claim of this cluster has finished meanwhile.");
        return;
    }
    compare_page(
        c, tier_cursor_at(c->image, &c->in.topic_id, c->in.partition), false,
        (struct claim){.compare = compare, .after_comparison = pause_and_adopt, .acts = true});
}

static void adopt_if_fenced(struct tier_call *c)
{
    if (!refuse_other_token(c))
        tier_call_barrier(c, adopt_page);
}

void tier_admin_adopt(struct tier_call *c)
{
    tier_call_read_owner(c, adopt_if_fenced);
}

/* ---- commit ---- */

/* Another claim may have written its token while the quorum committed this one. */
static void confirm_token(struct tier_call *c)
{
    if (!refuse_other_token(c))
        tier_call_send(c);
}

static void on_committed(struct tier_call *c)
{
    tier_call_read_owner(c, confirm_token);
}

static void propose_token(struct tier_call *c)
{
    if (refuse_other_token(c))
        return;

    MetaCommand *command = tier_call_array(c, 0, sizeof *command);
    MetaTierOwner *owner = tier_call_array(c, 0, sizeof *owner);

    meta_command__init(command);
    meta_tier_owner__init(owner);
    owner->token = binary_of(&c->in.token);
    owner->is_claim = true;
    command->body_case = META_COMMAND__BODY_TIER_OWNER;
    command->tier_owner = owner;
    tier_call_propose(c, command, on_committed);
}

void tier_admin_commit(struct tier_call *c)
{
    tier_call_read_owner(c, propose_token);
}

void tier_admin_barrier(struct tier_call *c)
{
    tier_call_barrier(c, tier_call_send);
}
