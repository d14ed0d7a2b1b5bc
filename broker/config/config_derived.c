#include "broker/config/config_derived.h"

#include <stdio.h>
#include <string.h>

#include "broker/config/config_keys.h"

#define CLEANERS      "log.cleaner.threads"
#define KEY_MAPS      "log.cleaner.dedupe.buffer.size"
#define CLEANER_IO    "log.cleaner.io.buffer.size"
#define RECOVERERS    "num.recovery.threads.per.data.dir"
#define UPLOADERS     "remote.log.manager.copier.thread.pool.size"
#define FETCH_SLOTS   "max.incremental.fetch.session.cache.slots"
#define LAGGING_FETCH "replica.fetch.lagging.max.bytes"

#define MEMORY_PART          16 /* what the cleaner may take, and what the uploads may */
#define WORKERS_PER_CLEANER  8
#define CLEANERS_MAX         8
#define RECOVERERS_MAX       16
#define WORKERS_PER_UPLOADER 2
#define UPLOADERS_MAX        30
#define UPLOAD_BYTES         (INT64_C(16) << 20) /* each holds one object */

bool config_default_is_derived(const char *key)
{
    /* config.c derives the first. */
    static const char *const keys[] = {
        "num.replica.fetchers", CLEANERS,   KEY_MAPS, CLEANER_IO, RECOVERERS, UPLOADERS,
        LAGGING_FETCH,          FETCH_SLOTS};

    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        if (strcmp(key, keys[i]) == 0)
            return true;
    }
    return false;
}

static void set_default(struct config *c, const char *key, int64_t value)
{
    char text[24];

    if (config_is_set(c, key))
        return;
    (void)snprintf(text, sizeof text, "%lld", (long long)value);
    c->store->values[config_key_index(str_from(key))].text = config_keep(c->store, str_from(text));
}

static void raise_default(struct config *c, const char *key, int64_t value)
{
    set_default(c, key, MAX(value, config_static_number(c, key)));
}

/* The threads share the buffers, and a smaller key map means more passes over a log. So a thread is
 * added only if it can have the memory that a single one has by default. */
static void derive_cleaner(struct config *c, int64_t memory_bytes)
{
    const int64_t map_bytes = INT64_C(128) << 20;
    int64_t all_maps_bytes =
        config_is_set(c, KEY_MAPS) ? config_static_number(c, KEY_MAPS) : memory_bytes / MEMORY_PART;
    int64_t threads = MIN(c->workers / WORKERS_PER_CLEANER, CLEANERS_MAX);

    threads = MIN(threads, all_maps_bytes / map_bytes);
    if (threads < 2 || config_is_set(c, CLEANERS))
        return;
    set_default(c, CLEANERS, threads);
    set_default(c, KEY_MAPS, threads * map_bytes);
    set_default(c, CLEANER_IO, threads * config_static_number(c, CLEANER_IO));
}

void config_derive_defaults(struct config *c, int64_t memory_bytes)
{
    int64_t uploaders = MIN(c->workers / WORKERS_PER_UPLOADER, UPLOADERS_MAX);

    derive_cleaner(c, memory_bytes);
    raise_default(c, RECOVERERS, MIN(c->workers / MAX(c->log_dir_count, 1), RECOVERERS_MAX));
    c->recovery_threads_per_dir = (int32_t)config_static_number(c, RECOVERERS);
    raise_default(c, UPLOADERS, MIN(uploaders, memory_bytes / MEMORY_PART / UPLOAD_BYTES));
    if (config_is_set(c, "replica.fetch.max.bytes"))
        set_default(c, LAGGING_FETCH, config_static_number(c, "replica.fetch.max.bytes"));
}

void config_derive_fetch_slots(struct config *c, int32_t slots)
{
    set_default(c, FETCH_SLOTS, slots);
    c->fetch_session_slots = (int32_t)config_static_number(c, FETCH_SLOTS);
}
