#include "broker/replicas/dir_relief.h"

bool dir_relief_is_due(const struct placement_space *s)
{
    return space_before_relief(&s->account, SPACE_GROWTH_UNKNOWN) < 0;
}

/* DM6: what the target may take of the source's replicas. */
static int64_t room_bytes(const struct space_account *target, const struct space_account *source)
{
    int64_t left_percent =
        (space_for_copies(source) * 100 + source->capacity_bytes - 1) / source->capacity_bytes;
    int64_t before_gap =
        space_for_copies(target) - space_percent(target, left_percent + SPACE_LOW_PERCENT);
    int64_t before_relief = space_before_relief(target, SPACE_GROWTH_UNKNOWN);

    return MAX(space_before_ample(target), MIN(before_gap, before_relief));
}

static void add_bytes(struct relief_dir *dirs, int dir_count, int file_system, int64_t bytes)
{
    for (int k = 0; k < dir_count; k++) {
        if (dirs[k].space.file_system == file_system) {
            struct space_account *a = &dirs[k].space.account;
            int64_t of_free = MIN(bytes, a->free_bytes);

            a->free_bytes -= of_free;
            a->disposable_bytes -= bytes - of_free;
            /* A source has its space only when its moves are over. */
            dirs[k].is_target = dirs[k].is_target && bytes > 0;
        }
    }
}

/* By what factor two positive sizes differ. */
static double misfit(int64_t a, int64_t b)
{
    return a > b ? (double)a / (double)b : (double)b / (double)a;
}

/* Moves the replica that comes closest to the excess, of those that fit into the emptiest target.
 */
static bool plan_one(struct relief_dir *dirs, int dir_count, const struct placement_space *source,
                     struct relief_replica *replicas, size_t count)
{
    int64_t excess = -space_before_ample(&source->account), room = 0;
    struct relief_replica *best = NULL;
    int target = -1;

    for (int k = 0; k < dir_count; k++) {
        int64_t bytes = room_bytes(&dirs[k].space.account, &source->account);

        if (dirs[k].is_target && bytes > room) {
            room = bytes;
            target = k;
        }
    }
    for (size_t i = 0; i < count; i++) {
        struct relief_replica *r = &replicas[i];

        if (r->target < 0 && dirs[r->dir].space.file_system == source->file_system &&
            r->size_bytes > 0 && r->size_bytes <= room &&
            (best == NULL || misfit(r->size_bytes, excess) < misfit(best->size_bytes, excess)))
            best = r;
    }
    if (best == NULL || target < 0)
        return false;
    best->target = target;
    add_bytes(dirs, dir_count, source->file_system, -best->size_bytes);
    add_bytes(dirs, dir_count, dirs[target].space.file_system, best->size_bytes);
    return true;
}

void dir_relief_plan(struct relief_dir *dirs, int dir_count, struct relief_replica *replicas,
                     size_t count)
{
    int moves = 0;

    for (size_t i = 0; i < count; i++)
        replicas[i].target = -1;
    for (int k = 0; k < dir_count; k++) {
        if (!dir_relief_is_due(&dirs[k].space))
            continue;
        while (moves < RELIEF_MOVES_MAX && space_before_ample(&dirs[k].space.account) < 0 &&
               plan_one(dirs, dir_count, &dirs[k].space, replicas, count))
            moves++;
    }
}
