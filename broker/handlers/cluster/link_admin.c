#include "broker/handlers/cluster/link_admin.h"

#include <stdarg.h>
#include <stdio.h>

#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/cluster/link_admin_describe.h"
#include "broker/handlers/cluster/link_admin_settings.h"
#include "broker/links/link_reverse.h"
#include "broker/links/link_rounds.h"
#include "broker/network/authorize.h"
#include "broker/network/request_audit.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/feature_levels.h"

#define PROPOSAL_MS      10000
#define PROMOTION_MS_MAX INT64_C(86400000)
#define RESULT_BYTES_MAX ((size_t)64 << 20)
#define TOPIC_BYTES_MAX  249
/* Y6: a cluster that counts producer ids from 0 stays below this range, and two clusters that draw
 * from it are very unlikely to meet. */
#define PRODUCER_ID_FLOOR_MIN  (UINT64_C(1) << 48)
#define PRODUCER_ID_FLOOR_SPAN ((uint64_t)LINK_PRODUCER_ID_FLOOR_MAX - PRODUCER_ID_FLOOR_MIN)

struct link_call {
    struct peer_link_call in;
    struct peer_link_result out;
    const struct change *change;   /* NULL: the call changes nothing */
    struct link_settings settings; /* of create and alter, once they are checked */
    bool has_settings;
};

struct change {
    const char *action;
    /* Returns false after refuse(), or without a refusal if the arena is used up. */
    bool (*build)(struct request *r, struct link_call *call, MetaCommand *command);
    MetaMoveMirrors__Step step;
    bool selects_data; /* it decides what the link reads from its source */
    /* If it is set, it takes the call instead. */
    void (*run)(struct request *r, const struct peer_link_call *call, struct peer_link_result *out,
                link_reverse_sender *send);
};

PRINTF(3, 4) static bool refuse(struct request *r, enum err e, const char *format, ...)
{
    struct link_call *call = r->handler_state;
    char text[sizeof(struct errmsg)];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    call->out.error_code = err_to_wire(e);
    call->out.error_message = request_text(r, "%s", text);
    return false;
}

/* ---- the result ---- */

static bool put_result(struct request *r, const struct image *i)
{
    struct link_call *call = r->handler_state;
    struct describe_cluster_response *out = r->response;

    call->out.cluster_id = image_cluster_id(i);
    call->out.node_id = r->home->config->node_id;
    call->out.index = (int64_t)image_index(i);
    call->out.now_ms = env_unix_ms(r->home->env);
    return own_tag_put(&r->arena, &out->unknown_tags, OWN_TAG_LINK, &peer_link_result_desc,
                       &call->out);
}

static void send_result(struct request *r)
{
    if (put_result(r, request_image(r)))
        request_send(r);
    else
        request_overflow(r);
}

/* On the pool. */
static bool make_description(struct request *r, const struct image *i)
{
    struct link_call *call = r->handler_state;
    bool fits = link_admin_describe(r, i, &call->in, &call->out);

    r->arena.bytes_max += 2 * RESULT_BYTES_MAX; /* the tag, and its copy in the encoded response */
    if (!fits) {
        call->out.links.n = 0;
        (void)refuse(r, ERR_POLICY_VIOLATION,
                     "The description needs more than 64 MiB. Name a link and some of its topics.");
    }
    return put_result(r, i);
}

/* ---- changes ---- */

static MetaLinkSettings *settings_message(struct request *r, const struct link_settings *s)
{
    MetaLinkSettings *m = arena_alloc(&r->arena, sizeof *m);

    if (m == NULL)
        return NULL;
    meta_link_settings__init(m);
    m->source = admin_text(r, s->source);
    m->source_config = admin_text(r, s->source_config);
    m->topics = admin_text(r, s->topics);
    m->groups = admin_text(r, s->groups);
    m->excluded_topics = admin_text(r, s->excluded_topics);
    m->excluded_groups = admin_text(r, s->excluded_groups);
    m->schema_source = admin_text(r, s->schema_source);
    m->copies_acls = s->copies_acls;
    m->copies_schemas = s->copies_schemas;
    m->throttle = s->throttle;
    return m->source != NULL && m->source_config != NULL && m->topics != NULL &&
                   m->groups != NULL && m->schema_source != NULL && m->excluded_topics != NULL &&
                   m->excluded_groups != NULL
               ? m
               : NULL;
}

/* `earlier` is NULL for a new link. */
static bool build_put(struct request *r, struct link_call *call, const struct link_image *earlier,
                      MetaCommand *command)
{
    MetaPutLink *put = arena_alloc(&r->arena, sizeof *put);
    struct errmsg why;

    if (earlier != NULL)
        call->settings = earlier->settings;
    if (!link_admin_settings_apply(&call->in, &call->settings, &why))
        return refuse(r, ERR_INVALID_CONFIG, "%s", why.text);
    call->has_settings = true;
    if (put == NULL)
        return false;
    meta_put_link__init(put);
    put->name = admin_text(r, call->in.link);
    put->settings = settings_message(r, &call->settings);
    if (earlier != NULL)
        put->revision = earlier->revision;
    else
        put->producer_id_floor = (int64_t)(PRODUCER_ID_FLOOR_MIN +
                                           env_random_u64(r->home->env) % PRODUCER_ID_FLOOR_SPAN);
    command->body_case = META_COMMAND__BODY_PUT_LINK;
    command->put_link = put;
    return put->name != NULL && put->settings != NULL;
}

static bool build_create(struct request *r, struct link_call *call, MetaCommand *command)
{
    return build_put(r, call, NULL, command);
}

static bool build_alter(struct request *r, struct link_call *call, MetaCommand *command)
{
    const struct link_image *l = link_table_find(image_links(request_keep_image(r)), call->in.link);

    return l != NULL ? build_put(r, call, l, command)
                     : refuse(r, ERR_RESOURCE_NOT_FOUND, "Link %.*s does not exist.",
                              STR_ARG(call->in.link));
}

static bool build_delete(struct request *r, struct link_call *call, MetaCommand *command)
{
    MetaDeleteLink *m = arena_alloc(&r->arena, sizeof *m);

    if (m == NULL)
        return false;
    meta_delete_link__init(m);
    m->name = admin_text(r, call->in.link);
    command->body_case = META_COMMAND__BODY_DELETE_LINK;
    command->delete_link = m;
    return m->name != NULL;
}

static bool copy_topics(struct request *r, const struct str_array *topics, char ***out,
                        size_t *count)
{
    char **names = *out = arena_array(&r->arena, (size_t)MAX(topics->n, 1), sizeof *names);

    if (names == NULL)
        return false;
    for (int32_t n = 0; n < topics->n; n++) {
        struct str name = topics->v[n];

        if (name.len <= 0 || name.len > TOPIC_BYTES_MAX || admin_has_nul(name))
            return refuse(r, ERR_INVALID_TOPIC_EXCEPTION, "The name of topic %d is not valid.",
                          n + 1);
        names[*count] = admin_text(r, name);
        if (names[(*count)++] == NULL)
            return false;
    }
    return true;
}

static bool build_recopy(struct request *r, struct link_call *call, MetaCommand *command)
{
    MetaRecopyTopics *m = arena_alloc(&r->arena, sizeof *m);

    if (image_feature(request_image(r), "fluxmq.version") < SAFE_LINKS_LEVEL)
        return refuse(
            r, ERR_UNSUPPORTED_VERSION,
            "Below level %d of fluxmq.version, a link copies a deleted topic again by itself.",
            SAFE_LINKS_LEVEL);
    if (m == NULL)
        return false;
    meta_recopy_topics__init(m);
    m->link = admin_text(r, call->in.link);
    command->body_case = META_COMMAND__BODY_RECOPY_TOPICS;
    command->recopy_topics = m;
    return m->link != NULL && copy_topics(r, &call->in.topics, &m->topics, &m->n_topics);
}

static bool build_move(struct request *r, struct link_call *call, MetaCommand *command)
{
    MetaMoveMirrors *m = arena_alloc(&r->arena, sizeof *m);

    if (m == NULL)
        return false;
    meta_move_mirrors__init(m);
    m->step = call->change->step;
    if (m->step == META_MOVE_MIRRORS__STEP__DRAIN) {
        m->timeout_ms = call->in.timeout_ms;
        if (m->timeout_ms <= 0 || m->timeout_ms > PROMOTION_MS_MAX)
            return refuse(r, ERR_INVALID_REQUEST,
                          "The timeout of a promotion must be above 0, and at most one day.");
    }
    if (m->step == META_MOVE_MIRRORS__STEP__ABANDON) {
        m->promotion = (uint64_t)call->in.promotion;
        m->reason = admin_text(r, STR_LIT("The promotion was cancelled."));
        if (m->reason == NULL)
            return false;
    }
    m->unix_ms = request_unix_ms(r);
    m->link = admin_text(r, call->in.link);
    if (m->link == NULL || !copy_topics(r, &call->in.topics, &m->topics, &m->n_topics))
        return false;
    command->body_case = META_COMMAND__BODY_MOVE_MIRRORS;
    command->move_mirrors = m;
    return true;
}

static bool build_acknowledge(struct request *r, struct link_call *call, MetaCommand *command)
{
    const struct str_array *names = &call->in.topics;
    MetaAcknowledgeFindings *m = arena_alloc(&r->arena, sizeof *m);

    if (image_feature(request_image(r), "fluxmq.version") < SAFE_LINKS_LEVEL)
        return refuse(r, ERR_UNSUPPORTED_VERSION,
                      "Findings are stored only from level %d of fluxmq.version. Upgrade all "
                      "nodes, and run `fluxmq feature upgrade`.",
                      SAFE_LINKS_LEVEL);
    if (m == NULL)
        return false;
    meta_acknowledge_findings__init(m);
    m->link = admin_text(r, call->in.link);
    m->names = (char **)arena_array(&r->arena, (size_t)MAX(names->n, 1), sizeof *m->names);
    m->kinds = (char **)arena_array(&r->arena, LINK_FINDING_COUNT, sizeof *m->kinds);
    if (m->link == NULL || m->names == NULL || m->kinds == NULL)
        return false;
    for (int32_t n = 0; n < names->n; n++) {
        if (names->v[n].len > LINK_NOTE_BYTES_MAX || admin_has_nul(names->v[n]))
            return refuse(r, ERR_INVALID_REQUEST, "Name %d is not that of a finding.", n + 1);
        m->names[m->n_names] = admin_text(r, names->v[n]);
        if (m->names[m->n_names++] == NULL)
            return false;
    }
    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        if ((link_rounds_kind(k)->flags & FINDING_ACKNOWLEDGEABLE) != 0)
            m->kinds[m->n_kinds++] = (char *)proto_borrow(str_from(link_rounds_kind(k)->name)).data;
    command->body_case = META_COMMAND__BODY_ACKNOWLEDGE_FINDINGS;
    command->acknowledge_findings = m;
    return true;
}

static const struct change CHANGES[] = {
    {"create", .build = build_create, .selects_data = true},
    {"alter", .build = build_alter, .selects_data = true},
    {"delete", .build = build_delete},
    {"recopy", .build = build_recopy, .selects_data = true},
    {"acknowledge", .build = build_acknowledge},
    {"pause", build_move, .step = META_MOVE_MIRRORS__STEP__PAUSE},
    {"resume", build_move, .step = META_MOVE_MIRRORS__STEP__RESUME},
    {"promote", build_move, .step = META_MOVE_MIRRORS__STEP__DRAIN},
    {"cancel", build_move, .step = META_MOVE_MIRRORS__STEP__ABANDON},
    {"failover", build_move, .step = META_MOVE_MIRRORS__STEP__FAILOVER},
    {"reverse", .run = link_reverse_step, .selects_data = true},
    {"unfreeze", .run = link_reverse_unfreeze},
};

/* Settings that were refused are left out, because they may hold a password. */
static void audit(const struct request *r, const struct link_call *call)
{
    const struct link_settings *s = &call->settings;
    char detail[1024] = "";
    size_t used = 0;

    if (call->has_settings)
        (void)snprintf(detail, sizeof detail,
                       ": source=%.*s source-config=%.*s acls=%d schemas=%d %.*s throttle=%lld "
                       "topics=%.*s groups=%.*s exclude-topics=%.*s exclude-groups=%.*s",
                       STR_ARG(s->source), STR_ARG(s->source_config), s->copies_acls,
                       s->copies_schemas, STR_ARG(s->schema_source), (long long)s->throttle,
                       STR_ARG(s->topics), STR_ARG(s->groups), STR_ARG(s->excluded_topics),
                       STR_ARG(s->excluded_groups));
    for (int32_t n = 0; !call->has_settings && n < call->in.topics.n && used < sizeof detail; n++)
        used += (size_t)snprintf(detail + used, sizeof detail - used, "%s %.*s", n == 0 ? ":" : "",
                                 STR_ARG(call->in.topics.v[n]));
    request_audit_change(r, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME, call->out.error_code,
                         "%s link %.*s%s", call->change->action, STR_ARG(call->in.link), detail);
}

static bool add_moved(struct request *r, const MetaOutcome *outcome, struct str_array *moved)
{
    if (!CODEC_ARRAY_PLAIN(&r->arena, *moved, (int64_t)outcome->n_items))
        return false;
    moved->n = 0;
    for (size_t n = 0; n < outcome->n_items; n++) {
        struct str name = str_from(outcome->items[n]->name);

        if (authorize_allows(r, ACL_DESCRIBE, ACL_TOPIC, name))
            moved->v[moved->n++] = name;
    }
    return true;
}

static void on_outcome(struct request *r)
{
    struct link_call *call = r->handler_state;
    enum err e = admin_command_error(r);

    call->out.error_code = err_to_wire(e);
    audit(r, call);
    if (e != ERR_NONE) {
        call->out.error_message = admin_outcome_message(r, NULL);
        send_result(r);
    } else if (add_moved(r, r->proposal.outcome, &call->out.moved)) {
        call->out.value = r->proposal.outcome->value;
        send_result(r);
    } else {
        request_overflow(r);
    }
}

static bool build_change(struct request *r, struct link_call *call, MetaCommand *command)
{
    int level = image_feature(request_image(r), "fluxmq.version");

    if (level < LINKS_LEVEL)
        return refuse(r, ERR_UNSUPPORTED_VERSION,
                      "Cluster links need level %d of fluxmq.version, and the cluster is at level "
                      "%d. Upgrade all nodes, and run `fluxmq feature upgrade`.",
                      LINKS_LEVEL, level);
    if (!link_name_is_valid(call->in.link))
        return refuse(r, ERR_INVALID_REQUEST,
                      "The name of a link has 1 to %d letters, digits, '.', '_' and '-', and does "
                      "not start with '.' or '-'.",
                      LINK_NAME_BYTES_MAX);
    return command != NULL && call->change->build(r, call, command);
}

static void change(struct request *r, struct link_call *call)
{
    MetaCommand *command = admin_command(r);

    if (build_change(r, call, command)) {
        request_propose(r, command, PROPOSAL_MS, on_outcome);
    } else if (call->out.error_code != 0) {
        audit(r, call);
        send_result(r);
    } else {
        request_overflow(r);
    }
}

/* The calls of the way back have used the handler's state meanwhile. */
static void send_way_back(struct request *r, struct peer_link_result *out)
{
    struct link_call *call = r->handler_state = CONTAINER_OF(out, struct link_call, out);

    if (r->proposal.command != NULL)
        audit(r, call);
    r->arena.bytes_max += 2 * RESULT_BYTES_MAX;
    send_result(r);
}

/* ---- the call ---- */

static bool require(struct request *r, enum acl_operation operation)
{
    enum err e = authorize_cluster(r, operation);

    return e == ERR_NONE ||
           refuse(r, e, "The principal needs %s on the cluster.", acl_operation_name(operation));
}

static bool uses_stored_login(struct request *r, const struct peer_link_call *in)
{
    const struct link_image *l = link_table_find(image_links(request_keep_image(r)), in->link);

    return in->source_config.len > 0 || (l != NULL && l->settings.source_config.len > 0);
}

static bool require_for_change(struct request *r, const struct link_call *call)
{
    if (!require(r, ACL_ALTER))
        return false;
    if (!call->change->selects_data || !uses_stored_login(r, &call->in))
        return true;

    enum err e = authorize_explicitly(r, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);

    return e == ERR_NONE ||
           refuse(
               r, e,
               "The principal needs Alter on the cluster from an ACL or from super.users, because "
               "of the source config. allow.everyone.if.no.acl.found does not grant it.");
}

/* Returns false after it has refused the call. */
static bool read_call(struct request *r, struct link_call *call)
{
    const struct describe_cluster_request *in = r->body;

    if (!own_tag_get(&r->arena, in->unknown_tags, OWN_TAG_LINK, &peer_link_call_desc, &call->in))
        return refuse(r, ERR_INVALID_REQUEST, "The tagged field is not a call for a link.");
    if (call->in.topics.n > ADMIN_ITEMS_MAX)
        return refuse(r, ERR_POLICY_VIOLATION, "One call names at most %d topics.",
                      ADMIN_ITEMS_MAX);
    for (const struct change *c = CHANGES; c < CHANGES + ARRAY_COUNT(CHANGES); c++) {
        if (str_eq_lit(call->in.action, c->action)) {
            call->change = c;
            return require_for_change(r, call);
        }
    }
    if (str_eq_lit(call->in.action, "list") || str_eq_lit(call->in.action, "describe"))
        return require(r, ACL_DESCRIBE);
    return str_eq_lit(call->in.action, "mirrors") || str_eq_lit(call->in.action, "inspect") ||
           refuse(r, ERR_INVALID_REQUEST, "This node does not know the action. Upgrade the node.");
}

void link_admin_and_send(struct request *r)
{
    struct link_call *call = r->handler_state = arena_alloc(&r->arena, sizeof *call);
    struct describe_cluster_response *out = r->response;

    if (call == NULL) {
        request_overflow(r);
        return;
    }
    out->brokers.n = 0;
    codec_init(&peer_link_result_desc, &call->out);

    bool is_allowed = read_call(r, call);

    if (is_allowed && str_eq_lit(call->in.action, "inspect")) {
        link_reverse_inspect(r, &call->in, &call->out, send_way_back);
    } else if (is_allowed && call->change != NULL && call->change->run != NULL) {
        call->change->run(r, &call->in, &call->out, send_way_back);
    } else if (is_allowed && call->change != NULL) {
        change(r, call);
    } else if (is_allowed && link_table_count(image_links(request_image(r))) > 0) {
        request_send_made(r, make_description);
    } else {
        send_result(r);
    }
}
