#include "broker/console/console_hosts.h"

#include <ifaddrs.h>
#include <netdb.h>
#include <stdio.h>

#include "broker/config/config_authorizer.h"
#include "broker/config/config_keys.h"
#include "broker/config/ip_address.h"
#include "broker/security/sasl_server.h"

#define HOST_NAME_SIZE 256

/* ---- the Host header ---- */

/* Takes the name from "NAME", "NAME:PORT" or "[ADDRESS]:PORT". */
static bool parse_host(const char *header, char name[HOST_NAME_SIZE])
{
    bool has_brackets = header[0] == '[';
    const char *start = has_brackets ? header + 1 : header;
    size_t size = strcspn(start, has_brackets ? "]" : ":");
    const char *rest = start + size;

    if (size == 0 || size >= HOST_NAME_SIZE || (has_brackets && *rest++ != ']'))
        return false;
    memcpy(name, start, size);
    name[size] = '\0';
    return rest[0] == '\0' || (rest[0] == ':' && rest[1 + strspn(rest + 1, "0123456789")] == '\0');
}

bool console_host_is_allowed(const struct config *c, bool is_loopback, const char *header)
{
    struct str list = config_value(c, NULL, "console.allowed.hosts"), item;
    char name[HOST_NAME_SIZE], buffer[IP_ADDRESS_SIZE];

    if (header == NULL || !parse_host(header, name))
        return false;

    struct str host = str_from(name), address = ip_address_canonical(host, buffer);

    while (config_list_next(&list, &item))
        if (str_eq_nocase(item, name))
            return true;
    if (!str_is_null(address)) /* an address cannot be rebound */
        return !is_loopback || str_eq_lit(address, "::1") || strncmp(address.ptr, "127.", 4) == 0;
    for (int i = 0; i < c->listener_count; i++)
        if (str_eq_nocase(host, c->listeners[i].advertised_host))
            return true;
    return str_eq_nocase(host, "localhost") || str_eq_nocase(host, c->metrics_host);
}

/* ---- ACLs for certain hosts ---- */

#define OWN_ADDRESSES_MAX 256

struct search {
    struct acl_network browser;
    struct acl_network own[OWN_ADDRESSES_MAX];
    int own_count;
    bool has_read_own, own_is_incomplete, found;
};

static void read_own_addresses(struct search *s)
{
    struct ifaddrs *all = NULL;

    s->has_read_own = true;
    s->own_is_incomplete = getifaddrs(&all) != 0;
    for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        char text[NI_MAXHOST];

        if (i->ifa_addr == NULL || getnameinfo(i->ifa_addr, sizeof(struct sockaddr_in6), text,
                                               sizeof text, NULL, 0, NI_NUMERICHOST) != 0)
            continue;
        text[strcspn(text, "%")] = '\0';
        if (s->own_count == OWN_ADDRESSES_MAX)
            s->own_is_incomplete = true;
        else
            s->own[s->own_count++] = acl_network_parse(str_from(text));
    }
    if (all != NULL)
        freeifaddrs(all);
}

static int own_addresses_in(struct search *s, const struct acl_network *block)
{
    int count = 0;

    if (!s->has_read_own)
        read_own_addresses(s);
    for (int i = 0; i < s->own_count; i++)
        count += acl_network_contains(block, &s->own[i]);
    return count;
}

static bool look_at(void *ctx, const struct acl *a)
{
    const uint32_t used = ACL_BIT(ACL_ALL) | ACL_BIT(ACL_READ) | ACL_BIT(ACL_DESCRIBE) |
                          ACL_BIT(ACL_DESCRIBE_CONFIGS);
    struct search *s = ctx;

    if (str_eq(a->host, ACL_WILDCARD))
        return true;

    const struct acl_network *block = acl_table_network(a);
    bool has_browser = acl_network_contains(block, &s->browser);

    /* Most operations imply Describe when they are allowed. A denial implies nothing. */
    if (a->permission == ACL_ALLOW)
        s->found = !has_browser && (own_addresses_in(s, block) > 0 || s->own_is_incomplete);
    else if (has_browser && (ACL_BIT(a->operation) & used) != 0)
        s->found = own_addresses_in(s, block) < s->own_count || s->own_is_incomplete;
    return !s->found;
}

static void search_for(struct search *s, const struct acl_table *table, struct str principal)
{
    struct acl filter = ACL_FILTER_ALL;

    filter.principal = principal;
    if (!s->found && acl_table_count(table) > 0)
        (void)acl_table_find(table, &filter, look_at, s);
}

bool console_evades_host_acl(const struct authorizer *a, const struct acl_table *cluster_acls,
                             struct str user, const char *browser)
{
    char name[sizeof PRINCIPAL_USER_PREFIX + SASL_USER_BYTES_MAX];
    struct search s = {.browser = acl_network_parse(str_from(browser))};
    struct str supers = a->super_users, super;

    (void)snprintf(name, sizeof name, PRINCIPAL_USER_PREFIX "%.*s", STR_ARG(user));

    const struct str principals[] = {str_is_null(user) ? STR_NULL : str_from(name),
                                     ACL_WILDCARD_PRINCIPAL};

    while (config_next_super_user(&supers, &super))
        if (str_eq(super, principals[0]))
            return false;
    for (size_t i = 0; i < ARRAY_COUNT(principals); i++) {
        search_for(&s, cluster_acls, principals[i]);
        search_for(&s, &a->file_acls, principals[i]);
    }
    /* A browser on the node's machine could connect from any of its addresses. */
    return s.found && own_addresses_in(&s, &s.browser) == 0;
}
