/* Any bytes as a broker's PeerLoad. If it is accepted, the plans for a small cluster must end, and
 * the controller's must fit on that broker. */
#include "broker/planner/loads.h"
#include "broker/planner/plan.h"

#define NODES      3
#define PARTITIONS 8

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void plan_with(const struct peer_load *report)
{
    int32_t ids[] = {0, 1, 2};
    struct layout_node nodes[NODES];
    struct layout_topic topic = {0};
    struct layout_partition partitions[PARTITIONS];
    struct layout l = {.nodes = nodes,
                       .topics = &topic,
                       .partitions = partitions,
                       .node_count = NODES,
                       .topic_count = 1,
                       .partition_count = PARTITIONS};
    struct loads loads;
    struct plan plan;

    for (int32_t n = 0; n < NODES; n++)
        nodes[n] = (struct layout_node){
            .id = n,
            .rack = STR_NULL,
            .broker = true,
            .up = true,
            .space = {.capacity_bytes = n > 0 ? 1 << 30 : 0, .free_bytes = n > 0 ? 1 << 29 : 0}};
    for (int32_t p = 0; p < PARTITIONS; p++)
        partitions[p] = (struct layout_partition){.index = p,
                                                  .leader = p % 2,
                                                  .replicas = {&ids[p % 2], 2},
                                                  .isr = {&ids[p % 2], 2},
                                                  .bytes = 1 << 24,
                                                  .copy_bytes = 1 << 24};
    loads_init(&loads, &l);
    if (loads_fold(&loads, 0, report)) {
        plan_heal(&plan, &l);
        CHECK(plan.nodes[0].bytes_in <= space_for_copies(&nodes[0].space));
        plan_deinit(&plan);
        plan_rebalance(&plan, &l, false);
        plan_deinit(&plan);
    }
    loads_deinit(&loads);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct peer_load report;
    struct arena a;
    size_t used;

    arena_init(&a, (size_t)1 << 20);
    if (codec_decode(&peer_load_desc, 0, data, size, &a, &report, &used) == ERR_NONE)
        plan_with(&report);
    arena_deinit(&a);
    return 0;
}
