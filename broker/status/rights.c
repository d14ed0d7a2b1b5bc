#include "broker/status/rights.h"

#include <stdio.h>

#include "broker/client/endpoint.h"
#include "raft-meta/image/acl.h"
#include "raft-meta/image/image.h"

/* No topic can be named "*", so only an ACL for all topics allows a request for that name. */
#define ALL_NAMES ACL_WILDCARD

enum right { GRANTED, DENIED, NO_RESPONSE };

static enum right describe_cluster(struct connection *c, struct arena *a, struct errmsg *why)
{
    struct describe_cluster_request q;

    codec_init(&describe_cluster_request_desc, &q);
    q.include_cluster_authorized_operations = true;

    const struct describe_cluster_response *r = endpoint_describe(c, &q, a, why);

    if (r == NULL)
        return NO_RESPONSE;
    return r->cluster_authorized_operations == 0 ? DENIED : GRANTED;
}

static enum right describe_topics(struct connection *c, struct arena *a, struct errmsg *why)
{
    struct describe_topic_partitions_request_topic_request topic;
    struct describe_topic_partitions_request q;

    codec_init(&describe_topic_partitions_request_desc, &q);
    codec_init(&describe_topic_partitions_request_topic_request_desc, &topic);
    topic.name = ALL_NAMES;
    q.topics.v = &topic;
    q.topics.n = 1;

    const struct describe_topic_partitions_response *r =
        connection_ask(c, API_DESCRIBE_TOPIC_PARTITIONS, &q, a, why);

    if (r == NULL)
        return NO_RESPONSE;
    return r->topics.n == 1 && r->topics.v[0].error_code == ERR_TOPIC_AUTHORIZATION_FAILED
               ? DENIED
               : GRANTED;
}

static enum right describe_configs(struct connection *c, struct arena *a, struct errmsg *why)
{
    struct describe_configs_request_describe_configs_resource topic;
    struct describe_configs_request q;

    codec_init(&describe_configs_request_desc, &q);
    codec_init(&describe_configs_request_describe_configs_resource_desc, &topic);
    topic.resource_type = CONFIG_TOPIC;
    topic.resource_name = ALL_NAMES;
    q.resources.v = &topic;
    q.resources.n = 1;

    const struct describe_configs_response *r = connection_ask(c, API_DESCRIBE_CONFIGS, &q, a, why);

    if (r == NULL)
        return NO_RESPONSE;
    return r->results.n == 1 && r->results.v[0].error_code == ERR_TOPIC_AUTHORIZATION_FAILED
               ? DENIED
               : GRANTED;
}

static enum right describe_transactions(struct connection *c, struct arena *a, struct errmsg *why)
{
    struct describe_transactions_request q;
    struct str id = ALL_NAMES;

    if (!connection_has(c, API_DESCRIBE_TRANSACTIONS))
        return GRANTED;
    codec_init(&describe_transactions_request_desc, &q);
    q.transactional_ids.v = &id;
    q.transactional_ids.n = 1;

    const struct describe_transactions_response *r =
        connection_ask(c, API_DESCRIBE_TRANSACTIONS, &q, a, why);

    if (r == NULL)
        return NO_RESPONSE;
    return r->transaction_states.n == 1 && r->transaction_states.v[0].error_code ==
                                               ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED
               ? DENIED
               : GRANTED;
}

enum status_rights status_check_rights(struct connection *c, struct arena *a, struct errmsg *why)
{
    static const struct {
        enum right (*ask)(struct connection *c, struct arena *a, struct errmsg *why);
        const char *name;
    } needed[] = {
        {describe_cluster, "Describe on the cluster"},
        {describe_topics, "Describe on the topic '*'"},
        {describe_configs, "DescribeConfigs on the topic '*'"},
    };
    char missing[128] = "";
    size_t used = 0;

    if (!connection_has(c, API_DESCRIBE_ACLS)) /* this release has no authorizer */
        return STATUS_RIGHTS_COMPLETE;
    for (size_t i = 0; i < ARRAY_COUNT(needed); i++) {
        enum right right = needed[i].ask(c, a, why);

        if (right == NO_RESPONSE)
            return STATUS_RIGHTS_UNKNOWN;
        if (right == DENIED)
            used += (size_t)snprintf(missing + used, sizeof missing - used, "%s%s",
                                     used > 0 ? ", " : "", needed[i].name);
    }
    if (used > 0) {
        errmsg_set(why,
                   "the principal of this connection lacks these rights: %s. Grant them with "
                   "`fluxmq acl create`, or connect as another user with --command-config",
                   missing);
        return STATUS_RIGHTS_MISSING;
    }
    return STATUS_RIGHTS_COMPLETE;
}

enum status_rights status_check_transaction_rights(struct connection *c, struct arena *a,
                                                   struct errmsg *why)
{
    enum right right = describe_transactions(c, a, why);

    if (right != DENIED)
        return right == GRANTED ? STATUS_RIGHTS_COMPLETE : STATUS_RIGHTS_UNKNOWN;
    errmsg_set(why, "open transactions may be missing, because the principal lacks Describe on "
                    "the transactional id '*'");
    return STATUS_RIGHTS_WITHOUT_TRANSACTIONS;
}
