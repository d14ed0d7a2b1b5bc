#include "broker/healing/metrics.h"

static const struct {
    const char *name, *help;
} GAUGES[HEALING_GAUGES] = {
    [HEALING_GAUGE_ON] = {"fluxmq_healing_on",
                          "1 if cluster.healing is on. All metrics of healing are 0 except on the "
                          "active controller."},
    [HEALING_GAUGE_WAITING] = {"fluxmq_healing_waiting",
                               "1 while healing waits for a restore or for many brokers."},
    [HEALING_GAUGE_RUNNING] = {"fluxmq_healing_running_moves",
                               "Moves of healing that are copying."},
    [HEALING_GAUGE_PLANNED] = {"fluxmq_healing_planned_moves",
                               "Moves that healing has planned and not started."},
    [HEALING_GAUGE_PLANNED_BYTES] = {"fluxmq_healing_planned_bytes",
                                     "Bytes that the planned moves of healing would copy."},
    [HEALING_GAUGE_UNREPAIRED] = {"fluxmq_healing_unrepaired_replicas",
                                  "Replicas that have been out of sync for the timeout, and that "
                                  "healing cannot replace although it is on."},
    [HEALING_GAUGE_UNRELIEVED] = {"fluxmq_healing_unrelieved_brokers",
                                  "Brokers whose disks are filling, and that healing cannot "
                                  "relieve although it is on."},
    [HEALING_GAUGE_NARROW] = {"fluxmq_healing_narrow_partitions",
                              "Partitions that healing cannot spread over more racks."},
    [HEALING_GAUGE_AVOIDED] = {"fluxmq_healing_avoided_brokers",
                               "Running brokers that get no replicas from healing, because they "
                               "have just failed to keep one in sync."},
};

void healing_metrics_register(const struct healing_metrics *h, struct metrics *m)
{
    for (int k = 0; k < HEALING_GAUGES; k++)
        metrics_add(m, METRIC_GAUGE, GAUGES[k].name, "", GAUGES[k].help, &h->gauges[k]);
}

void healing_metrics_show(struct healing_metrics *h, const struct healing_round *r)
{
    const int64_t values[HEALING_GAUGES] = {
        [HEALING_GAUGE_ON] = r->settings.mode == HEALING_ON,
        [HEALING_GAUGE_WAITING] = r->report.waits.len > 0,
        [HEALING_GAUGE_RUNNING] = r->report.running_moves,
        [HEALING_GAUGE_PLANNED] = r->report.planned_moves,
        [HEALING_GAUGE_PLANNED_BYTES] = r->report.planned_bytes,
        [HEALING_GAUGE_UNREPAIRED] = r->report.unrepaired_replicas,
        [HEALING_GAUGE_UNRELIEVED] = r->report.unrelieved_brokers,
        [HEALING_GAUGE_NARROW] = r->report.narrow_partitions,
        [HEALING_GAUGE_AVOIDED] = r->avoided_brokers,
    };

    for (int k = 0; k < HEALING_GAUGES; k++)
        atomic_store_explicit(&h->gauges[k].value, (uint64_t)values[k], memory_order_relaxed);
}

void healing_metrics_clear(struct healing_metrics *h)
{
    for (int k = 0; k < HEALING_GAUGES; k++)
        atomic_store_explicit(&h->gauges[k].value, 0, memory_order_relaxed);
}
