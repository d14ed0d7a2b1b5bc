#include "raft-meta/image/user_table.h"

#include <stdlib.h>
#include <string.h>

#define KEY_BYTES_MAX (1 + SCRAM_USER_BYTES_MAX)

struct credential_item {
    struct pmap_item item;
    struct scram_credential credential;
    uint8_t memory[]; /* the map's key, the salt and both keys */
};

static void free_item(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type credential_type = {.free = free_item};

bool scram_credential_is_valid(const struct scram_credential *c)
{
    return scram_mechanism_is_known(c->mechanism) && c->user.len > 0 &&
           c->user.len <= SCRAM_USER_BYTES_MAX && c->iterations >= SCRAM_ITERATIONS_MIN &&
           c->iterations <= SCRAM_ITERATIONS_MAX && c->salt.len >= 0 &&
           c->salt.len <= SCRAM_SALT_BYTES_MAX &&
           c->stored_key.len == scram_key_bytes(c->mechanism) &&
           c->server_key.len == scram_key_bytes(c->mechanism);
}

struct user_table user_table_share(const struct user_table *t)
{
    struct user_table copy = *t;

    copy.credentials = pmap_share(&t->credentials);
    return copy;
}

void user_table_drop(struct user_table *t)
{
    pmap_drop(&t->credentials);
}

int32_t user_table_count(const struct user_table *t)
{
    return pmap_count(&t->credentials);
}

static bool may_exist(int32_t mechanism, struct str user)
{
    return scram_mechanism_is_known(mechanism) && user.len <= SCRAM_USER_BYTES_MAX;
}

static struct bytes key_of(int32_t mechanism, struct str user, uint8_t *out)
{
    out[0] = (uint8_t)mechanism;
    if (user.len > 0)
        memcpy(out + 1, user.ptr, (size_t)user.len);
    return (struct bytes){out, 1 + MAX(user.len, 0)};
}

static const struct scram_credential *credential_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct credential_item, item)->credential : NULL;
}

const struct scram_credential *user_table_find(const struct user_table *t, int32_t mechanism,
                                               struct str user)
{
    uint8_t key[KEY_BYTES_MAX];

    if (!may_exist(mechanism, user))
        return NULL;
    return credential_of(pmap_find(&t->credentials, key_of(mechanism, user, key)));
}

const struct scram_credential *user_table_next(const struct user_table *t, int32_t mechanism,
                                               struct str after)
{
    uint8_t key[KEY_BYTES_MAX];

    CHECK(may_exist(mechanism, after));

    const struct scram_credential *c =
        credential_of(pmap_next(&t->credentials, key_of(mechanism, after, key), false));

    return c != NULL && c->mechanism == mechanism ? c : NULL;
}

static struct bytes put_bytes(uint8_t **at, struct bytes b)
{
    struct bytes copy = {*at, b.len};

    if (b.len > 0)
        memcpy(*at, b.ptr, (size_t)b.len);
    *at += b.len;
    return copy;
}

static int64_t credential_bytes(const struct scram_credential *c)
{
    return c != NULL ? 96 + c->user.len + c->salt.len + c->stored_key.len + c->server_key.len : 0;
}

void user_table_put(struct user_table *t, const struct scram_credential *c,
                    const uint8_t decoy_key[USER_DECOY_KEY_BYTES])
{
    CHECK(scram_credential_is_valid(c));

    int32_t size = 1 + c->user.len + c->salt.len + c->stored_key.len + c->server_key.len;
    struct credential_item *n = xcalloc(1, sizeof *n + (size_t)size);
    uint8_t *at = n->memory + 1 + c->user.len;

    pmap_item_init(&n->item, &credential_type);
    n->item.key = key_of(c->mechanism, c->user, n->memory);
    n->credential = *c;
    n->credential.user.ptr = (const char *)n->memory + 1;
    n->credential.salt = put_bytes(&at, c->salt);
    n->credential.stored_key = put_bytes(&at, c->stored_key);
    n->credential.server_key = put_bytes(&at, c->server_key);
    if (user_table_count(t) == 0)
        memcpy(t->decoy_key, decoy_key, sizeof t->decoy_key);
    t->bytes += credential_bytes(c) - credential_bytes(user_table_find(t, c->mechanism, c->user));
    pmap_put(&t->credentials, &n->item);
}

bool user_table_remove(struct user_table *t, int32_t mechanism, struct str user)
{
    uint8_t key[KEY_BYTES_MAX];

    t->bytes -= credential_bytes(user_table_find(t, mechanism, user));
    if (!may_exist(mechanism, user) || !pmap_remove(&t->credentials, key_of(mechanism, user, key)))
        return false;
    if (user_table_count(t) == 0)
        memset(t->decoy_key, 0, sizeof t->decoy_key);
    return true;
}
