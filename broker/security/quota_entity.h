/* broker/security/quota_entity.h -- whom a client quota is for, and which quota applies to a
 * client.
 *
 * Quotas are stored in the image as dynamic configs of the type CONFIG_QUOTA. The name of such a
 * resource is an encoded entity, and its entries are Kafka's quota keys with numbers as values.
 *
 * Thread: any; nothing here has state.
 */
#ifndef FLUXMQ_BROKER_QUOTA_ENTITY_H
#define FLUXMQ_BROKER_QUOTA_ENTITY_H

#include "raft-meta/image/image.h"

/* The user's name and the client id of one entity together. */
#define QUOTA_NAMES_BYTES_MAX (CONFIG_QUOTA_NAME_MAX - 6)

enum quota_type {
    QUOTA_PRODUCE,
    QUOTA_FETCH,
    QUOTA_REQUEST,
    QUOTA_MUTATION,
    QUOTA_CONNECTION,
    QUOTA_TYPES
};
/* The types before this one apply to users and client ids, and this one to addresses. */
#define QUOTA_CLIENT_TYPES QUOTA_CONNECTION

/* Kafka's name of each type, such as "producer_byte_rate". */
extern const char *const quota_keys[QUOTA_TYPES];

enum quota_part { QUOTA_USER, QUOTA_CLIENT_ID, QUOTA_IP, QUOTA_PARTS };

/* Kafka's name of each part: "user", "client-id", "ip". */
extern const char *const quota_part_names[QUOTA_PARTS];

struct quota_entity {
    bool has[QUOTA_PARTS];
    struct str name[QUOTA_PARTS]; /* the null string is the default entity */
};

struct quota_resource_name {
    char text[CONFIG_QUOTA_NAME_MAX + 1];
};

/* Returns the null string if the names are too long. An entity with an address has no other part.
 */
struct str quota_entity_encode(const struct quota_entity *e, struct quota_resource_name *out);
/* The names in `out` point into `name`. Returns false if `name` is not an encoded entity. */
MUST_USE bool quota_entity_decode(struct str name, struct quota_entity *out);

struct quota {
    double limit; /* 0: there is none */
    /* Clients share the limit if they agree in these. */
    bool by_user, by_client_id;
};

bool quota_exists_any(const struct image *i);
/* For each type, the quota of the most specific entity that has one, in Kafka's order. */
void quota_of_client(const struct image *i, struct str user, struct str client_id,
                     struct quota out[QUOTA_CLIENT_TYPES]);
/* The connections per second that an address may open; 0: there is no limit. */
double quota_of_address(const struct image *i, const char *address);

#endif
