#include "broker/context/offences.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"

#define HOUR_NS (3600ull * 1000 * 1000 * 1000)

struct offence {
    struct hmap_node node;
    char text[96]; /* "host reason" cut to fit */
};

void offences_init(struct offences *o, struct env *env)
{
    mutex_init(&o->lock, env);
    hmap_init(&o->told, env_random_u64(env));
    o->since_ns = env_now_ns(env);
}

static void forget_all(struct hmap *told)
{
    struct hmap_node *n;

    while ((n = hmap_pop(told)) != NULL)
        free(CONTAINER_OF(n, struct offence, node));
}

void offences_deinit(struct offences *o)
{
    forget_all(&o->told);
    hmap_deinit(&o->told);
    mutex_deinit(&o->lock);
}

static bool is_told(struct hmap *told, const char *text, uint64_t hash)
{
    for (struct hmap_node *n = hmap_first_with_hash(told, hash); n != NULL;
         n = hmap_next_with_hash(n))
        if (strcmp(CONTAINER_OF(n, struct offence, node)->text, text) == 0)
            return true;
    return false;
}

bool offences_first(struct offences *o, const char *host, const char *reason)
{
    struct offence *p = xcalloc(1, sizeof *p);
    uint64_t hash;
    bool first;

    (void)snprintf(p->text, sizeof p->text, "%s %s", host, reason);
    mutex_lock(&o->lock);
    hash = hmap_hash(&o->told, p->text, strlen(p->text));
    first = !is_told(&o->told, p->text, hash);
    if (first && o->told.count >= OFFENCES_REMEMBERED) {
        uint64_t now_ns = env_now_ns(o->lock.env);

        first = elapsed_ns(now_ns, o->since_ns) >= HOUR_NS;
        if (first) {
            forget_all(&o->told);
            o->since_ns = now_ns;
        }
    }
    if (first)
        hmap_insert(&o->told, &p->node, hash);
    mutex_unlock(&o->lock);
    if (!first)
        free(p);
    return first;
}
