#include "raft-meta/image/acl.h"

#include <openssl/x509v3.h>

static bool in_range(unsigned value, unsigned first, unsigned last)
{
    return value >= first && value <= last;
}

static bool contains(struct str s, char c)
{
    return s.len > 0 && memchr(s.ptr, c, (size_t)s.len) != NULL;
}

/* The keys of acl_table.c end each string with a NUL. */
static bool is_storable(const char *field, struct str s, int32_t bytes_max, struct errmsg *why)
{
    if (s.len > bytes_max)
        errmsg_set(why, "The %s of an ACL may have at most %d bytes", field, bytes_max);
    else if (contains(s, '\0'))
        errmsg_set(why, "The %s of an ACL must not contain a NUL character", field);
    else
        return true;
    return false;
}

enum err acl_check(const struct acl *a, struct errmsg *why)
{
    if (!is_storable("resource name", a->name, ACL_NAME_BYTES_MAX, why) ||
        !is_storable("principal", a->principal, ACL_PRINCIPAL_BYTES_MAX, why) ||
        !is_storable("host", a->host, ACL_HOST_BYTES_MAX, why))
        return ERR_INVALID_REQUEST;
    if (!in_range(a->resource, ACL_TOPIC, ACL_USER))
        errmsg_set(why, "An ACL cannot have the resource type %s", acl_resource_name(a->resource));
    else if (!in_range(a->pattern, ACL_LITERAL, ACL_PREFIXED))
        errmsg_set(why, "An ACL cannot have the pattern type %s", acl_pattern_name(a->pattern));
    else if (!in_range(a->operation, ACL_ALL, ACL_TWO_PHASE_COMMIT))
        errmsg_set(why, "An ACL cannot have the operation %s", acl_operation_name(a->operation));
    else if (!in_range(a->permission, ACL_DENY, ACL_ALLOW))
        errmsg_set(why, "An ACL cannot have the permission %s", acl_permission_name(a->permission));
    else if (a->resource == ACL_CLUSTER && !str_eq(a->name, ACL_CLUSTER_NAME))
        errmsg_set(why, "The only valid name for the CLUSTER resource is kafka-cluster");
    else if (a->name.len <= 0)
        errmsg_set(why, "Invalid empty resource name");
    else if (!contains(a->principal, ':'))
        errmsg_set(why, "The principal of an ACL needs a type and a name, as in User:alice");
    else
        return ERR_NONE;
    return ERR_INVALID_REQUEST;
}

enum err acl_check_new(const struct acl *a, struct errmsg *why)
{
    if (acl_check(a, why) != ERR_NONE)
        return ERR_INVALID_REQUEST;
    if (!contains(a->host, '/') || acl_network_parse(a->host).size != 0)
        return ERR_NONE;
    errmsg_set(why, "The host %.*s is not a block of addresses such as 10.0.0.0/8",
               STR_ARG(a->host));
    return ERR_INVALID_REQUEST;
}

/* ---- filters ---- */

bool acl_filter_is_valid(const struct acl *filter)
{
    return in_range(filter->resource, ACL_RESOURCE_ANY, ACL_USER) &&
           in_range(filter->pattern, ACL_PATTERN_ANY, ACL_PREFIXED) &&
           in_range(filter->operation, ACL_OPERATION_ANY, ACL_TWO_PHASE_COMMIT) &&
           in_range(filter->permission, ACL_PERMISSION_ANY, ACL_ALLOW);
}

static bool text_matches(struct str wanted, struct str value)
{
    return str_is_null(wanted) || str_eq(wanted, value);
}

static bool pattern_matches(const struct acl *filter, const struct acl *a)
{
    if (filter->pattern != ACL_PATTERN_MATCH)
        return (filter->pattern == ACL_PATTERN_ANY || filter->pattern == a->pattern) &&
               text_matches(filter->name, a->name);
    if (text_matches(filter->name, a->name))
        return true;
    if (a->pattern == ACL_LITERAL)
        return str_eq(a->name, ACL_WILDCARD);
    return a->name.len < filter->name.len &&
           str_eq(a->name, (struct str){filter->name.ptr, a->name.len});
}

bool acl_filter_matches(const struct acl *filter, const struct acl *a)
{
    return (filter->resource == ACL_RESOURCE_ANY || filter->resource == a->resource) &&
           (filter->operation == ACL_OPERATION_ANY || filter->operation == a->operation) &&
           (filter->permission == ACL_PERMISSION_ANY || filter->permission == a->permission) &&
           text_matches(filter->principal, a->principal) && text_matches(filter->host, a->host) &&
           pattern_matches(filter, a);
}

/* ---- names ---- */

/* `names` starts with number 1. */
static const char *name_of(const char *const *names, size_t count, unsigned number)
{
    return number >= 1 && number <= count ? names[number - 1] : "Unknown";
}

const char *acl_resource_name(enum acl_resource r)
{
    static const char *const names[] = {
        "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User"};

    return name_of(names, ARRAY_COUNT(names), r);
}

const char *acl_pattern_name(enum acl_pattern p)
{
    static const char *const names[] = {"Any", "Match", "Literal", "Prefixed"};

    return name_of(names, ARRAY_COUNT(names), p);
}

const char *acl_operation_name(enum acl_operation o)
{
    static const char *const names[] = {"Any",           "All",
                                        "Read",          "Write",
                                        "Create",        "Delete",
                                        "Alter",         "Describe",
                                        "ClusterAction", "DescribeConfigs",
                                        "AlterConfigs",  "IdempotentWrite",
                                        "CreateTokens",  "DescribeTokens",
                                        "TwoPhaseCommit"};

    return name_of(names, ARRAY_COUNT(names), o);
}

const char *acl_permission_name(enum acl_permission p)
{
    static const char *const names[] = {"Any", "Deny", "Allow"};

    return name_of(names, ARRAY_COUNT(names), p);
}

/* ---- hosts ---- */

/* Returns -1 unless the text is a number from 0 to `max`. */
static int parse_bits(const char *text, int max)
{
    size_t length = strlen(text);
    int bits = 0;

    if (length == 0 || length > 3 || strspn(text, "0123456789") != length)
        return -1;
    for (size_t i = 0; i < length; i++)
        bits = bits * 10 + (text[i] - '0');
    return bits <= max ? bits : -1;
}

/* Clients that connect by an IPv4-mapped address are known by their IPv4 address. */
static void unmap(struct acl_network *n)
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};

    if (n->size != 16 || n->bits < 96 || memcmp(n->address, mapped, sizeof mapped) != 0)
        return;
    memmove(n->address, n->address + sizeof mapped, 4);
    n->size = 4;
    n->bits = (uint8_t)(n->bits - 96);
}

struct acl_network acl_network_parse(struct str text)
{
    struct acl_network n = {0};
    char copy[64] = "";

    if (text.len < 2 || text.len >= (int32_t)sizeof copy)
        return n;
    memcpy(copy, text.ptr, (size_t)text.len);
    if (strspn(copy, "0123456789abcdefABCDEF.:/") != (size_t)text.len)
        return n;

    char *slash = strchr(copy, '/');

    if (slash != NULL)
        *slash = '\0';

    ASN1_OCTET_STRING *address = a2i_IPADDRESS(copy);

    if (address == NULL)
        return n;

    int size = ASN1_STRING_length(address);
    int bits = slash != NULL ? parse_bits(slash + 1, size * 8) : size * 8;

    if (bits >= 0) {
        memcpy(n.address, ASN1_STRING_get0_data(address), (size_t)size);
        n.size = (uint8_t)size;
        n.bits = (uint8_t)bits;
        unmap(&n);
    }
    ASN1_OCTET_STRING_free(address);
    return n;
}

bool acl_network_contains(const struct acl_network *block, const struct acl_network *address)
{
    size_t whole = block->bits / 8u;
    unsigned rest = block->bits % 8u;

    if (block->size == 0 || block->size != address->size ||
        memcmp(block->address, address->address, whole) != 0)
        return false;
    return rest == 0 || (block->address[whole] ^ address->address[whole]) >> (8 - rest) == 0;
}
