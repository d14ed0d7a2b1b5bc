#include "broker/healing/survey.h"

#include <stdlib.h>

#include "broker/healing/history.h"
#include "broker/healing/judge.h"
#include "broker/planner/headroom.h"
#include "broker/planner/loads.h"
#include "protocol/base/export_topic_id.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/factor_growth.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/transport/peer_frame.h"
#include "storage/format/share_topic_id.h"

void *healing_array(struct healing_round *r, int64_t count, size_t size)
{
    void *p = arena_array(&r->arena, (size_t)MAX(count, (int64_t)1), size);

    CHECK(p != NULL);
    return memset(p, 0, (size_t)count * size);
}

struct int32_array healing_ids_without(struct healing_round *r, struct int32_array ids,
                                       struct int32_array less)
{
    struct int32_array left = {healing_array(r, ids.n, sizeof *left.v), 0};

    for (int32_t k = 0; k < ids.n; k++)
        if (!layout_holds(less, ids.v[k]))
            left.v[left.n++] = ids.v[k];
    return left;
}

const struct partition_image *healing_survey_state(const struct healing_round *r,
                                                   const struct layout *l,
                                                   const struct layout_partition *p)
{
    return topic_partition(image_topic_by_id(r->image, &l->topics[p->topic].id), p->index);
}

/* ---- the image ---- */

static struct layout_node node_of(const struct healing_round *r, int32_t id)
{
    const struct broker_image *b = image_broker(r->image, id);

    return (struct layout_node){
        .id = id,
        .rack = b != NULL ? b->rack : STR_NULL,
        .broker = b != NULL && !b->controller_only,
        .registered = b != NULL,
        .up = b != NULL && !b->fenced && !b->in_controlled_shutdown,
        .maintenance = maintenance_has(maintenance_nodes(r->image), id) && !MUTANT(503),
        .demoted = directory_state_of(b, &(struct uuid){{0}}) != DIRECTORY_HEALTHY};
}

static void add_node(const struct healing_round *r, struct layout *l, int32_t id)
{
    int32_t at = l->node_count;

    if (layout_find(l, id) >= 0)
        return;
    l->nodes = xrealloc(l->nodes, (size_t)++l->node_count * sizeof *l->nodes);
    for (; at > 0 && l->nodes[at - 1].id > id; at--)
        l->nodes[at] = l->nodes[at - 1];
    l->nodes[at] = node_of(r, id);
}

static void add_partition(struct healing_round *r, struct healing_survey *s,
                          const struct topic_image *t, int32_t index)
{
    const struct partition_image *p = topic_partition(t, index);
    struct layout *l = &s->layout;
    struct layout_partition *out = &l->partitions[l->partition_count++];

    for (int16_t k = 0; k < p->replica_count; k++)
        add_node(r, l, p->replicas[k]);
    *out = (struct layout_partition){.topic = l->topic_count - 1,
                                     .index = index,
                                     .leader = p->leader,
                                     .replicas = {p->replicas, partition_replication_factor(p)},
                                     .isr = {p->isr, p->isr_count},
                                     .adding = {p->adding, p->adding_count},
                                     .removing = {p->removing, p->removing_count},
                                     .frozen = p->leader_recovery != LEADER_RECOVERED ||
                                               kept_pending_origin(r->image, t, index) != NULL};
    if (p->move_reason == MOVE_BY_OPERATOR)
        s->has_operator_move = s->has_operator_move || layout_is_moving(out);
    else if (p->leader < 0 || healing_ids_without(r, out->adding, out->isr).n == 0)
        s->waiting_count++;
    else if (s->move_count < HEALING_MOVES_MAX)
        s->moves[s->move_count++] = (struct healing_move){
            .partition = out,
            .reason = (enum move_reason)p->move_reason,
            .from = healing_ids_without(r, (struct int32_array){p->replicas, p->replica_count},
                                        out->adding),
            .to = out->replicas,
            .copying = healing_ids_without(r, out->adding, out->isr)};
}

/* A default that was set after the topic's creation is a choice too (FG2). */
static int32_t wanted_factor(const struct healing_round *r, const struct topic_image *t)
{
    bool is_share_state = share_topic_id_matches(&t->id);

    if (t->grows_to == GROWTH_UNMARKED && !is_share_state && !export_topic_id_matches(&t->id) &&
        !MUTANT(972))
        return 0;

    int32_t limit = factor_growth_limit(r->image, t);
    int32_t chosen = is_share_state ? r->settings.share_factor : r->settings.default_factor;

    return chosen > 0 ? MIN(limit, chosen) : limit;
}

static void read_image(struct healing_round *r, struct healing_survey *s)
{
    struct layout *l = &s->layout;

    l->topics = healing_array(r, image_topic_count(r->image), sizeof *l->topics);
    l->partitions = healing_array(r, image_partition_count(r->image), sizeof *l->partitions);
    for (const struct broker_image *b = image_broker_next(r->image, -1); b != NULL;
         b = image_broker_next(r->image, b->id))
        if (!b->controller_only)
            add_node(r, l, b->id);
    for (const struct topic_image *t = image_topic_next(r->image, STR_NULL); t != NULL;
         t = image_topic_next(r->image, t->name)) {
        l->topics[l->topic_count++] =
            (struct layout_topic){.name = t->name,
                                  .id = t->id,
                                  .min_isr = topic_partition(t, 0)->effective_min_isr,
                                  .wanted_factor = wanted_factor(r, t),
                                  .pinned = healing_is_pinned(r->image, t->name)};
        for (int32_t index = 0; index < t->partition_count; index++)
            add_partition(r, s, t, index);
    }
    arena_hold(&r->arena, l->nodes, free);
}

static bool *targets_without_leader(struct healing_round *r, const struct layout *l)
{
    bool *is_target = healing_array(r, l->node_count, sizeof *is_target);

    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++)
        for (int32_t k = 0; p->leader < 0 && k < p->adding.n; k++)
            if (healing_survey_state(r, l, p)->move_reason != MOVE_BY_OPERATOR)
                is_target[layout_find(l, p->adding.v[k])] = true;
    return is_target;
}

/* ---- the loads ---- */

static const struct peer_load_peer_load_replica *find_replica(const struct peer_load *load,
                                                              const struct uuid *topic,
                                                              int32_t index)
{
    for (int32_t t = 0; t < load->topics.n; t++) {
        const struct peer_load_peer_load_topic *at = &load->topics.v[t];

        for (int32_t k = 0; uuid_eq(&at->topic_id, topic) && k < at->replicas.n; k++)
            if (at->replicas.v[k].partition == index)
                return &at->replicas.v[k];
    }
    return NULL;
}

/* HL6 for each disk of the broker. It needs the sizes from all other loads. */
static void read_arrivals(struct healing_survey *s, const struct peer_load *load)
{
    struct layout_node *n = &s->layout.nodes[layout_find(&s->layout, load->node_id)];
    int64_t arriving[LOADS_DIRS_MAX] = {0}; /* by file system */

    for (struct healing_move *m = s->moves; m < s->moves + s->move_count; m++) {
        const struct peer_load_peer_load_replica *copy =
            layout_holds(m->copying, n->id)
                ? find_replica(load, &s->layout.topics[m->partition->topic].id, m->partition->index)
                : NULL;

        if (copy == NULL || copy->dir < 0 || copy->dir >= load->dirs.n)
            continue;

        const struct peer_load_peer_load_dir *dir = &load->dirs.v[copy->dir];
        struct space_account disk = loads_account(dir);
        int64_t left = MAX(m->partition->copy_bytes - copy->local_bytes, (int64_t)0);

        m->copied_bytes += copy->local_bytes;
        if (space_is_known(&disk) &&
            arriving[dir->file_system] + left >
                headroom_of_disk(&disk, layout_is_under_min_isr(&s->layout, m->partition), true))
            m->lacks_space = true;
        else
            arriving[dir->file_system] += left;
    }
}

static void read_loads(struct healing_round *r, struct healing_survey *s,
                       struct healing_memory *memory)
{
    struct peer_load *all = healing_array(r, r->load_count, sizeof *all), *next = all;
    struct arena *arenas = healing_array(r, r->load_count, sizeof *arenas);
    struct loads loads;

    loads_init(&loads, &s->layout);
    for (int32_t k = 0; k < r->load_count; k++) {
        const struct healing_load *in = &r->loads[k];

        arena_init(&arenas[k], HEALING_LOAD_BYTES_MAX);
        if (in->body.len == 0 || !peer_frame_decode(&peer_load_desc, in->body, &arenas[k], next) ||
            !loads_fold(&loads, in->node_id, next))
            continue;
        s->disk_wait_ms[layout_find(&s->layout, in->node_id)] = MAX(in->disk_wait_ms, 0);
        next++;
    }
    s->suspect_count = loads.suspects;
    loads_deinit(&loads);
    while (next > all) {
        read_arrivals(s, --next);
        history_take_load(memory, &s->layout, next);
    }
    for (int32_t k = 0; k < r->load_count; k++)
        arena_deinit(&arenas[k]);
}

/* A move ends only when all its target replicas are in sync. If one of them is lost, the planner
 * sees the target as the present state, and so gives the move another target. */
static void reopen_if_stuck(const struct healing_round *r, const struct layout *l,
                            struct layout_partition *p)
{
    bool is_stuck = p->lost.n > 0;

    for (int32_t k = 0; k < p->replicas.n; k++)
        is_stuck = is_stuck || l->nodes[layout_find(l, p->replicas.v[k])].gone;
    if (is_stuck && healing_survey_state(r, l, p)->move_reason != MOVE_BY_OPERATOR)
        p->adding.n = p->removing.n = 0;
}

static bool has_flapping_source(const struct healing_memory *memory, const struct layout *l,
                                const struct layout_partition *p)
{
    for (int32_t k = 0; k < p->removing.n; k++) {
        const struct replica_history *h = history_find(memory, l, p, p->removing.v[k]);

        if (h != NULL && h->has_relapsed)
            return true;
    }
    return false;
}

struct healing_survey *healing_survey_new(struct healing_round *r, struct healing_memory *memory)
{
    struct healing_survey *s = healing_array(r, 1, sizeof *s);
    struct layout *l = &s->layout;

    read_image(r, s);
    s->awaits_leader = targets_without_leader(r, l);
    history_take_image(memory, r, l);
    s->disk_wait_ms = healing_array(r, l->node_count, sizeof *s->disk_wait_ms);
    s->has_slow_disk = healing_array(r, l->node_count, sizeof *s->has_slow_disk);
    for (int32_t n = 0; n < l->node_count; n++) {
        const struct broker_image *b = image_broker(r->image, l->nodes[n].id);

        s->disk_wait_ms[n] = -1;
        for (int32_t d = 0; b != NULL && d < b->directory_count; d++)
            s->has_slow_disk[n] |= directory_is_slow(directory_health_of(b, &b->directories[d]));
    }
    read_loads(r, s, memory);
    history_credit_progress(memory, r);
    judge_survey(r, s, memory);
    for (struct healing_move *m = s->moves; m < s->moves + s->move_count; m++)
        m->has_flapping_source = has_flapping_source(memory, l, m->partition);
    for (int32_t n = 0; MUTANT(504) && n < l->node_count; n++)
        l->nodes[n].space = l->nodes[n].roomiest = (struct space_account){
            .capacity_bytes = LOADS_BYTES_MAX, .free_bytes = LOADS_BYTES_MAX};
    /* HL6: without its leader's load, the size of a partition is unknown. */
    for (struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count; p++)
        p->frozen = p->frozen || (p->leader >= 0 && s->disk_wait_ms[layout_find(l, p->leader)] < 0);
    for (struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count; p++)
        if (layout_is_moving(p))
            reopen_if_stuck(r, l, p);
    return s;
}
