#include "storage/log/log_account.h"

#include "storage/log/log_internal.h"
#include "storage/salvage/salvage_catalog.h"

/* A hundred times this still fits into the account's numbers. */
#define CAPACITY_BYTES_MAX (UINT64_C(1) << 55)

/* ---- the account ---- */

static bool gives_way(enum salvage_cause cause)
{
    return cause != SALVAGE_FOUND; /* SV4 */
}

static bool is_disposable(enum salvage_cause cause)
{
    return gives_way(cause) && !salvage_is_last_copy(cause);
}

/* Nothing is deleted in a directory that has failed (D1), so its files do not count. */
static uint64_t sum_entries(const struct log_dir *d, bool (*counts)(enum salvage_cause cause))
{
    uint64_t bytes = 0;

    if (salvage_catalog_is_empty(d->shared->salvage))
        return 0;
    for (const struct log_dir *x = d->budget->first_dir; x != NULL; x = x->next_in_budget)
        for (enum salvage_cause cause = 0; cause < SALVAGE_CAUSE_COUNT; cause++)
            if (counts(cause) && atomic_load(&x->offline) == NULL)
                bytes += salvage_catalog_bytes(d->shared->salvage, x->index, cause);
    return bytes;
}

uint64_t log_account_kept_bytes(const struct log_dir *d)
{
    return sum_entries(d, salvage_cause_is_kept);
}

uint64_t log_account_entry_bytes(const struct log_dir *d)
{
    return sum_entries(d, gives_way);
}

bool log_account_has_last_copies(const struct log_dir *d)
{
    return sum_entries(d, salvage_is_last_copy) > 0;
}

static uint64_t disposable_bytes(const struct log_dir *d)
{
    uint64_t preallocated = 0, evictable = 0, ballast = 0;

    for (const struct log_dir *x = d->budget->first_dir; x != NULL; x = x->next_in_budget) {
        if (atomic_load(&x->offline) == NULL) {
            preallocated += atomic_load(&x->unused_preallocated_bytes);
            evictable += atomic_load(&x->evictable_bytes);
            ballast += atomic_load(&x->quota.file_bytes); /* SP8 */
        }
    }
    /* Both figures of the preallocation are upper bounds. The budget's falls at once at a release.
     */
    return MIN(preallocated, (uint64_t)atomic_load(&d->budget->preallocated_bytes)) +
           (atomic_load(&d->shared->may_evict) ? evictable : 0) + ballast +
           sum_entries(d, is_disposable);
}

/* The bytes first restore the reserve. Returns how many are left then, and at most `most`. */
static int64_t above_reserve(uint64_t bytes, uint64_t *deficit_bytes, int64_t most)
{
    uint64_t owed = MIN(bytes, *deficit_bytes);

    *deficit_bytes -= owed;
    return (int64_t)MIN(bytes - owed, (uint64_t)most);
}

struct space_account log_account_of(const struct log_dir *d)
{
    const struct space_budget *b = d->budget;
    uint64_t capacity = atomic_load(&b->capacity_bytes), usable = atomic_load(&b->usable_bytes);
    uint64_t deficit = atomic_load(&b->deficit_bytes);
    struct space_account a = {.capacity_bytes = (int64_t)MIN(capacity, CAPACITY_BYTES_MAX)};

    /* Under a used-up quota, the free space that the file system shows cannot be used (SP7). */
    if (!atomic_load(&d->below_reserve) && !atomic_load(&d->quota.is_used_up))
        a.free_bytes = (int64_t)MIN(usable, (uint64_t)a.capacity_bytes);
    a.disposable_bytes = above_reserve(disposable_bytes(d), &deficit, space_of_replicas(&a));
    a.last_copy_bytes =
        above_reserve(sum_entries(d, salvage_is_last_copy), &deficit, space_of_replicas(&a));
    return a;
}

void log_account_count_preallocation(struct log_dir *d, struct log *const *logs, size_t count)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        struct log *l = logs[i];
        uint64_t most = atomic_load(&l->preallocated_bytes);

        if (most == 0)
            continue;
        mutex_lock(&l->lock);
        const struct segment *s = log_active(l);

        if (s != NULL && s->file != NULL)
            bytes += MIN(most, file_ready_end(s->file) - s->size_bytes);
        log_unlock(l);
    }
    atomic_store(&d->unused_preallocated_bytes, bytes);
}

/* ---- copies ---- */

void log_account_set_role(struct log *l, bool is_electable, bool is_adding)
{
    if (is_electable || atomic_load(&l->copy_reason) <= COPY_ADDED)
        atomic_store(&l->copy_reason, is_adding && !is_electable ? COPY_ADDED : COPY_NONE);
}

bool log_account_is_copy(const struct log *l)
{
    return atomic_load(&l->copy_reason) != COPY_NONE;
}

void log_account_set_floor(struct log *l, int64_t floor_bytes)
{
    if (atomic_exchange(&l->floor_bytes, floor_bytes) > floor_bytes)
        atomic_store(&l->is_held_back, false);
}

static int64_t free_bytes_of_floor(const struct log *l, const struct space_account *a)
{
    return atomic_load(&l->copy_reason) == COPY_REMADE
               ? atomic_load(&l->floor_bytes) - a->disposable_bytes
               : 0;
}

bool log_account_is_bound_by_floor(const struct log *l)
{
    struct space_account a = log_account_of(l->dir);

    return free_bytes_of_floor(l, &a) > space_margin(&a);
}

/* A repaired replica takes the space that its damaged copy has had, so it needs no margin. */
uint64_t log_account_margin_bytes(const struct log *l)
{
    const struct log_dir *d = l->dir;
    enum log_copy_reason reason = atomic_load(&l->copy_reason);

    if (reason != COPY_REMADE && (reason != COPY_ADDED || !log_account_has_last_copies(d)))
        return 0;

    struct space_account a = log_account_of(d);

    return (uint64_t)MAX(space_margin(&a), free_bytes_of_floor(l, &a));
}

bool log_account_is_held_back(const struct log *l)
{
    return log_account_is_copy(l) && atomic_load(&l->is_held_back);
}

void log_account_note_client(struct log_dir *d)
{
    atomic_store(&d->client_waits, true);
}
