#include "broker/replicas/dir_relief.h"

bool dir_relief_is_due(const struct placement_space *s)
{
    return s->capacity_bytes > 0 && s->used_bytes * 100 >= s->capacity_bytes * RELIEF_FROM_PERCENT;
}

/* Negative if the file system is above that percentage. */
static int64_t room_bytes(const struct placement_space *s, int64_t percent)
{
    return s->capacity_bytes * percent / 100 - s->used_bytes;
}

static void add_bytes(struct relief_dir *dirs, int dir_count, int file_system, int64_t bytes)
{
    for (int k = 0; k < dir_count; k++) {
        if (dirs[k].space.file_system == file_system) {
            dirs[k].space.used_bytes += bytes;
            dirs[k].space.spare_bytes -= bytes;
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
    int64_t excess = -room_bytes(source, RELIEF_TO_PERCENT), room = 0;
    int64_t ceiling = MAX(source->used_bytes * 100 / source->capacity_bytes - RELIEF_GAP_PERCENT,
                          (int64_t)RELIEF_TO_PERCENT);
    struct relief_replica *best = NULL;
    int target = -1;

    for (int k = 0; k < dir_count; k++) {
        int64_t bytes = MIN(room_bytes(&dirs[k].space, ceiling), dirs[k].space.spare_bytes);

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
        while (moves < RELIEF_MOVES_MAX && room_bytes(&dirs[k].space, RELIEF_TO_PERCENT) < 0 &&
               plan_one(dirs, dir_count, &dirs[k].space, replicas, count))
            moves++;
    }
}
