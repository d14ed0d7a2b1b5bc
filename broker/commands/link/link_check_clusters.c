/* broker/commands/link/link_check_clusters.c -- the checks of the two clusters, their groups and
 * their security. */
#include "broker/commands/link/link_check.h"
#include "broker/commands/link/link_check_internal.h"
#include "broker/commands/link/link_describe.h"

#include <stdlib.h>

#include "broker/client/acls.h"
#include "broker/client/configs.h"
#include "broker/client/groups.h"
#include "broker/text/rows.h"
#include "raft-meta/fsm/feature_levels.h"

#define FETCH_BY_ID_VERSION      13
#define SEND_BUFFER_ENOUGH_BYTES (4 << 20)
#define TRANSACTION_MS_DEFAULT   900000
#define GROUPS_PER_REQUEST       200

/* ---- the clusters ---- */

static const struct metadata_response *list_topics(struct admin *a)
{
    const struct metadata_request q = {.topics.n = -1, .include_topic_authorized_operations = true};
    const struct metadata_response *r = admin_metadata(a, NULL, 0); /* it learns the brokers */

    if (r != NULL && r->brokers.n <= 0)
        admin_fail(a, EXIT_UNREACHABLE, "it lists no brokers");
    r = r != NULL && r->brokers.n > 0 ? admin_ask(a, TO_ANY_NODE, API_METADATA, &q) : NULL;
    return r != NULL && r->brokers.n > 0 ? r : NULL;
}

static void fail_at_source(struct link_check *c)
{
    const char *text = link_describe_failure(c->source, "--source", "--source-file");

    admin_fail(c->here, MAX(c->source->failure, (int)EXIT_FINDING), "cannot read the source: %s",
               text);
}

static const struct api_versions_response *ask_versions(struct admin *a, struct admin_route to)
{
    const struct api_versions_request q = {.client_software_name = STR_LIT("fluxmq"),
                                           .client_software_version = STR_LIT(FLUXMQ_VERSION),
                                           .cluster_id = STR_NULL,
                                           .node_id = -1};

    return admin_call(a, to, API_API_VERSIONS, &q, "ask for the versions of the APIs");
}

static int feature_of(const struct api_versions_response *r, const char *name)
{
    for (int32_t i = 0; r != NULL && i < r->finalized_features.n; i++)
        if (str_eq_lit(r->finalized_features.v[i].name, name))
            return r->finalized_features.v[i].max_version_level;
    return 0;
}

/* Returns 0 for a broker that is not fluxmq. */
static int level_of(const struct api_versions_response *r)
{
    return feature_of(r, "fluxmq.version");
}

int link_check_level(struct admin *a)
{
    const struct api_versions_response *r = ask_versions(a, TO_ANY_NODE);

    return r != NULL ? level_of(r) : -1;
}

/* Whether other brokers lead all partitions, of which there is at least one. */
static bool is_spare(const struct metadata_response *m, int32_t broker)
{
    bool has_leader = false;

    for (int32_t k = 0; k < m->topics.n; k++) {
        for (int32_t p = 0; p < m->topics.v[k].partitions.n; p++) {
            if (m->topics.v[k].partitions.v[p].leader_id == broker)
                return false;
            has_leader |= m->topics.v[k].partitions.v[p].leader_id >= 0;
        }
    }
    return has_leader;
}

/* The later checks do not wait again for a spare broker that cannot be reached. */
static void check_source_brokers(struct link_check *c)
{
    struct metadata_response *rest = admin_alloc(c->here, 1, sizeof *rest);

    *rest = *c->theirs;
    rest->brokers.v = admin_alloc(c->here, (size_t)rest->brokers.n, sizeof *rest->brokers.v);
    rest->brokers.n = 0;
    c->fetches_by_id = true;
    for (int32_t b = 0; b < c->theirs->brokers.n; b++) {
        int32_t id = c->theirs->brokers.v[b].node_id;
        const struct api_versions_response *r = ask_versions(c->source, TO_NODE(id));
        bool is_new = false;

        if (r == NULL && is_spare(c->theirs, id)) {
            link_check_add(
                c, CHECK_WARNING, "source_broker", STR_NULL,
                "A broker of the source that leads no partition was not checked, because this "
                "command %s. A link needs it when it leads a partition or coordinates a group.",
                c->source->why.text);
            continue;
        }
        rest->brokers.v[rest->brokers.n++] = c->theirs->brokers.v[b];
        for (int32_t i = 0; r != NULL && i < r->api_keys.n; i++)
            is_new |= r->api_keys.v[i].api_key == API_FETCH &&
                      r->api_keys.v[i].max_version >= FETCH_BY_ID_VERSION;
        c->is_fluxmq |= level_of(r) > 0;
        c->fetches_by_id &= r == NULL || is_new;
        if (r == NULL)
            link_check_add(c, CHECK_BLOCKING, "source_broker", STR_NULL,
                           "A link must reach every broker of the source, but this command %s.",
                           c->source->why.text);
        else if (!is_new)
            link_check_add(c, CHECK_BLOCKING, "source_version",
                           admin_printf(c->here, "broker %d", id),
                           "These brokers of the source cannot fetch by topic id. Upgrade them to "
                           "Apache Kafka 3.1 or later, with inter.broker.protocol.version 3.1 or "
                           "later.");
    }
    if (rest->brokers.n > 0)
        c->theirs = rest;
}

static void check_feature_level(struct link_check *c)
{
    const struct api_versions_response *r = ask_versions(c->here, TO_ANY_NODE);
    int level = level_of(r);

    c->lacks_streams = r != NULL && feature_of(r, "streams.version") == 0;
    if (r == NULL)
        link_check_skip(c, c->here, "the feature level");
    else if (level == 0)
        link_check_add(c, CHECK_BLOCKING, "feature_level", STR_NULL,
                       "The cluster that would get the link has no fluxmq.version. Check that "
                       "--bootstrap names the fluxmq cluster, and --source the other one.");
    else if (level < LINKS_LEVEL)
        link_check_add(
            c, CHECK_BLOCKING, "feature_level", STR_NULL,
            "This cluster has fluxmq.version %d, and a link needs %d. Upgrade all nodes, "
            "and raise the level with `fluxmq feature`.",
            level, LINKS_LEVEL);
}

static json_t *broker_configs(struct link_check *c, struct admin *a,
                              const struct metadata_response *m, const char *what)
{
    struct str id = admin_printf(a, "%d", m->brokers.v[0].node_id);
    json_t *rows = configs_describe(a, (struct configs_target){CONFIGS_BROKER, id});

    if (rows == NULL)
        link_check_skip(c, a, what);
    return rows;
}

static int64_t number_of(const json_t *rows, const char *key, int64_t otherwise)
{
    int64_t number = 0;

    return parse_int64(row_text(configs_row(rows, str_from(key)), "value"), &number) ? number
                                                                                     : otherwise;
}

static void check_broker_configs(struct link_check *c)
{
    json_t *ours = broker_configs(c, c->here, c->ours, "message sizes and disk space");
    json_t *theirs = broker_configs(c, c->source, c->theirs, "socket.send.buffer.bytes");
    long long send_buffer = number_of(theirs, "socket.send.buffer.bytes", -1);

    c->batch_bytes_max = number_of(ours, "socket.request.max.bytes", -1);
    c->replicas =
        MIN(number_of(ours, "default.replication.factor", -1), (int64_t)c->ours->brokers.n);
    c->transaction_ms_max = number_of(theirs, "transaction.max.timeout.ms", TRANSACTION_MS_DEFAULT);
    if (!c->is_fluxmq && send_buffer > 0 && send_buffer < SEND_BUFFER_ENOUGH_BYTES)
        link_check_add(c, CHECK_NOTE, "send_buffer", STR_NULL,
                       "The source has socket.send.buffer.bytes=%lld, which limits each connection "
                       "over a long distance. If the source is far away, set that key to -1 there.",
                       send_buffer);
    json_decref(ours);
    json_decref(theirs);
}

static void check_right_here(struct link_check *c)
{
    const struct describe_cluster_request q = {.include_cluster_authorized_operations = true,
                                               .endpoint_type = 1};
    const struct describe_cluster_response *r =
        admin_call(c->here, TO_ANY_NODE, API_DESCRIBE_CLUSTER, &q, "describe the cluster");

    if (r == NULL)
        link_check_skip(c, c->here, "your rights in this cluster");
    else if (link_check_lacks(r->cluster_authorized_operations, ACL_ALTER))
        link_check_add(c, CHECK_WARNING, "rights", STR_NULL,
                       "Your login in this cluster lacks Alter on the cluster, which `fluxmq link "
                       "create` needs. Topics that it may not describe were not compared.");
}

bool link_check_clusters(struct link_check *c)
{
    if ((c->ours = list_topics(c->here)) == NULL)
        return false;
    if ((c->theirs = list_topics(c->source)) == NULL) {
        fail_at_source(c);
        return false;
    }
    if (str_eq(c->ours->cluster_id, c->theirs->cluster_id))
        link_check_add(c, CHECK_BLOCKING, "same_cluster", STR_NULL,
                       "The source has the id of this cluster. Check the two addresses.");
    check_feature_level(c);
    check_right_here(c);
    check_source_brokers(c);
    check_broker_configs(c);
    return true;
}

/* ---- groups ---- */

static bool is_of_type(const struct list_groups_response_listed_group *g, const char *type)
{
    return groups_has_type(g, type) || str_eq_lit(g->protocol_type, type);
}

/* A broker checks the right before it checks that it is the coordinator. */
static void check_group_rights(struct link_check *c, struct str *ids, int32_t count)
{
    for (int32_t at = 0; at < count; at += GROUPS_PER_REQUEST) {
        const struct describe_groups_request q = {
            .groups = {ids + at, MIN(count - at, GROUPS_PER_REQUEST)}};
        const struct describe_groups_response *r =
            admin_ask(c->source, TO_NODE(c->theirs->brokers.v[0].node_id), API_DESCRIBE_GROUPS, &q);

        if (r == NULL) {
            link_check_skip(c, c->source, "the rights for groups");
            return;
        }
        for (int32_t i = 0; i < r->groups.n; i++)
            if (r->groups.v[i].error_code == ERR_GROUP_AUTHORIZATION_FAILED)
                link_check_add(
                    c, CHECK_BLOCKING, "rights", r->groups.v[i].group_id,
                    "The source's login lacks Describe on these groups, so their offsets "
                    "cannot be copied.");
    }
}

/* Both lists are sorted. */
static void check_groups_here(struct link_check *c, const struct str *ids, int32_t count)
{
    struct group_listing ours;

    if (!groups_list(c->here, &ours))
        link_check_skip(c, c->here, "this cluster's groups");
    for (int32_t i = 0, k = 0; i < count && k < ours.n;) {
        int order = str_cmp(ids[i], ours.v[k]->group_id);

        if (order == 0)
            link_check_add(c, CHECK_WARNING, "group_exists", ids[i],
                           "These groups exist in this cluster. Once a group has committed an "
                           "offset of a mirror here, the link no longer replaces that offset.");
        i += order <= 0;
        k += order >= 0;
    }
}

static void check_share_group(struct link_check *c, struct str id, bool matches)
{
    if (!matches)
        link_check_add(c, CHECK_WARNING, "share_group", id,
                       "--groups does not match these share groups. By default, they would start "
                       "here at the end, and skip their unfinished records.");
    else if (!c->copies_shares)
        link_check_add(c, CHECK_WARNING, "share_group", id,
                       "Below feature level %d, a link does not copy these share groups. By "
                       "default, they would start here at the end, and skip their unfinished "
                       "records. Run `fluxmq feature upgrade` first.",
                       LINKED_SHARES_LEVEL);
    else
        link_check_add(c, CHECK_NOTE, "share_group", id,
                       "A link copies the start offsets and the configs of these share groups. For "
                       "the configs, the source's login needs DescribeConfigs on them.");
}

void link_check_groups(struct link_check *c)
{
    struct group_listing theirs;
    int32_t count = 0;

    c->copies_shares = link_check_level(c->here) >= LINKED_SHARES_LEVEL;
    if (!groups_list(c->source, &theirs))
        link_check_skip(c, c->source, "the source's groups");

    struct str *ids = admin_alloc(c->here, (size_t)theirs.n + 1, sizeof *ids);

    for (int32_t i = 0; i < theirs.n; i++) {
        const struct list_groups_response_listed_group *g = theirs.v[i];
        const bool is_share = is_of_type(g, "share");
        const bool matches =
            c->group_pattern != NULL && link_pattern_matches(c->group_pattern, g->group_id);

        if (is_share)
            check_share_group(c, g->group_id, matches);
        if (!matches && (is_share || c->group_pattern != NULL))
            continue;
        if (is_of_type(g, "streams"))
            link_check_streams_group(c, g->group_id);
        if (c->group_pattern == NULL)
            link_check_add(c, CHECK_NOTE, "groups", g->group_id,
                           "Without --groups, a link copies no offsets of these groups.");
        else
            ids[count++] = g->group_id;
    }
    if (c->group_pattern != NULL && count == 0)
        link_check_add(c, CHECK_WARNING, "groups", STR_NULL,
                       "--groups matches no group that the source's login may describe.");
    if (count > 0) {
        check_group_rights(c, ids, count);
        check_groups_here(c, ids, count);
    }
}

/* ---- security ---- */

/* These return a set of names as the keys of a new object, or NULL after a failure. */

static json_t *scram_users(struct admin *a)
{
    const struct describe_user_scram_credentials_request q = {.users.n = -1};

    if (admin_supports(a, API_METADATA) && !admin_supports(a, API_DESCRIBE_USER_SCRAM_CREDENTIALS))
        return json_object(); /* Kafka with KRaft has no SCRAM before 3.5 */

    const struct describe_user_scram_credentials_response *r =
        admin_call(a, TO_ANY_NODE, API_DESCRIBE_USER_SCRAM_CREDENTIALS, &q, "list the users");
    json_t *set = r != NULL ? json_object() : NULL;

    for (int32_t i = 0; r != NULL && i < r->results.n; i++)
        json_object_set_new_nocheck(
            set, admin_printf(a, "User:%.*s", STR_ARG(r->results.v[i].user)).ptr, json_true());
    return set;
}

static int by_entity_type(const void *left, const void *right)
{
    const struct describe_client_quotas_response_entity_data *x = left, *y = right;

    return str_cmp(y->entity_type, x->entity_type); /* "user" comes first */
}

static json_t *quota_entities(struct admin *a)
{
    const struct describe_client_quotas_request q = {0};
    const struct describe_client_quotas_response *r =
        admin_call(a, TO_ANY_NODE, API_DESCRIBE_CLIENT_QUOTAS, &q, "list the quotas");
    json_t *set = r != NULL ? json_object() : NULL;

    for (int32_t i = 0; r != NULL && i < r->entries.n; i++) {
        struct describe_client_quotas_response_entity_data *parts = r->entries.v[i].entity.v;
        int32_t count = MIN(r->entries.v[i].entity.n, 3);
        struct str name = STR_LIT("");

        if (count > 1)
            qsort(parts, (size_t)count, sizeof *parts, by_entity_type);
        for (int32_t k = 0; k < count; k++)
            name = admin_printf(a, "%s%s%.*s=%.*s", name.ptr, k > 0 ? " " : "",
                                STR_ARG(parts[k].entity_type),
                                STR_ARG(str_is_null(parts[k].entity_name) ? STR_LIT("<default>")
                                                                          : parts[k].entity_name));
        json_object_set_new_nocheck(set, name.ptr, json_true());
    }
    return set;
}

/* Reports the names that only the source has, and returns the names of both clusters. */
static json_t *compare(struct link_check *c, json_t *(*list)(struct admin *a), const char *check,
                       const char *what, const char *text)
{
    json_t *theirs = list(c->source), *ours = theirs != NULL ? list(c->here) : NULL, *value;
    const char *name;

    if (ours == NULL) {
        link_check_skip(c, theirs == NULL ? c->source : c->here, what);
        return theirs;
    }
    json_object_foreach(theirs, name, value)
    {
        if (json_object_get(ours, name) == NULL)
            link_check_add(c, CHECK_WARNING, check, str_from(name), "%s", text);
        json_object_set_nocheck(ours, name, value);
    }
    json_decref(theirs);
    return ours;
}

static void check_principals(struct link_check *c, const struct acl_list *acls, const json_t *users)
{
    json_t *seen = json_object();

    for (const struct acl *acl = acls->v; acl != NULL && acl < acls->v + acls->n; acl++) {
        const char *name = admin_printf(c->here, "%.*s", STR_ARG(acl->principal)).ptr;

        if (json_object_get(seen, name) != NULL || json_object_get(users, name) != NULL ||
            str_eq(acl->principal, ACL_WILDCARD_PRINCIPAL))
            continue;
        json_object_set_new_nocheck(seen, name, json_true());
        link_check_add(c, CHECK_WARNING, "principals", acl->principal,
                       "The source's ACLs name these principals, which have no SCRAM credentials "
                       "here. Check that they can log in here under the same names.");
    }
    json_decref(seen);
}

static void check_acls(struct link_check *c, const json_t *users)
{
    const struct acl all = ACL_FILTER_ALL;
    struct acl_list theirs = {0}, ours = {0};
    bool is_listed = acls_describe(c->source, &all, &theirs);
    bool is_off = !is_listed && c->source->error_code == ERR_SECURITY_DISABLED;

    if (!cli_has(c->cli, "--acls")) {
        if (theirs.n > 0)
            link_check_add(c, CHECK_NOTE, "acls", STR_NULL,
                           "The source has ACLs. Without --acls, a link copies none of them.");
        return;
    }
    if (is_off)
        link_check_add(c, CHECK_WARNING, "acls", STR_NULL,
                       "The source has no authorizer, so it has no ACLs to copy.");
    else if (!is_listed)
        link_check_add(c, CHECK_BLOCKING, "acls", STR_NULL,
                       "A link needs Describe on the source's cluster to copy ACLs: %s.",
                       c->source->why.text);
    check_principals(c, &theirs, users);
    if (acls_describe(c->here, &all, &ours))
        return;
    if (c->here->error_code == ERR_SECURITY_DISABLED)
        link_check_add(c, CHECK_WARNING, "acls", STR_NULL,
                       "This cluster has no authorizer, so it would enforce no copied ACL. Set "
                       "authorizer.class.name on all nodes.");
    else
        link_check_skip(c, c->here, "this cluster's authorizer");
}

/* A source without tokens refuses the request, and so does a listener without a login. */
static void check_tokens(struct link_check *c)
{
    const struct describe_delegation_token_request q = {.owners.n = -1};

    if (!admin_supports(c->source, API_DESCRIBE_DELEGATION_TOKEN))
        return;

    const struct describe_delegation_token_response *r = admin_call(
        c->source, TO_ANY_NODE, API_DESCRIBE_DELEGATION_TOKEN, &q, "list the delegation tokens");

    if (r == NULL && c->source->error_code != ERR_DELEGATION_TOKEN_AUTH_DISABLED &&
        c->source->error_code != ERR_DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)
        link_check_skip(c, c->source, "delegation tokens");
    for (int32_t i = 0; r != NULL && i < r->tokens.n; i++)
        link_check_add(c, CHECK_WARNING, "delegation_tokens", r->tokens.v[i].principal_name,
                       "These users own delegation tokens, which fluxmq does not have. Give their "
                       "clients another login.");
}

void link_check_security(struct link_check *c)
{
    json_t *users = compare(c, scram_users, "scram_users", "SCRAM users",
                            "These SCRAM users are missing here, and a link cannot copy passwords. "
                            "Create them with `fluxmq user`.");

    json_decref(compare(c, quota_entities, "quotas", "quotas",
                        "These clients have quotas only at the source, and a link copies none. Set "
                        "them with `fluxmq quota`."));
    check_acls(c, users);
    check_tokens(c);
    json_decref(users);
}
