#include "tests/sim/recovery/unique_ids.h"

#include <string.h>

#include "tests/sim/checkers/excuses.h"

#define TEXT_SIZE 96

struct id_use {
    char id[TEXT_SIZE], meaning[TEXT_SIZE]; /* the meaning is empty until it is known */
    int64_t epoch;                          /* the last one of a producer */
};

struct unique_ids {
    struct sim *sim;
    bool has_level_14;
    struct id_use *v;
    size_t count;
};

struct unique_ids *unique_ids_new(struct sim *s, bool has_level_14)
{
    struct unique_ids *u = xcalloc(1, sizeof *u);

    u->sim = s;
    u->has_level_14 = has_level_14;
    return u;
}

/* The result is valid until the next call. */
static struct id_use *use_of(struct unique_ids *u, const char *id)
{
    for (size_t i = 0; i < u->count; i++)
        if (strcmp(u->v[i].id, id) == 0)
            return &u->v[i];
    u->v = xrealloc(u->v, (u->count + 1) * sizeof *u->v);
    u->v[u->count] = (struct id_use){.epoch = -1};
    snprintf(u->v[u->count].id, TEXT_SIZE, "%s", id);
    return &u->v[u->count++];
}

static void check_meaning(struct unique_ids *u, const char *invariant, struct id_use *use,
                          const char *meaning)
{
    sim_checked(u->sim, invariant);
    if (use->meaning[0] != '\0' && strcmp(use->meaning, meaning) != 0)
        sim_violation(u->sim, invariant, "%s named %s, and now names %s", use->id, use->meaning,
                      meaning);
    snprintf(use->meaning, TEXT_SIZE, "%s", meaning);
}

void unique_ids_check_producer(struct unique_ids *u, const char *transactional_id, int64_t id,
                               int16_t epoch)
{
    char text[TEXT_SIZE];

    snprintf(text, sizeof text, "producer id %lld", (long long)id);

    struct id_use *use = use_of(u, text);

    check_meaning(u, "producer-id", use,
                  transactional_id != NULL ? transactional_id : "an idempotent producer");
    if (epoch <= use->epoch)
        sim_violation(u->sim, "producer-id",
                      "%s of %s had epoch %lld, and is given out with epoch %d", text, use->meaning,
                      (long long)use->epoch, epoch);
    use->epoch = epoch;
}

void unique_ids_check_schema(struct unique_ids *u, struct str context, int32_t id, int64_t shape)
{
    char text[TEXT_SIZE], meaning[TEXT_SIZE];

    if (excused(u->sim, EXCUSE_LEVEL_13, !u->has_level_14))
        return;
    snprintf(text, sizeof text, "schema id %d of context %.*s", id, STR_ARG(context));
    snprintf(meaning, sizeof meaning, "shape %lld", (long long)shape);
    check_meaning(u, "schema-id", use_of(u, text), meaning);
}

static void check_process(struct unique_ids *u, const char *invariant, struct id_use *use,
                          const struct broker_image *b)
{
    char incarnation[UUID_TEXT_SIZE], meaning[TEXT_SIZE];

    uuid_format(&b->incarnation, incarnation);
    snprintf(meaning, sizeof meaning, "process %s of node %d", incarnation, b->id);
    check_meaning(u, invariant, use, meaning);
}

static void check_partition(struct unique_ids *u, const struct image *i,
                            const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);
    char id[UUID_TEXT_SIZE], text[TEXT_SIZE];

    if (p->leader < 0 || excused(u->sim, EXCUSE_LEVEL_13, !u->has_level_14))
        return;
    uuid_format(&t->id, id);
    snprintf(text, sizeof text, "leader epoch %d of %.*s-%d (%s)", p->leader_epoch,
             STR_ARG(t->name), partition, id);
    check_process(u, "leader-epoch", use_of(u, text), image_broker(i, p->leader));
}

void unique_ids_check_image(struct unique_ids *u, const struct image *i)
{
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name))
        for (int32_t p = 0; p < t->partition_count; p++)
            check_partition(u, i, t, p);
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        char text[TEXT_SIZE];

        if (b->fenced) /* a backup has random incarnation ids, and its brokers start fenced */
            continue;
        /* A node that has lost all its metadata forms a cluster with a new id. */
        snprintf(text, sizeof text, "epoch %lld of broker %d in cluster %.*s", (long long)b->epoch,
                 b->id, STR_ARG(image_cluster_id(i)));
        check_process(u, "broker-epoch", use_of(u, text), b);
    }
}
