#include "tests/sim/checkers/watch_events.h"

#include "broker/events/recorder.h"
#include "tests/sim/checkers/excuses.h"

static void check_topic_events(struct sim *sim, int32_t node, const struct journal_view *v,
                               const struct topic_image *t)
{
    int64_t sums[EVENT_KIND_COUNT] = {0}, leaderless = 0, under_min_isr = 0;
    bool has_creation = false;

    for (size_t i = 0; i < v->count; i++) {
        const struct event *e = v->events[i];

        if (has_creation &&
            excused(sim, EXCUSE_EVENT_GAP,
                    e->kind == EVENT_HISTORY_GAP || e->scope == EVENT_SCOPE_MANY_TOPICS))
            return;
        has_creation =
            has_creation || (e->kind == EVENT_TOPIC_CREATED && e->index == t->created_index);
        if (has_creation)
            sums[e->kind] += e->partition_count;
    }
    if (!has_creation)
        return;
    for (int32_t i = 0; i < t->partition_count; i++) {
        const struct partition_image *p = topic_partition(t, i);

        leaderless += p->leader < 0;
        under_min_isr += p->isr_count < p->effective_min_isr;
    }
    if (sums[EVENT_PARTITION_OFFLINE] > 0)
        sim_count(sim, "events of an outage checked");
    if (sums[EVENT_PARTITION_OFFLINE] - sums[EVENT_PARTITION_ONLINE] != leaderless ||
        sums[EVENT_MIN_ISR_LOST] - sums[EVENT_MIN_ISR_REGAINED] != under_min_isr ||
        sums[EVENT_TOPIC_CREATED] + sums[EVENT_PARTITIONS_ADDED] != t->partition_count) {
        for (size_t i = 0; i < v->count; i++)
            sim_trace(sim, "event at index %llu: %.*s", (unsigned long long)v->events[i]->index,
                      STR_ARG(v->events[i]->text));
        sim_violation(sim, "EJ2", "the events of node %d disagree with its image of topic %.*s",
                      node, STR_ARG(t->name));
    }
}

void events_watch_look(struct sim *sim, struct node *n, const struct image *image)
{
    if (!atomic_load(&n->ready) || loop_turn_began_ns(n->meta_loop) != 0 ||
        recorder_mark(n->recorder)->index != image_index(image))
        return;
    for (const struct topic_image *t = image_topic_next(image, STR_NULL); t != NULL;
         t = image_topic_next(image, t->name)) {
        struct journal_view v;

        journal_read(n->journal, &(struct journal_query){.topic = t->name}, &v);
        if (!excused(sim, EXCUSE_EVENT_GAP, v.complete_since_ms != v.reach.begun_ms))
            check_topic_events(sim, n->config->node_id, &v, t);
        journal_view_release(&v);
    }
}
