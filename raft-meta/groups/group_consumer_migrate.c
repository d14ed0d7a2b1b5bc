/* raft-meta/groups/group_consumer_migrate.c -- classic members of a KIP-848 group, and the
 * conversion of a group between the two protocols. */
#include "raft-meta/groups/group_consumer_internal.h"

#include <stdlib.h>

#include "raft-meta/groups/consumer_protocol.h"

/* Decoding subscriptions, which clients write. */
#define SUBSCRIPTION_BYTES_MAX (MEMBER_BYTES_MAX + (4u << 20))

/* All members of the classic protocol must share one, for the day on which they are alone. */
static bool is_compatible(const struct group_consumer *g, const struct classic_join *j)
{
    if (!str_eq_lit(j->protocol_type, CONSUMER_PROTOCOL) || j->protocol_count <= 0)
        return false;
    return g->choice.member_count == 0 ||
           protocol_choice_shares(&g->choice, j->protocols, j->protocol_count);
}

static enum err admit_classic(struct group_consumer *g, const struct classic_join *j,
                              const struct consumer_member *said, struct member **out,
                              struct consumer_answer *answer)
{
    struct str id = j->member_id.len > 0 ? j->member_id : j->new_id;
    struct member *m = !str_is_null(j->instance_id) ? consumer_find_instance(g, j->instance_id)
                                                    : consumer_find(g, id);

    *out = m;
    if (m != NULL && j->member_id.len > 0 && !str_eq(m->pub.id, j->member_id))
        return ERR_FENCED_INSTANCE_ID;
    if (consumer_check_room(g, m, said, answer) != ERR_NONE)
        return ERR_GROUP_MAX_SIZE_REACHED;
    if (m == NULL) {
        *out = m = consumer_member_new(g, said);
        consumer_begin_anew(g, m);
        g->epoch++;
        return ERR_NONE;
    }
    if (!str_eq(m->pub.id, id) && m->stored != 0) { /* a static member under a new id */
        group_changes_remove(&g->gone, GROUP_RECORD_CONSUMER_MEMBER, m->pub.id);
        m->stored = 0;
    }
    g->has_last_switched =
        m->pub.classic_session_ms == 0 && g->choice.member_count == g->member_count - 1;
    if (g->has_last_switched) { /* it is to lead the classic group */
        list_remove(&m->node);
        list_push_front(&g->members, &m->node);
    }
    consumer_restate(g, m, said);
    if (m->pub.epoch < 0)
        consumer_begin_anew(g, m);
    return ERR_NONE;
}

enum err consumer_on_join(struct group_consumer *g, const struct classic_join *j,
                          const struct image *i, uint64_t now_ns, struct consumer_answer *out)
{
    struct consumer_subscription said = {0};
    int32_t epoch = g->epoch;
    struct member *m;
    struct arena a;
    enum err e = ERR_INCONSISTENT_GROUP_PROTOCOL;

    *out = (struct consumer_answer){.member = NULL};
    if (!is_compatible(g, j))
        return e;
    if (j->member_id.len <= 0 && j->asks_for_id && str_is_null(j->instance_id))
        return ERR_MEMBER_ID_REQUIRED;
    arena_init(&a, SUBSCRIPTION_BYTES_MAX);
    if (consumer_subscription_read(j->protocols[0].metadata, i, &a, &said))
        e = admit_classic(g, j,
                          &(struct consumer_member){
                              .id = j->member_id.len > 0 ? j->member_id : j->new_id,
                              .instance_id = j->instance_id,
                              .rack = said.rack,
                              .client_id = j->client_id,
                              .client_host = j->client_host,
                              .rebalance_timeout_ms = j->rebalance_timeout_ms,
                              .assignor = STR_NULL,
                              .topics = said.topics,
                              .topic_count = said.topic_count,
                              .regex = STR_NULL,
                              .classic_session_ms = j->session_timeout_ms,
                              .protocols = j->protocols,
                              .protocol_count = j->protocol_count,
                          },
                          &m, out);
    arena_deinit(&a);
    if (e == ERR_NONE) {
        consumer_follow_topics(g, i, now_ns);
        consumer_reconcile(g, m, &said.owned, i, now_ns);
        consumer_extend(g, m, now_ns);
        m->rebalance_ns = after_ms(now_ns, m->pub.rebalance_timeout_ms); /* to ask with SyncGroup */
        consumer_schedule(g, m);
        out->member = &m->pub;
        out->store = consumer_is_changed(g, epoch);
    }
    partition_set_clear(&said.owned);
    return e;
}

static enum err find_classic(const struct group_consumer *g, struct str id, struct str instance_id,
                             int32_t generation, struct member **out)
{
    enum err e = consumer_find_member(g, id, instance_id, out);

    if (e != ERR_NONE)
        return e;
    if ((*out)->pub.classic_session_ms == 0)
        return ERR_UNKNOWN_MEMBER_ID;
    return generation == (*out)->pub.epoch ? ERR_NONE : ERR_ILLEGAL_GENERATION;
}

/* There is a newer target for it, or its next JoinGroup would make one. */
static bool is_behind(const struct group_consumer *g, const struct member *m, uint64_t now_ns)
{
    return m->pub.epoch < (consumer_may_assign(g, now_ns) ? g->epoch : g->target_epoch);
}

/* It is to join again, and has so long for that. */
static enum err call_back(struct group_consumer *g, struct member *m, uint64_t now_ns)
{
    if (m->rebalance_ns == NEVER)
        m->rebalance_ns = after_ms(now_ns, m->pub.rebalance_timeout_ms);
    consumer_schedule(g, m);
    return ERR_REBALANCE_IN_PROGRESS;
}

enum err consumer_on_sync(struct group_consumer *g, const struct classic_sync *s, uint64_t now_ns,
                          struct consumer_answer *out)
{
    struct member *m;
    enum err e = find_classic(g, s->member_id, s->instance_id, s->generation, &m);

    *out = (struct consumer_answer){.member = NULL};
    if (e != ERR_NONE)
        return e;
    if ((!str_is_null(s->protocol_type) && !str_eq_lit(s->protocol_type, CONSUMER_PROTOCOL)) ||
        (!str_is_null(s->protocol) && !str_eq(s->protocol, m->pub.protocols[0].name)))
        return ERR_INCONSISTENT_GROUP_PROTOCOL;
    if (is_behind(g, m, now_ns) && m->pub.state != MEMBER_REVOKING)
        return call_back(g, m, now_ns);
    m->rebalance_ns = NEVER;
    consumer_extend(g, m, now_ns);
    out->member = &m->pub;
    return ERR_NONE;
}

/* Something of its target is free by now. */
static bool can_get_more(const struct group_consumer *g, const struct member *m)
{
    for (int32_t i = 0; i < m->pub.target.n; i++) {
        if (consumer_find_holding(g, &m->pub.target.v[i]) == NULL)
            return true;
    }
    return false;
}

enum err consumer_on_classic_heartbeat(struct group_consumer *g, struct str member_id,
                                       struct str instance_id, int32_t generation, uint64_t now_ns)
{
    struct member *m;
    enum err e = find_classic(g, member_id, instance_id, generation, &m);

    if (e != ERR_NONE)
        return e;
    consumer_extend(g, m, now_ns);
    if (is_behind(g, m, now_ns) || m->pub.state == MEMBER_REVOKING ||
        (m->pub.state == MEMBER_WAITING && can_get_more(g, m)))
        return call_back(g, m, now_ns);
    return ERR_NONE;
}

enum err consumer_on_classic_leave(struct group_consumer *g, struct str member_id,
                                   struct str instance_id)
{
    struct member *m;
    enum err e = ERR_NONE;

    if (member_id.len <= 0)
        m = str_is_null(instance_id) ? NULL : consumer_find_instance(g, instance_id);
    else
        e = consumer_find_member(g, member_id, instance_id, &m);
    if (e == ERR_NONE && m == NULL)
        e = ERR_UNKNOWN_MEMBER_ID;
    if (e == ERR_NONE)
        consumer_member_remove(g, m);
    return e;
}

bool consumer_is_left_to_classic(const struct group_consumer *g)
{
    if (g->member_count == 0 || g->choice.member_count != g->member_count)
        return false;

    /* Joins keep a protocol that all members share. Stored state is input, so it is checked. */
    const struct consumer_member *first = &member_at(list_first(&g->members))->pub;

    return protocol_choice_shares(&g->choice, first->protocols, first->protocol_count);
}

static enum err take_over(struct group_consumer *g, const struct group_classic *from,
                          const struct classic_member *c, const struct image *i, uint64_t now_ns)
{
    struct consumer_subscription said = {0};
    struct partition_set assigned = {0};
    struct member *m = NULL;
    struct bytes metadata;
    struct arena a;
    enum err e = ERR_MALFORMED;

    arena_init(&a, SUBSCRIPTION_BYTES_MAX);
    if (protocol_metadata(classic_protocol_of(from, c), &a, &metadata) &&
        consumer_subscription_read(metadata, i, &a, &said))
        e = consumer_assignment_read(c->assignment, i, &assigned);
    if (e == ERR_NONE) {
        m = consumer_member_new(g, &(struct consumer_member){
                                       .id = c->id,
                                       .instance_id = c->instance_id,
                                       .rack = said.rack,
                                       .client_id = c->client_id,
                                       .client_host = c->client_host,
                                       .rebalance_timeout_ms = c->rebalance_timeout_ms,
                                       .assignor = STR_NULL,
                                       .topics = said.topics,
                                       .topic_count = said.topic_count,
                                       .regex = STR_NULL,
                                       .classic_session_ms = c->session_timeout_ms,
                                       .protocols = c->protocols,
                                       .protocol_count = c->protocol_count,
                                   });
        /* It may not have heard yet of the generation that came with the classic protocol. */
        m->pub.epoch = m->pub.previous_epoch = c->epoch > 0 ? c->epoch : classic_generation(from);
        m->pub.target = partition_set_copy(&assigned);
        partition_set_move(&m->pub.assigned, &assigned);
        consumer_count_settled(g, m);
        consumer_extend(g, m, now_ns);
    }
    partition_set_clear(&said.owned);
    partition_set_clear(&assigned);
    arena_deinit(&a);
    return e == ERR_NONE && !consumer_hold(g, m, &m->pub.assigned) ? ERR_MALFORMED : e;
}

enum err consumer_from_classic(const struct consumer_options *o, const struct group_classic *from,
                               const struct image *i, uint64_t now_ns, struct group_consumer **out)
{
    struct group_consumer *g = consumer_new(o);

    g->epoch = g->target_epoch = classic_generation(from);
    *out = g;
    for (const struct classic_member *m = classic_member_next(from, NULL); m != NULL;
         m = classic_member_next(from, m)) {
        enum err e = take_over(g, from, m, i, now_ns);

        if (e == ERR_NONE)
            continue;
        consumer_free(g);
        *out = NULL;
        return e;
    }
    g->state_ms = classic_state_ms(from);
    g->was_unheld = false;
    if (classic_group_state(from) == CLASSIC_STABLE)
        consumer_adopt_targets(g, i);
    return ERR_NONE;
}

struct group_classic *consumer_to_classic(const struct group_consumer *g,
                                          const struct classic_options *o, const struct image *i,
                                          uint64_t now_ns, struct classic_output *out)
{
    struct classic_member *members = xcalloc((size_t)g->member_count + 1, sizeof *members);
    struct group_classic *to;
    int32_t n = 0;

    list_for_each (at, &g->members) {
        const struct consumer_member *m = &member_at(at)->pub;
        struct partition_set owned = consumer_member_owned(m);
        size_t size;
        uint8_t *assignment = consumer_assignment_write(
            &owned, i, protocol_metadata_version(&m->protocols[0]), &size);

        partition_set_clear(&owned);
        members[n++] = (struct classic_member){
            .id = m->id,
            .instance_id = m->instance_id,
            .client_id = m->client_id,
            .client_host = m->client_host,
            .session_timeout_ms = m->classic_session_ms,
            .rebalance_timeout_ms = m->rebalance_timeout_ms,
            .protocols = m->protocols,
            .protocol_count = m->protocol_count,
            .assignment = {assignment, (int32_t)size},
            .epoch = m->epoch,
        };
    }
    to = classic_resume(o, g->epoch, members, n,
                        g->has_last_switched && consumer_group_state(g) == CONSUMER_STABLE, now_ns,
                        out);
    for (int32_t k = 0; k < n; k++)
        free((uint8_t *)(uintptr_t)members[k].assignment.ptr);
    free(members);
    return to;
}
