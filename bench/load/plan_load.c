/* bench/load/plan_load.c -- times one plan for a large cluster, without any node.
 *
 *   plan_load heal|rebalance|what-if [NAME=NUMBER]...
 *
 *   partitions=100000  each has three replicas
 *   per_topic=100      partitions of each topic; the topics' sizes and rates differ widely
 *   brokers=100        in three racks; every fourth has a disk of twice the size
 *   empty=10           of those are new
 *   gone=0             of the others are gone
 *   scattered=0        1: the replicas were placed with no regard for the racks
 *
 * Prints one JSON object. The memory is the peak of the process, so it includes the layout.
 */
#include <stdio.h>
#include <stdlib.h>

#include "bench/load/measure.h"
#include "bench/load/raw_client.h"
#include "broker/planner/outage.h"
#include "broker/planner/plan.h"

#define FACTOR 3
#define GIB    ((int64_t)1 << 30)

struct shape {
    int64_t partitions, per_topic, brokers, empty, gone, scattered;
    uint64_t random;
};

static int32_t draw(struct shape *s, int64_t count)
{
    s->random = s->random * 6364136223846793005U + 1442695040888963407U;
    return (int32_t)((s->random >> 33) % (uint64_t)count);
}

static void make_nodes(const struct shape *s, struct layout *l)
{
    for (int32_t n = 0; n < l->node_count; n++) {
        int64_t capacity = (n % 4 == 0 ? 8 : 4) * GIB * (s->partitions / s->brokers + 1);

        l->nodes[n] =
            (struct layout_node){.id = n,
                                 .rack = {&"abc"[n % FACTOR], 1},
                                 .broker = true,
                                 .registered = true,
                                 .up = n >= s->gone,
                                 .gone = n < s->gone,
                                 .space = {.capacity_bytes = capacity, .free_bytes = capacity}};
    }
}

static void place(struct shape *s, struct layout *l, struct layout_partition *p)
{
    while (p->replicas.n < FACTOR) {
        struct layout_node *n = &l->nodes[draw(s, s->brokers - s->empty)];
        bool clashes = layout_holds(p->replicas, n->id);

        for (int32_t i = 0; i < p->replicas.n && !s->scattered; i++)
            clashes = clashes || p->replicas.v[i] % FACTOR == n->id % FACTOR;
        if (clashes)
            continue;
        p->replicas.v[p->replicas.n++] = n->id;
        p->leader = p->leader < 0 && n->up ? n->id : p->leader;
        n->space.free_bytes -= MIN(p->bytes, n->space.free_bytes);
        n->write_rate += p->write_rate;
    }
    p->isr = p->replicas;
}

static void make_partitions(struct shape *s, struct layout *l, int32_t (*ids)[FACTOR])
{
    int64_t bytes = 0;

    for (int32_t i = 0; i < l->partition_count; i++) {
        struct layout_partition *p = &l->partitions[i];

        *p = (struct layout_partition){.topic = (int32_t)(i / s->per_topic),
                                       .index = (int32_t)(i % s->per_topic),
                                       .leader = -1,
                                       .replicas.v = ids[i]};
        if (p->index == 0)
            bytes = GIB >> draw(s, 14);
        p->copy_bytes = p->bytes = bytes * (50 + draw(s, 100)) / 100;
        p->swing_bytes = p->bytes / 10;
        p->write_rate = p->bytes / 3600;
        p->read_rate = p->write_rate * draw(s, 4);
        l->topic_count = p->topic + 1;
        place(s, l, p);
    }
}

/* Tries each rack and each node, as `fluxmq cluster what-if` does, and keeps the last plan. */
static void try_outages(struct plan *plan, const struct layout *l)
{
    int32_t *ids = xcalloc((size_t)l->node_count, sizeof *ids);
    struct outage o;

    *plan = (struct plan){0};
    for (int32_t n = -FACTOR; n < l->node_count; n++) {
        struct int32_array lost = {ids, 0};

        if (n < 0)
            layout_add_rack(l, l->nodes[n + FACTOR].rack, &lost);
        else
            ids[lost.n++] = n;
        outage_predict(&o, l, lost);
        plan_deinit(plan);
        plan_replace(plan, l, lost);
    }
    free(ids);
}

/* The peak that getrusage() reports survives exec, so it can be that of the parent process. */
static double peak_mb(void)
{
    static const char name[] = "VmHWM:";
    FILE *status = fopen("/proc/self/status", "r");
    char line[256];
    double kib = 0;

    CHECK(status != NULL);
    while (fgets(line, sizeof line, status) != NULL) {
        if (strncmp(line, name, strlen(name)) == 0)
            kib = strtod(line + strlen(name), NULL);
    }
    CHECK(fclose(status) == 0 && kib > 0);
    return kib * 1024 / 1e6;
}

static void time_plan(const struct layout *l, const char *kind)
{
    uint64_t began_us = now_us();
    struct plan plan;

    if (strcmp(kind, "heal") == 0)
        plan_heal(&plan, l);
    else if (strcmp(kind, "what-if") == 0)
        try_outages(&plan, l);
    else
        plan_rebalance(&plan, l, false);

    double plan_s = (double)(now_us() - began_us) / 1e6;

    printf("{\"plan_s\":%.3f,\"peak_mb\":%.1f,\"steps\":%d}\n", plan_s, peak_mb(), plan.step_count);
    plan_deinit(&plan);
}

int main(int argc, char **argv)
{
    struct shape s = {.partitions = 100000, .per_topic = 100, .brokers = 100, .empty = 10};
    const struct setting settings[] = {{"partitions", &s.partitions},
                                       {"per_topic", &s.per_topic},
                                       {"brokers", &s.brokers},
                                       {"empty", &s.empty},
                                       {"gone", &s.gone},
                                       {"scattered", &s.scattered},
                                       {0}};

    for (int i = 2; i < argc; i++)
        apply_setting(settings, argv[i]);
    if (argc < 2 || s.partitions < 1 || s.per_topic < 1 || s.empty < 0 ||
        s.brokers < s.empty + FACTOR) {
        (void)fputs("usage: plan_load heal|rebalance|what-if [NAME=NUMBER]...\n", stderr);
        return 2;
    }

    int32_t(*ids)[FACTOR] = xcalloc((size_t)s.partitions, sizeof *ids);
    struct layout l = {.nodes = xcalloc((size_t)s.brokers, sizeof *l.nodes),
                       .topics = xcalloc((size_t)s.partitions, sizeof *l.topics),
                       .partitions = xcalloc((size_t)s.partitions, sizeof *l.partitions),
                       .node_count = (int32_t)s.brokers,
                       .partition_count = (int32_t)s.partitions};

    make_nodes(&s, &l);
    make_partitions(&s, &l, ids);
    time_plan(&l, argv[1]);
    free(l.partitions);
    free(l.topics);
    free(l.nodes);
    free(ids);
    return 0;
}
