#include "broker/events/commit_watch.h"

#include "broker/events/derive.h"
#include "broker/events/derived_events.h"
#include "broker/events/recorder.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/recovery.h"

#define LATE_LINE_MS 3000

static int64_t monotonic_ms(const struct commit_watch *w)
{
    return (int64_t)(env_now_ns(w->node->env) / 1000000);
}

static void record_gap(struct commit_watch *w)
{
    int32_t id = w->node->config->node_id;

    recorder_observe(w->node->recorder, (struct event){.kind = EVENT_HISTORY_GAP, .node = id},
                     "node %d may lack events of the time in which it was down or behind", id);
}

/* Only the new leader knows when it was elected. */
static void record_election(struct commit_watch *w, const struct quorum_view *v)
{
    int32_t id = w->node->config->node_id;

    if (v->leader_id != id || v->leader_epoch == w->quorum_term || v->voter_count < 2)
        return;
    w->quorum_term = v->leader_epoch;
    recorder_observe(w->node->recorder, (struct event){.kind = EVENT_QUORUM_ELECTED, .node = id},
                     "node %d was elected as the quorum's leader in epoch %d", id, v->leader_epoch);
}

static void note_registration(struct commit_watch *w, const struct image *i)
{
    const struct broker_image *b = image_broker(i, w->node->config->node_id);
    struct journal_mark *mark = recorder_mark(w->node->recorder);
    uint64_t generation = raft_id_generation(image_next_raft_id(i));

    if (b == NULL || !uuid_eq(&b->incarnation, &w->incarnation))
        return;
    w->is_registered = true;
    /* A new journal says by its begin that it has no earlier events. */
    if (w->has_history && (w->has_missed || generation != mark->generation))
        record_gap(w);
    if (generation > mark->generation && (mark->time_ms != 0 || image_voter_count(i) == 1))
        recorder_observe(
            w->node->recorder, (struct event){.kind = EVENT_METADATA_RECOVERED, .node = b->id},
            "node %d joined with metadata that was recovered after a loss of the quorum, so "
            "earlier changes may have been undone",
            b->id);
    mark->generation = generation;
}

/* Returns whether the journal lacks the image's last entry. After the registration, the index may
 * be below the saved one, because a recovery sets the log back. */
static bool advance_mark(struct commit_watch *w, const struct image *after)
{
    struct journal_mark *mark = recorder_mark(w->node->recorder);

    if (!w->is_registered)
        note_registration(w, after);
    if (!w->is_registered && image_index(after) <= mark->index)
        return false;
    /* If the process ends now, the next one must find the gap again. */
    if (w->undated == NULL && (w->is_registered || !w->has_missed))
        mark->index = image_index(after);
    return true;
}

static bool on_watched_entry(struct apply_watcher *watcher, const struct image *after)
{
    struct commit_watch *w = CONTAINER_OF(watcher, struct commit_watch, watcher);
    bool is_new = advance_mark(w, after);

    if (w->is_registered)
        entry_clock_on_command(&w->clock, image_time_ms(after), monotonic_ms(w));
    return is_new;
}

static void on_watched_snapshot(struct apply_watcher *watcher, const struct image *after)
{
    struct commit_watch *w = CONTAINER_OF(watcher, struct commit_watch, watcher);

    if (image_index(after) > recorder_mark(w->node->recorder)->index) {
        w->has_missed = true;
        if (w->is_registered)
            record_gap(w);
    }
    (void)advance_mark(w, after);
}

/* Records the events that waited for a date. When `clock` shows `now_ms`, the time is `unix_ms`. */
static void date_undated(struct commit_watch *w, const struct entry_clock *clock, int64_t now_ms,
                         int64_t unix_ms)
{
    struct journal_view v;

    journal_read(w->undated, &(struct journal_query){0}, &v);
    if (v.dropped_sequence != 0)
        record_gap(w);
    for (size_t i = 0; i < v.count; i++) {
        struct event e = *v.events[i];

        recorder_mark(w->node->recorder)->index = e.index;
        e.time_ms = unix_ms - entry_clock_age_ms(clock, e.time_ms, now_ms);
        recorder_add(w->node->recorder, &(struct event_line){.event = &e, .is_late = true});
    }
    journal_view_release(&v);
    journal_free(w->undated);
    w->undated = NULL;
}

struct dating {
    struct commit_watch *watch;
    const struct applied_command *applied;
    int64_t now_ms;
};

static bool is_expected(const struct dating *d, const struct event *e)
{
    const struct broker_image *b = image_broker(d->applied->delta->before, e->node);

    if (e->kind == EVENT_UNCLEAN_ELECTION)
        return false;
    return !atomic_load(&d->watch->node->ready) ||
           (e->kind == EVENT_NODE_FENCED && b != NULL && b->in_controlled_shutdown);
}

static void on_derived(void *ctx, const struct event *derived, struct str names)
{
    const struct dating *d = ctx;
    const MetaCommand *c = d->applied->command;
    struct commit_watch *w = d->watch;
    struct journal_mark *mark = recorder_mark(w->node->recorder);
    struct event e = *derived;

    /* The level was raised while events waited. They come first (EJ2), and this command has both
     * a cluster time and a date, which gives theirs. */
    if (c->unix_ms > 0 && w->undated != NULL) {
        date_undated(w, &(struct entry_clock){.offset_ms = 0}, c->time_ms, c->unix_ms);
        mark->index = e.index;
    }
    w->has_history = w->has_history || c->unix_ms > 0;
    /* Otherwise the mark would stay below this event, and the next process would add it again. */
    if (c->unix_ms > 0 && w->has_missed && !w->is_registered && !MUTANT(758)) {
        record_gap(w);
        w->has_missed = false;
        mark->index = e.index;
    }
    e.time_ms = c->unix_ms > 0 ? c->unix_ms : d->now_ms;
    if (c->unix_ms <= 0 && !w->is_registered) {
        w->has_missed = true;
        mark->index = MIN(mark->index, e.index - 1);
    } else if (c->unix_ms <= 0 && w->clock.is_unsettled) {
        if (w->undated == NULL)
            w->undated = journal_new(w->node->env, 0);
        mark->index = MIN(mark->index, e.index - 1);
        e.time_ms = c->time_ms;
        journal_add(w->undated, &e);
    } else if (!w->is_registered && e.time_ms < w->started_ms) {
        journal_add(w->node->journal, &e);
    } else {
        recorder_add(w->node->recorder,
                     &(struct event_line){.event = &e,
                                          .names = names,
                                          .is_expected = is_expected(d, &e),
                                          .is_late = e.time_ms < d->now_ms - LATE_LINE_MS});
    }
}

static void on_watched_command(struct apply_watcher *watcher, const struct applied_command *c)
{
    struct commit_watch *w = CONTAINER_OF(watcher, struct commit_watch, watcher);

    if (w->is_registered && c->delta->brokers_changed) { /* sooner than the next tick */
        struct quorum_view quorum;

        raft_node_quorum(w->node->raft, &quorum);
        record_election(w, &quorum);
    }
    derived_events_deliver(c, on_derived, &(struct dating){w, c, env_unix_ms(w->node->env)});
}

static void record_undated(struct commit_watch *w)
{
    if (w->undated != NULL)
        date_undated(w, &w->clock, monotonic_ms(w), env_unix_ms(w->node->env));
}

void commit_watch_init(struct commit_watch *w, struct node *n, const struct uuid *incarnation)
{
    *w = (struct commit_watch){
        .watcher = {on_watched_entry, on_watched_command, on_watched_snapshot, derived_events_new},
        .node = n,
        .incarnation = *incarnation,
        .has_history = recorder_mark(n->recorder)->time_ms != 0,
        .started_ms = env_unix_ms(n->env)};
}

void commit_watch_tick(struct commit_watch *w, const struct quorum_view *quorum)
{
    bool is_current = !quorum_view_is_stale(quorum, env_now_ns(w->node->env));

    record_election(w, quorum);
    entry_clock_tick(&w->clock, is_current, monotonic_ms(w));
    if (!w->clock.is_unsettled)
        record_undated(w);
}

void commit_watch_end(struct commit_watch *w)
{
    record_undated(w);
}
