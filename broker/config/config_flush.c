#include "broker/config/config_flush.h"

#include <stdio.h>

#include "broker/config/config_keys.h"
#include "raft-meta/fsm/feature_levels.h"

bool config_flush_file_opts_out(const struct config *c)
{
    return config_static_number(c, FLUSH_DEFAULT_KEY) > 1;
}

bool config_flush_node_opts_out(const struct config *c, const struct image *i)
{
    const struct str key = STR_LIT(FLUSH_DEFAULT_KEY);
    struct str value;
    char self[16];

    if (image_feature(i, "fluxmq.version") < DURABLE_DEFAULT_LEVEL ||
        config_number(c, i, FLUSH_DEFAULT_KEY) == 1)
        return false;
    (void)snprintf(self, sizeof self, "%d", (int)c->node_id);
    return image_config_get(i, CONFIG_BROKER, str_from(self), key, &value) ||
           !image_config_get(i, CONFIG_BROKER, STR_EMPTY, key, &value);
}
