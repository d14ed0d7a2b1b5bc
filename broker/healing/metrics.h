/* broker/healing/metrics.h -- the gauges of healing. They show the controller's last round, and are
 * 0 on the other nodes.
 *
 * Thread: the meta thread writes, and a scrape reads.
 */
#ifndef FLUXMQ_BROKER_HEALING_METRICS_H
#define FLUXMQ_BROKER_HEALING_METRICS_H

#include "broker/healing/round.h"
#include "protocol/base/metrics.h"

enum healing_gauge {
    HEALING_GAUGE_ON,
    HEALING_GAUGE_WAITING,
    HEALING_GAUGE_RUNNING,
    HEALING_GAUGE_PLANNED,
    HEALING_GAUGE_PLANNED_BYTES,
    HEALING_GAUGE_UNREPAIRED,
    HEALING_GAUGE_UNRELIEVED,
    HEALING_GAUGE_NARROW,
    HEALING_GAUGE_AVOIDED,
    HEALING_GAUGES
};

struct healing_metrics {
    struct counter gauges[HEALING_GAUGES];
};

void healing_metrics_register(const struct healing_metrics *h, struct metrics *m);
void healing_metrics_show(struct healing_metrics *h, const struct healing_round *r);
void healing_metrics_clear(struct healing_metrics *h);

#endif
