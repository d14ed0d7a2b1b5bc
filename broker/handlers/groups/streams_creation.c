#include "broker/handlers/groups/streams_creation.h"

#include "broker/config/config_controller.h"
#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/network/authorize.h"
#include "broker/network/client_quota.h"
#include "broker/network/request_audit.h"
#include "raft-meta/fsm/command.h"

#define CREATION_TIMEOUT_MS 5000
#define DENIED_NAMES_MAX    10
#define KAFKA_DEFAULT       (-1)

/* ---- on the group's owner ---- */

static bool may_create(const struct request *r, struct live_group *g, const struct streams_plan *p,
                       struct errmsg *why)
{
    const struct streams_topology *t = group_streams_topology(group_of(g)->streams);
    struct worker *w = group_worker(g);
    struct errmsg names = {""};
    int32_t denied = 0;

    if (authorize_allows_on(w, r, ACL_CREATE, ACL_CLUSTER, ACL_CLUSTER_NAME))
        return true;
    for (int32_t k = 0; k < t->topic_count && denied < DENIED_NAMES_MAX; k++) {
        struct str name = t->topics[k].name;

        if (!streams_plan_lacks(p, t, k) || authorize_allows_on(w, r, ACL_CREATE, ACL_TOPIC, name))
            continue;
        request_audit_denial(r, ACL_CREATE, ACL_TOPIC, name);
        errmsg_set(why, "%s%s%.*s", names.text, denied++ > 0 ? ", " : "", STR_ARG(name));
        names = *why;
    }
    if (denied > 0)
        errmsg_set(why, "Unauthorized to CREATE on topics %s.", names.text);
    return denied == 0;
}

static bool copy_topic(struct arena *a, const struct streams_group_heartbeat_request_topic_info *in,
                       int32_t partitions, struct create_topics_request_creatable_topic *out)
{
    codec_init(&create_topics_request_creatable_topic_desc, out);
    out->num_partitions = partitions;
    out->replication_factor = in->replication_factor;
    if (in->replication_factor == 0)
        out->replication_factor = KAFKA_DEFAULT;
    if (!arena_str(a, in->name, &out->name) ||
        !CODEC_ARRAY(a, out->configs, in->topic_configs.n,
                     create_topics_request_creatable_topic_config))
        return false;
    for (int32_t k = 0; k < in->topic_configs.n; k++) {
        if (!arena_str(a, in->topic_configs.v[k].key, &out->configs.v[k].name) ||
            !arena_str(a, in->topic_configs.v[k].value, &out->configs.v[k].value))
            return false;
    }
    return true;
}

/* A command with too many partitions creates nothing. So the rest waits for the next heartbeat. */
static bool list_topics(struct streams_creation *c, const struct streams_topology *t,
                        const struct streams_plan *p)
{
    struct arena *a = &c->call.request->arena;
    int64_t partitions = 0;

    c->topics = arena_array(a, (size_t)t->topic_count, sizeof *c->topics);
    if (c->topics == NULL)
        return false;
    for (int32_t k = 0; k < t->topic_count; k++) {
        if (!streams_plan_lacks(p, t, k))
            continue;
        partitions += p->partitions[k];
        if (c->topic_count > 0 && partitions > COMMAND_PARTITIONS_MAX)
            break;
        if (!copy_topic(a, t->topics[k].info, p->partitions[k], &c->topics[c->topic_count++]))
            return false;
    }
    return true;
}

static void tell_group(const struct streams_creation *c, struct live_group *g)
{
    if (group_streams_on_creation(group_of(g)->streams, c->failure.text))
        group_warn(g, "the streams group cannot run without its internal topics.", c->failure.text);
}

bool streams_creation_prepare(struct streams_creation *c, const struct group_call *heartbeat,
                              struct live_group *g)
{
    struct group_streams *group = group_of(g)->streams;
    const struct streams_plan *p = group_streams_plan(group, group_image_now(g));

    c->call = (struct group_call){.request = heartbeat->request, .group = heartbeat->group};
    /* The image may be newer than the one that the heartbeat saw. */
    if (p->status != STREAMS_MISSING_INTERNAL_TOPICS)
        return true;
    /* A member without the right takes no turn, so that it cannot delay one that has it. */
    if (!may_create(c->call.request, g, p, &c->failure)) {
        tell_group(c, g);
        return true;
    }
    if (group_streams_take_creation_turn(group, group_now_ns(g)))
        return list_topics(c, group_streams_topology(group), p);
    c->failure = group_streams_notes(group)->creation_failure;
    return true;
}

static void run_report(struct group_call *call, struct live_group *g)
{
    const struct streams_creation *c = CONTAINER_OF(call, struct streams_creation, call);

    if (group_of(g)->kind == GROUP_STREAMS)
        tell_group(c, g);
    group_reply(call, false);
}

/* ---- on the request's worker ---- */

static struct streams_creation *creation_of(const struct request *r)
{
    return CONTAINER_OF((struct group_call *)r->handler_state, struct streams_creation, call);
}

/* If the group has moved, its new coordinator tries again. The heartbeat's response stays valid. */
static void ignore_refusal(struct request *r, enum err e)
{
    (void)r;
    (void)e;
}

static void on_reported(struct request *r)
{
    creation_of(r)->done(creation_of(r));
}

static void report(struct streams_creation *c)
{
    c->call.run = run_report;
    c->call.refuse = ignore_refusal;
    c->call.next = on_reported;
    coordinator_ask(&c->call);
}

static void note_outcome(struct streams_creation *c, struct str name, enum err e, struct str why)
{
    request_audit_change(c->call.request, ACL_CREATE, ACL_TOPIC, name, err_to_wire(e),
                         "create an internal topic of streams group %.*s", STR_ARG(c->call.group));
    if (e == ERR_NONE || e == ERR_TOPIC_ALREADY_EXISTS || c->failure.text[0] != '\0')
        return;
    if (why.len <= 0)
        why = str_from(err_name(e));
    if (why.ptr[why.len - 1] == '.')
        why.len--;
    errmsg_set(&c->failure, "Creation failed: %.*s (%.*s).", STR_ARG(name), STR_ARG(why));
}

static void on_created(struct request *r)
{
    struct streams_creation *c = creation_of(r);
    const MetaCreateTopics *create = r->proposal.command->create_topics;
    enum err whole = admin_command_error(r);

    for (size_t k = 0; k < create->n_topics; k++) {
        const MetaItemOutcome *item = whole == ERR_NONE ? r->proposal.outcome->items[k] : NULL;

        admin_refund_if_refused(r, k,
                                MIN(create->topics[k]->num_partitions, COMMAND_PARTITIONS_MAX));
        note_outcome(c, str_from(create->topics[k]->name),
                     item != NULL ? (enum err)item->error : whole, admin_outcome_message(r, item));
    }
    report(c);
}

static enum err admit(struct request *r, const struct create_topics_request_creatable_topic *t,
                      struct errmsg *why)
{
    enum err e = admin_check_topic(r, t, why);

    if (e != ERR_NONE)
        return e;
    if (admin_topic_is_claimed(r, request_image(r), t->name)) {
        errmsg_set(why, "A cluster link is about to mirror this topic.");
        return ERR_POLICY_VIOLATION;
    }
    if (!client_quota_admit_unthrottled(r, MIN(t->num_partitions, COMMAND_PARTITIONS_MAX))) {
        errmsg_set(why, "The throttling quota has been exceeded.");
        return ERR_THROTTLING_QUOTA_EXCEEDED;
    }
    return ERR_NONE;
}

static bool fill_command(struct streams_creation *c, MetaCreateTopics *create)
{
    struct request *r = c->call.request;

    meta_create_topics__init(create);
    create->default_num_partitions =
        config_controller_partitions(r->home->config, request_image(r));
    create->default_replication_factor =
        config_controller_replicas(r->home->config, request_image(r));
    create->topics = arena_array(&r->arena, (size_t)c->topic_count, sizeof *create->topics);
    for (int32_t k = 0; create->topics != NULL && k < c->topic_count; k++) {
        struct errmsg why = {""};
        enum err e = admit(r, &c->topics[k], &why);

        if (e != ERR_NONE)
            note_outcome(c, c->topics[k].name, e, str_from(why.text));
        else if (!admin_add_topic(r, &c->topics[k], create))
            return false;
    }
    return create->topics != NULL;
}

void streams_creation_start(struct streams_creation *c, void (*done)(struct streams_creation *c))
{
    struct request *r = c->call.request;
    MetaCommand *command = admin_command(r);
    MetaCreateTopics *create = arena_alloc(&r->arena, sizeof *create);

    c->done = done;
    r->handler_state = &c->call;
    if (command == NULL || create == NULL || !fill_command(c, create)) {
        request_overflow(r);
    } else if (create->n_topics == 0) {
        report(c);
    } else {
        command->body_case = META_COMMAND__BODY_CREATE_TOPICS;
        command->create_topics = create;
        request_propose(r, command, CREATION_TIMEOUT_MS, on_created);
    }
}
