/* broker/handlers/groups/groups_share.c -- ShareGroupHeartbeat and ShareGroupDescribe (KIP-932). */
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/groups/group.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "broker/network/worker.h"
#include "broker/share/share_survey.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/groups/share_assignor.h"

#define LEVEL_TOO_LOW                                                                              \
    "Share groups need the feature fluxmq.version at level 17 or higher. Raise it with `fluxmq "   \
    "feature upgrade`."

/* SH11: an assignment waits so long for the group's start offsets, and looks at this interval. */
#define START_WAIT_MS 5000
#define START_LOOK_MS 10

static bool is_enabled(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= SHARE_GROUPS_LEVEL;
}

/* ---- ShareGroupHeartbeat ---- */

struct heartbeat {
    struct group_call call; /* first: the request's handler state */
    struct group_share_heartbeat body;
    bool awaits_start;
};

static void refuse_heartbeat(struct request *r, enum err e)
{
    struct share_group_heartbeat_response *out = r->response;

    codec_init(&share_group_heartbeat_response_desc, out);
    out->error_code = err_to_wire(e);
}

static bool fill_assignment(struct arena *a, const struct partition_set *s,
                            struct share_group_heartbeat_response_assignment *out)
{
    int32_t count = group_count_topics(s);

    if (!CODEC_ARRAY(a, out->topic_partitions, count,
                     share_group_heartbeat_response_topic_partitions))
        return false;
    for (int32_t k = 0, t = 0; k < s->n; k = partition_set_topic_end(s, k), t++) {
        out->topic_partitions.v[t].topic_id = s->v[k].topic;
        if (!group_copy_partitions(a, s, k, &out->topic_partitions.v[t].partitions))
            return false;
    }
    return true;
}

/* If the principal has lost the right to describe a topic, the response leaves that topic out. */
static bool send_assignment(struct request *r, struct live_group *g, const struct partition_set *s)
{
    struct share_group_heartbeat_response *out = r->response;
    struct partition_set visible = group_visible_partitions(r, g, s);

    if (visible.n < s->n)
        group_note_withheld(g);
    out->assignment = arena_alloc(&r->arena, sizeof *out->assignment);

    bool ok = out->assignment != NULL && fill_assignment(&r->arena, &visible, out->assignment);

    partition_set_clear(&visible);
    return ok;
}

static void on_surveyed(struct worker *w, struct str id, const struct group_share_survey *survey)
{
    struct live_group *g = coordinator_find(w->coordinator, id);

    if (g == NULL || group_of(g)->kind != GROUP_SHARE)
        return;

    const struct image *image = group_image_now(g);

    if (group_share_end_survey(group_of(g)->share, survey, image, group_now_ns(g))) {
        group_output(g)->store = true;
        group_carry_out(g);
    }
}

/* SH8 and SH11. Returns the longest heartbeat interval. */
static int32_t survey_if_due(struct live_group *g, struct str id)
{
    struct group_share *share = group_of(g)->share;
    struct group_share_survey survey;

    if (image_feature(group_image_now(g), "fluxmq.version") < SHARE_SURVEY_LEVEL)
        return INT32_MAX;

    int32_t lock_ms = group_setting(g, "share.record.lock.duration.ms");
    uint64_t now_ns = group_now_ns(g);

    if (group_share_survey_is_due(share, now_ns) &&
        group_share_begin_survey(share, id, group_image_now(g), lock_ms, now_ns, &survey))
        share_survey_start(group_worker(g), id, &survey, on_surveyed);
    return group_share_heartbeat_interval_max_ms(share, lock_ms);
}

static void run_start_check(struct group_call *call, struct live_group *g)
{
    CONTAINER_OF(call, struct heartbeat, call)->awaits_start =
        group_of(g)->kind == GROUP_SHARE && group_share_is_starting(group_of(g)->share);
    group_reply(call, false);
}

static void check_start(struct request *r)
{
    struct heartbeat *h = r->handler_state;

    h->call.run = run_start_check;
    coordinator_ask(&h->call);
}

/* SH11: if a member could begin its first job before that, the group might skip later jobs. */
static void send_when_started(struct request *r)
{
    struct heartbeat *h = r->handler_state;
    const struct share_group_heartbeat_response *out = r->response;
    uint64_t now_ns = request_now_ns(r);

    if (h->awaits_start && out->assignment != NULL && r->conn != NULL &&
        now_ns < after_ms(r->started_ns, START_WAIT_MS))
        request_park(r, after_ms(now_ns, START_LOOK_MS), check_start);
    else
        group_send(&h->call);
}

static void run_heartbeat(struct group_call *call, struct live_group *g)
{
    const struct group_share_heartbeat *h = &CONTAINER_OF(call, struct heartbeat, call)->body;
    struct request *r = call->request;
    struct share_group_heartbeat_response *out = r->response;
    struct classic_output *output = group_output(g);
    struct group_share_result result;

    group_follow_share_settings(g);

    const struct image *image = group_image_now(g);
    /* The parts that an interrupted first decision has left must not keep the members out. */
    bool exists = !group_is_idle(group_of(g)) || fsm_is_share_group(image, call->group) ||
                  fsm_is_non_share_group(image, call->group) || (MUTANT(755) && group_exists(g));
    enum err e = group_on_share_heartbeat(group_of(g), exists, h, image, group_now_ns(g), &result);

    if (e != ERR_NONE) {
        refuse_heartbeat(r, e);
        out->error_message = e == ERR_GROUP_ID_NOT_FOUND ? group_why_not_found(call, g, GROUP_SHARE)
                                                         : request_text(r, "%s", result.why.text);
        output->refusal = e == ERR_GROUP_MAX_SIZE_REACHED ? result.why.text : NULL;
    } else {
        out->member_id = h->member_id;
        out->member_epoch = result.member != NULL ? result.member->epoch : h->epoch;
        if (result.member != NULL)
            out->heartbeat_interval_ms =
                MIN(result.heartbeat_interval_ms, survey_if_due(g, call->group));
        if (result.member != NULL && (result.sends_assignment || group_has_withheld(g)))
            call->overflow = !send_assignment(r, g, &result.member->assigned);
        CONTAINER_OF(call, struct heartbeat, call)->awaits_start =
            group_share_is_starting(group_of(g)->share);
    }
    output->store = result.must_store;
    group_carry_out(g);
    /* An outdated assignment does no harm, but GROUP_ID_NOT_FOUND ends a consumer. */
    group_reply(call, e == ERR_GROUP_ID_NOT_FOUND);
}

static const char *problem_of(const struct share_group_heartbeat_request *in)
{
    if (in->member_id.len <= 0)
        return "MemberId can't be empty.";
    if (in->group_id.len <= 0)
        return "GroupId can't be empty.";
    if (!group_id_is_sound(in->group_id))
        return "GroupId is invalid.";
    if (in->rack_id.len == 0)
        return "RackId can't be empty.";
    if (in->member_epoch < SHARE_GROUP_EPOCH_LEAVE)
        return "MemberEpoch is invalid.";
    if (in->member_epoch == SHARE_GROUP_EPOCH_JOIN && in->subscribed_topic_names.n <= 0)
        return "SubscribedTopicNames must be set in first request.";
    return NULL;
}

static enum err check_heartbeat(struct request *r, struct str *why)
{
    const struct share_group_heartbeat_request *in = r->body;
    const char *problem = problem_of(in);

    if (!is_enabled(request_image(r))) {
        *why = STR_LIT(LEVEL_TOO_LOW);
        return ERR_UNSUPPORTED_VERSION;
    }
    for (int32_t t = 0; t < in->subscribed_topic_names.n; t++) {
        enum err e = authorize(r, ACL_DESCRIBE, ACL_TOPIC, in->subscribed_topic_names.v[t]);

        if (e != ERR_NONE) {
            *why = authorize_message(e);
            return e;
        }
    }
    if (problem == NULL)
        return ERR_NONE;
    *why = str_from(problem);
    return ERR_INVALID_REQUEST;
}

void handle_share_group_heartbeat(struct request *r)
{
    const struct share_group_heartbeat_request *in = r->body;
    struct share_group_heartbeat_response *out = request_response(r);
    struct heartbeat *h = arena_alloc(&r->arena, sizeof *h);
    struct str host = arena_printf(&r->arena, "/%s", request_peer_host(r));

    if (h == NULL || str_is_null(host)) {
        request_overflow(r);
        return;
    }
    out->error_code = err_to_wire(check_heartbeat(r, &out->error_message));
    if (out->error_code != 0) {
        request_send(r);
        return;
    }
    h->body = (struct group_share_heartbeat){
        .member_id = in->member_id,
        .client_id = r->client_id,
        .client_host = host,
        .epoch = in->member_epoch,
        .rack = in->rack_id,
        .topics = in->subscribed_topic_names.v,
        .topic_count = in->subscribed_topic_names.n,
    };
    h->call = (struct group_call){.request = r,
                                  .group = in->group_id,
                                  .run = run_heartbeat,
                                  .refuse = refuse_heartbeat,
                                  .next = send_when_started};
    coordinator_ask(&h->call);
}

/* ---- ShareGroupDescribe ---- */

static struct share_group_describe_response_described_group *described(const struct request *r)
{
    struct share_group_describe_response *all = r->response;

    return &all->groups.v[group_asked_at(r)];
}

static void refuse_description(struct request *r, enum err e)
{
    const struct share_group_describe_request *in = r->body;
    struct share_group_describe_response_described_group *out = described(r);

    codec_init(&share_group_describe_response_described_group_desc, out);
    out->group_id = in->group_ids.v[group_asked_at(r)];
    out->error_code = err_to_wire(e);
}

/* It leaves out topics that were deleted after the assignment was made. */
static bool describe_assignment(struct arena *a, const struct image *i,
                                const struct partition_set *s,
                                struct share_group_describe_response_assignment *out)
{
    int32_t count = group_count_topics(s);

    if (!CODEC_ARRAY(a, out->topic_partitions, count,
                     share_group_describe_response_topic_partitions))
        return false;
    out->topic_partitions.n = 0;
    for (int32_t k = 0; k < s->n; k = partition_set_topic_end(s, k)) {
        const struct topic_image *topic = image_topic_by_id(i, &s->v[k].topic);
        struct share_group_describe_response_topic_partitions *to =
            &out->topic_partitions.v[out->topic_partitions.n];

        if (topic == NULL)
            continue;
        out->topic_partitions.n++;
        to->topic_id = topic->id;
        if (!arena_str(a, topic->name, &to->topic_name) ||
            !group_copy_partitions(a, s, k, &to->partitions))
            return false;
    }
    return true;
}

static bool describe_members(struct arena *a, const struct image *i, const struct group_share *g,
                             struct share_group_describe_response_described_group *out)
{
    const struct group_share_member *m = NULL;
    struct copied_names names = {.from = NULL};

    if (!CODEC_ARRAY(a, out->members, group_share_member_count(g),
                     share_group_describe_response_member))
        return false;
    for (int32_t k = 0; (m = group_share_member_next(g, m)) != NULL; k++) {
        struct share_group_describe_response_member *to = &out->members.v[k];

        if (!arena_str(a, m->id, &to->member_id) || !arena_str(a, m->rack, &to->rack_id) ||
            !arena_str(a, m->client_id, &to->client_id) ||
            !arena_str(a, m->client_host, &to->client_host) ||
            !group_copy_names(a, m->topics, m->topic_count, &names) ||
            !describe_assignment(a, i, &m->assigned, &to->assignment))
            return false;
        to->member_epoch = m->epoch;
        to->subscribed_topic_names = names.copy;
    }
    return true;
}

/* A member is assigned only topics to which it subscribes, so the subscriptions are enough. */
static bool has_hidden_topic(const struct request *r, struct live_group *live)
{
    const struct group_share *g = group_of(live)->share;
    const struct group_share_member *m = NULL;
    const struct str *checked = NULL;

    while (authorize_is_enabled(r) && (m = group_share_member_next(g, m)) != NULL) {
        for (int32_t t = 0; m->topics != checked && t < m->topic_count; t++) {
            if (group_hides_topic(r, live, m->topics[t]))
                return true;
        }
        checked = m->topics;
    }
    return false;
}

static enum err check_description(struct group_call *call, struct live_group *g, struct str *why)
{
    if (!is_enabled(group_image_now(g))) {
        *why = STR_LIT(LEVEL_TOO_LOW);
        return ERR_UNSUPPORTED_VERSION;
    }
    if (call->group.len == 0)
        return ERR_INVALID_GROUP_ID;
    if (group_of(g)->kind != GROUP_SHARE || !group_exists(g)) {
        *why = group_why_not_found(call, g, GROUP_SHARE);
        return ERR_GROUP_ID_NOT_FOUND;
    }
    if (!group_allow_description(call, g))
        return ERR_COORDINATOR_LOAD_IN_PROGRESS;
    if (has_hidden_topic(call->request, g)) {
        *why = STR_LIT("The group subscribes to a topic that the client may not describe.");
        request_audit_denial(call->request, ACL_DESCRIBE, ACL_GROUP, call->group);
        return ERR_TOPIC_AUTHORIZATION_FAILED;
    }
    return ERR_NONE;
}

static void run_describe(struct group_call *call, struct live_group *live)
{
    struct request *r = call->request;
    const struct share_group_describe_request *in = r->body;
    struct share_group_describe_response_described_group *out = described(r);
    const struct group_share *g = group_of(live)->share;

    out->group_id = call->group;
    out->error_code = err_to_wire(check_description(call, live, &out->error_message));
    if (out->error_code == 0) {
        if (in->include_authorized_operations)
            out->authorized_operations =
                authorize_operations(r, group_image_now(live), ACL_GROUP, call->group);
        out->group_state = group_state_name(group_of(live));
        out->group_epoch = group_share_epoch(g);
        out->assignment_epoch = group_share_assignment_epoch(g);
        out->assignor_name = STR_LIT(SHARE_ASSIGNOR_NAME);
        call->overflow = !describe_members(&r->arena, group_image_now(live), g, out);
    }
    group_reply(call, false);
}

void handle_share_group_describe(struct request *r)
{
    const struct share_group_describe_request *in = r->body;
    struct share_group_describe_response *out = request_response(r);

    REQUEST_ARRAY(r, out->groups, in->group_ids.n, share_group_describe_response_described_group);
    group_ask_each(r, &in->group_ids, run_describe, refuse_description);
}
