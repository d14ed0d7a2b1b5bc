/* storage/log/log_space.c -- see log_space.h. */
#include "storage/log/log_space.h"

#include <stdlib.h>

#include "protocol/base/space_account.h"
#include "storage/log/log_internal.h"

#define BLOCK_BYTES               UINT64_C(4096)
#define DEFAULT_RESERVE_BYTES_MAX (UINT64_C(1) << 30)
#define DEFAULT_RESERVE_PART      20 /* 5 % */
/* A log may write two indexes, a producer snapshot and its leader epochs after its last append. */
#define SMALL_FILES_BYTES          (4 * BLOCK_BYTES)
#define WARN_INTERVAL_MS           60000
#define LOW_SPACE_PART             4
#define LOGS_PER_STEP_SECOND       128
#define STEP_SECONDS_MAX           8
#define COMPACTED_SEGMENT_PART_MIN 64 /* SP5 */
#define TIERED_SEGMENTS_PART       8  /* what the active segments of all logs may take (TS14) */

/* ---- file systems ---- */

/* 0 if it is unknown. Such directories share one budget, which errs on the safe side. */
static uint64_t device_of(const struct log_dir *d)
{
    struct disk_identity identity = {.device = 0};
    struct errmsg ignored;

    (void)!disk_identify(d->env, d->path, &identity, &ignored);
    return identity.device;
}

void log_space_prepare(struct log_dir *d)
{
    if (d->index >= 0)
        log_quota_open(d);
    d->device = device_of(d);
}

void log_space_join(struct log_dir *d, int dir_count, const struct log_dir *metadata)
{
    for (int i = 0; i < dir_count; i++) {
        struct log_dir *other = log_dir_sibling(d, i);

        if (other->own_budget.first_dir != NULL && other->device == d->device)
            d->budget = &other->own_budget;
    }
    d->budget->holds_metadata = d->device == metadata->device;

    _Atomic(struct log_dir *) *link = &d->budget->first_dir;

    while (*link != NULL)
        link = &atomic_load(link)->next_in_budget;
    *link = d;
}

/* ---- the reserve ---- */

static uint64_t count_logs(const struct space_budget *b)
{
    uint64_t count = 0;

    for (const struct log_dir *each = b->first_dir; each != NULL; each = each->next_in_budget)
        count += (uint64_t)atomic_load(&each->log_count);
    return count;
}

/* What the node itself may have to write while the disk is full. The quorum's reserve file covers
 * `ballast_bytes` of that. While that file is missing, the quorum's need includes its size. */
static uint64_t own_need_bytes(const struct log_dir *d, uint64_t *ballast_bytes)
{
    uint64_t bytes = 0;

    if (d->budget->holds_metadata)
        bytes = d->calls->quorum_reserve_bytes(d->manager);
    *ballast_bytes = MIN(bytes, d->calls->quorum_ballast_bytes(d->manager));
    return bytes + SMALL_FILES_BYTES * count_logs(d->budget);
}

struct space_reading {
    uint64_t total_bytes, free_bytes, reserve_bytes;
    uint64_t usable_bytes;       /* free above the reserve */
    uint64_t own_bytes;          /* see own_need_bytes() */
    uint64_t loan_bytes;         /* the part of the reserve that the cleaner may borrow (SP4) */
    uint64_t cleaner_room_bytes; /* free above the rest of the reserve */
};

/* Returns false if the file system does not report its space. Nothing is refused then: a write
 * that does not fit fails by itself. */
static bool read_space(const struct log_dir *d, struct space_reading *out)
{
    int64_t configured = d->calls->reserve_bytes(d->manager);
    struct disk_space space;
    struct errmsg ignored;

    *out = (struct space_reading){.usable_bytes = INT64_MAX, .cleaner_room_bytes = INT64_MAX};
    if (disk_space(d->env, d->path, &space, &ignored) != ERR_NONE || space.total_bytes == 0)
        return false;

    uint64_t reserve =
        configured >= 0 ? (uint64_t)configured
                        : MIN(DEFAULT_RESERVE_BYTES_MAX, space.total_bytes / DEFAULT_RESERVE_PART);

    /* The need is read after the free space: the quorum raises it before it releases its reserve
     * file, so records never get that file's bytes. */
    uint64_t ballast_bytes, need = own_need_bytes(d, &ballast_bytes);

    out->reserve_bytes = MAX(reserve, MIN(need, space.total_bytes / 2));

    uint64_t kept = MIN(need - ballast_bytes, out->reserve_bytes);

    out->loan_bytes = out->reserve_bytes - kept;
    out->cleaner_room_bytes = space.free_bytes - MIN(space.free_bytes, kept);
    if (atomic_load(&d->quota.is_used_up)) /* only the bytes of the reserve file are free */
        out->cleaner_room_bytes =
            MIN(out->cleaner_room_bytes, d->calls->quorum_ballast_bytes(d->manager));
    out->own_bytes = need;
    out->total_bytes = space.total_bytes;
    out->free_bytes = space.free_bytes;
    out->usable_bytes = space.free_bytes - MIN(space.free_bytes, out->reserve_bytes);
    atomic_store(&d->budget->usable_bytes, out->usable_bytes);
    atomic_store(&d->budget->deficit_bytes,
                 out->reserve_bytes - MIN(out->reserve_bytes, space.free_bytes));
    atomic_store(&d->budget->capacity_bytes,
                 space.total_bytes - MIN(space.total_bytes - 1, out->reserve_bytes));
    return true;
}

uint64_t log_space_cleaner_room_bytes(const struct log *l)
{
    struct space_reading space;

    (void)read_space(l->dir, &space);
    return space.cleaner_room_bytes;
}

bool log_space_is_low(const struct log_dir *d, uint64_t *usable_bytes)
{
    struct space_reading space;

    (void)read_space(d, &space);
    *usable_bytes = atomic_load(&d->quota.is_used_up) ? 0 : space.usable_bytes;
    return *usable_bytes < space.total_bytes / LOW_SPACE_PART;
}

uint64_t log_space_shortfall_for(const struct log_dir *d, uint64_t bytes)
{
    struct space_reading space;

    if (!read_space(d, &space))
        return 0;

    uint64_t has = space.free_bytes + atomic_load(&d->budget->preallocated_bytes);
    uint64_t needs = space.reserve_bytes + bytes;

    return needs - MIN(needs, has);
}

uint64_t log_space_shortfall_bytes(const struct log_dir *d)
{
    return log_space_shortfall_for(d, atomic_load(&d->below_reserve) ? LOG_SPACE_RESUME_BYTES : 1);
}

uint64_t log_space_margin_shortfall_bytes(const struct log_dir *d, uint64_t count)
{
    struct space_reading space;

    if (!read_space(d, &space))
        return 0;

    uint64_t has = space.free_bytes + atomic_load(&d->budget->preallocated_bytes);
    struct space_account whole = {.capacity_bytes = (int64_t)space.total_bytes};
    uint64_t needs = space.reserve_bytes + count * (uint64_t)space_margin(&whole);

    return needs - MIN(needs, has);
}

/* The check may create or delete a file, so the space is read again. */
static void check_quota(struct log_dir *d, struct space_reading *space, bool space_was_freed)
{
    bool had_file = atomic_load(&d->quota.has_file);

    log_quota_check(d, &(struct quota_need){space->usable_bytes, space->own_bytes},
                    space_was_freed);
    if (had_file != atomic_load(&d->quota.has_file))
        (void)read_space(d, space);
}

/* ---- claims ---- */

static uint64_t block_ceiling(uint64_t bytes)
{
    return (bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
}

/* Adds at most `wanted` bytes to the log's preallocation, in whole blocks (SP2). Returns how many.
 * A log gets no more than an equal share, so that the first busy logs leave some to later ones. */
static uint64_t grant_preallocation(struct log *l, uint64_t wanted, uint64_t usable_bytes)
{
    struct space_budget *b = l->dir->budget;
    uint64_t own = atomic_load(&l->preallocated_bytes), sum = atomic_load(&b->preallocated_bytes);
    uint64_t bound = log_space_preallocation_max(usable_bytes);
    uint64_t share = bound / ((uint64_t)atomic_load(&b->preallocating_logs) + (own == 0));
    uint64_t granted;

    do {
        granted = MIN(wanted, MIN(share - MIN(share, own), bound - MIN(bound, sum)));
        granted -= granted % BLOCK_BYTES;
        if (granted == 0 || atomic_load(&b->reclaims) > 0)
            return 0;
    } while (!atomic_compare_exchange_weak(&b->preallocated_bytes, &sum, sum + granted));
    if (atomic_fetch_add(&l->preallocated_bytes, granted) == 0)
        atomic_fetch_add(&b->preallocating_logs, 1);
    return granted;
}

uint64_t log_space_step_bytes(const struct space_budget *b, uint64_t second_bytes,
                              uint64_t bytes_max)
{
    uint64_t logs = (uint64_t)atomic_load(&b->preallocating_logs);
    uint64_t seconds = MIN(logs / LOGS_PER_STEP_SECOND, (uint64_t)STEP_SECONDS_MAX);
    uint64_t share = log_space_preallocation_max(atomic_load(&b->usable_bytes)) / (logs + 1);

    return MAX(second_bytes, MIN(second_bytes * seconds, MIN(bytes_max, share / 2)));
}

void log_space_lower_preallocation(struct log *l, uint64_t bytes)
{
    uint64_t own = atomic_load(&l->preallocated_bytes);

    if (own <= bytes)
        return;
    atomic_store(&l->preallocated_bytes, bytes);
    atomic_fetch_sub(&l->dir->budget->preallocated_bytes, own - bytes);
    if (bytes == 0)
        atomic_fetch_sub(&l->dir->budget->preallocating_logs, 1);
}

/* Registers a claim of `bytes`, and returns how much was usable before it. The claim is registered
 * before the free space is read. So of two concurrent claims the later one counts the earlier one,
 * either as a claim or as allocated space (SP1). */
static uint64_t register_claim(struct log_dir *d, uint64_t bytes)
{
    uint64_t others = atomic_fetch_add(&d->budget->claimed_bytes, bytes);
    struct space_reading space;

    (void)read_space(d, &space);
    if (log_quota_needs_check(&d->quota, space.usable_bytes))
        check_quota(d, &space, false);
    if (atomic_load(&d->quota.is_used_up))
        return 0; /* SP7 */
    return space.usable_bytes - MIN(space.usable_bytes, others);
}

/* Whether the last reading leaves so much space that a claim of `bytes`, which may not be granted,
 * keeps no append of another log from its space. */
static bool has_plenty(const struct space_budget *b, uint64_t bytes)
{
    return atomic_load(&b->reclaims) == 0 &&
           atomic_load(&b->claimed_bytes) + bytes <=
               log_space_preallocation_max(atomic_load(&b->usable_bytes));
}

static enum err claim(struct log *l, uint64_t allocated_end, uint64_t needed_end,
                      uint64_t wanted_end, uint64_t margin_bytes, struct space_claim *out,
                      struct errmsg *why)
{
    struct log_dir *d = l->dir;
    /* The rest of a block costs no space, and saves small appends a claim each. */
    uint64_t end = block_ceiling(MAX(allocated_end, needed_end));
    uint64_t needed = end - block_ceiling(allocated_end);
    uint64_t wanted = MAX(block_ceiling(wanted_end), end) - end;
    /* If the preallocation is registered together with the needed bytes, one reading serves both.
     */
    uint64_t early = has_plenty(d->budget, wanted) ? wanted : 0;
    uint64_t usable = register_claim(d, needed + early);

    *out = (struct space_claim){.budget = d->budget, .end = end, .claimed_bytes = needed + early};
    usable -= MIN(usable, margin_bytes);
    if (needed > usable) {
        log_space_end_claim(out);
        errmsg_set(
            why,
            "%s: writing %llu more bytes would leave less free space than log.dir.reserve.bytes",
            log_folder(l).text, (unsigned long long)needed);
        return ERR_NO_SPACE;
    }

    uint64_t before = atomic_load(&l->preallocated_bytes);
    uint64_t extra = grant_preallocation(l, wanted, usable - needed);

    if (early > 0) {
        atomic_fetch_sub(&d->budget->claimed_bytes, early - extra);
    } else if (extra > 0 && register_claim(d, extra) < extra) {
        /* The needed bytes are registered already, so they have counted among the other claims. */
        atomic_fetch_sub(&d->budget->claimed_bytes, extra);
        log_space_lower_preallocation(l, before);
        extra = 0;
    }
    out->claimed_bytes = needed + extra;
    out->end = MIN(end + extra, MAX(wanted_end, needed_end));
    return ERR_NONE;
}

enum err log_space_claim(struct log *l, uint64_t allocated_end, uint64_t needed_end,
                         uint64_t wanted_end, struct space_claim *out, struct errmsg *why)
{
    return claim(l, allocated_end, needed_end, wanted_end, 0, out, why);
}

enum err log_space_claim_for_appends(struct log *l, uint64_t allocated_end, uint64_t needed_end,
                                     uint64_t wanted_end, struct space_claim *out,
                                     struct errmsg *why)
{
    enum err e =
        claim(l, allocated_end, needed_end, wanted_end, log_account_margin_bytes(l), out, why);

    if (e == ERR_NONE && out->claimed_bytes > 0)
        atomic_store(&l->is_held_back, false);
    return e;
}

enum err log_space_claim_for_cleaner(struct log *l, uint64_t allocated_end, uint64_t needed_end,
                                     struct space_claim *out, struct errmsg *why)
{
    uint64_t needed = block_ceiling(needed_end) - block_ceiling(allocated_end);
    struct space_budget *budget = l->dir->budget;
    /* As in register_claim(), the claim is registered before the free space is read. */
    uint64_t others = atomic_fetch_add(&budget->claimed_bytes, needed);

    *out = (struct space_claim){.budget = budget, .end = needed_end, .claimed_bytes = needed};
    if (atomic_load(&l->dir->quota.is_used_up))
        others += allocated_end; /* the free space does not show what the copy has taken */
    if (needed == 0 || others + needed <= log_space_cleaner_room_bytes(l))
        return ERR_NONE;
    log_space_end_claim(out);
    /* The cleaner tries again once it has twice the space. */
    atomic_store(&budget->cleaner_wants_bytes, 2 * needed_end);
    errmsg_set(why,
               "the cleaned copy of a segment does not fit on the disk, even with what the cleaner "
               "may borrow of log.dir.reserve.bytes; enlarge the volume, or free space on it");
    return ERR_NO_SPACE;
}

enum err log_space_claim_for_move(struct log_dir *d, uint64_t allocated_end, uint64_t needed_end,
                                  struct space_claim *out, struct errmsg *why)
{
    uint64_t needed = block_ceiling(needed_end) - block_ceiling(allocated_end);

    *out = (struct space_claim){.budget = d->budget, .end = needed_end, .claimed_bytes = needed};
    if (needed <= register_claim(d, needed))
        return ERR_NONE;
    log_space_end_claim(out);
    errmsg_set(why, "the target directory has too little free space");
    return ERR_NO_SPACE;
}

void log_space_end_claim(const struct space_claim *c)
{
    if (c->budget != NULL)
        atomic_fetch_sub(&c->budget->claimed_bytes, c->claimed_bytes);
}

/* ---- a full disk ---- */

static void under_structure(struct log *l, void (*fn)(struct log *l))
{
    mutex_lock(&l->structure);
    fn(l);
    mutex_unlock(&l->structure);
}

/* A log with preallocation has an open file, so it is among the active ones. */
static void release_in(struct log_dir *d, void (*release)(struct log *l))
{
    size_t count;
    struct log **active = log_dir_active_logs(d, &count);

    for (size_t i = 0; i < count; i++) {
        if (atomic_load(&active[i]->preallocated_bytes) > 0) {
            under_structure(active[i], release);
            log_kick(active[i]); /* the release may have failed, which must be reported */
        }
        log_unref(active[i]);
    }
    free(active);
}

void log_space_reclaim(struct log *l, void (*release)(struct log *l), void (*retry)(struct log *l))
{
    struct space_budget *b = l->dir->budget;

    atomic_fetch_add(&b->reclaims, 1);
    for (struct log_dir *d = b->first_dir; d != NULL && atomic_load(&b->preallocated_bytes) > 0;
         d = d->next_in_budget)
        release_in(d, release);
    under_structure(l, retry);
    atomic_fetch_sub(&b->reclaims, 1);
}

static void set_full(struct log_dir *d, const struct space_reading *space)
{
    if (!atomic_exchange(&d->below_reserve, true))
        log_warn(d->logger, "storage",
                 "log directory %s is full: %llu MiB are free and the reserve is %llu MiB; appends "
                 "are refused until you free space, and `fluxmq status` says how",
                 d->path, (unsigned long long)(space->free_bytes >> 20),
                 (unsigned long long)(space->reserve_bytes >> 20));
}

/* Whether a copy lacks space only because it must spare a margin or last copies. */
static bool is_held_back(const struct log *l, uint64_t bytes, const struct space_reading *space)
{
    uint64_t margin = log_account_margin_bytes(l);

    return log_account_is_copy(l) && (margin > 0 || log_account_has_last_copies(l->dir)) &&
           space->usable_bytes < bytes + margin + atomic_load(&l->dir->budget->claimed_bytes) +
                                     LOG_SPACE_RESUME_BYTES;
}

void log_space_refuse(struct log *l, uint64_t bytes)
{
    struct space_budget *b = l->dir->budget;
    uint64_t now_ns = env_now_ns(l->env);
    struct space_reading space;
    char name[288];

    atomic_store(&b->refused, true);
    (void)read_space(l->dir, &space);
    if (is_held_back(l, bytes, &space)) {
        log_name(l, name);
        if (!atomic_exchange(&l->is_held_back, true))
            log_warn(l->logger, "storage",
                     "%s: the copy of this replica waits, because the space that is left in log "
                     "directory %s is for clients' writes; see `fluxmq node disks`",
                     name, l->dir->path);
    } else if (space.usable_bytes < LOG_SPACE_RESUME_BYTES) {
        set_full(l->dir, &space);
    } else if (space.usable_bytes >=
               bytes + atomic_load(&b->claimed_bytes) + LOG_SPACE_RESUME_BYTES) {
        log_quota_exceeded(l->dir, bytes); /* SP1 cannot have refused it */
    } else if (now_ns >= atomic_load(&b->warn_after_ns)) {
        atomic_store(&b->warn_after_ns, after_ms(now_ns, WARN_INTERVAL_MS));
        log_name(l, name);
        log_warn(l->logger, "storage",
                 "%s: an append of %llu bytes was refused, because log directory %s has no space "
                 "for it; free some space or check the disk quota (logged once a minute)",
                 name, (unsigned long long)bytes, l->dir->path);
    }
}

bool log_space_is_dwindling(struct log_dir *d)
{
    uint64_t usable_bytes;
    bool dwindles =
        log_space_is_low(d, &usable_bytes) && usable_bytes < d->usable_mark_bytes / 4 * 3;

    if (dwindles || usable_bytes > d->usable_mark_bytes)
        d->usable_mark_bytes = usable_bytes;
    return dwindles;
}

static void tick_quota(struct log_dir *d, struct space_reading *space, bool client_waits)
{
    if (atomic_exchange(&d->quota.write_failed, false) &&
        space->usable_bytes >= LOG_SPACE_RESUME_BYTES)
        log_quota_exceeded(d, 0);
    check_quota(d, space, false);
    /* Uploaded segments and salvage entries give way (SP9, SV3), once all preallocation is
     * released. Freed space may count late, so a tick deletes little. */
    if (!atomic_load(&d->quota.is_used_up) || atomic_load(&d->budget->preallocated_bytes) > 0)
        return;
    mutex_lock(&d->shared->giving_way);
    for (uint64_t left = STEP_BYTES_MAX; left > 0 && atomic_load(&d->quota.is_used_up);) {
        uint64_t freed = d->calls->give_way(d, client_waits);

        if (freed == 0)
            break;
        left -= MIN(left, freed);
        check_quota(d, space, true);
    }
    mutex_unlock(&d->shared->giving_way);
}

bool log_space_tick(struct log_dir *d, bool client_waits)
{
    struct space_reading space;
    bool known = read_space(d, &space);

    tick_quota(d, &space, client_waits);

    uint64_t preallocated = atomic_load(&d->budget->preallocated_bytes);

    /* SP5. An eighth is left for the indexes, and for the small files that use the reserve. */
    atomic_store(&d->budget->compacted_segment_bytes,
                 MAX(space.loan_bytes / 8 * 7, space.total_bytes / COMPACTED_SEGMENT_PART_MIN));
    atomic_store(&d->budget->tiered_segment_bytes, space.total_bytes / TIERED_SEGMENTS_PART /
                                                       MAX(count_logs(d->budget), UINT64_C(1)));

    /* The directory may have been full before the start, so it must first pass the limit at which
     * writing resumes. */
    uint64_t least = atomic_load(&d->space_epoch) == 1 ? LOG_SPACE_RESUME_BYTES : 1;

    /* A client's append releases the preallocation and deletes salvage entries before it is refused
     * (SP3, SV3). If that would restore the reserve, the directory is not full. */
    uint64_t for_clients = space.free_bytes + log_account_entry_bytes(d);

    if (known && for_clients + preallocated < space.reserve_bytes + least)
        set_full(d, &space);
    else if ((!known || for_clients >= space.reserve_bytes + LOG_SPACE_RESUME_BYTES) &&
             !atomic_load(&d->quota.is_used_up) && atomic_exchange(&d->below_reserve, false))
        log_info(d->logger, "storage", "log directory %s has free space again and accepts appends",
                 d->path);

    bool full = atomic_load(&d->below_reserve);

    if (atomic_exchange(&d->budget->refused, false) || full || space.usable_bytes == 0)
        atomic_store(&d->shared->needs_space, true);
    if (full)
        return true;
    /* Logs whose append was refused may try again. Epoch 0 means "not refused" and is skipped. */
    if (atomic_fetch_add(&d->space_epoch, 1) == UINT32_MAX)
        atomic_store(&d->space_epoch, 1);
    /* The bound falls as the disk fills. Twice the bound keeps busy logs from releasing and
     * preallocating every second. */
    return preallocated > 2 * log_space_preallocation_max(space.usable_bytes);
}
