#include "tests/sim/checkers/demotions.h"

#include <stdlib.h>

#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm.h"

static struct sim *observed;

struct standing {
    int32_t leader;
    uint32_t isr; /* a bit for each node */
};

void demotions_observe(struct sim *s)
{
    observed = s;
}

static struct standing standing_of(const struct partition_image *p)
{
    struct standing s = {.leader = p->leader};

    for (int16_t k = 0; k < p->isr_count; k++)
        s.isr |= 1u << p->isr[k];
    return s;
}

static int illness_of(const struct image *i, const struct partition_image *p, int32_t node)
{
    static const int order[] = {[DIRECTORY_HEALTHY] = 0,
                                [DIRECTORY_RECOVERING] = 1,
                                [DIRECTORY_SLOW] = 2,
                                [DIRECTORY_FULL] = 3,
                                [DIRECTORY_STALLED] = 4};

    return order[replica_directory_state(i, p, node)];
}

static bool has_needless_full_leader(const struct image *i, const struct partition_image *p)
{
    if (p->leader < 0 || replica_directory_state(i, p, p->leader) != DIRECTORY_FULL)
        return false;
    for (int16_t k = 0; k < p->isr_count; k++)
        if (illness_of(i, p, p->isr[k]) < illness_of(i, p, p->leader))
            return true;
    return false;
}

static const char *fault_of(const struct image *i, const struct partition_image *p,
                            struct standing was)
{
    uint32_t left = was.isr & ~standing_of(p).isr;

    if (was.leader >= 0 && p->leader < 0)
        return "has lost its leader";
    if (left != 0 && p->isr_count < p->effective_min_isr)
        return "has fallen below its min ISR";
    if (left != 0 && p->isr_count < 2 && image_feature(i, "fluxmq.version") >= SECOND_REPLICA_LEVEL)
        return "has only one electable replica left";
    if (has_needless_full_leader(i, p))
        return "keeps a full leader although a healthier replica is in sync";
    if (was.leader >= 0 && p->leader != was.leader &&
        ((was.isr & 1u << p->leader) == 0 ||
         illness_of(i, p, p->leader) >= illness_of(i, p, was.leader)))
        return "has a new leader that is no healthier or was not in sync";
    for (; left != 0; left &= left - 1)
        if (replica_directory_state(i, p, __builtin_ctz(left)) == DIRECTORY_HEALTHY)
            return "has lost a healthy member of its ISR";
    return NULL;
}

static void check_partitions(const struct image *i, const struct standing *was)
{
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t k = 0; k < t->partition_count; k++) {
            const char *fault = fault_of(i, topic_partition(t, k), *was++);

            sim_checked(observed, "Q45");
            if (fault != NULL)
                sim_violation(observed, "Q45", "by a demotion, %.*s-%d %s", STR_ARG(t->name), k,
                              fault);
        }
    }
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
MetaOutcome *__real_fsm_set_directory_health(struct fsm_step *s, const MetaSetDirectoryHealth *c);
MetaOutcome *__wrap_fsm_set_directory_health(struct fsm_step *s, const MetaSetDirectoryHealth *c);

MetaOutcome *__wrap_fsm_set_directory_health(struct fsm_step *s, const MetaSetDirectoryHealth *c)
{
    const struct image *i = fsm_step_image(s);
    struct standing *was = xcalloc((size_t)image_partition_count(i) + 1, sizeof *was), *next = was;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name))
        for (int32_t k = 0; k < t->partition_count; k++)
            *next++ = standing_of(topic_partition(t, k));

    MetaOutcome *o = __real_fsm_set_directory_health(s, c);

    check_partitions(fsm_step_image(s), was);
    free(was);
    return o;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
