/* tests/sim/tier/tiered_audit.c -- the state that the bucket must reach after the faults.
 *
 *  backlog  The bucket gets every partition up to its leader's high watermark, and serves it.
 *  garbage  After the delete delay, the bucket has only what the current manifests need, and the
 *           image has no retired folder.
 *
 * A sweep follows a commit, so a key is excused if its partition has had no commit since the key
 * was stored. A key is also excused if it was stored after the emptying of its folder had begun.
 */
#include <inttypes.h>
#include <string.h>

#include "replication/replica_manager.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/tier/tiered.h"

#define PATIENCE_NS SIM_S(60)
#define POLL_NS     SIM_MS(100)

static bool is_overdue(const struct client *c, uint64_t since_ns)
{
    fiber_sleep(c->run->sim, POLL_NS);
    return sim_now(c->run->sim) > since_ns + PATIENCE_NS;
}

static bool is_paused(const struct bucket_history *h, const struct bucket_folder *f)
{
    struct str value;

    return f->is_in_use &&
           image_config_get(h->image, CONFIG_TOPIC, str_from(f->topic),
                            STR_LIT("remote.log.copy.disable"), &value) &&
           str_eq_lit(value, "true");
}

void tiered_settle(struct client *c)
{
    struct tiered *t = c->run->tiered;
    const struct bucket_history *h = &t->history;
    uint64_t since = sim_now(c->run->sim);

    /* Later writes complete within milliseconds, so the leaders' new ones do not prolong this. */
    while (sim_store_has_pending_writes(t->store) && !is_overdue(c, since))
        continue;
    since = sim_now(c->run->sim);
    for (int i = 0; i < h->folder_count; i++)
        while (is_paused(h, h->folders[i]))
            if (tiered_set_mode(c, h->folders[i]->topic, TIERED_COPYING) != ERR_NONE &&
                is_overdue(c, since))
                sim_violation(c->run->sim, "H48o", "the copying of %s cannot be turned on",
                              h->folders[i]->topic);
    while (tiered_needs_claim(t)) {
        if (!t->was_claimed && t->foreign_since_ns == 0 && c->run->plan.disasters == 0)
            sim_violation(c->run->sim, "TS9", "the cluster has lost the prefix by itself");

        int code = tiered_claim(c);

        if (is_overdue(c, since))
            sim_violation(c->run->sim, "H48o", "the prefix cannot be claimed: %d", code);
    }
}

/* A partition without an intact replica cannot be uploaded. */
static bool can_work(const struct client *c, const struct bucket_folder *f, int32_t partition)
{
    const struct bucket_history *h = &c->run->tiered->history;
    int topic = bucket_history_topic(h, f);

    if (!f->is_in_use || partition >= f->partition_count || is_paused(h, f))
        return false;
    return c->run->oracle == NULL || (topic >= 0 && run_can_serve(c->run, topic, partition));
}

/* Returns INT64_MAX if the leader cannot be looked at. */
static int64_t high_watermark_of(const struct client *c, const struct bucket_folder *f,
                                 const struct bucket_partition *p)
{
    const struct machine *m = p->leader > 0 ? run_machine(c->run, p->leader) : NULL;
    struct replica *r =
        m != NULL && machine_shows_metadata(m)
            ? replica_manager_find(machine_node(m)->replicas, &f->topic_id, p->place.partition)
            : NULL;
    struct replica_view v = {.high_watermark = INT64_MAX};

    if (r != NULL) {
        replica_look(r, &v);
        replica_unref(r);
    }
    return v.high_watermark;
}

static void await_upload(struct client *c, const struct bucket_folder *f, int32_t partition)
{
    const struct bucket_partition *p = &f->partitions[partition];
    uint64_t since = sim_now(c->run->sim);
    int code;

    sim_checked(c->run->sim, "backlog");
    while (can_work(c, f, partition) &&
           tier_partition_limit(&p->state) < high_watermark_of(c, f, p))
        if (is_overdue(c, since))
            sim_violation(c->run->sim, "backlog",
                          "%s-%d: the tiered end stays at %" PRId64
                          ", and node %d has the high watermark %" PRId64,
                          f->topic, partition, p->state.end_offset, p->leader,
                          high_watermark_of(c, f, p));
    while (can_work(c, f, partition) && (code = tiered_read_whole(c, f, partition)) != ERR_NONE)
        if (is_overdue(c, since))
            sim_violation(c->run->sim, "backlog", "%s-%d cannot be read: error %d", f->topic,
                          partition, code);
}

static bool is_garbage(const struct client *c, const struct stored_object *o)
{
    const struct bucket_history *h = &c->run->tiered->history;
    struct tier_place place;
    struct tier_name name;
    enum tier_kind kind;

    if (!tier_key_parse(BUCKET_PREFIX, o->key, &place, &kind, &name) ||
        bucket_history_needs(h, o->key))
        return false;

    const struct bucket_folder *f = bucket_history_folder(h, &place.folder);
    const struct tier_partition *state = &f->partitions[place.partition].state;

    /* TS8: if a recovery has lost the topic, the image does not know its folder. */
    if (excused(c->run->sim, EXCUSE_FOLDER_UNKNOWN, !f->is_in_use && c->run->plan.disasters > 0))
        return false;
    if (!f->is_in_use)
        return f->emptying_ns == 0 ||
               !excused(c->run->sim, EXCUSE_KEY_UNSWEPT, o->stored_ns >= f->emptying_ns);
    if (!can_work(c, f, place.partition) ||
        excused(c->run->sim, EXCUSE_KEY_UNSWEPT, name.generation > state->generation))
        return false;

    struct tier_name current = {state->generation, state->manifest_id};
    const struct stored_object *manifest =
        sim_store_find(h->store, tier_key_of(BUCKET_PREFIX, &place, TIER_MANIFEST, current).text);

    return !excused(c->run->sim, EXCUSE_KEY_UNSWEPT, o->stored_ns > manifest->stored_ns);
}

/* Returns NULL if there is none. */
static const char *find_garbage(const struct client *c)
{
    const struct bucket_history *h = &c->run->tiered->history;
    const struct stored_object *all;
    size_t count = sim_store_range(h->store, "", &all);

    for (size_t i = 0; i < count; i++)
        if (is_garbage(c, &all[i]))
            return all[i].key;
    return tier_table_retired_next(image_tiers(h->image), NULL) != NULL ? "a retired folder" : NULL;
}

void tiered_audit(struct client *c)
{
    const struct bucket_history *h = &c->run->tiered->history;

    for (int i = 0; i < h->folder_count; i++)
        for (int32_t k = 0; k < h->folders[i]->partition_count; k++)
            await_upload(c, h->folders[i], k);
    tiered_end_loans(c);

    uint64_t since = sim_now(c->run->sim) + h->delete_delay_ns;

    sim_checked(c->run->sim, "garbage");
    while (find_garbage(c) != NULL)
        if (is_overdue(c, since) && find_garbage(c) != NULL)
            sim_violation(c->run->sim, "garbage", "%s is still there", find_garbage(c));
}
