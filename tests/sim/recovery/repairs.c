#include "tests/sim/recovery/repairs.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "broker/cluster/voter_recovery.h"
#include "broker/cluster/voter_repair.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/volume.h"

struct command {
    struct rescue *r;
    int node;
    struct machine *copy;              /* NULL: the command runs on the node's own machine */
    const struct saved_backup *backup; /* NULL: --sole-voter */
    bool also_identity;
    bool ok;
    uint32_t wait_ms; /* how long the real command waits before it ends */
    struct errmsg why;
};

static void run(struct command *c, void (*fn)(struct env *env, void *arg))
{
    (void)machine_run_command(c->copy != NULL ? c->copy : rescue_machine(c->r, c->node), fn, c, 0);
    if (!c->ok)
        sim_violation(c->r->w.sim, "rescue", "a command fails on node %d: %s", c->node,
                      c->why.text);
}

static void run_with_interruption(struct command *c, void (*fn)(struct env *env, void *arg))
{
    struct rescue *r = c->r;

    fiber_sleep(r->w.sim, SIM_S(1));
    if (rescue_has(r, RESCUE_INTERRUPTIONS) &&
        !machine_run_command(rescue_machine(r, c->node), fn, c,
                             SIM_US(1 + rescue_below(r, 30000)))) {
        rescue_count(r, "command interrupted");
        if (rescue_chance(r, 0.5))
            last_copy_cut_power(r, 1u << c->node);
    }
    if (!c->ok)
        run(c, fn);
    fiber_sleep(r->w.sim, SIM_MS(c->wait_ms));
    if (rescue_has(r, RESCUE_INTERRUPTIONS) && rescue_chance(r, 0.3))
        last_copy_cut_power(r, 1u << c->node);
}

/* ---- a new quorum ---- */

static void recover(struct env *env, void *arg)
{
    struct command *c = arg;
    struct voter_recovery x = {.env = env, .directory = DATA_DIRECTORY, .node_id = c->node};
    struct backup backup = {.image = NULL};

    if (c->backup != NULL) {
        if (backup_decode(c->backup->bytes, c->backup->size, &backup, &c->why) != ERR_NONE)
            return;
        x.backup = &backup;
    }
    c->ok = voter_recovery_plan(&x, &c->why) && voter_recovery_prepare(&x, &c->why) &&
            voter_recovery_apply(&x, &c->why);
    c->wait_ms = x.result.wait_ms;
    voter_recovery_deinit(&x);
    if (backup.image != NULL)
        image_unref(backup.image);
}

void repairs_restore(struct rescue *r, int node, int backup)
{
    struct saved_backup *b = &r->backups[backup];

    sim_trace(r->w.sim, "rescue: node %d gets backup %d", node, backup);
    rescue_count(r, "restore");
    if (backup < r->backup_count - 1)
        rescue_count(r, "restore of an older backup");
    if (b->was_restored)
        rescue_count(r, "second restore of a backup");
    b->was_restored = true;
    run_with_interruption(&(struct command){.r = r, .node = node, .backup = b}, recover);
}

void repairs_make_sole_voter(struct rescue *r, int node)
{
    sim_trace(r->w.sim, "rescue: node %d becomes the only voter", node);
    rescue_count(r, "sole voter");
    run_with_interruption(&(struct command){.r = r, .node = node}, recover);
}

/* ---- a damaged metadata log ---- */

/* An open segment is preallocated with zeros. */
static uint64_t used_size(const struct inode *file)
{
    static const uint8_t zeros[256];
    uint8_t block[sizeof zeros];
    uint64_t size = 0;

    for (; size + sizeof block <= file->size; size += sizeof block) {
        inode_read(file, size, block, sizeof block);
        if (memcmp(block, zeros, sizeof block) == 0)
            break;
    }
    return size;
}

static void flip(struct inode *file, uint64_t position)
{
    uint8_t byte;

    inode_read(file, position, &byte, 1);
    byte ^= 0x10;
    inode_write(file, position, &byte, 1);
    inode_commit(file);
}

static void damage(struct env *env, void *arg)
{
    struct command *c = arg;
    struct volume *v = disk_volume(machine_disk(rescue_machine(c->r, c->node)));
    const struct inode *directory = volume_find(v, RAFT_DIRECTORY);
    struct raft_files_options o = {.env = env, .dir = RAFT_DIRECTORY};
    struct raft_files_report report;

    for (int i = 0; i < 50 && !c->ok; i++) {
        const struct entry *e = &directory->now[rescue_below(c->r, (int)directory->now_count)];
        bool is_segment = isdigit((unsigned char)e->name[0]) || strncmp(e->name, "open-", 5) == 0;
        int size = is_segment ? (int)used_size(e->inode) : 0;

        if (size == 0)
            continue;

        int position = rescue_below(c->r, size);

        sim_trace(c->r->w.sim, "rescue: byte %d of %s is damaged", position, e->name);
        flip(e->inode, (uint64_t)position);
        c->ok = raft_files_check(&o, &report, &c->why) == ERR_NONE && report.corrupt_count > 0;
        if (!c->ok)
            flip(e->inode, (uint64_t)position);
    }
}

static void trace_line(void *ctx, const char *line)
{
    sim_trace(ctx, "rescue: repair: %s", line);
}

static void repair(struct env *env, void *arg)
{
    struct command *c = arg;
    struct meta_properties meta;
    struct voter_repair x = {.env = env,
                             .directory = DATA_DIRECTORY,
                             .meta = &meta,
                             .acts = true,
                             .print = trace_line,
                             .ctx = c->r->w.sim};
    uint8_t *bytes;
    size_t size;

    if (file_slurp(env, DATA_DIRECTORY "/meta.properties", VOLUME_PAGE, &bytes, &size, &c->why) !=
        ERR_NONE)
        return;
    c->ok = meta_properties_parse(bytes, size, &meta, &c->why) == ERR_NONE &&
            voter_repair_run(&x, &c->why) == ERR_NONE;
    c->wait_ms = x.wait_ms;
    free(bytes);
}

bool repairs_damage_and_repair(struct rescue *r, int node)
{
    struct command c = {.r = r, .node = node};

    (void)machine_run_command(rescue_machine(r, node), damage, &c, 0);
    if (!c.ok)
        return false;
    rescue_count(r, "metadata log repaired");
    run_with_interruption(&(struct command){.r = r, .node = node}, repair);
    return true;
}

static void remove_log(struct env *env, void *arg)
{
    struct command *c = arg;

    c->ok = disk_remove_tree(env, RAFT_DIRECTORY, &c->why) == ERR_NONE &&
            (!c->also_identity ||
             disk_unlink(env, DATA_DIRECTORY "/meta.properties", &c->why) == ERR_NONE) &&
            dir_sync(env, DATA_DIRECTORY, &c->why) == ERR_NONE;
}

void repairs_restore_copy(struct rescue *r, struct machine *copy, int node, int backup)
{
    struct command c = {.r = r, .node = node, .copy = copy, .also_identity = true};

    run(&c, remove_log);
    c.backup = &r->backups[backup];
    run(&c, recover);
    fiber_sleep(r->w.sim, SIM_MS(c.wait_ms));
}

void repairs_remove_metadata_log(struct rescue *r, int node, bool also_identity)
{
    sim_trace(r->w.sim, "rescue: node %d loses fluxmq-raft%s", node,
              also_identity ? " and meta.properties" : "");
    run(&(struct command){.r = r, .node = node, .also_identity = also_identity}, remove_log);
}
