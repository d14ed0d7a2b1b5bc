/* broker/console/console_assets.h -- the files of broker/console/web, as embed.py compiles them. */
#ifndef FLUXMQ_BROKER_CONSOLE_ASSETS_H
#define FLUXMQ_BROKER_CONSOLE_ASSETS_H

#include <stddef.h>

struct console_asset {
    const char *path; /* in a URL; NULL ends the list */
    const char *content_type;
    const char *body;
    size_t size;
};

extern const struct console_asset console_assets[];

#endif
