#include "tests/sim/undo/undo.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/image/kept_table.h"
#include "tests/sim/checkers/watch.h"
#include "tests/sim/faults.h"
#include "tests/sim/undo/undo_steps.h"

#define LOOK_NS      SIM_MS(20)
#define PATIENCE_NS  SIM_S(60)
#define LIVE_MAX     3 /* of one operator's topics */
#define RECENT_COUNT 6 /* the operator turns to so many of its last topics */

/* The oracle would not know which of these topics a flipped bit has hit. */
void undo_adapt_plan(struct plan *p)
{
    p->faults &= ~(1u << FAULT_BIT_FLIP);
    p->workloads &= ~(1u << WORKLOAD_UPGRADE);
    p->clients[WORKLOAD_UPGRADE] = 0;
    p->retention_check_ms = MIN(p->retention_check_ms, INT64_C(1000));
}

/* ---- an operator ---- */

static struct undo_topic *oldest_live(const struct undo_history *h, int *count)
{
    struct undo_topic *oldest = NULL;

    *count = 0;
    for (int k = h->topic_count - 1; k >= 0; k--) {
        if (h->topics[k]->deleted_ns == 0) {
            oldest = h->topics[k];
            (*count)++;
        }
    }
    return oldest;
}

static void take_step(struct undo_operator *o)
{
    const struct undo_history *h = &o->history;
    struct client *c = o->client;
    int live_count;
    struct undo_topic *t = oldest_live(h, &live_count);

    arena_reset(&c->arena);
    if (live_count > LIVE_MAX && undo_check(o, t, 0)) {
        undo_delete(o, t, client_chance(c, 0.2));
        return;
    }
    if (h->topic_count < UNDO_TOPICS_MAX && (live_count == 0 || client_chance(c, 0.04))) {
        undo_create(o);
        return;
    }
    if (client_chance(c, 0.7))
        t = h->topics[h->topic_count - 1 -
                      (int)client_below(c, (uint64_t)MIN(h->topic_count, RECENT_COUNT))];
    if (t != NULL && t->deleted_ns == 0)
        undo_change(o, t);
    else if (t != NULL && client_chance(c, 0.1))
        (void)undo_purge(o, t);
    else if (t != NULL)
        undo_restore(o, t);
}

void undo_operator(struct client *c)
{
    struct undo *u = c->run->undo;
    struct undo_operator *o = &u->operators[u->started_count++];

    for (o->client = c; !c->run->stopping; client_pause(c, SIM_MS(250)))
        take_step(o);
    undo_end_open_transaction(o);
}

/* ---- before the faults ---- */

static void look(void *arg)
{
    struct run *r = arg;

    for (;; fiber_sleep(r->sim, LOOK_NS))
        for (int k = 0; k < UNDO_OPERATORS; k++)
            undo_history_look(&r->undo->operators[k].history);
}

void undo_reconnect(struct client *c)
{
    struct run *r = c->run;

    client_deinit(c);
    client_init(c, r, r->driver, CLIENT_NEWEST);
}

static void await_whole(struct run *r)
{
    uint64_t until = sim_now(r->sim) + PATIENCE_NS;

    while (r->watch != NULL && !watch_is_whole(r->watch)) {
        if (sim_now(r->sim) >= until)
            sim_violation(r->sim, "KP3", "without a fault: %s", watch_complaint(r->watch));
        fiber_sleep(r->sim, UNDO_RETRY_NS);
    }
}

static void take_steps(struct undo_operator *o, uint64_t count)
{
    for (; count > 0; count--) {
        take_step(o);
        client_pause(o->client, SIM_MS(60));
    }
}

/* The random faults are mostly over too soon for a node to miss a deletion and its purge. Each node
 * goes down right after the one before has returned, so that it may have to lead or to restore. */
static void work_without_nodes(struct undo_operator *o)
{
    struct run *r = o->history.run;

    for (uint64_t count = client_below(o->client, 4); count > 0; count--) {
        int node = 1 + (int)client_below(o->client, (uint64_t)r->node_count);

        faults_take_down(r->faults, node);
        take_steps(o, 4 + client_below(o->client, 10));
        faults_bring_back(r->faults, node);
        undo_reconnect(o->client);
        take_steps(o, client_below(o->client, 5));
        undo_count(r, "steps while a node is down");
    }
    await_whole(r);
}

void undo_begin(struct client *c)
{
    struct run *r = c->run;
    struct undo *u = r->undo = xcalloc(1, sizeof *u);

    sim_count(r->sim, UNDO_RUN);
    u->keep_ms = 12000 + (int64_t)client_below(c, 12000);
    for (int k = 0; k < UNDO_OPERATORS; k++) {
        u->operators[k].client = c;
        u->operators[k].history.run = r;
        snprintf(u->operators[k].producer.name, ORACLE_TOPIC_NAME_SIZE, UNDO_PREFIX "%c", 'a' + k);
    }
    while (undo_set_config(c, "", KEPT_RETENTION_KEY, u->keep_ms) != ERR_NONE)
        fiber_sleep(r->sim, UNDO_RETRY_NS);
    (void)fiber_spawn(r->driver, "watch of the deletions", look, r);
    while (!run_was_quiet(r, sim_now(r->sim)))
        fiber_sleep(r->sim, UNDO_RETRY_NS);
    fiber_sleep(r->sim, SIM_MS(500)); /* every node gets the config */
    take_steps(&u->operators[0], 25);
    if (r->node_count > 1)
        work_without_nodes(&u->operators[0]);
    undo_end_open_transaction(&u->operators[0]);
    if (r->node_count > 1 && sim_seed(r->sim) % 4 == 0) {
        undo_elect_after_missed_purge(&u->operators[0]);
        await_whole(r);
    }
}

/* ---- after the faults ---- */

/* The oracle learns of the topic only for this comparison. */
static void compare_replicas(struct client *c, const struct undo_topic *t)
{
    struct oracle *o = c->run->oracle;
    struct image *i = run_newest_image(c->run);
    const struct topic_image *now = i != NULL ? image_topic_by_id(i, &t->id) : NULL;

    if (now != NULL && t->replica_count > 1) {
        int topic = oracle_topic_creating(o, t->name, t->partition_count);

        oracle_replication(o, topic, t->replica_count, 1);
        oracle_topic_created(o, topic, 1, &t->id);
        oracle_set_apart(o, topic);
        for (int32_t p = 0; p < t->partition_count; p++)
            oracle_replicas(o, topic, p, topic_partition(now, p)->replicas,
                            topic_partition(now, p)->replica_count);
        oracle_topic_deleting(o, topic);
        for (int32_t p = 0; p < t->partition_count; p++)
            client_compare_replicas(c, topic, p, sim_now(c->run->sim) + PATIENCE_NS);
    }
    image_unref(i);
}

static void audit_topic(struct undo_operator *o, struct undo_topic *t)
{
    struct run *r = o->history.run;
    bool may_be_gone = t->replica_count == 1 && undo_history_may_lose(&o->history, t);

    if (undo_check(o, t, may_be_gone ? SIM_S(2) : PATIENCE_NS))
        compare_replicas(o->client, t);
    else if (!may_be_gone)
        sim_violation(r->sim, "KP3",
                      "%s (from %s) does not serve its records after the faults: partition %d has "
                      "[%lld, %lld), stable up to %lld",
                      t->name, t->source != NULL ? t->source->name : "no restore",
                      o->reading.partition, (long long)o->reading.start_offset,
                      (long long)o->reading.high_watermark,
                      (long long)o->reading.last_stable_offset);
}

static bool is_ours(struct str name)
{
    const struct str prefix = STR_LIT(UNDO_PREFIX);

    return name.len > prefix.len && memcmp(name.ptr, prefix.ptr, (size_t)prefix.len) == 0;
}

/* A request without a response may have created a topic that no history knows. */
static bool find_leftover(const struct run *r, struct undo_topic *out)
{
    struct image *i;

    while ((i = run_newest_image(r)) == NULL)
        fiber_sleep(r->sim, LOOK_NS);

    const struct topic_image *t = image_topic_next(i, STR_NULL);

    while (t != NULL && !is_ours(t->name))
        t = image_topic_next(i, t->name);
    if (t != NULL)
        out->id = t->id;
    image_unref(i);
    return t != NULL;
}

/* Returns what is still kept, or NULL. */
static const char *find_remains(struct client *c)
{
    struct kept_survey s;

    arena_reset(&c->arena);
    if (!undo_survey(c, "", &s) || s.count < c->run->node_count)
        return "a broker does not respond";
    for (const struct peer_kept_result *r = s.results; r < s.results + s.count; r++) {
        for (int32_t k = 0; k < r->topics.n; k++)
            if (is_ours(r->topics.v[k].topic))
                return "the image keeps a deleted topic";
        for (int32_t k = 0; k < r->entries.n; k++)
            if (is_ours(r->entries.v[k].topic) &&
                (r->entries.v[k].is_kept || r->entries.v[k].is_void))
                return "a broker has a kept or purged entry";
    }

    struct image *i = run_newest_image(c->run);
    bool is_empty = i != NULL && image_kept(i)->topic_bytes == 0;

    image_unref(i);
    return is_empty ? NULL : "the image has an origin or a purge count";
}

void undo_audit(struct client *c)
{
    struct run *r = c->run;
    struct undo_topic *leftover = xcalloc(1, sizeof *leftover);
    const char *remains;

    for (struct undo_operator *o = r->undo->operators; o < r->undo->operators + UNDO_OPERATORS;
         o++) {
        o->client = c;
        for (int k = o->history.topic_count - 1; k >= 0; k--)
            if (o->history.topics[k]->deleted_ns != 0)
                undo_restore(o, o->history.topics[k]);
        for (int k = 0; k < o->history.topic_count; k++)
            if (o->history.topics[k]->deleted_ns == 0)
                audit_topic(o, o->history.topics[k]);
    }
    while (find_leftover(r, leftover))
        if (undo_delete_topic(c, leftover, false) != ERR_NONE)
            fiber_sleep(r->sim, UNDO_RETRY_NS);
    free(leftover);
    fiber_sleep(r->sim, SIM_MS(r->undo->keep_ms));

    uint64_t until = sim_now(r->sim) + SIM_S(10);

    sim_checked(r->sim, "KP2");
    while ((remains = find_remains(c)) != NULL) {
        if (sim_now(r->sim) >= until)
            sim_violation(r->sim, "KP2", "10 s after log.deleted.retention.ms, %s", remains);
        fiber_sleep(r->sim, SIM_MS(500));
    }
}
