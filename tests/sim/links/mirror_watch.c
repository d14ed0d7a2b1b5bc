#include "tests/sim/links/mirror_watch.h"

#include <string.h>

#include "replication/replica_manager.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/rewinds.h"
#include "tests/sim/links/mirror_history.h"

#define LOOK_NS        SIM_MS(30)
#define MOVING_LOOK_NS SIM_MS(4) /* sealing is over within a few commands */
/* After a fault, a mirror catches up and the link notes that within this time. */
#define CATCH_UP_NS SIM_S(10)

void mirror_watch_begin_term(struct site_topic *t)
{
    t->is_moving = t->is_promoted = t->is_failover = t->has_diverged = false;
    t->state = -1;
    t->message_bytes = 0;
    for (int i = 0; i < SITE_PARTITIONS_MAX; i++) {
        struct site_partition *p = &t->partitions[i];

        p->acked_end = p->uncut_end = p->committed = p->committed_at_move = 0;
        p->first_local = INT64_MAX;
        p->local_index = 0;
    }
}

/* ---- images ---- */

static const struct mirror_image *mirror_in(const struct sites *w, const struct image *i,
                                            const struct site_topic *t)
{
    return link_table_mirror(image_links(i), &t->id[1 - w->source]);
}

static int64_t cut_of(const struct sites *w, const struct site_topic *t, int32_t partition)
{
    int site = 1 - w->source;

    return link_table_partition(image_links(w->sites[site].image), &t->id[site], partition).cut;
}

/* The coordinator may be the node with the oldest image, so each node's image counts. */
static void note_hindered(struct sites *w, const struct image *i)
{
    const struct site_topic *t = &w->topics[KEYED];

    if (t->is_reversing || !mirror_is_fetching(mirror_in(w, i, t)))
        w->hindered_ns = sim_now(w->sim);
}

/* Returns whether every node has shown its image. */
static bool take_images(struct sites *w, int site)
{
    struct site *s = &w->sites[site];
    bool has_all = true;

    if (s->image != NULL && site != w->source) /* it still holds while all nodes are down */
        note_hindered(w, s->image);
    for (int node = 1; node <= site_node_count(w, site); node++) {
        const struct machine *m = site_machine(w, site, node);
        struct image *i = machine_image(m), *older = i;

        sim_checked(w->sim, "P10");
        if (machine_exit_code(m) > 0)
            sim_violation(w->sim, "P10", "node %d of site %d ended by itself: %s", node, site,
                          machine_exit_reason(m));
        has_all = has_all && i != NULL;
        if (i != NULL && site != w->source)
            note_hindered(w, i);
        if (i != NULL && (s->image == NULL || image_index(i) > image_index(s->image))) {
            older = s->image;
            s->image = i;
        }
        if (older != NULL)
            image_unref(older);
    }
    return has_all;
}

/* ---- the states of a mirror ---- */

/* Y9 lets a compacted mirror stop if it may have been behind for its delete.retention.ms. */
static bool may_stop(const struct sites *w, const struct site_topic *t,
                     const struct mirror_image *m)
{
    int64_t now_ms = INT64_C(1750000000000) + (int64_t)(sim_now(w->sim) / SIM_MS(1));

    if (t->is_recreated || t->has_lost[w->source])
        return true;
    return t->number == KEYED && now_ms - m->caught_up_unix_ms >= w->delete_retention_ms / 2 &&
           excused(w->sim, EXCUSE_MIRROR_BEHIND,
                   w->faults_in_force > 0 || sim_now(w->sim) < w->hindered_ns + CATCH_UP_NS);
}

static void check_cut(struct sites *w, struct site_topic *t, int32_t partition)
{
    struct site_partition *p = &t->partitions[partition];

    p->cut = MAX(cut_of(w, t, partition), 0);
    if (p->first_local < p->cut)
        sim_violation(w->sim, "Y4", "%s-%d acknowledged a local write at %lld, below its cut %lld",
                      t->name, partition, (long long)p->first_local, (long long)p->cut);
    if (t->is_failover || excused(w->sim, EXCUSE_SITE_LOSS, t->has_lost[w->source]))
        return;
    sim_checked(w->sim, "promotion");
    if (p->cut < p->uncut_end)
        sim_violation(w->sim, "promotion",
                      "%s-%d is promoted at %lld, but the source had acknowledged up to %lld",
                      t->name, partition, (long long)p->cut, (long long)p->uncut_end);
}

static void on_new_state(struct sites *w, struct site_topic *t, const struct mirror_image *m)
{
    struct fiber *nemesis = w->sites[1 - w->source].nemesis;

    t->state = (int)m->state;
    sim_trace(w->sim, "the mirror %s is in state %d: %.*s", t->name, t->state, STR_ARG(m->reason));
    if (m->state == MIRROR_STOPPED) {
        if (!may_stop(w, t, m))
            sim_violation(w->sim, "needless-stop", "the mirror %s has stopped: %.*s", t->name,
                          STR_ARG(m->reason));
        /* Another unclean election may bring the lost records back. */
        t->has_diverged |= t->number != RISKY && strstr(m->reason.ptr, "differs from") != NULL;
        sites_count(w, "stopped, %s",
                    t->is_recreated          ? "recreated"
                    : t->has_lost[w->source] ? "diverged"
                                             : "behind for too long");
    }
    if (m->state == MIRROR_PROMOTED && !t->is_reversing) {
        if (!t->is_moving)
            sim_violation(w->sim, "Y4", "%s is promoted without an order", t->name);
        if (t->has_diverged && !t->has_lost[1 - w->source] && !m->is_failover)
            sim_violation(w->sim, "Y12", "%s is promoted although it has diverged", t->name);
        t->is_promoted = true;
        t->is_failover = m->is_failover;
        for (int32_t i = 0; i < SITE_PARTITIONS_MAX; i++)
            check_cut(w, t, i);
    }
    if (t->number != EVENTS || m->state < MIRROR_SEALING)
        return;
    if (nemesis != NULL && sim_chance(w->sim, DICE_FAULTS, 0.3))
        fiber_wake(nemesis);
    if (w->forgotten != NULL && m->state == MIRROR_SEALING)
        fiber_wake(w->forgotten);
}

/* A promotion reads the source's ends once more after all cuts are known. So if no node knows all
 * cuts yet, what the source has acknowledged by now must be copied. */
static void note_uncut(struct sites *w, struct site_topic *t, const struct mirror_image *m)
{
    bool lacks_cut = m->state < MIRROR_SEALING;

    for (int32_t i = 0; i < site_partition_count(w, 1 - w->source, t); i++)
        lacks_cut = lacks_cut || (m->state == MIRROR_SEALING && cut_of(w, t, i) < 0);
    for (int32_t i = 0; i < SITE_PARTITIONS_MAX && lacks_cut; i++)
        t->partitions[i].uncut_end = t->partitions[i].acked_end;
}

static void follow_mirror(struct sites *w, struct site_topic *t, bool has_all_images)
{
    int site = 1 - w->source;
    const struct image *i = w->sites[site].image;
    const struct topic_image *topic = image_topic(i, str_from(t->name));

    if (uuid_is_zero(&t->id[site]) && topic != NULL)
        t->id[site] = topic->id;
    if (uuid_is_zero(&t->id[site]) || (t->is_recreated && t->is_reversing))
        return;
    sim_checked(w->sim, "Y3");
    if (topic == NULL || !uuid_eq(&topic->id, &t->id[site]))
        sim_violation(w->sim, "Y3", "the mirror %s has been deleted", t->name);

    const struct mirror_image *m = mirror_in(w, i, t);

    if (m == NULL && !t->is_reversing)
        sim_violation(w->sim, "Y4", "%s has been created on site %d, but is no mirror", t->name,
                      site);
    if (m != NULL && (int)m->state != t->state)
        on_new_state(w, t, m);
    if (m != NULL && has_all_images)
        note_uncut(w, t, m);
}

/* ---- logs ---- */

struct extent {
    int64_t start, end; /* the highest ones among the replicas that can be looked at */
};

static struct extent extent_of(const struct sites *w, int site, const struct site_topic *t,
                               int32_t partition)
{
    struct extent x = {0, 0};

    for (int node = 1; node <= site_node_count(w, site); node++) {
        const struct machine *m = site_machine(w, site, node);
        struct replica *r = NULL;

        if (machine_shows_metadata(m))
            r = replica_manager_find(machine_node(m)->replicas, &t->id[site], partition);
        if (r == NULL)
            continue;
        x.start = MAX(x.start, log_start_offset(replica_log(r)));
        x.end = MAX(x.end, log_end_offset(replica_log(r)));
        replica_unref(r);
    }
    return x;
}

/* A node that is down cannot move its start, so its last look still holds. */
static bool has_seen_all(struct sites *w, int site)
{
    bool *is_unseen = w->sites[site].is_unseen, has_seen = true;

    for (int node = 1; node <= site_node_count(w, site); node++) {
        const struct machine *m = site_machine(w, site, node);

        if (machine_process(m) != NULL)
            is_unseen[node] = !machine_shows_metadata(m);
        has_seen = has_seen && !is_unseen[node];
    }
    return has_seen;
}

static void check_start(struct sites *w, struct site_topic *t, int32_t partition, bool knows_source)
{
    struct site_partition *p = &t->partitions[partition];
    int64_t start = extent_of(w, 1 - w->source, t, partition).start;

    p->start_bound = MAX(p->start_bound, extent_of(w, w->source, t, partition).start);
    if (t->is_moving || t->is_reversing)
        p->start_bound = MAX(p->start_bound, start);
    if (!knows_source)
        return;
    if (start > 0)
        sim_checked(w->sim, "Y5");
    if (start > p->start_bound)
        sim_violation(w->sim, "Y5",
                      "the mirror %s-%d starts at %lld, and the source at most at %lld", t->name,
                      partition, (long long)start, (long long)p->start_bound);
}

/* ---- group offsets ---- */

bool mirror_watch_needs_output(const struct sites *w, uint32_t input)
{
    const struct site_topic *in = &w->topics[EVENTS], *out = &w->topics[OUTPUT];

    if (input == 0 || input >= ABORT_MARKER || !out->is_used ||
        excused(w->sim, EXCUSE_SITE_LOSS,
                in->has_lost[w->source] || out->has_lost[0] || out->has_lost[1]))
        return false;
    return w->records[input].output != OUTPUT_NONE;
}

static void check_copied_offset(struct sites *w, int32_t partition)
{
    const struct known_log *inputs = &w->topics[EVENTS].partitions[partition].known[w->source];
    struct committed_offset o;

    if (!site_committed(w, 1 - w->source, APPLICATION_GROUP, partition, &o) || !o.is_copied)
        return;

    uint32_t input = history_record_at(inputs, o.offset - 1);

    /* Until the output is reversed, the site still has what it wrote itself. */
    if (!mirror_watch_needs_output(w, input) || w->topics[OUTPUT].is_reversing)
        return;
    if (w->records[input].output == OUTPUT_LOST)
        sim_violation(w->sim, "Y7", "offset %lld of events-%d counts output that was truncated",
                      (long long)o.offset, partition);

    int64_t end = extent_of(w, 1 - w->source, &w->topics[OUTPUT], partition % 2).end;

    sim_checked(w->sim, "Y7");
    if (end <= w->records[input].output_offset)
        sim_violation(w->sim, "Y7",
                      "offset %lld of events-%d is copied, but the mirror of the output ends at "
                      "%lld and needs offset %lld",
                      (long long)o.offset, partition, (long long)end,
                      (long long)w->records[input].output_offset);
}

static void check_local_commit(struct sites *w, int32_t partition)
{
    uint64_t index = w->topics[EVENTS].partitions[partition].local_index;
    struct committed_offset o;

    if (index == 0 || image_index(w->sites[1 - w->source].image) < index)
        return;
    sim_checked(w->sim, "Y8");
    if (!site_committed(w, 1 - w->source, MOVED_GROUP, partition, &o) || o.is_copied ||
        !(str_eq_lit(o.metadata, "local") ||
          (o.metadata.len == 0 &&
           excused(w->sim, EXCUSE_GROUP_REWOUND,
                   rewinds_have_given(str_from(w->topics[EVENTS].name), partition, o.offset)))))
        sim_violation(w->sim, "Y8", "the local commit in events-%d is gone", partition);
}

void mirror_watch_look(struct sites *w)
{
    bool has_all_images = take_images(w, 1 - w->source);

    (void)take_images(w, w->source);
    if (w->sites[0].image == NULL || w->sites[1].image == NULL)
        return;

    bool knows_source = has_seen_all(w, w->source);

    for (int n = 0; n < SITE_TOPICS; n++) {
        struct site_topic *t = &w->topics[n];

        if (!t->is_used)
            continue;
        follow_mirror(w, t, has_all_images);
        for (int32_t i = 0; i < site_partition_count(w, w->source, t); i++)
            check_start(w, t, i, knows_source);
    }
    for (int32_t i = 0; i < SITE_PARTITIONS_MAX && w->topics[EVENTS].is_used; i++) {
        if (has_all_images)
            check_copied_offset(w, i);
        check_local_commit(w, i);
    }
}

static void watch(void *arg)
{
    struct sites *w = arg;

    for (;;) {
        int state = w->topics[EVENTS].state;
        bool is_fast = state >= MIRROR_DRAINING && state != MIRROR_PROMOTED;

        mirror_watch_look(w);
        fiber_sleep(w->sim, is_fast ? MOVING_LOOK_NS : LOOK_NS);
    }
}

void mirror_watch_begin(struct sites *w)
{
    (void)fiber_spawn(w->run->driver, "watcher", watch, w);
    while (w->sites[0].image == NULL || w->sites[1].image == NULL)
        fiber_sleep(w->sim, LOOK_NS);
}
