/* storage/salvage/salvage_catalog.c -- see salvage_catalog.h. */
#include "storage/salvage/salvage_catalog.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"

/* About what the directory, the manifest and the last block of a segment add to an entry. */
#define ENTRY_OVERHEAD_BYTES 12288

struct slot {
    struct salvage_entry entry;
    /* From then on the entry ages by the monotonic clock, so a step of the wall clock deletes
     * nothing. */
    uint64_t added_ns;
    int64_t age_when_added_ms;
    bool is_claimed;
};

struct salvage_catalog {
    struct env *env;
    struct mutex lock;
    struct slot **slots;  /* in the order of their ids */
    _Atomic size_t count; /* changed under the lock */
    _Atomic int64_t retention_ms, evictions;
    _Atomic uint64_t kept_changes;
    _Atomic bool is_paused;
    _Atomic uint64_t bytes[SALVAGE_DIRS_MAX][SALVAGE_CAUSE_COUNT]; /* changed under the lock */
    struct salvage_eviction *evicted; /* NULL, or SALVAGE_EVICTIONS_MAX + 1 of them */
    _Atomic size_t evicted_count;
};

struct salvage_catalog *salvage_catalog_new(struct env *env)
{
    struct salvage_catalog *c = xcalloc(1, sizeof *c);

    c->env = env;
    c->retention_ms = -1;
    mutex_init(&c->lock, env);
    return c;
}

void salvage_catalog_free(struct salvage_catalog *c)
{
    for (size_t i = 0; i < c->count; i++)
        free(c->slots[i]);
    free(c->slots);
    free(c->evicted);
    mutex_deinit(&c->lock);
    free(c);
}

static void restart_aging(const struct salvage_catalog *c, struct slot *s)
{
    s->age_when_added_ms = 0;
    s->added_ns = env_now_ns(c->env);
}

void salvage_catalog_set_retention(struct salvage_catalog *c, int64_t retention_ms, bool is_paused)
{
    mutex_lock(&c->lock);
    for (size_t i = 0; c->is_paused && !is_paused && i < c->count; i++) {
        struct salvage_entry *e = &c->slots[i]->entry;

        if (salvage_cause_is_kept(e->manifest.cause))
            continue;
        restart_aging(c, c->slots[i]);
        e->manifest.renewed_unix_ms = env_unix_ms(c->env);
        e->has_unstored_renewal = e->manifest.cause != SALVAGE_FOUND;
    }
    c->retention_ms = is_paused ? -1 : retention_ms;
    c->is_paused = is_paused;
    mutex_unlock(&c->lock);
}

bool salvage_catalog_is_paused(const struct salvage_catalog *c)
{
    return c->is_paused;
}

bool salvage_catalog_is_empty(const struct salvage_catalog *c)
{
    return c->count == 0;
}

/* Returns the index of the first slot whose id is greater. */
static size_t index_after(const struct salvage_catalog *c, const char *id) REQUIRES(c->lock)
{
    size_t low = 0, high = c->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (strcmp(c->slots[middle]->entry.id, id) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct slot *find(const struct salvage_catalog *c, const char *id) REQUIRES(c->lock)
{
    size_t i = index_after(c, id);

    return i > 0 && strcmp(c->slots[i - 1]->entry.id, id) == 0 ? c->slots[i - 1] : NULL;
}

static bool can_expire(const struct slot *s, int64_t retention_ms)
{
    return retention_ms >= 0 && retention_ms <= INT64_MAX / 2 &&
           s->entry.manifest.cause != SALVAGE_FOUND; /* SV4 */
}

static int64_t remaining_ms(const struct salvage_catalog *c, const struct slot *s,
                            int64_t retention_ms)
{
    int64_t known_ms = (int64_t)(elapsed_ns(env_now_ns(c->env), s->added_ns) / 1000000);
    int64_t stay_ms = MAX(retention_ms - s->age_when_added_ms, MIN(retention_ms, SALVAGE_GRACE_MS));

    return stay_ms - known_ms;
}

static void copy_out(const struct salvage_catalog *c, const struct slot *s,
                     struct salvage_entry *out)
{
    const struct salvage_manifest *m = &s->entry.manifest;
    int64_t retention_ms = m->cause == SALVAGE_KEPT_RECORDS ? m->keep_ms
                           : m->cause == SALVAGE_KEPT_TOPIC ? -1
                                                            : c->retention_ms;

    *out = s->entry;
    out->is_claimed = s->is_claimed;
    out->expires_unix_ms = -1;
    if (!can_expire(s, retention_ms))
        return;

    int64_t left_ms = remaining_ms(c, s, retention_ms);

    out->expires_unix_ms = env_unix_ms(c->env) + left_ms;
}

bool salvage_catalog_would_expire(struct salvage_catalog *c, const char *id, int64_t retention_ms)
{
    mutex_lock(&c->lock);
    const struct slot *s = find(c, id);
    bool expires =
        s != NULL && !salvage_cause_is_kept(s->entry.manifest.cause) &&
        can_expire(s, retention_ms) &&
        (c->is_paused ? retention_ms : remaining_ms(c, s, retention_ms)) <= SALVAGE_SOON_MS;

    mutex_unlock(&c->lock);
    return expires;
}

static _Atomic uint64_t *sum_of(struct salvage_catalog *c, const struct slot *s)
{
    CHECK(s->entry.dir_index >= 0 && s->entry.dir_index < SALVAGE_DIRS_MAX);
    return &c->bytes[s->entry.dir_index][s->entry.manifest.cause];
}

/* It adds before it subtracts, so that a reader without the lock never misses the entry. */
static void store_entry(struct salvage_catalog *c, struct slot *s, const struct salvage_entry *e,
                        uint64_t own_bytes) REQUIRES(c->lock)
{
    _Atomic uint64_t *old_sum = sum_of(c, s);
    uint64_t old_bytes = s->entry.own_bytes;

    s->entry = *e;
    s->entry.own_bytes = own_bytes;
    atomic_fetch_add(sum_of(c, s), own_bytes + ENTRY_OVERHEAD_BYTES);
    atomic_fetch_sub(old_sum, old_bytes + ENTRY_OVERHEAD_BYTES);
}

void salvage_catalog_add(struct salvage_catalog *c, struct salvage_entry *e)
{
    struct slot *s = xcalloc(1, sizeof *s);
    int64_t now_ms = env_unix_ms(c->env);
    uint64_t attempt = 0;

    s->age_when_added_ms = now_ms - MIN(now_ms, e->manifest.renewed_unix_ms);
    s->added_ns = env_now_ns(c->env);
    mutex_lock(&c->lock);
    do {
        salvage_make_id(e->name, attempt++, e->id);
    } while (find(c, e->id) != NULL);
    s->entry = *e;
    s->entry.own_bytes = e->size_bytes;
    s->entry.log_state = SALVAGE_NOT_MEASURED;
    atomic_fetch_add(sum_of(c, s), s->entry.own_bytes + ENTRY_OVERHEAD_BYTES);

    size_t i = index_after(c, e->id);

    c->slots = xrealloc(c->slots, (c->count + 1) * sizeof(struct slot *));
    memmove(c->slots + i + 1, c->slots + i, (c->count - i) * sizeof(struct slot *));
    c->slots[i] = s;
    c->count++;
    c->kept_changes += salvage_cause_is_kept(e->manifest.cause);
    mutex_unlock(&c->lock);
}

size_t salvage_catalog_list(struct salvage_catalog *c, const char *after_id,
                            struct salvage_entry *out, size_t capacity)
{
    return salvage_catalog_list_some(c, after_id, NULL, NULL, out, capacity);
}

size_t salvage_catalog_list_some(struct salvage_catalog *c, const char *after_id,
                                 bool (*wanted)(const void *ctx, const struct salvage_entry *e),
                                 const void *ctx, struct salvage_entry *out, size_t capacity)
{
    size_t count = 0;

    if (salvage_catalog_is_empty(c))
        return 0;
    mutex_lock(&c->lock);
    for (size_t i = index_after(c, after_id); i < c->count && count < capacity; i++) {
        if (wanted == NULL || wanted(ctx, &c->slots[i]->entry))
            copy_out(c, c->slots[i], &out[count++]);
    }
    mutex_unlock(&c->lock);
    return count;
}

uint64_t salvage_catalog_bytes(const struct salvage_catalog *c, int dir_index,
                               enum salvage_cause cause)
{
    return dir_index >= 0 && dir_index < SALVAGE_DIRS_MAX ? c->bytes[dir_index][cause] : 0;
}

bool salvage_catalog_needs_measuring(struct salvage_catalog *c, const char *id, int64_t log_state)
{
    mutex_lock(&c->lock);
    const struct slot *s = find(c, id);
    bool needs = s != NULL && s->entry.log_state != log_state;

    mutex_unlock(&c->lock);
    return needs;
}

void salvage_catalog_set_own_bytes(struct salvage_catalog *c, const char *id, int64_t log_state,
                                   uint64_t own_bytes)
{
    mutex_lock(&c->lock);
    struct slot *s = find(c, id);

    if (s != NULL && !s->is_claimed) {
        store_entry(c, s, &s->entry, own_bytes);
        s->entry.log_state = log_state;
    }
    mutex_unlock(&c->lock);
}

uint64_t salvage_catalog_kept_changes(const struct salvage_catalog *c)
{
    return c->kept_changes;
}

bool salvage_catalog_find(struct salvage_catalog *c, const char *id, struct salvage_entry *out)
{
    mutex_lock(&c->lock);
    const struct slot *s = find(c, id);

    if (s != NULL)
        copy_out(c, s, out);
    mutex_unlock(&c->lock);
    return s != NULL;
}

void salvage_catalog_set_end(struct salvage_catalog *c, const struct salvage_entry *e)
{
    mutex_lock(&c->lock);
    struct slot *s = find(c, e->id);

    if (s != NULL) {
        s->entry.manifest.end_offset = e->manifest.end_offset;
        s->entry.manifest.last_epoch = e->manifest.last_epoch;
        s->entry.is_measured = true;
    }
    mutex_unlock(&c->lock);
}

/* ---- claims ---- */

enum err salvage_catalog_claim(struct salvage_catalog *c, const char *id, struct salvage_entry *out)
{
    mutex_lock(&c->lock);
    struct slot *s = find(c, id);
    enum err e = s == NULL ? ERR_NOT_FOUND : s->is_claimed ? ERR_AGAIN : ERR_NONE;

    if (e == ERR_NONE) {
        s->is_claimed = true;
        copy_out(c, s, out);
    }
    mutex_unlock(&c->lock);
    return e;
}

bool salvage_catalog_claim_lowest(struct salvage_catalog *c,
                                  int64_t (*rank)(const void *ctx, const struct salvage_entry *e),
                                  const void *ctx, struct salvage_entry *out)
{
    struct slot *best = NULL;
    int64_t best_rank = 0;

    mutex_lock(&c->lock);
    for (size_t i = 0; i < c->count; i++) {
        int64_t r = c->slots[i]->is_claimed ? -1 : rank(ctx, &c->slots[i]->entry);

        if (r >= 0 && (best == NULL || r < best_rank)) {
            best = c->slots[i];
            best_rank = r;
        }
    }
    if (best != NULL) {
        best->is_claimed = true;
        copy_out(c, best, out);
    }
    mutex_unlock(&c->lock);
    return best != NULL;
}

void salvage_catalog_release(struct salvage_catalog *c, const struct salvage_entry *e)
{
    mutex_lock(&c->lock);
    struct slot *s = find(c, e->id);

    CHECK(s != NULL && s->is_claimed);
    if (e->manifest.renewed_unix_ms != s->entry.manifest.renewed_unix_ms)
        restart_aging(c, s);
    c->kept_changes += salvage_cause_is_kept(e->manifest.cause);
    store_entry(c, s, e, e->size_bytes != s->entry.size_bytes ? e->size_bytes : s->entry.own_bytes);
    s->entry.log_state = SALVAGE_NOT_MEASURED;
    s->is_claimed = false;
    mutex_unlock(&c->lock);
}

void salvage_catalog_remove(struct salvage_catalog *c, const struct salvage_entry *e)
{
    mutex_lock(&c->lock);
    struct slot *s = find(c, e->id);
    size_t i = index_after(c, e->id);

    CHECK(s != NULL && s->is_claimed);
    memmove(c->slots + i - 1, c->slots + i, (c->count - i) * sizeof(struct slot *));
    c->count--;
    atomic_fetch_sub(sum_of(c, s), s->entry.own_bytes + ENTRY_OVERHEAD_BYTES);
    mutex_unlock(&c->lock);
    free(s);
}

/* ---- evictions and metrics ---- */

void salvage_catalog_note_eviction(struct salvage_catalog *c, const struct salvage_entry *e,
                                   bool is_for_limit)
{
    const struct salvage_manifest *m = &e->manifest;
    bool is_kept = salvage_cause_is_kept(m->cause);
    size_t i = 0;

    mutex_lock(&c->lock);
    if (c->evicted == NULL)
        c->evicted = xcalloc(SALVAGE_EVICTIONS_MAX + 1, sizeof *c->evicted);
    while (i < MIN((size_t)c->evicted_count, (size_t)SALVAGE_EVICTIONS_MAX) &&
           (c->evicted[i].is_kept != is_kept || c->evicted[i].is_for_limit != is_for_limit ||
            strcmp(c->evicted[i].topic, m->topic) != 0))
        i++;

    struct salvage_eviction *x = &c->evicted[i];

    if (i == c->evicted_count) {
        *x = (struct salvage_eviction){.is_kept = is_kept,
                                       .is_for_limit = is_for_limit,
                                       .partition = m->partition,
                                       .start_offset = m->start_offset,
                                       .end_offset = m->end_offset};
        if (i < SALVAGE_EVICTIONS_MAX)
            memcpy(x->topic, m->topic, sizeof x->topic);
        c->evicted_count++;
    }
    x->entry_count++;
    x->bytes += e->size_bytes;
    mutex_unlock(&c->lock);
}

struct salvage_eviction *salvage_catalog_take_evictions(struct salvage_catalog *c, size_t *count)
{
    *count = 0;
    if (c->evicted_count == 0)
        return NULL;
    mutex_lock(&c->lock);
    struct salvage_eviction *all = c->evicted;

    *count = atomic_exchange(&c->evicted_count, 0);
    c->evicted = NULL;
    mutex_unlock(&c->lock);
    return all;
}

void salvage_catalog_count_eviction(struct salvage_catalog *c)
{
    c->evictions++;
}

static double read_evictions(void *ctx)
{
    return (double)((const struct salvage_catalog *)ctx)->evictions;
}

static void write_sums(struct salvage_catalog *c, bool of_bytes, struct metric_lines *out)
{
    uint64_t sums[SALVAGE_CAUSE_COUNT] = {0};

    mutex_lock(&c->lock);
    for (size_t i = 0; i < c->count; i++)
        sums[c->slots[i]->entry.manifest.cause] += of_bytes ? c->slots[i]->entry.size_bytes : 1;
    mutex_unlock(&c->lock);
    for (enum salvage_cause cause = SALVAGE_ELECTION; cause <= SALVAGE_FOUND; cause++)
        metric_line(out, (double)sums[cause], "cause=\"%s\"", salvage_cause_name(cause));
}

static void write_directories(void *ctx, struct metric_lines *out)
{
    write_sums(ctx, false, out);
}

static void write_bytes(void *ctx, struct metric_lines *out)
{
    write_sums(ctx, true, out);
}

void salvage_catalog_register_metrics(struct salvage_catalog *c, struct metrics *metrics)
{
    metrics_add_family(metrics, METRIC_GAUGE, "fluxmq_salvage_directories",
                       "Directories with records that this node keeps but does not serve",
                       write_directories, c);
    metrics_add_family(metrics, METRIC_GAUGE, "fluxmq_salvage_bytes",
                       "Bytes of the segments that this node keeps but does not serve", write_bytes,
                       c);
    metrics_add_callback(metrics, METRIC_COUNTER, "fluxmq_salvage_evicted_total", "",
                         "Times that salvaged records were given up for lack of disk space",
                         read_evictions, c);
}
