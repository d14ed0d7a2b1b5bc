/* tests/sim/streams/app_topology.h -- the topology of the simulated application, and sets of
 * its tasks.
 *
 *   subtopology  reads                writes               state
 *   0            s.events             app-key-repartition  app-seen-changelog
 *   1            app-key-repartition                       app-counts-changelog
 *   2            s.alerts
 *
 * All internal topics need as many partitions as s.events has. A set of tasks is a mask, in which
 * each subtopology has TASK_PARTITIONS bits.
 */
#ifndef FLUXMQ_TESTS_SIM_APP_TOPOLOGY_H
#define FLUXMQ_TESTS_SIM_APP_TOPOLOGY_H

#include "protocol/wire/api.h"
#include "tests/sim/world/sim.h"

#define SUBTOPOLOGIES     3
#define TASK_PARTITIONS   8
#define STATEFUL_TASKS    0xffffu
#define ALERTS_PARTITIONS 2

/* Subtopology i reads topic i. */
enum app_topic { APP_EVENTS, APP_REPARTITION, APP_ALERTS, APP_SEEN, APP_COUNTS, APP_TOPICS };
const char *app_topic_name(enum app_topic t);
bool app_topic_is_internal(enum app_topic t);

/* It lives in the arena. */
struct streams_group_heartbeat_request_topology *app_topology(struct arena *a,
                                                              int16_t replication_factor);

struct tasks {
    uint32_t active, standby;
};

static inline bool tasks_eq(struct tasks a, struct tasks b)
{
    return a.active == b.active && a.standby == b.standby;
}

/* All tasks of the topology if s.events has so many partitions. */
uint32_t tasks_all(int32_t partitions);
/* These two read a part of a response. A task outside the topology is a violation. */
uint32_t tasks_of_subtopology(struct sim *s, struct str id, struct int32_array partitions);
uint32_t tasks_of_topic(struct sim *s, struct str topic, struct int32_array partitions);
/* Returns a list for a request, which lives in the arena. */
struct streams_group_heartbeat_request_task_ids *tasks_list(struct arena *a, uint32_t tasks,
                                                            int32_t *count);

/* The arguments for "%d_%d", which name the first task of a set as Kafka Streams does. */
#define TASK_ARG(tasks)                                                                            \
    __builtin_ctz(tasks) / TASK_PARTITIONS, __builtin_ctz(tasks) % TASK_PARTITIONS

#endif
