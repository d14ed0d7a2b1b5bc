/* raft-meta/image/acl.h -- one ACL, and a filter for ACLs. All numbers are Kafka's.
 *
 * Thread: any; no state. Ownership: strings are borrowed.
 */
#ifndef FLUXMQ_RAFT_META_ACL_H
#define FLUXMQ_RAFT_META_ACL_H

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

/* Only a filter may hold a value whose name ends in _ANY or _MATCH. */
enum acl_resource {
    ACL_RESOURCE_ANY = 1,
    ACL_TOPIC = 2,
    ACL_GROUP = 3,
    ACL_CLUSTER = 4,
    ACL_TRANSACTIONAL_ID = 5,
    ACL_DELEGATION_TOKEN = 6,
    ACL_USER = 7,
};

enum acl_pattern {
    ACL_PATTERN_ANY = 1,
    ACL_PATTERN_MATCH = 2, /* every pattern that applies to the resource with the filter's name */
    ACL_LITERAL = 3,
    ACL_PREFIXED = 4,
};

enum acl_operation {
    ACL_OPERATION_ANY = 1,
    ACL_ALL = 2,
    ACL_READ = 3,
    ACL_WRITE = 4,
    ACL_CREATE = 5,
    ACL_DELETE = 6,
    ACL_ALTER = 7,
    ACL_DESCRIBE = 8,
    ACL_CLUSTER_ACTION = 9,
    ACL_DESCRIBE_CONFIGS = 10,
    ACL_ALTER_CONFIGS = 11,
    ACL_IDEMPOTENT_WRITE = 12,
    ACL_CREATE_TOKENS = 13,
    ACL_DESCRIBE_TOKENS = 14,
    ACL_TWO_PHASE_COMMIT = 15,
};

enum acl_permission {
    ACL_PERMISSION_ANY = 1,
    ACL_DENY = 2,
    ACL_ALLOW = 3,
};

/* A set of operations has one bit for each, as in the authorized operations of a response. */
#define ACL_BIT(operation) (1u << (operation))

#define ACL_CLUSTER_NAME       STR_LIT("kafka-cluster")
#define ACL_WILDCARD           STR_LIT("*") /* as a literal name, or as a host */
#define ACL_WILDCARD_PRINCIPAL STR_LIT("User:*")

#define ACL_NAME_BYTES_MAX      1024
#define ACL_PRINCIPAL_BYTES_MAX 1024
#define ACL_HOST_BYTES_MAX      255

/* The same struct serves as a filter, in which a null string matches every value. */
struct acl {
    enum acl_resource resource;
    enum acl_pattern pattern;
    enum acl_operation operation;
    enum acl_permission permission;
    struct str name, principal, host;
};

#define ACL_FILTER_ALL                                                                             \
    ((struct acl){ACL_RESOURCE_ANY, ACL_PATTERN_ANY, ACL_OPERATION_ANY, ACL_PERMISSION_ANY,        \
                  STR_NULL, STR_NULL, STR_NULL})

/* Whether the ACL may be stored. If not, returns ERR_INVALID_REQUEST and says why. The state
 * machine calls it, so a change of these rules needs a new feature level. */
MUST_USE enum err acl_check(const struct acl *a, struct errmsg *why);
/* The same for an ACL that an operator is about to create. It also refuses a mistyped block of
 * addresses, which would match no client and so make a denial ineffective. */
MUST_USE enum err acl_check_new(const struct acl *a, struct errmsg *why);
/* Whether each of the filter's four numbers has a meaning. */
bool acl_filter_is_valid(const struct acl *filter);
bool acl_filter_matches(const struct acl *filter, const struct acl *a);

/* Kafka's names in mixed case, such as "TransactionalId". An unknown number gives "Unknown". */
const char *acl_resource_name(enum acl_resource r);
const char *acl_pattern_name(enum acl_pattern p);
const char *acl_operation_name(enum acl_operation o);
const char *acl_permission_name(enum acl_permission p);

/* An IP address, or a block of addresses in CIDR notation (KIP-1276). */
struct acl_network {
    uint8_t address[16];
    uint8_t size; /* 4 for IPv4, 16 for IPv6, 0 if the text was neither */
    uint8_t bits; /* of the prefix */
};
struct acl_network acl_network_parse(struct str text);
/* False if either has size 0. */
bool acl_network_contains(const struct acl_network *block, const struct acl_network *address);

#endif
