#include "raft-meta/fsm/topic_durability.h"

#include <stdio.h>

#include "raft-meta/fsm/feature_levels.h"

#define BROKER_KEY STR_LIT("log.flush.interval.messages")

/* Returns 0 if the resource has no valid value. */
static int64_t stored_value(const struct image *i, enum config_resource type, struct str name,
                            struct str key)
{
    struct str text;
    int64_t value = 0;

    return image_config_get(i, type, name, key, &text) && parse_int64(text, &value) && value > 0
               ? value
               : 0;
}

static bool file_opts_out(const struct broker_image *b)
{
    for (int32_t k = 0; b != NULL && k < b->feature_count; k++)
        if (str_eq_lit(b->features[k].name, UNSYNCED_FEATURE))
            return true;
    return false;
}

bool topic_is_durable(const struct image *i, struct str topic, int32_t leader)
{
    int64_t value = stored_value(i, CONFIG_TOPIC, topic, STR_LIT("flush.messages"));
    char id[16];

    if (value > 0 || image_feature(i, "fluxmq.version") < DURABLE_DEFAULT_LEVEL)
        return value == 1;
    (void)snprintf(id, sizeof id, "%d", (int)leader);
    value = stored_value(i, CONFIG_BROKER, str_from(id), BROKER_KEY);
    if (value == 0)
        value = stored_value(i, CONFIG_BROKER, STR_EMPTY, BROKER_KEY);
    return value > 0 ? value == 1 : !file_opts_out(image_broker(i, leader));
}
