#include "tests/sim/world/small_disk.h"

#include <string.h>

#include "broker/node.h"
#include "storage/dir/log_manager.h"

/* The figures of docs/operate/disks.md. */
#define DISK_BYTES          (UINT64_C(128) << 20)
#define RESERVE_BYTES       (UINT64_C(24) << 20)
#define BALLAST_BYTES       (UINT64_C(16) << 20)
#define RESERVE_BYTES_A_LOG (UINT64_C(16) << 10)
#define RELEASED_WITHIN_NS  SIM_MS(2500)
/* Space that was allocated for an append which then did not come. */
#define UNUSED_BYTES_MAX (UINT64_C(64) << 10)

bool small_disk_is_segment(const char *path)
{
    return strstr(path, ".log") != NULL && strstr(path, ".cut") == NULL;
}

bool small_disk_may_begin(const struct node *n)
{
    return atomic_load(&n->logs->dirs[0].budget->claimed_bytes) == 0;
}

static uint64_t segment_bytes(const struct volume *v)
{
    uint64_t bytes = 0;

    list_for_each (n, &v->inodes) {
        const struct inode *i = list_entry(n, struct inode, node);

        bytes += i->is_segment ? i->allocated : 0;
    }
    return bytes;
}

/* Nearly all directories are partitions. */
static uint64_t count_directories(const struct volume *v)
{
    uint64_t count = 0;

    list_for_each (n, &v->inodes) {
        const struct inode *i = list_entry(n, struct inode, node);

        count += i->is_dir && i->live > 0;
    }
    return count;
}

bool small_disk_begin(struct small_disk *s, struct volume *v, uint64_t usable_bytes)
{
    uint64_t free_bytes = RESERVE_BYTES + count_directories(v) * RESERVE_BYTES_A_LOG + usable_bytes;

    if (volume_find(v, "/data/fluxmq-raft.ballast") == NULL || v->used + free_bytes > DISK_BYTES)
        return false;
    *s = (struct small_disk){.volume = v,
                             .usual_bytes = v->total,
                             .other_bytes_min = v->used - segment_bytes(v),
                             .within_bound_ns = sim_now(v->sim)};
    v->total = DISK_BYTES;
    v->hog = DISK_BYTES - v->used - free_bytes;
    return true;
}

void small_disk_end(struct small_disk *s)
{
    if (s->volume == NULL)
        return;
    s->volume->total = s->usual_bytes;
    s->volume->hog = 0;
    s->volume = NULL;
}

void small_disk_observe(struct small_disk *s)
{
    if (s->volume == NULL)
        return;

    uint64_t other_bytes = s->volume->used - segment_bytes(s->volume);

    s->other_bytes_min = MIN(s->other_bytes_min, other_bytes);
}

/* What records may still take, at most. Other files may use the reserve, also between the node's
 * look at the free space and its allocation, so they count with the least that they took. */
static int64_t usable_bytes(struct small_disk *s)
{
    const struct volume *v = s->volume;

    small_disk_observe(s);
    return (int64_t)(v->total - v->hog - RESERVE_BYTES) -
           (int64_t)(s->other_bytes_min + segment_bytes(v));
}

void small_disk_check_reserve(struct small_disk *s, const char *path, uint64_t bytes)
{
    if (s->volume == NULL)
        return;
    /* An append that was granted its space may allocate it after the cleaner has borrowed. */
    if (strstr(path, ".log.cleaned") != NULL)
        s->lent_bytes = MIN(s->lent_bytes + bytes, BALLAST_BYTES);
    sim_checked(s->volume->sim, "SP1");
    if (usable_bytes(s) + (int64_t)s->lent_bytes < 0)
        sim_violation(s->volume->sim, "SP1", "%s grew, and segments take %lld bytes of the reserve",
                      path, (long long)-usable_bytes(s));
}

void small_disk_check_node(struct small_disk *s, const struct node *n, uint64_t preallocated_bytes,
                           bool undisturbed)
{
    struct sim *sim = s->volume->sim;
    int64_t usable = usable_bytes(s);
    uint64_t bound = (uint64_t)MAX(usable, 0) / 4 + UNUSED_BYTES_MAX;

    if (n != NULL && atomic_load(&n->logs->dirs[0].below_reserve))
        sim_count(sim, "small disk filled by records");
    if (n != NULL && undisturbed)
        sim_checked(sim, "SP2");
    if (n == NULL || !undisturbed || preallocated_bytes <= bound)
        s->within_bound_ns = sim_now(sim);
    if (sim_now(sim) - s->within_bound_ns > RELEASED_WITHIN_NS)
        sim_violation(sim, "SP2", "%llu bytes stay preallocated, and the bound is %llu",
                      (unsigned long long)preallocated_bytes, (unsigned long long)bound);
}
