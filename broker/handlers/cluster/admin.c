#include "broker/handlers/cluster/admin.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "broker/network/client_quota.h"
#include "broker/network/worker.h"
#include "broker/replicas/transitions.h"
#include "raft-meta/fsm/command.h"

MetaCommand *admin_command(struct request *r)
{
    MetaCommand *c = arena_alloc(&r->arena, sizeof *c);

    if (c != NULL)
        meta_command__init(c);
    return c;
}

char *admin_text(struct request *r, struct str s)
{
    char *p = arena_alloc(&r->arena, (size_t)MAX(s.len, 0) + 1);

    if (p == NULL)
        return NULL;
    if (s.len > 0)
        memcpy(p, s.ptr, (size_t)s.len);
    return p;
}

bool admin_has_nul(struct str s)
{
    return s.len > 0 && memchr(s.ptr, 0, (size_t)s.len) != NULL;
}

struct str admin_message(struct request *r, const char *message)
{
    return message == NULL || message[0] == '\0' ? STR_NULL : request_text(r, "%s", message);
}

enum err admin_command_error(const struct request *r)
{
    if (r->proposal.err == ERR_TOO_LARGE)
        return ERR_POLICY_VIOLATION;
    if (r->proposal.err != ERR_NONE)
        return r->proposal.err;
    return (enum err)r->proposal.outcome->error;
}

void admin_refund_if_refused(struct request *r, size_t item, int64_t partitions)
{
    enum err whole = admin_command_error(r);

    if (whole == ERR_POLICY_VIOLATION ||
        (whole == ERR_NONE && r->proposal.outcome->items[item]->error != ERR_NONE))
        client_quota_refund_partitions(r, partitions);
}

/* The state machine refuses too many partitions in Kafka's words, which give no number. Its
 * outcomes are stored and must be equal on nodes of all releases, so the number is added here. */
static bool is_partition_limit(const char *message)
{
    return message != NULL &&
           (strcmp(message, "Excessively large number of partitions per request.") == 0 ||
            strcmp(message, "Unable to perform excessively large batch operation.") == 0);
}

struct str admin_outcome_message(struct request *r, const MetaItemOutcome *item)
{
    const MetaOutcome *whole = r->proposal.outcome;
    const char *message = item != NULL ? item->message : whole != NULL ? whole->message : NULL;

    if (r->proposal.err == ERR_TOO_LARGE)
        return request_text(r,
                            "The request needs more than %d MiB in the metadata log. Send fewer "
                            "topics, partitions or configs in one request.",
                            COMMAND_BYTES_MAX >> 20);
    if (is_partition_limit(message))
        return request_text(r, "%s One request changes at most %d partitions; send several.",
                            message, COMMAND_PARTITIONS_MAX);
    return admin_message(r, message);
}

static void on_followed(struct message *m)
{
    struct request *r = CONTAINER_OF(m, struct request, message);

    request_send_large(r);
}

void admin_send_when_followed(struct request *r)
{
    r->message.run = on_followed;
    transitions_after(r->home->transitions, r->worker->loop, &r->message);
}

enum err admin_authorize_creation(struct request *r, struct str name)
{
    return authorize_allows(r, ACL_CREATE, ACL_CLUSTER, ACL_CLUSTER_NAME)
               ? ERR_NONE
               : authorize(r, ACL_CREATE, ACL_TOPIC, name);
}

static int compare_str(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

bool admin_sorted_names(struct request *r, const struct str *names, int32_t n, struct str **out)
{
    struct str *sorted = arena_array(&r->arena, (size_t)n + 1, sizeof *sorted);

    if (sorted == NULL)
        return false;
    memcpy(sorted, names, (size_t)n * sizeof *sorted);
    qsort(sorted, (size_t)n, sizeof *sorted, compare_str);
    *out = sorted;
    return true;
}

bool admin_is_duplicate(const struct str *sorted, int32_t n, struct str name)
{
    int32_t low = 0, high = n;

    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (str_cmp(sorted[middle], name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low + 1 < n && str_eq(sorted[low + 1], name);
}
