#include "broker/config/ip_address.h"

#include <arpa/inet.h>
#include <stdio.h>

struct str ip_address_canonical(struct str text, char out[IP_ADDRESS_SIZE])
{
    struct in6_addr address;

    if (text.len <= 0 || text.len >= IP_ADDRESS_SIZE ||
        memchr(text.ptr, 0, (size_t)text.len) != NULL)
        return STR_NULL;
    (void)snprintf(out, IP_ADDRESS_SIZE, "%.*s", STR_ARG(text));
    if (inet_pton(AF_INET, out, &address) == 1)
        return str_from(inet_ntop(AF_INET, &address, out, IP_ADDRESS_SIZE));
    if (inet_pton(AF_INET6, out, &address) != 1)
        return STR_NULL;
    if (IN6_IS_ADDR_V4MAPPED(&address))
        return str_from(inet_ntop(AF_INET, address.s6_addr + 12, out, IP_ADDRESS_SIZE));
    return str_from(inet_ntop(AF_INET6, &address, out, IP_ADDRESS_SIZE));
}
