/* broker/config/config_derived.h -- defaults that follow from the machine and from other keys.
 *
 * Thread counts follow from `workers`, whose default already heeds the cores and the control group.
 * A derived value takes the place of the table's default, so DescribeConfigs shows it as the
 * default.
 */
#ifndef FLUXMQ_BROKER_CONFIG_DERIVED_H
#define FLUXMQ_BROKER_CONFIG_DERIVED_H

#include <stdbool.h>
#include <stdint.h>

struct config;

/* Call it when the workers and the log directories are known. `memory_bytes` is the limit of the
 * control group. */
void config_derive_defaults(struct config *c, int64_t memory_bytes);
/* The server calls this with the slots that its memory allows. */
void config_derive_fetch_slots(struct config *c, int32_t slots);
bool config_default_is_derived(const char *key);

#endif
