/* broker/links/mirror_fetchers.h -- the leaders of mirrors fetch from the source.
 *
 * Each mirrored partition that this node leads belongs to one worker, whose loop runs its fetches.
 * replication/link_fetcher.h makes the decisions.
 *
 * Thread: the meta thread, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_LINKS_MIRROR_FETCHERS_H
#define FLUXMQ_BROKER_LINKS_MIRROR_FETCHERS_H

#include "broker/context/node_context.h"

#define MIRROR_PROBLEM_BYTES_MAX 256

struct mirror_fetchers;

struct mirror_lag {
    /* The source's high watermark in the last response. -1: this leader has had no response. */
    int64_t source_end_offset;
    int64_t records; /* from the mirror's high watermark to the last known end; -1: unknown */
    /* How long the mirror may have lacked a record of the source. It is 0 for a mirror that has
     * caught up, and it grows while the source is unreachable or the mirror is paused. */
    int64_t ms;
    int64_t complete_unix_ms; /* when this leader last had all records of the source; -1: never */
    int64_t source_start_offset; /* -1: unknown */
    /* Offsets that the source deleted before they were copied, since this node leads (Y5). */
    int64_t skipped_offsets;
    char problem[MIRROR_PROBLEM_BYTES_MAX]; /* why the partition cannot fetch; "": it can */
};

/* Any thread. Returns false unless this node leads the partition, and its mirror is mirroring,
 * draining, paused or stopped. */
bool mirror_fetchers_lag(struct mirror_fetchers *f, const struct uuid *topic_id, int32_t partition,
                         struct mirror_lag *out);

/* These follow the functions of links.h that have the same names. */
struct mirror_fetchers *mirror_fetchers_new(struct node *n);
void mirror_fetchers_start(struct mirror_fetchers *f);
void mirror_fetchers_on_delta(struct mirror_fetchers *f, const struct image_delta *delta);
void mirror_fetchers_end(struct mirror_fetchers *f, struct message *over);
void mirror_fetchers_free(struct mirror_fetchers *f);

#endif
