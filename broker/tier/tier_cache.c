#include "broker/tier/tier_cache.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"

/* A manifest with a full list of objects has about this size. */
#define MANIFEST_ESTIMATE_BYTES (TIER_PAGE_ENTRIES * sizeof(struct tier_entry))
#define SECOND_NS               UINT64_C(1000000000)

/* ---- items and shelves ---- */

static bool is_range(const struct tier_item *item)
{
    return item->key.kind == TIER_ITEM_RANGE;
}

static size_t content_bytes(const struct tier_item *item)
{
    bool is_ready = item->state == TIER_ITEM_READY;

    switch (item->key.kind) {
    case TIER_ITEM_MANIFEST:
        return is_ready ? tier_manifest_bytes(&item->manifest) : MANIFEST_ESTIMATE_BYTES;
    case TIER_ITEM_PAGE:
        return TIER_PAGE_ENTRIES * sizeof(struct tier_entry);
    case TIER_ITEM_FOOTER: /* during the download it exists both encoded and decoded */
        return is_ready ? tier_footer_bytes(&item->footer) : 3 * (size_t)item->entry.footer_bytes;
    case TIER_ITEM_RANGE:
        break;
    }
    return tier_range_bytes(&item->range);
}

void tier_item_free(struct tier_item *item)
{
    if (is_range(item))
        tier_range_deinit(&item->range);
    else if (item->key.kind == TIER_ITEM_MANIFEST)
        tier_manifest_deinit(&item->manifest);
    else if (item->key.kind == TIER_ITEM_PAGE)
        tier_page_deinit(&item->page);
    else
        tier_footer_deinit(&item->footer);
    free(item);
}

static struct tier_item *first_on(const struct tier_shelf *s)
{
    struct list_node *n = list_first(&s->items);

    return n != NULL ? list_entry(n, struct tier_item, link) : NULL;
}

static bool has_memory(const struct tier_item *item)
{
    return item->state == TIER_ITEM_LOADING || item->state == TIER_ITEM_READY;
}

static size_t range_limit(const struct tier_cache *c)
{
    return c->limits.bytes - c->limits.bytes / 8;
}

static bool is_oversized(const struct tier_cache *c, const struct tier_item *item)
{
    return item->bytes > range_limit(c);
}

static size_t *busy_bytes(struct tier_cache *c, const struct tier_item *item)
{
    if (has_memory(item) && is_oversized(c, item))
        return is_range(item) ? &c->oversized_range_bytes : &c->oversized_metadata_bytes;
    if (!has_memory(item) || (item->shelf != NULL && item->shelf != &c->leased))
        return NULL;
    return is_range(item) ? &c->busy_range_bytes : &c->busy_metadata_bytes;
}

/* Whatever decides an item's shelf or its size changes between take_out() and put_back(). */
static void take_out(struct tier_cache *c, struct tier_item *item)
{
    size_t *busy = busy_bytes(c, item);

    if (busy != NULL)
        *busy -= item->bytes;
    if (has_memory(item))
        c->bytes -= item->bytes;
    else
        c->unloaded_count--;
    if (item->shelf != NULL) {
        item->shelf->bytes -= item->bytes;
        list_remove(&item->link);
    }
}

static struct tier_shelf *shelf_for(struct tier_cache *c, const struct tier_item *item,
                                    uint64_t now_ns)
{
    if (item->state == TIER_ITEM_PAUSED)
        return &c->paused;
    if (item->state == TIER_ITEM_WANTED && !item->is_demanded)
        return &c->ahead;
    if (item->state == TIER_ITEM_WANTED)
        return is_range(item) ? &c->demanded_ranges : &c->demanded_metadata;
    if (item->state == TIER_ITEM_LOADING || item->pins > 0)
        return NULL;
    if (is_oversized(c, item) && (item->is_spent || now_ns >= item->until_ns))
        return &c->excess;
    if (item->is_spent)
        return &c->spent;
    if (now_ns < item->until_ns)
        return &c->leased;
    return is_range(item) ? &c->idle_ranges : &c->idle_metadata;
}

static void put_back(struct tier_cache *c, struct tier_item *item, uint64_t now_ns)
{
    item->shelf = shelf_for(c, item, now_ns);

    size_t *busy = busy_bytes(c, item);

    if (busy != NULL)
        *busy += item->bytes;
    if (has_memory(item))
        c->bytes += item->bytes;
    else
        c->unloaded_count++;
    if (item->shelf != NULL) {
        item->shelf->bytes += item->bytes;
        list_push_back(&item->shelf->items, &item->link);
    }
}

static void reshelve(struct tier_cache *c, struct tier_item *item, uint64_t now_ns)
{
    take_out(c, item);
    put_back(c, item, now_ns);
}

static void set_state(struct tier_cache *c, struct tier_item *item, enum tier_item_state state,
                      uint64_t now_ns)
{
    take_out(c, item);
    item->state = state;
    item->bytes = sizeof *item + content_bytes(item);
    put_back(c, item, now_ns);
}

static void evict(struct tier_cache *c, struct tier_item *item)
{
    CHECK(item->pins == 0 && item->state != TIER_ITEM_LOADING);
    take_out(c, item);
    hmap_remove(&c->items, &item->node);
    list_push_back(&c->evicted, &item->link);
}

void tier_cache_init(struct tier_cache *c, struct tier_cache_limits limits)
{
    struct tier_shelf *shelves[] = {
        &c->demanded_metadata, &c->demanded_ranges, &c->ahead, &c->paused, &c->leased,
        &c->idle_ranges,       &c->idle_metadata,   &c->spent, &c->excess};

    *c = (struct tier_cache){.limits = limits};
    hmap_init(&c->items, 0); /* every key has a random part that no client chooses */
    list_init(&c->evicted);
    for (size_t i = 0; i < ARRAY_COUNT(shelves); i++)
        list_init(&shelves[i]->items);
}

void tier_cache_deinit(struct tier_cache *c)
{
    for (struct hmap_node *n; (n = hmap_pop(&c->items)) != NULL;) {
        struct tier_item *item = CONTAINER_OF(n, struct tier_item, node);

        CHECK(item->pins == 0 && item->state != TIER_ITEM_LOADING);
        tier_item_free(item);
    }
    list_for_each_safe (n, &c->evicted)
        tier_item_free(list_entry(n, struct tier_item, link));
    hmap_deinit(&c->items);
}

/* ---- finding and using items ---- */

static uint64_t hash_of(const struct tier_item_key *key)
{
    uint64_t seed = (uint64_t)key->place.partition << 2 | key->kind;

    if (key->kind != TIER_ITEM_MANIFEST)
        seed = hash_bytes(seed, &key->name, sizeof key->name);
    return hash_bytes(seed, &key->place.folder, sizeof key->place.folder);
}

static bool are_siblings(const struct tier_item_key *a, const struct tier_item_key *b)
{
    if (a->kind != b->kind || a->place.partition != b->place.partition ||
        !uuid_eq(&a->place.folder, &b->place.folder))
        return false;
    if (a->kind != TIER_ITEM_MANIFEST)
        return tier_name_eq(a->name, b->name);
    return uuid_eq(&a->topic_id, &b->topic_id) && a->recovering_epoch == b->recovering_epoch;
}

struct tier_item *tier_cache_sibling(const struct tier_cache *c, const struct tier_item_key *key,
                                     const struct tier_item *after)
{
    struct hmap_node *n = after != NULL ? hmap_next_with_hash(&after->node)
                                        : hmap_first_with_hash(&c->items, hash_of(key));

    for (; n != NULL; n = hmap_next_with_hash(n)) {
        struct tier_item *item = CONTAINER_OF(n, struct tier_item, node);

        if (are_siblings(&item->key, key))
            return item;
    }
    return NULL;
}

bool tier_cache_may_add(const struct tier_cache *c, bool is_demanded)
{
    return c->unloaded_count < TIER_UNLOADED_ITEMS_MAX / (is_demanded ? 1 : 2);
}

void tier_cache_add(struct tier_cache *c, struct tier_item *item, uint64_t now_ns)
{
    item->state = TIER_ITEM_WANTED;
    item->bytes = sizeof *item + content_bytes(item);
    item->used_ns = now_ns;
    list_init(&item->waits);
    hmap_insert(&c->items, &item->node, hash_of(&item->key));
    put_back(c, item, now_ns);
}

void tier_cache_touch(struct tier_cache *c, struct tier_item *item, uint64_t now_ns)
{
    item->used_ns = now_ns;
    if (item->state == TIER_ITEM_PAUSED && now_ns >= item->until_ns)
        set_state(c, item, TIER_ITEM_WANTED, now_ns);
    if (item->state != TIER_ITEM_READY)
        return;
    if (!is_range(item)) { /* its lease was for this first use */
        item->until_ns = 0;
        item->is_spent = false;
    }
    reshelve(c, item, now_ns);
}

void tier_cache_pin(struct tier_cache *c, struct tier_item *item)
{
    if (item->pins++ == 0 && item->state == TIER_ITEM_READY)
        reshelve(c, item, 0);
}

void tier_cache_unpin(struct tier_cache *c, struct tier_item *item, uint64_t now_ns)
{
    CHECK(item->pins > 0);
    item->used_ns = now_ns;
    if (--item->pins == 0 && item->state == TIER_ITEM_READY)
        reshelve(c, item, now_ns);
}

void tier_cache_wait(struct tier_cache *c, struct tier_wait *w, struct tier_item *item,
                     uint64_t now_ns)
{
    if (w->item == item)
        return;
    if (w->item != NULL) {
        list_remove(&w->node);
        tier_cache_unpin(c, w->item, now_ns);
    }
    w->item = item;
    if (item == NULL)
        return;
    list_push_back(&item->waits, &w->node);
    tier_cache_pin(c, item);
    c->hits += item->state == TIER_ITEM_READY;
    c->misses += item->state != TIER_ITEM_READY;
    if (!item->is_demanded) {
        item->is_demanded = true;
        reshelve(c, item, now_ns);
    }
}

void tier_cache_on_read(struct tier_item *range, bool to_its_end, uint64_t now_ns)
{
    CHECK(range->pins > 0);
    range->is_spent = to_its_end;
    range->until_ns = MIN(now_ns + TIER_LEASE_IDLE_NS, range->loaded_ns + TIER_LEASE_NS);
}

static size_t limited_bytes(const struct tier_cache *c)
{
    return c->bytes - c->oversized_range_bytes - c->oversized_metadata_bytes;
}

static size_t used_bytes(const struct tier_cache *c)
{
    return limited_bytes(c) - c->spent.bytes;
}

bool tier_cache_is_crowded(const struct tier_cache *c)
{
    return used_bytes(c) + c->demanded_ranges.bytes > c->limits.bytes / 8 * 5;
}

/* ---- downloads ---- */

static bool is_abandoned(const struct tier_item *item, uint64_t now_ns)
{
    return item->pins == 0 && elapsed_ns(now_ns, item->used_ns) >= TIER_ABANDONED_NS;
}

static void spend_abandoned(struct tier_cache *c, const struct tier_shelf *s, uint64_t now_ns)
{
    for (struct tier_item *item; (item = first_on(s)) != NULL && is_abandoned(item, now_ns);) {
        item->is_spent = true;
        reshelve(c, item, now_ns);
    }
}

static void tick(struct tier_cache *c, uint64_t now_ns)
{
    struct tier_item *item;

    c->ticked_ns = now_ns;
    list_for_each_safe (n, &c->leased.items) {
        item = list_entry(n, struct tier_item, link);
        if (now_ns >= item->until_ns)
            reshelve(c, item, now_ns);
    }
    list_for_each_safe (n, &c->paused.items) {
        item = list_entry(n, struct tier_item, link);
        if (item->pins > 0)
            tier_cache_touch(c, item, now_ns);
        else if (is_abandoned(item, now_ns))
            evict(c, item);
    }
    spend_abandoned(c, &c->idle_ranges, now_ns);
    spend_abandoned(c, &c->idle_metadata, now_ns);
}

/* TC2 */
static void make_room(struct tier_cache *c, size_t bytes)
{
    struct tier_item *item;

    while ((item = first_on(&c->excess)) != NULL)
        evict(c, item);
    while (limited_bytes(c) + bytes > c->limits.bytes &&
           ((item = first_on(&c->spent)) != NULL || (item = first_on(&c->idle_ranges)) != NULL ||
            (item = first_on(&c->idle_metadata)) != NULL))
        evict(c, item);
}

/* TC1, TC4, TC5 */
static bool has_room(const struct tier_cache *c, const struct tier_item *item)
{
    size_t busy = c->busy_range_bytes + c->busy_metadata_bytes + item->bytes;

    if (!item->is_demanded)
        return used_bytes(c) + item->bytes <= c->limits.bytes / 2;
    if (is_oversized(c, item))
        return (is_range(item) ? c->oversized_range_bytes : c->oversized_metadata_bytes) == 0;
    return busy <= (is_range(item) && c->busy_range_bytes > 0 ? range_limit(c) : c->limits.bytes);
}

/* TC2. A manifest is usually far smaller than its estimate. If many estimates evicted metadata at
 * once, the downloads of the evicted manifests would evict the rest, again and again. */
static bool must_await_manifests(const struct tier_cache *c, const struct tier_item *item)
{
    size_t kept = c->busy_range_bytes + c->busy_metadata_bytes + c->idle_metadata.bytes;

    return item->key.kind == TIER_ITEM_MANIFEST && c->manifest_downloads > 0 &&
           kept + item->bytes > c->limits.bytes;
}

static struct tier_item *first_wanted(struct tier_cache *c, struct tier_shelf *s, uint64_t now_ns)
{
    struct tier_item *item;

    while ((item = first_on(s)) != NULL && is_abandoned(item, now_ns))
        evict(c, item);
    return item;
}

static void throttle(struct tier_cache *c, size_t bytes, uint64_t now_ns)
{
    if (c->limits.bytes_per_second > 0)
        c->throttled_until_ns =
            MAX(c->throttled_until_ns, now_ns - MIN(now_ns, c->limits.burst_ns)) +
            bytes * SECOND_NS / (uint64_t)c->limits.bytes_per_second;
}

struct tier_item *tier_cache_next(struct tier_cache *c, uint64_t now_ns)
{
    if (elapsed_ns(now_ns, c->ticked_ns) >= TIER_CACHE_TICK_NS)
        tick(c, now_ns);
    make_room(c, 0);

    struct tier_item *item = first_wanted(c, &c->demanded_metadata, now_ns);

    if (item == NULL)
        item = first_wanted(c, &c->demanded_ranges, now_ns);
    c->is_starved = item != NULL && !has_room(c, item);
    if (item == NULL)
        item = first_wanted(c, &c->ahead, now_ns);
    if (item == NULL || c->downloads >= c->limits.downloads || !has_room(c, item) ||
        must_await_manifests(c, item))
        return NULL;
    if (is_range(item)) {
        if (c->limits.bytes_per_second > 0 && now_ns < c->throttled_until_ns)
            return NULL;
        throttle(c, item->range.size, now_ns);
    }
    make_room(c, is_oversized(c, item) ? 0 : item->bytes);
    set_state(c, item, TIER_ITEM_LOADING, now_ns);
    c->downloads++;
    c->manifest_downloads += item->key.kind == TIER_ITEM_MANIFEST;
    return item;
}

static void wake(struct tier_item *item)
{
    list_for_each (n, &item->waits) {
        struct tier_wait *w = list_entry(n, struct tier_wait, node);

        if (w->wake != NULL)
            w->wake(w);
    }
}

static void evict_older_manifests(struct tier_cache *c, const struct tier_item *newer)
{
    struct tier_item *next = tier_cache_sibling(c, &newer->key, NULL);

    for (struct tier_item *item; (item = next) != NULL;) {
        next = tier_cache_sibling(c, &newer->key, item);
        if (item->key.name.generation < newer->key.name.generation && item->pins == 0 &&
            item->state != TIER_ITEM_LOADING)
            evict(c, item);
    }
}

static uint64_t pause_ns(int failures)
{
    return MIN(TIER_PAUSE_FIRST_NS << MIN(failures - 1, 16), TIER_PAUSE_MAX_NS);
}

void tier_cache_on_downloaded(struct tier_cache *c, struct tier_item *item, bool succeeded,
                              uint64_t now_ns)
{
    CHECK(item->state == TIER_ITEM_LOADING);
    c->downloads--;
    c->manifest_downloads -= item->key.kind == TIER_ITEM_MANIFEST;
    item->failures = succeeded ? 0 : MIN(item->failures, INT16_MAX) + 1;
    item->used_ns = item->loaded_ns = now_ns;
    item->until_ns = now_ns + (succeeded ? TIER_LEASE_NS : pause_ns(item->failures));
    set_state(c, item, succeeded ? TIER_ITEM_READY : TIER_ITEM_PAUSED, now_ns);
    if (succeeded && item->key.kind == TIER_ITEM_MANIFEST)
        evict_older_manifests(c, item);
    make_room(c, 0);
    wake(item);
}

bool tier_cache_has_work(const struct tier_cache *c)
{
    return c->unloaded_count > 0 || c->bytes > c->limits.bytes;
}

void tier_cache_wake_all(struct tier_cache *c)
{
    for (struct hmap_node *n = hmap_begin(&c->items); n != NULL; n = hmap_after(&c->items, n))
        wake(CONTAINER_OF(n, struct tier_item, node));
}
