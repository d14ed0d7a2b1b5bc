/* broker/handlers/groups/offsets.c -- OffsetCommit, OffsetFetch, OffsetDelete.
 *
 * Offsets are kept by topic id [H19]: names exist here alone. A commit is one command, in its place
 * behind what the group has decided. A fetch reads this node's image after a linearizable check
 * that began after it came, so that it shows every commit that was acknowledged before [H7].
 */
#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/groups/commit.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/authorize.h"
#include "broker/network/conn.h"
#include "broker/network/request_audit.h"
#include "broker/network/worker.h"
#include "protocol/base/mutant.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/image/commit_history.h"

/* ---- OffsetCommit ---- */

struct commit {
    struct group_call call; /* first: the request's handler state */
    MetaCommitOffsets body;
    struct image *before; /* only if the commit may be an operator's and the audit log is on */
    bool may_be_reset;
};

static void refuse_commit(struct request *r, enum err e)
{
    struct offset_commit_response *out = r->response;

    for (int32_t t = 0; t < out->topics.n; t++) {
        for (int32_t p = 0; p < out->topics.v[t].partitions.n; p++)
            out->topics.v[t].partitions.v[p].error_code = err_to_wire(e);
    }
}

/* Everything that was right until now. */
static void settle_commit(struct request *r, enum err e)
{
    struct offset_commit_response *out = r->response;

    for (int32_t t = 0; t < out->topics.n; t++) {
        for (int32_t p = 0; p < out->topics.v[t].partitions.n; p++) {
            if (out->topics.v[t].partitions.v[p].error_code == 0)
                out->topics.v[t].partitions.v[p].error_code = err_to_wire(e);
        }
    }
}

/* Operators and consumers without a group both commit from outside the group. Only a commit that
 * moves an offset back is taken for an administrative change. */
static void audit_rewinds(const struct commit *c, enum err result)
{
    const struct group_image *g = group_table_find(image_groups(c->before), c->call.group);

    for (size_t t = 0; g != NULL && t < c->body.n_topics; t++) {
        const MetaCommitOffsets__Topic *to = c->body.topics[t];
        struct topic_partition at;
        struct committed_offset from;

        memcpy(at.topic.b, to->topic_id.data, sizeof at.topic.b);

        const struct topic_image *topic = image_topic_by_id(c->before, &at.topic);

        for (size_t p = 0; topic != NULL && p < to->n_partitions; p++) {
            at.partition = to->partitions[p];
            if (group_image_offset(g, &at, &from) && to->offsets[p] < from.offset)
                request_audit_change(c->call.request, ACL_READ, ACL_GROUP, c->call.group,
                                     err_to_wire(result), "rewind %.*s-%d from offset %lld to %lld",
                                     STR_ARG(topic->name), at.partition, (long long)from.offset,
                                     (long long)to->offsets[p]);
        }
    }
}

static void on_committed(struct group_call *call, enum err e)
{
    const struct commit *c = CONTAINER_OF(call, struct commit, call);

    if (e == ERR_GROUP_MAX_SIZE_REACHED)
        e = ERR_INVALID_COMMIT_OFFSET_SIZE;
    settle_commit(call->request, e);
    if (c->before != NULL)
        audit_rewinds(c, e);
}

static bool has_member_epoch(const struct group *g, struct str member_id)
{
    const struct group_consumer *members =
        g->kind == GROUP_STREAMS ? group_streams_members(g->streams) : g->consumer;
    const struct consumer_member *m =
        members != NULL ? consumer_member_by_id(members, member_id) : NULL;

    return m != NULL && m->classic_session_ms == 0;
}

static enum err check_commit(const struct commit *c, struct live_group *g)
{
    const struct request *r = c->call.request;
    const struct offset_commit_request *in = r->body;
    int32_t generation = in->generation_id_or_member_epoch;

    if (generation >= 0 && !group_exists(g))
        return r->version >= 9 ? group_unknown_error(group_image_now(g)) : ERR_ILLEGAL_GENERATION;
    /* Earlier versions know no member epochs (KIP-848, KIP-1071). */
    if (r->version < 9 && has_member_epoch(group_of(g), in->member_id))
        return ERR_UNSUPPORTED_VERSION;
    return commit_check_member(g, in->member_id, in->group_instance_id, generation, &c->body);
}

static void run_commit(struct group_call *call, struct live_group *g)
{
    struct commit *c = CONTAINER_OF(call, struct commit, call);
    enum err e = check_commit(c, g);

    if (e != ERR_NONE || c->body.n_topics == 0) {
        settle_commit(call->request, e);
        group_reply(call, false);
        return;
    }
    (void)commit_rebalance_after_loss(g, call->group, &c->body);
    if (c->may_be_reset && group_exists(g))
        group_remember_offsets(call);
    group_commit(call, g, &c->body, on_committed);
}

/* What of a topic can be committed goes into `to`; the answer says of each partition whether it
 * does. False without memory. */
static bool take_topic(struct request *r, enum err group_denial,
                       const struct offset_commit_request_offset_commit_request_topic *in,
                       struct offset_commit_response_offset_commit_response_topic *out,
                       MetaCommitOffsets *to)
{
    struct commit_topic topic;

    out->name = in->name;
    out->topic_id = in->topic_id;
    if (!CODEC_ARRAY(&r->arena, out->partitions, in->partitions.n,
                     offset_commit_response_offset_commit_response_partition) ||
        !commit_topic_begin(&topic, r, group_denial, in->name,
                            r->version >= 10 ? &in->topic_id : NULL, in->partitions.n))
        return false;
    for (int32_t i = 0; i < in->partitions.n; i++) {
        const struct offset_commit_request_offset_commit_request_partition *p =
            &in->partitions.v[i];
        struct committed_offset offset = {.offset = p->committed_offset,
                                          .leader_epoch = p->committed_leader_epoch,
                                          .metadata = p->committed_metadata};

        out->partitions.v[i].partition_index = p->partition_index;
        out->partitions.v[i].error_code =
            err_to_wire(commit_topic_add(&topic, p->partition_index, &offset));
    }
    commit_topic_end(&topic, to);
    return true;
}

static struct commit *make_commit(struct request *r, enum err group_denial)
{
    const struct offset_commit_request *in = r->body;
    struct commit *c = arena_alloc(&r->arena, sizeof *c);
    size_t count = (size_t)in->topics.n;

    if (c == NULL)
        return NULL;
    meta_commit_offsets__init(&c->body);
    c->call.group_text = admin_text(r, in->group_id);
    /* The state machine adds it to the time of the commit, which must not overflow. */
    c->body.retention_ms = MIN(in->retention_time_ms, INT64_MAX / 2);
    c->body.topics = arena_array(&r->arena, count, sizeof *c->body.topics);
    if (c->call.group_text == NULL || c->body.topics == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        struct offset_commit_response *out = r->response;

        if (!take_topic(r, group_denial, &in->topics.v[i], &out->topics.v[i], &c->body))
            return NULL;
    }
    return c;
}

void handle_offset_commit(struct request *r)
{
    const struct offset_commit_request *in = r->body;
    struct offset_commit_response *out = request_response(r);
    enum err denial = authorize_item(r, in->group_id);
    struct commit *c;

    REQUEST_ARRAY(r, out->topics, in->topics.n,
                  offset_commit_response_offset_commit_response_topic);
    c = make_commit(r, denial);
    if (c == NULL) {
        request_overflow(r);
        return;
    }
    if (denial != ERR_NONE || !group_id_is_sound(in->group_id)) {
        refuse_commit(r, denial != ERR_NONE ? denial : ERR_INVALID_GROUP_ID);
        request_send(r);
        return;
    }
    /* A tool commits once. A consumer without a group keeps its connection, and its later commits
     * would only crowd the history. */
    if (in->generation_id_or_member_epoch < 0 && r->conn != NULL) {
        struct conn_offsets *used = conn_offsets(r->conn);

        c->may_be_reset = !used->has_committed;
        c->body.follows_fetch = used->has_fetched;
        used->has_committed = true;
    }
    if (in->generation_id_or_member_epoch < 0 && request_is_audited(r))
        c->before = request_keep_image(r);
    c->call.request = r;
    c->call.group = in->group_id;
    c->call.run = run_commit;
    c->call.refuse = refuse_commit;
    coordinator_ask(&c->call);
}

/* ---- OffsetFetch ---- */

/* An offset counts 40 bytes in group_table.bytes. In the answer it takes three times as much where
 * it is the only one of its topic. */
#define ANSWER_BYTES_PER_BYTE 3

/* What the principal may not see of one group of the request. */
struct denials {
    enum err group;
    enum err *topics; /* for each topic that the request names; NULL if it names none */
};

struct fetch {
    struct barrier_wait barrier; /* its `err` says whether this node may answer */
    struct request *request;
    /* All versions as the newest: groups of topics. */
    struct offset_fetch_request_offset_fetch_request_group *groups;
    int32_t group_count;
    struct denials *denials; /* for each group; NULL without an authorizer */
    struct image *past;      /* NULL: the offsets of now are asked for */
};

static void fill_offset(const struct request *r, const struct group_image *g,
                        const struct topic_partition *at,
                        struct offset_fetch_response_offset_fetch_response_partitions *out)
{
    const struct offset_fetch_request *in = r->body;
    struct committed_offset o;

    out->partition_index = at->partition;
    out->committed_offset = -1;
    out->metadata = STR_EMPTY;
    if (g == NULL)
        return;
    if (in->require_stable && group_image_offset_is_pending(g, at)) {
        out->error_code = err_to_wire(ERR_UNSTABLE_OFFSET_COMMIT);
    } else if (group_image_offset(g, at, &o)) {
        out->committed_offset = o.offset;
        out->committed_leader_epoch = o.leader_epoch;
        out->metadata = o.metadata;
    }
}

static void reverse_topics(struct offset_fetch_response_offset_fetch_response_topics *v,
                           int32_t first, int32_t last)
{
    for (; first < last; first++, last--) {
        struct offset_fetch_response_offset_fetch_response_topics topic = v[first];

        v[first] = v[last];
        v[last] = topic;
    }
}

/* As in Kafka, the topics that have an error follow the others. */
static bool fill_named(struct request *r, const struct image *i, const struct group_image *g,
                       const struct offset_fetch_request_offset_fetch_request_group *in,
                       const enum err *denials,
                       struct offset_fetch_response_offset_fetch_response_group *out)
{
    bool by_id = r->version >= 10;
    int32_t served = 0, first_failed = in->topics.n;

    if (!CODEC_ARRAY(&r->arena, out->topics, in->topics.n,
                     offset_fetch_response_offset_fetch_response_topics))
        return false;
    for (int32_t n = 0; n < in->topics.n; n++) {
        const struct offset_fetch_request_offset_fetch_request_topics *from = &in->topics.v[n];
        struct offset_fetch_response_offset_fetch_response_topics *to;
        const struct topic_image *t =
            by_id ? image_topic_by_id(i, &from->topic_id) : image_topic(i, from->name);
        struct topic_partition at = {.topic = t != NULL ? t->id : (struct uuid){{0}}};
        enum err e = denials != NULL ? denials[n] : ERR_NONE;

        if (e == ERR_NONE && t == NULL && by_id)
            e = ERR_UNKNOWN_TOPIC_ID;
        to = &out->topics.v[e == ERR_NONE ? served++ : --first_failed];
        to->name = from->name;
        to->topic_id = from->topic_id;
        if (!CODEC_ARRAY(&r->arena, to->partitions, from->partition_indexes.n,
                         offset_fetch_response_offset_fetch_response_partitions))
            return false;
        for (int32_t p = 0; p < from->partition_indexes.n; p++) {
            at.partition = from->partition_indexes.v[p];
            fill_offset(r, t != NULL && e == ERR_NONE ? g : NULL, &at, &to->partitions.v[p]);
            if (e != ERR_NONE)
                to->partitions.v[p].error_code = err_to_wire(e);
        }
    }
    reverse_topics(out->topics.v, first_failed, in->topics.n - 1);
    return true;
}

/* Offsets of a deleted topic are there until they expire, and belong to nobody. Topics that
 * the principal may not describe are skipped too. */
static const struct topic_image *next_topic(const struct request *r, const struct image *i,
                                            const struct group_image *g, struct topic_partition *at,
                                            int32_t *partitions)
{
    struct committed_offset o;

    while (group_image_offset_next(g, at, &o)) {
        struct topic_partition next = *at;
        const struct topic_image *t = image_topic_by_id(i, &at->topic);

        *partitions = 0;
        do {
            *at = next;
            ++*partitions;
        } while (group_image_offset_next(g, &next, &o) && uuid_eq(&next.topic, &at->topic));
        if (t != NULL && authorize_allows_in(r, i, ACL_DESCRIBE, ACL_TOPIC, t->name))
            return t;
    }
    return NULL;
}

static bool fill_all(struct request *r, const struct image *i, const struct group_image *g,
                     struct offset_fetch_response_offset_fetch_response_group *out)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    int32_t topics = 0, partitions;
    const struct topic_image *t;

    while (g != NULL && next_topic(r, i, g, &at, &partitions) != NULL)
        topics++;
    if (!CODEC_ARRAY(&r->arena, out->topics, topics,
                     offset_fetch_response_offset_fetch_response_topics))
        return false;
    at = TOPIC_PARTITION_FIRST;
    for (int32_t n = 0; n < topics && (t = next_topic(r, i, g, &at, &partitions)) != NULL; n++) {
        struct offset_fetch_response_offset_fetch_response_topics *to = &out->topics.v[n];
        struct topic_partition place = {.topic = t->id, .partition = -1};
        struct committed_offset o;

        to->name = t->name;
        to->topic_id = t->id;
        if (!CODEC_ARRAY(&r->arena, to->partitions, partitions,
                         offset_fetch_response_offset_fetch_response_partitions))
            return false;
        for (int32_t p = 0; p < partitions && group_image_offset_next(g, &place, &o); p++)
            fill_offset(r, g, &place, &to->partitions.v[p]);
    }
    return true;
}

/* The answer of versions 1 to 7 is that of the only group. */
static bool flatten(struct request *r)
{
    struct offset_fetch_response *out = r->response;
    const struct offset_fetch_response_offset_fetch_response_group *g = &out->groups.v[0];

    out->error_code = g->error_code;
    if (!CODEC_ARRAY(&r->arena, out->topics, g->topics.n,
                     offset_fetch_response_offset_fetch_response_topic))
        return false;
    for (int32_t t = 0; t < g->topics.n; t++) {
        const struct offset_fetch_response_offset_fetch_response_topics *from = &g->topics.v[t];
        struct offset_fetch_response_offset_fetch_response_topic *to = &out->topics.v[t];

        to->name = from->name;
        if (!CODEC_ARRAY(&r->arena, to->partitions, from->partitions.n,
                         offset_fetch_response_offset_fetch_response_partition))
            return false;
        for (int32_t p = 0; p < from->partitions.n; p++)
            to->partitions.v[p] = (struct offset_fetch_response_offset_fetch_response_partition){
                .partition_index = from->partitions.v[p].partition_index,
                .committed_offset = from->partitions.v[p].committed_offset,
                .committed_leader_epoch = from->partitions.v[p].committed_leader_epoch,
                .metadata = from->partitions.v[p].metadata,
                .error_code = from->partitions.v[p].error_code,
            };
    }
    out->groups.n = 0;
    return true;
}

/* Version 1 has no other place for what is wrong with the group. */
static void tell_partitions(struct request *r, enum err e)
{
    struct offset_fetch_response *out = r->response;

    for (int32_t t = 0; t < out->topics.n; t++) {
        for (int32_t p = 0; p < out->topics.v[t].partitions.n; p++)
            out->topics.v[t].partitions.v[p].error_code = err_to_wire(e);
    }
}

/* On the worker, or on the pool. */
static bool fill_fetched(struct request *r, const struct image *i)
{
    const struct fetch *f = r->handler_state;
    const struct group_table *groups = image_groups(f->past != NULL ? f->past : i);
    struct offset_fetch_response *out = r->response;
    enum err e = ERR_NONE;

    /* Tools ask for all offsets of all groups. The budget is for what a client can make up, not for
     * what this node has in memory anyway. */
    r->arena.bytes_max += ANSWER_BYTES_PER_BYTE * (size_t)groups->bytes;
    if (!CODEC_ARRAY(&r->arena, out->groups, f->group_count,
                     offset_fetch_response_offset_fetch_response_group))
        return false;
    for (int32_t n = 0; n < f->group_count; n++) {
        const struct offset_fetch_request_offset_fetch_request_group *in = &f->groups[n];
        struct offset_fetch_response_offset_fetch_response_group *to = &out->groups.v[n];
        struct denials denied = f->denials != NULL ? f->denials[n] : (struct denials){0};
        const struct group_image *g;

        to->group_id = in->group_id;
        e = denied.group;
        if (e == ERR_NONE && !group_id_is_sound(in->group_id))
            e = ERR_INVALID_GROUP_ID;
        if (e == ERR_NONE && f->past == NULL)
            e = group_check_coordinator(r, i, in->group_id);
        if (e == ERR_NONE && f->barrier.err != ERR_NONE)
            e = ERR_NOT_COORDINATOR;
        g = e == ERR_NONE ? group_table_find(groups, in->group_id) : NULL;
        /* Admins, and clients that do not say, name no member. */
        if (g != NULL && (!str_is_null(in->member_id) || in->member_epoch >= 0))
            e = group_stored_check_member(g, in->member_id, in->member_epoch);
        to->error_code = err_to_wire(e);
        if (in->topics.n < 0 ? !fill_all(r, i, e == ERR_NONE ? g : NULL, to)
                             : ((e == ERR_NONE || r->version == 1) &&
                                !fill_named(r, i, g, in, denied.topics, to)))
            return false;
    }
    if (r->version < 8 && !flatten(r))
        return false;
    if (r->version == 1 && e != ERR_NONE)
        tell_partitions(r, e);
    return true;
}

/* A group may have any number of offsets: how many is not looked up. */
static bool asks_for_much(const struct fetch *f)
{
    int64_t count = f->group_count;

    for (int32_t n = 0; n < f->group_count && count <= WORKER_TURN_ITEMS; n++) {
        if (f->groups[n].topics.n < 0)
            return true;
        for (int32_t t = 0; t < f->groups[n].topics.n; t++)
            count += f->groups[n].topics.v[t].partition_indexes.n;
    }
    return count > WORKER_TURN_ITEMS;
}

/* Runs on the worker, before the response is filled there or on the pool. False without memory. */
static bool authorize_fetch(struct request *r, struct fetch *f)
{
    f->denials = arena_array(&r->arena, (size_t)f->group_count + 1, sizeof *f->denials);
    if (f->denials == NULL)
        return false;
    for (int32_t n = 0; n < f->group_count; n++) {
        const struct offset_fetch_request_offset_fetch_request_group *in = &f->groups[n];
        struct denials *d = &f->denials[n];

        d->group = authorize_item(r, in->group_id);
        if (in->topics.n <= 0)
            continue;
        d->topics = arena_array(&r->arena, (size_t)in->topics.n, sizeof *d->topics);
        if (d->topics == NULL)
            return false;
        for (int32_t t = 0; t < in->topics.n && d->group == ERR_NONE; t++) {
            const struct uuid *id = &in->topics.v[t].topic_id;

            d->topics[t] =
                r->version >= 10
                    ? authorize_topic_id(r, ACL_DESCRIBE, id, target_topic(r, STR_NULL, id))
                    : authorize(r, ACL_DESCRIBE, ACL_TOPIC, in->topics.v[t].name);
        }
    }
    return true;
}

static void answer_fetch(struct fetch *f)
{
    struct request *r = f->request;

    if (authorize_is_enabled(r) && !authorize_fetch(r, f))
        request_overflow(r);
    else if (asks_for_much(f))
        request_send_made(r, fill_fetched);
    else if (fill_fetched(r, request_image(r)))
        request_send(r);
    else
        request_overflow(r);
}

static void on_confirmed(struct barrier_wait *w)
{
    answer_fetch(CONTAINER_OF(w, struct fetch, barrier));
}

/* The old form of the request as the new one. False without memory. */
static bool unfold(struct request *r, struct fetch *f)
{
    const struct offset_fetch_request *in = r->body;
    struct offset_fetch_request_offset_fetch_request_group *g = arena_alloc(&r->arena, sizeof *g);

    f->groups = g;
    f->group_count = 1;
    if (g == NULL)
        return false;
    g->group_id = in->group_id;
    g->member_id = STR_NULL;
    g->member_epoch = -1;
    g->topics.n = in->topics.n;
    if (in->topics.n < 0)
        return true;
    g->topics.v = arena_array(&r->arena, (size_t)in->topics.n, sizeof *g->topics.v);
    for (int32_t i = 0; g->topics.v != NULL && i < in->topics.n; i++) {
        g->topics.v[i].name = in->topics.v[i].name;
        g->topics.v[i].partition_indexes = in->topics.v[i].partition_indexes;
    }
    return g->topics.v != NULL;
}

static void unref_image(void *i)
{
    image_unref(i);
}

/* Any node may be asked for what it remembers: it is no state of the cluster. When that does not
 * reach back so far the answer names no group, which only versions from 8 on can. */
static void answer_past(struct fetch *f, int64_t ms)
{
    struct request *r = f->request;
    struct offset_fetch_response *out = r->response;
    struct peer_as_of as_of;

    codec_init(&peer_as_of_desc, &as_of);
    f->past = commit_history_find(r->home->commit_history, ms, &as_of.time_ms);
    if (f->past != NULL)
        arena_hold(&r->arena, f->past, unref_image);
    else
        f->group_count = 0;
    if (own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of))
        answer_fetch(f);
    else
        request_overflow(r);
}

void handle_offset_fetch(struct request *r)
{
    const struct offset_fetch_request *in = r->body;
    struct fetch *f = arena_alloc(&r->arena, sizeof *f);
    int64_t timeout_ms =
        config_number(r->home->config, request_image(r), "offsets.commit.timeout.ms");
    struct peer_as_of as_of;

    if (f == NULL || (r->version < 8 && !unfold(r, f))) {
        request_overflow(r);
        return;
    }
    if (r->conn != NULL)
        conn_offsets(r->conn)->has_fetched = true;
    request_response(r);
    r->handler_state = f;
    f->request = r;
    if (r->version >= 8) {
        f->groups = in->groups.v;
        f->group_count = in->groups.n;
    }
    if (r->version >= 8 &&
        own_tag_get(&r->arena, in->unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of)) {
        answer_past(f, as_of.time_ms);
        return;
    }
    f->barrier = (struct barrier_wait){
        .loop = r->worker->loop,
        .done = on_confirmed,
        .deadline_ns = request_now_ns(r) + (uint64_t)timeout_ms * 1000000u,
    };
    if (MUTANT(31))
        on_confirmed(&f->barrier);
    else
        raft_node_barrier(r->home->raft, &f->barrier);
}

/* ---- OffsetDelete ---- */

struct deletion {
    struct group_call call; /* first: the request's handler state */
    enum err denials[];     /* for each topic of the request */
};

static void refuse_offsets(struct request *r, enum err e)
{
    struct offset_delete_response *out = r->response;

    out->error_code = err_to_wire(e);
    out->topics.n = 0;
}

static void on_offsets_deleted(struct group_call *call, enum err e)
{
    if (e != ERR_NONE)
        refuse_offsets(call->request, e);
}

/* What may go of one topic; false without memory. */
static bool take_offsets(struct request *r, struct live_group *g, enum err denial,
                         const struct offset_delete_request_offset_delete_request_topic *in,
                         struct offset_delete_response_offset_delete_response_topic *out,
                         MetaCommitOffsets *c)
{
    const struct topic_image *t = image_topic(group_image_now(g), in->name);
    enum err in_use = t != NULL && group_may_subscribe(group_of(g), in->name)
                          ? ERR_GROUP_SUBSCRIBED_TO_TOPIC
                          : ERR_NONE;
    MetaCommitOffsets__Removed *to = arena_alloc(&r->arena, sizeof *to);

    out->name = in->name;
    if (to == NULL || !CODEC_ARRAY(&r->arena, out->partitions, in->partitions.n,
                                   offset_delete_response_offset_delete_response_partition))
        return false;
    meta_commit_offsets__removed__init(to);
    to->topic_id.data = arena_alloc(&r->arena, to->topic_id.len = sizeof t->id.b);
    to->partitions = arena_array(&r->arena, (size_t)in->partitions.n, sizeof *to->partitions);
    if (to->topic_id.data == NULL || to->partitions == NULL)
        return false;
    for (int32_t i = 0; i < in->partitions.n; i++) {
        int32_t partition = in->partitions.v[i].partition_index;
        enum err e = denial;

        if (e == ERR_NONE)
            e = t == NULL || topic_partition(t, partition) == NULL ? ERR_UNKNOWN_TOPIC_OR_PARTITION
                                                                   : in_use;
        out->partitions.v[i].partition_index = partition;
        out->partitions.v[i].error_code = err_to_wire(e);
        if (e == ERR_NONE)
            to->partitions[to->n_partitions++] = partition;
    }
    if (to->n_partitions == 0)
        return true;
    memcpy(to->topic_id.data, t->id.b, sizeof t->id.b);
    c->removed[c->n_removed++] = to;
    return true;
}

static void run_offset_delete(struct group_call *call, struct live_group *g)
{
    struct request *r = call->request;
    const struct deletion *d = CONTAINER_OF(call, struct deletion, call);
    const struct offset_delete_request *in = r->body;
    struct offset_delete_response *out = r->response;
    MetaCommitOffsets *body = arena_alloc(&r->arena, sizeof *body);
    enum err e = ERR_NONE;

    if (!group_exists(g) || !group_kind_commits_offsets(group_of(g)->kind))
        e = ERR_GROUP_ID_NOT_FOUND;
    else if (group_member_count(group_of(g)) > 0 && group_of(g)->kind != GROUP_STREAMS &&
             !str_eq_lit(group_protocol_type(group_of(g)), "consumer"))
        e = ERR_NON_EMPTY_GROUP;
    if (e != ERR_NONE) {
        refuse_offsets(r, e);
        group_reply(call, false);
        return;
    }
    if (body == NULL || !CODEC_ARRAY(&r->arena, out->topics, in->topics.n,
                                     offset_delete_response_offset_delete_response_topic))
        goto overflow;
    meta_commit_offsets__init(body);
    call->group_text = admin_text(r, in->group_id);
    body->removed = arena_array(&r->arena, (size_t)in->topics.n, sizeof *body->removed);
    if (call->group_text == NULL || body->removed == NULL)
        goto overflow;
    for (int32_t i = 0; i < in->topics.n; i++) {
        if (!take_offsets(r, g, d->denials[i], &in->topics.v[i], &out->topics.v[i], body))
            goto overflow;
    }
    if (body->n_removed == 0) {
        group_reply(call, false);
        return;
    }
    group_remember_offsets(call);
    group_commit(call, g, body, on_offsets_deleted);
    return;

overflow:
    group_overflow(call);
}

void handle_offset_delete(struct request *r)
{
    const struct offset_delete_request *in = r->body;
    struct deletion *d =
        arena_alloc(&r->arena, sizeof *d + (size_t)in->topics.n * sizeof *d->denials);

    request_response(r);
    if (d == NULL) {
        request_overflow(r);
        return;
    }
    if (!group_id_is_valid(in->group_id)) {
        refuse_offsets(r, ERR_INVALID_GROUP_ID);
        request_send(r);
        return;
    }
    for (int32_t t = 0; t < in->topics.n; t++)
        d->denials[t] = authorize(r, ACL_READ, ACL_TOPIC, in->topics.v[t].name);
    d->call = (struct group_call){
        .request = r, .group = in->group_id, .run = run_offset_delete, .refuse = refuse_offsets};
    coordinator_ask(&d->call);
}
