/* broker/tier/tier_cache.h -- which parts of the bucket are in memory, and what is downloaded next.
 *
 * An *item* is a range of blocks, or else *metadata*: a manifest, a page or a footer. It is
 * *demanded* once a reader has waited for it, and until then it is only read ahead. It is *busy*
 * while it is being downloaded, is pinned by a wait or a response, or has a lease. A range is
 * *spent* once it has been read to its end.
 *
 * Invariants
 *  TC1  A download begins only when its bytes fit into the limit, and they count from then on. The
 *       size of a manifest is estimated until it arrives. An *oversized* item, of more than seven
 *       eighths of the limit, comes on top of the limit, and only while it is busy. There is at
 *       most one such range, and one such item of metadata.
 *  TC2  A busy item is not evicted. Spent items go first, then the other ranges, and then metadata,
 *       which frees little and is needed by the readers that wait. Within each of the last two, the
 *       least recently used item goes first. A manifest evicts metadata only if no other manifest
 *       is being downloaded.
 *  TC3  A new item has a lease, so its reader can use it even if the reader's request has ended.
 *       No lease lasts longer than TIER_LEASE_NS.
 *  TC4  Demanded ranges are downloaded in the order of the demands, so every reader has its turn.
 *       They leave an eighth of the limit to metadata, which is downloaded first.
 *  TC5  Read-ahead waits for all demands, evicts only spent ranges, and stops when half of the
 *       limit is in use.
 *  TC6  A failed download leaves no data. It is repeated after a pause, if it is still wanted.
 *
 * This is a core. Thread: one at a time. The content of a ready item may be read by any thread
 * while the item is pinned.
 */
#ifndef FLUXMQ_BROKER_TIER_CACHE_H
#define FLUXMQ_BROKER_TIER_CACHE_H

#include "broker/tier/tier_range.h"
#include "broker/tier/tier_wait.h"
#include "protocol/base/hmap.h"
#include "storage/tier/tier_manifest.h"

#define TIER_RANGE_BYTES ((size_t)4 << 20)
/* The most items that wait for a download or for the end of a pause. */
#define TIER_UNLOADED_ITEMS_MAX 16384

#define TIER_CACHE_TICK_NS UINT64_C(50000000)
#define TIER_LEASE_NS      UINT64_C(5000000000)
/* A lease also ends if the range has been read, but not for this long. */
#define TIER_LEASE_IDLE_NS UINT64_C(1000000000)
/* An item that is unused for this long is no longer downloaded, and counts as spent. */
#define TIER_ABANDONED_NS UINT64_C(10000000000)
/* The pause doubles with each failure. */
#define TIER_PAUSE_FIRST_NS UINT64_C(250000000)
#define TIER_PAUSE_MAX_NS   UINT64_C(4000000000)

enum tier_item_kind { TIER_ITEM_MANIFEST, TIER_ITEM_PAGE, TIER_ITEM_FOOTER, TIER_ITEM_RANGE };
enum tier_item_state { TIER_ITEM_WANTED, TIER_ITEM_LOADING, TIER_ITEM_READY, TIER_ITEM_PAUSED };

/* The ranges of one object are *siblings*. So are the manifests of one partition, as long as each
 * continues the one before. That ends if the topic is restored or another manifest is adopted. */
struct tier_item_key {
    enum tier_item_kind kind;
    struct tier_place place;
    struct tier_name name;
    struct uuid topic_id;     /* of a manifest; otherwise zero */
    int32_t recovering_epoch; /* likewise */
};

struct tier_item {
    struct tier_item_key key;
    struct tier_entry entry; /* of a page or a footer */
    int32_t first_block;     /* of a range */
    int ahead_depth;         /* how many ranges are read ahead from here (tier_lookup.h) */
    /* The download fills it. A range is initialized before it is added. */
    union {
        struct tier_manifest manifest;
        struct tier_page page;
        struct tier_footer footer;
        struct tier_range range;
    };

    /* The cache writes the rest. */
    enum tier_item_state state;
    int failures; /* since the last success */
    int pins;
    bool is_demanded, is_spent;
    size_t bytes;
    uint64_t used_ns, loaded_ns;
    uint64_t until_ns; /* the end of its lease, or of its pause */
    struct list waits;
    struct hmap_node node;
    struct tier_shelf *shelf; /* NULL while it is being downloaded, or is ready and pinned */
    struct list_node link;
};

struct tier_shelf {
    struct list items;
    size_t bytes;
};

struct tier_cache_limits {
    size_t bytes;
    int downloads;
    int64_t bytes_per_second; /* of ranges; 0: no limit */
    uint64_t burst_ns;        /* after a pause, the bytes of this much time may go at once */
};

struct tier_cache {
    struct tier_cache_limits limits; /* all but `bytes` may be changed at any time */
    struct hmap items;
    struct tier_shelf demanded_metadata, demanded_ranges, ahead, paused;
    /* The ready items that are not pinned. `excess` has the oversized ones that are not busy. */
    struct tier_shelf leased, idle_ranges, idle_metadata, spent, excess;
    struct list evicted; /* the owner frees these items, by their `link` */
    size_t bytes;        /* of the items that are ready or being downloaded */
    size_t busy_range_bytes, busy_metadata_bytes; /* without the next two */
    size_t oversized_range_bytes, oversized_metadata_bytes;
    int downloads, manifest_downloads, unloaded_count;
    bool is_starved; /* a demand waits for memory */
    uint64_t ticked_ns, throttled_until_ns;
    uint64_t hits, misses;
};

void tier_cache_init(struct tier_cache *c, struct tier_cache_limits limits);
/* No item is pinned or being downloaded. */
void tier_cache_deinit(struct tier_cache *c);
void tier_item_free(struct tier_item *item);

/* Walks over the items with this key and their siblings. Start with NULL. NULL ends. */
struct tier_item *tier_cache_sibling(const struct tier_cache *c, const struct tier_item_key *key,
                                     const struct tier_item *after);
/* Whether another item may be added. */
bool tier_cache_may_add(const struct tier_cache *c, bool is_demanded);
/* Takes a calloc'ed item, to be read ahead. */
void tier_cache_add(struct tier_cache *c, struct tier_item *item, uint64_t now_ns);
/* Notes that the item is still useful. If its pause is over, it is wanted again. */
void tier_cache_touch(struct tier_cache *c, struct tier_item *item, uint64_t now_ns);
/* Demands and pins `item` in place of the wait's previous one. `item` may be NULL. */
void tier_cache_wait(struct tier_cache *c, struct tier_wait *w, struct tier_item *item,
                     uint64_t now_ns);
/* Only for a ready item. */
void tier_cache_pin(struct tier_cache *c, struct tier_item *item);
void tier_cache_unpin(struct tier_cache *c, struct tier_item *item, uint64_t now_ns);
/* A reader has got records from the pinned range. */
void tier_cache_on_read(struct tier_item *range, bool to_its_end, uint64_t now_ns);

/* Whether readers compete for memory. New ranges then have one block, and none is read ahead. */
bool tier_cache_is_crowded(const struct tier_cache *c);

/* Returns the item whose download must begin now, or NULL. Only this function and the next evict.
 */
struct tier_item *tier_cache_next(struct tier_cache *c, uint64_t now_ns);
/* Wakes the item's waits. */
void tier_cache_on_downloaded(struct tier_cache *c, struct tier_item *item, bool succeeded,
                              uint64_t now_ns);
/* Whether tier_cache_next() could have something to do. If so, call it after each change, and after
 * TIER_CACHE_TICK_NS. */
bool tier_cache_has_work(const struct tier_cache *c);
void tier_cache_wake_all(struct tier_cache *c);

#endif
