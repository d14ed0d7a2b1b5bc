/* broker/config/topic_settings_cache.h -- one thread's memory of what topics' configs come to.
 *
 * Resolving a topic's config looks at some forty keys in several places of the image; Produce
 * needs the result for each batch, and every change of a leader needs it. An entry is good until
 * some config changes (image_configs_index()).
 *
 * Thread: its owner's.
 */
#ifndef FLUXMQ_BROKER_TOPIC_SETTINGS_CACHE_H
#define FLUXMQ_BROKER_TOPIC_SETTINGS_CACHE_H

#include "broker/config/config.h"

/* Entries of deleted topics stay until the cache has this many more entries than there are topics,
 * plus an eighth. Then it is emptied. Every worker has a cache, so the number is small. */
#define GONE_TOPICS_MAX 32

struct topic_settings_cache;

struct topic_settings_cache *topic_settings_cache_new(const struct config *config, uint64_t seed);
void topic_settings_cache_free(struct topic_settings_cache *c);
size_t topic_settings_cache_count(const struct topic_settings_cache *c);
/* Borrowed until the next call. */
const struct topic_settings *topic_settings_cache_get(struct topic_settings_cache *c,
                                                      const struct image *i,
                                                      const struct topic_image *t);
/* Memory for what the cache's owner derives from the settings `s`, which the cache has just
 * returned. It is dropped when a config changes. New memory is zeroed, and sets *is_new. Every call
 * must give the same size. */
void *topic_settings_cache_notes(const struct topic_settings *s, size_t size, bool *is_new);

#endif
