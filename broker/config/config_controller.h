/* broker/config/config_controller.h -- the keys that Kafka reads from a controller's file.
 *
 * Kafka's brokers forward admin requests to the controller. Ours serve them, so they must know the
 * controllers' values. A node lists those among the features of its registration, as it lists its
 * software (broker/context/features.h). Every release stores such names, so they need no feature
 * level, and the next registration replaces them.
 *
 * Invariant: what a node inherits depends only on its own file and the image. So it does not change
 * if a controller is down, or if another one becomes the leader.
 *
 * Thread: any. Ownership: values are borrowed from the configuration or the image.
 */
#ifndef FLUXMQ_BROKER_CONFIG_CONTROLLER_H
#define FLUXMQ_BROKER_CONFIG_CONTROLLER_H

#include "broker/config/config.h"

/* The name of such a feature is this prefix and KEY=VALUE. */
#define CONTROLLER_SETTING_PREFIX "fluxmq.setting:"
#define CONTROLLER_SETTING_SIZE   192
/* A registration has at most 64 features. */
#define CONTROLLER_SETTINGS_MAX 56

/* Writes the next name for this node's registration. Start with *at = 0; false ends. */
bool config_controller_next_setting(const struct config *c, int *at,
                                    char out[CONTROLLER_SETTING_SIZE]);

/* Whether process.roles leaves the controller's keys to other nodes. */
bool config_controller_is_elsewhere(const struct config *c);

/* The controllers' value of a broker key, or the null string if this node does not inherit one.
 * `i` may be NULL. */
struct str config_controller_inherited(const struct config *c, const struct image *i,
                                       const char *name);
/* These return the value that is in effect on this node, whether it is inherited or not. */
int64_t config_controller_number(const struct config *c, const struct image *i, const char *name);
int32_t config_controller_partitions(const struct config *c, const struct image *i);
int16_t config_controller_replicas(const struct config *c, const struct image *i); /* 0: unset */
bool config_controller_allows_deletion(const struct config *c, const struct image *i);

/* Words the next conflict, as the rest of a sentence whose subject is this node. Start with
 * *at = 0; false ends. */
bool config_controller_next_conflict(const struct config *c, const struct image *i, int *at,
                                     struct errmsg *out);
/* Logs the inherited values and the conflicts that `before`, which may be NULL, did not have. */
void config_controller_report(const struct config *c, const struct image *before,
                              const struct image *after, struct logger *l);

#endif
