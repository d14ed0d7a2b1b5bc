/* broker/events/derive_cluster.c -- fences, maintenance, voters, links and mirrors. */
#include "broker/events/derive_internal.h"

#include "broker/events/demotion_text.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/link_table.h"

static void emit_for_node(struct derivation *d, enum event_kind kind, int32_t node,
                          const char *what, struct str cause)
{
    struct sentence s = {0};

    sentence_add(&s, "node %d %s%s%.*s", node, what, cause.len > 0 ? ": " : "", STR_ARG(cause));
    derive_emit(d, (struct event){.kind = kind, .node = node}, &s);
}

static void derive_broker(struct derivation *d, const struct broker_image *was)
{
    const struct broker_image *b = image_broker(d->after, was->id);

    if (b == NULL)
        emit_for_node(d, EVENT_NODE_UNREGISTERED, was->id, "was unregistered", STR_NULL);
    else if (b->fenced && !was->fenced)
        emit_for_node(d, EVENT_NODE_FENCED, b->id, "was fenced",
                      was->in_controlled_shutdown ? STR_LIT("it has shut down")
                      : b->epoch != was->epoch    ? STR_LIT("it has registered again")
                                                  : b->fence_cause);
    else if (!b->fenced && was->fenced)
        emit_for_node(d, EVENT_NODE_UNFENCED, b->id, "was unfenced",
                      was->fence_cause.len > 0 ? STR_LIT("it responds again")
                                               : STR_LIT("it has started"));
    else if (b->in_controlled_shutdown && !was->in_controlled_shutdown)
        emit_for_node(d, EVENT_NODE_SHUTTING_DOWN, b->id, "began to shut down", STR_NULL);
}

static void derive_demotions(struct derivation *d, const struct broker_image *was)
{
    static const enum event_kind kinds[] = {
        [DIRECTORY_HEALTHY] = EVENT_DISK_REINSTATED, [DIRECTORY_RECOVERING] = EVENT_DISK_RECOVERED,
        [DIRECTORY_SLOW] = EVENT_DISK_DEMOTED,       [DIRECTORY_STALLED] = EVENT_DISK_DEMOTED,
        [DIRECTORY_FULL] = EVENT_DISK_DEMOTED,
    };
    const struct broker_image *b = image_broker(d->after, was->id);

    for (int32_t k = 0; b != NULL && k < b->health_count; k++) {
        const struct directory_health *h = &b->health[k];
        struct sentence s = {0};

        if (h->state == directory_state_of(was, &h->id))
            continue;
        sentence_add(&s, "node %d ", b->id);
        demotion_text_add(&s, b, h);
        derive_emit(d, (struct event){.kind = kinds[h->state], .node = b->id}, &s);
    }
}

static void derive_maintenance(struct derivation *d, const struct image *in,
                               const struct image *not_in, const char *what)
{
    struct str rest = maintenance_nodes(in), word;
    int32_t id;

    while (words_split(&rest, ',', &word)) {
        if (parse_int32(word, &id) && !maintenance_has(maintenance_nodes(not_in), id))
            emit_for_node(d, EVENT_MAINTENANCE_CHANGED, id, what, STR_NULL);
    }
}

static void derive_voters(struct derivation *d)
{
    const struct voter_image *v;

    for (uint64_t id = 0; (v = image_voter_next(d->before, id)) != NULL; id = v->raft_id) {
        if (image_voter(d->after, v->raft_id) == NULL)
            emit_for_node(d, EVENT_VOTER_CHANGED, v->node_id, "left the voters", STR_NULL);
    }
    for (uint64_t id = 0; (v = image_voter_next(d->after, id)) != NULL; id = v->raft_id) {
        const struct voter_image *was = image_voter(d->before, v->raft_id);

        if (was != NULL ? was->stage != v->stage : v->stage != VOTER_MEMBER)
            emit_for_node(d, EVENT_VOTER_CHANGED, v->node_id,
                          v->stage == VOTER_JOINING   ? "began to join the voters"
                          : v->stage == VOTER_LEAVING ? "began to leave the voters"
                                                      : "became a voter",
                          STR_NULL);
    }
}

void derive_nodes(struct derivation *d)
{
    const struct broker_image *b =
        d->delta->brokers_changed ? image_broker_next(d->before, -1) : NULL;

    for (; b != NULL; b = image_broker_next(d->before, b->id)) {
        derive_broker(d, b);
        derive_demotions(d, b);
    }
    if (d->delta->config_count > 0) {
        derive_maintenance(d, d->after, d->before, "entered maintenance");
        derive_maintenance(d, d->before, d->after, "left maintenance");
    }
    if (image_voters_epoch(d->after) == image_index(d->after))
        derive_voters(d);
}

/* ---- links ---- */

static void emit_for_link(struct derivation *d, struct str name, const char *what)
{
    struct sentence s = {0};

    sentence_add(&s, "link %.*s %s", STR_ARG(name), what);
    derive_emit(d, (struct event){.kind = EVENT_LINK_CHANGED, .node = -1, .name = name}, &s);
}

static void derive_link_table(struct derivation *d)
{
    const struct link_table *before = image_links(d->before), *after = image_links(d->after);
    const struct link_image *l;

    for (struct str at = STR_NULL; (l = link_table_next(before, at)) != NULL; at = l->name) {
        if (link_table_find(after, l->name) == NULL)
            emit_for_link(d, l->name, "was deleted");
    }
    for (struct str at = STR_NULL; (l = link_table_next(after, at)) != NULL; at = l->name) {
        const struct link_image *was = link_table_find(before, l->name);

        if (was == NULL)
            emit_for_link(d, l->name, "was created");
        else if (l->is_paused != was->is_paused)
            emit_for_link(d, l->name, l->is_paused ? "was paused" : "was resumed");
        else if (l->revision != was->revision &&
                 d->command->body_case == META_COMMAND__BODY_PUT_LINK)
            emit_for_link(d, l->name, "got new settings");
    }
}

/* The reason is left out, because it may name other topics and groups. */
static void derive_mirror(struct derivation *d, const struct topic_change *t)
{
    const struct mirror_image *was = link_table_mirror(image_links(d->before), &t->id);
    const struct mirror_image *m = link_table_mirror(image_links(d->after), &t->id);
    const char *from = was != NULL ? mirror_state_name(was->state) : "writable";
    const char *to = m != NULL ? mirror_state_name(m->state) : "writable";

    if (was == m || t->before == NULL || t->after == NULL || strcmp(from, to) == 0)
        return;

    struct sentence s = {0};

    sentence_add(&s, "topic %.*s went from %s to %s", STR_ARG(t->after->name), from, to);
    if (m != NULL && m->link.len > 0)
        sentence_add(&s, " on link %.*s", STR_ARG(m->link));
    if (m != NULL && m->is_failover && m->state >= MIRROR_SEALING && m->state <= MIRROR_PROMOTED)
        sentence_add(&s, " in a failover");
    if (m != NULL && m->state == MIRROR_STOPPED)
        sentence_add(&s, "; `fluxmq link describe` has the reason");
    derive_emit(d, event_of_topic(EVENT_MIRROR_CHANGED, t->after->name, t->after->partition_count),
                &s);
}

void derive_links(struct derivation *d)
{
    const MetaCommand *c = d->command;

    if (d->delta->links_changed)
        derive_link_table(d);
    if (c->body_case == META_COMMAND__BODY_ACKNOWLEDGE_FINDINGS)
        emit_for_link(d, str_from(c->acknowledge_findings->link), "had findings acknowledged");
    if (c->body_case == META_COMMAND__BODY_RECOPY_TOPICS)
        emit_for_link(d, str_from(c->recopy_topics->link), "may copy deleted topics again");
    for (int32_t i = 0; i < d->delta->topic_count; i++)
        derive_mirror(d, &d->delta->topics[i]);
}
