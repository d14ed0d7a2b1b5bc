#include "storage/log/log_cleaning.h"

#include <stdlib.h>
#include <string.h>

#include <stdio.h>

#include "storage/format/gaps_state.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"

int64_t log_cleaned_offset(const struct log *l)
{
    return atomic_load(&l->cleaning.cleaned_offset);
}

int64_t log_touched_offset(const struct log *l)
{
    return atomic_load(&l->cleaning.touched_offset);
}

void log_take_touched_offset(struct log *l, int64_t leader_touched_offset)
{
    if (leader_touched_offset <= MAX(log_end_offset(l), log_touched_offset(l)))
        return;
    mutex_lock(&l->lock);
    l->cleaning.touched_wanted = MAX(l->cleaning.touched_wanted, leader_touched_offset);
    log_unlock(l);
}

void log_mark_began_under(struct log *l, int64_t removal_offset)
{
    mutex_lock(&l->lock);
    l->cleaning.began_under_wanted = removal_offset;
    log_unlock(l);
}

int64_t log_began_under_offset(struct log *l)
{
    mutex_lock(&l->lock);
    int64_t offset = l->cleaning.began_under_wanted;

    log_unlock(l);
    return offset;
}

void log_set_removal_offset(struct log *l, int64_t removal_offset)
{
    mutex_lock(&l->lock);
    l->cleaning.removal_offset = removal_offset;
    log_unlock(l);
}

void log_set_cleaning_target(struct log *l, int64_t cleaned_offset)
{
    atomic_store(&l->cleaning.target_offset, cleaned_offset);
}

void log_cleaning_view(struct log *l, struct log_cleaning_view *out)
{
    static const struct cleaning_notes none = {.obstacle = CLEANING_OBSTACLE_NONE};
    const struct log_cleaning *c = &l->cleaning;

    mutex_lock(&l->lock);

    const struct cleaning_notes *notes = c->notes != NULL ? c->notes : &none;

    *out = (struct log_cleaning_view){
        .cleaned_offset = c->stored->cleaned_offset,
        .touched_offset = c->stored->touched_offset,
        .removal_offset = c->removal_offset,
        .held_offset = c->stored->held_offset == INT64_MAX ? -1 : c->stored->held_offset,
        .rounds = notes->rounds,
        .uncleanable_offset = notes->uncleanable_reason != NULL ? notes->uncleanable_offset : -1,
        .obstacle = atomic_load(&l->dir->below_reserve) ? notes->obstacle : CLEANING_OBSTACLE_NONE,
    };
    if (notes->uncleanable_reason != NULL)
        errmsg_set(&out->uncleanable_reason, "%s", notes->uncleanable_reason);
    log_unlock(l);
}

/* ---- inside storage/ ---- */

static const struct cleaned_state never_cleaned = {
    .expiry_ms = INT64_MAX, .held_offset = INT64_MAX, .held_expiry_ms = INT64_MAX};

static void release_stored(struct log_cleaning *c)
{
    if (c->stored != &never_cleaned)
        free((void *)(uintptr_t)c->stored);
    c->stored = &never_cleaned;
}

void log_cleaning_init(struct log_cleaning *c)
{
    *c = (struct log_cleaning){.stored = &never_cleaned};
}

void log_cleaning_deinit(struct log_cleaning *c)
{
    release_stored(c);
    if (c->notes != NULL)
        free(c->notes->uncleanable_reason);
    free(c->notes);
}

struct cleaning_notes *log_cleaning_notes(struct log *l)
{
    if (l->cleaning.notes == NULL)
        l->cleaning.notes = xcalloc(1, sizeof *l->cleaning.notes);
    return l->cleaning.notes;
}

static void set_stored(struct log *l, const struct cleaned_state *s) REQUIRES(l->lock)
{
    release_stored(&l->cleaning);
    if (memcmp(s, &never_cleaned, sizeof *s) != 0)
        l->cleaning.stored = memcpy(xmalloc(sizeof *s), s, sizeof *s);
    atomic_store(&l->cleaning.touched_offset, s->touched_offset);
    atomic_store(&l->cleaning.cleaned_offset, s->cleaned_offset);
}

struct cleaned_state log_cleaned_state(struct log *l)
{
    mutex_lock(&l->lock);
    struct cleaned_state s = *l->cleaning.stored;

    log_unlock(l);
    return s;
}

enum err log_load_cleaned(struct log *l, struct errmsg *why)
{
    struct cleaned_state s;
    enum err e = cleaned_state_read(l->env, log_folder(l).text, &s, why);

    mutex_lock(&l->lock);
    set_stored(l, &s);
    l->cleaning.began_under_wanted = s.began_under_offset;
    log_unlock(l);
    return e;
}

enum err log_store_cleaned(struct log *l, const struct cleaned_state *s, struct errmsg *why)
{
    mutex_lock(&l->storing_cleaned);

    bool paused = log_pause_upkeep(l);
    int slot = log_dir_io_begin(l->dir);
    enum err e = cleaned_state_write(l->env, log_folder(l).text, s, why);

    log_dir_io_end(l->dir, slot);
    mutex_lock(&l->lock);
    if (e == ERR_NONE)
        set_stored(l, s);
    log_unlock(l);
    mutex_unlock(&l->storing_cleaned);
    log_resume_upkeep(l, paused);
    return e;
}

enum err log_store_wanted_cleaned(struct log *l, struct errmsg *why)
{
    mutex_lock(&l->lock);
    bool wanted = log_cleaned_is_wanted(l);

    log_unlock(l);
    if (!wanted)
        return ERR_NONE;
    /* A write of the cleaner ends first. Its next one cannot begin without `structure`. */
    mutex_lock(&l->storing_cleaned);
    mutex_lock(&l->lock);
    struct cleaned_state s = *l->cleaning.stored;

    s.touched_offset = MAX(s.touched_offset, l->cleaning.touched_wanted);
    s.began_under_offset = l->cleaning.began_under_wanted;
    log_unlock(l);
    mutex_unlock(&l->storing_cleaned);
    return log_store_cleaned(l, &s, why);
}

enum err log_lower_cleaned(struct log *l, int64_t offset, struct errmsg *why)
{
    struct cleaned_state s = log_cleaned_state(l);
    /* Recovery stores the gap limit itself. */
    enum err e = l->phase == LOG_PHASE_RECOVERING
                     ? ERR_NONE
                     : gaps_state_lower(l->env, log_folder(l).text, offset, why);

    if (e != ERR_NONE || s.cleaned_offset <= offset)
        return e;
    s.cleaned_offset = offset;
    return log_store_cleaned(l, &s, why);
}

enum err log_reset_cleaned(struct log *l, struct errmsg *why)
{
    mutex_lock(&l->lock);
    bool is_set =
        l->cleaning.stored->touched_offset > 0 || l->cleaning.stored->began_under_offset > 0;

    l->cleaning.touched_wanted = l->cleaning.began_under_wanted = 0;
    log_unlock(l);
    return is_set ? log_store_cleaned(l, &CLEANED_STATE_NONE, why) : ERR_NONE;
}
