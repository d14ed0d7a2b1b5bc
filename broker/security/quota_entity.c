/* An encoded entity is one character for each part, three digits with the length of the user's
 * name, that name, and then the client id or the address: "==-005alicebilling". */
#include "broker/security/quota_entity.h"

#include <stdio.h>

#define ABSENT      '-'
#define DEFAULT     '*'
#define NAMED       '='
#define HEADER_SIZE (QUOTA_PARTS + 3)

const char *const quota_keys[QUOTA_TYPES] = {"producer_byte_rate", "consumer_byte_rate",
                                             "request_percentage", "controller_mutation_rate",
                                             "connection_creation_rate"};
const char *const quota_part_names[QUOTA_PARTS] = {"user", "client-id", "ip"};

static struct str name_or_empty(const struct quota_entity *e, enum quota_part part)
{
    return e->has[part] && !str_is_null(e->name[part]) ? e->name[part] : STR_EMPTY;
}

struct str quota_entity_encode(const struct quota_entity *e, struct quota_resource_name *out)
{
    struct str user = name_or_empty(e, QUOTA_USER);
    struct str rest = name_or_empty(e, e->has[QUOTA_IP] ? QUOTA_IP : QUOTA_CLIENT_ID);
    char *at = out->text + HEADER_SIZE;

    if (user.len > QUOTA_NAMES_BYTES_MAX || rest.len > QUOTA_NAMES_BYTES_MAX - user.len)
        return STR_NULL;
    for (int part = 0; part < QUOTA_PARTS; part++)
        out->text[part] = (char)(!e->has[part]                ? ABSENT
                                 : str_is_null(e->name[part]) ? DEFAULT
                                                              : NAMED);
    (void)snprintf(out->text + QUOTA_PARTS, 4, "%03u", (unsigned)user.len % 1000);
    (void)str_put(&at, user);
    (void)str_put(&at, rest);
    *at = '\0';
    return (struct str){out->text, HEADER_SIZE + user.len + rest.len};
}

bool quota_entity_decode(struct str name, struct quota_entity *out)
{
    struct quota_resource_name again;
    int32_t user_size = 0;

    if (name.len < HEADER_SIZE ||
        !parse_int32((struct str){name.ptr + QUOTA_PARTS, 3}, &user_size) || user_size < 0 ||
        user_size > name.len - HEADER_SIZE)
        return false;

    struct str user = {name.ptr + HEADER_SIZE, user_size};
    struct str rest = {user.ptr + user_size, name.len - HEADER_SIZE - user_size};

    for (int part = 0; part < QUOTA_PARTS; part++) {
        out->has[part] = name.ptr[part] != ABSENT;
        out->name[part] = name.ptr[part] != NAMED ? STR_NULL : part == QUOTA_USER ? user : rest;
    }
    return out->has[QUOTA_IP] != (out->has[QUOTA_USER] || out->has[QUOTA_CLIENT_ID]) &&
           str_eq(quota_entity_encode(out, &again), name);
}

bool quota_exists_any(const struct image *i)
{
    struct str name;

    return image_config_next(i, CONFIG_QUOTA, STR_NULL, &name);
}

static double limit_of(const struct image *i, const struct quota_entity *e, enum quota_type type)
{
    struct quota_resource_name storage;
    struct str name = quota_entity_encode(e, &storage), value;
    double limit = 0;

    if (str_is_null(name) ||
        !image_config_get(i, CONFIG_QUOTA, name, str_from(quota_keys[type]), &value) ||
        !parse_double(value, &limit))
        return 0;
    return limit > 0 ? limit : 0;
}

void quota_of_client(const struct image *i, struct str user, struct str client_id,
                     struct quota out[QUOTA_CLIENT_TYPES])
{
    static const char order[][2] = {{NAMED, NAMED},   {NAMED, DEFAULT},   {NAMED, ABSENT},
                                    {DEFAULT, NAMED}, {DEFAULT, DEFAULT}, {DEFAULT, ABSENT},
                                    {ABSENT, NAMED},  {ABSENT, DEFAULT}};

    if (str_is_null(client_id))
        client_id = STR_EMPTY;
    memset(out, 0, QUOTA_CLIENT_TYPES * sizeof *out);
    for (size_t k = 0; k < ARRAY_COUNT(order); k++) {
        const struct quota_entity e = {.has = {order[k][0] != ABSENT, order[k][1] != ABSENT},
                                       .name = {order[k][0] == NAMED ? user : STR_NULL,
                                                order[k][1] == NAMED ? client_id : STR_NULL}};

        for (int type = 0; type < QUOTA_CLIENT_TYPES; type++)
            if (out[type].limit == 0)
                out[type] = (struct quota){.limit = limit_of(i, &e, (enum quota_type)type),
                                           .by_user = e.has[QUOTA_USER],
                                           .by_client_id = e.has[QUOTA_CLIENT_ID]};
    }
}

double quota_of_address(const struct image *i, const char *address)
{
    struct quota_entity e = {.has[QUOTA_IP] = true, .name[QUOTA_IP] = str_from(address)};
    double limit = limit_of(i, &e, QUOTA_CONNECTION);

    e.name[QUOTA_IP] = STR_NULL;
    return limit > 0 ? limit : limit_of(i, &e, QUOTA_CONNECTION);
}
