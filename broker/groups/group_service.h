/* broker/groups/group_service.h -- puts a group coordinator and a topic searcher on a worker. */
#ifndef FLUXMQ_BROKER_GROUP_SERVICE_H
#define FLUXMQ_BROKER_GROUP_SERVICE_H

#include "broker/network/worker.h"

extern const struct worker_service group_service;

#endif
