/* tests/sim/world/machine.h -- a machine with its disk, and the node that runs on it.
 *
 * The disk outlives the node's process: it has for each file the bytes that the process sees
 * (page cache) and the bytes that are durable. A crash of the process keeps the page cache; a
 * power failure keeps the durable image and of the rest a seeded part: each 4 KiB page of unsynced
 * data present, absent or torn at 512 B; each unsynced name operation (create, rename, unlink) in
 * force or not, in order within a directory.
 */
#ifndef FLUXMQ_TESTS_SIM_MACHINE_H
#define FLUXMQ_TESTS_SIM_MACHINE_H

#include "broker/node.h"
#include "protocol/base/err.h"
#include "tests/sim/world/sim.h"

struct ballots;
struct disk;
struct image;
struct journal_watch;
struct machine;

struct machine_options {
    int number;           /* its node id, and "mN" in the network */
    int base;             /* in a second cluster: node N runs on machine `base` + N */
    int voters;           /* nodes 1 to N form the quorum; 0 or 1: this one alone */
    bool has_observers;   /* other nodes join, even if there is only one voter */
    bool founder;         /* node 1 forms it alone instead, and the others join it as voters */
    int workers;          /* of its node */
    bool two_directories; /* log.dirs has two; the first holds the metadata, too */
    int64_t disk_bytes;
    uint64_t sync_ns_max;         /* of the disk */
    bool real_write_back;         /* its logs are written back in units of 2 MiB instead of 1 KiB */
    size_t piece_bytes;           /* of the snapshots that it sends to observers; 0: the default */
    int64_t turn_work;            /* replaces TURN_WORK_MAX; 0: the default */
    const char *const *overrides; /* "key=value" for the node's configuration, besides its own */
    int override_count;
    struct ballots *ballots;                  /* of the cluster (raft_disk_sim.h); may be NULL */
    bool outdated;                            /* it runs older software until machine_upgrade() */
    const struct supported_feature *features; /* what it offers until then; NULL: all */
    /* Makes the object store of each process. NULL: the node has none. */
    struct object_store *(*store_new)(void *ctx, struct env *env);
    void *store_ctx;
};

struct machine *machine_new(struct sim *s, const struct machine_options *o);
/* A machine of that number with an empty disk, whose file is that of `m` with other addresses: it
 * has each other voter N on machine `voters_first` + N. */
struct machine *machine_clone(const struct machine *m, int number, int voters_first);
struct disk *machine_disk(const struct machine *m);
int machine_number(const struct machine *m);
int machine_port(const struct machine *m); /* of the client listener */

/* Starts the node (boot, or restart); it becomes ready by itself, or fails. */
void machine_start(struct machine *m);
/* NULL while it is not running. Its images, replicas and logs may be looked at between events by
 * the oracles, never changed. */
struct node *machine_node(const struct machine *m);
bool machine_is_ready(const struct machine *m);
/* Whether none of its threads holds a lock. Only then may an oracle call what takes one (it would
 * find it held by a thread that was switched). False while it is not running. */
bool machine_is_quiet(const struct machine *m);
/* Whether it is ready, and a checker may ask for its image and its view of the quorum. Unlike
 * machine_is_quiet(), this is also true while the cleaner or a sync waits for the disk. */
bool machine_shows_metadata(const struct machine *m);
/* Returns a reference to its image, or NULL unless machine_shows_metadata(). */
struct image *machine_image(const struct machine *m);
struct process *machine_process(const struct machine *m);

enum crash_kind {
    CRASH_PROCESS, /* kill -9: the page cache stays */
    CRASH_POWER,   /* the page cache is gone; every other time the boot id stays */
};
void machine_crash(struct machine *m, enum crash_kind kind);
/* SIGTERM: a clean stop; machine_node() is NULL when it has ended. */
void machine_stop(struct machine *m);
/* machine_stop() wakes this fiber, which may be NULL. */
void machine_wake_at_stop(struct machine *m, struct fiber *f);
/* A fiber of the node's process may call into the node, as the HTTP thread does, from when it is
 * ready until it has stopped. The node is not freed during the visit. */
bool machine_takes_visits(const struct machine *m);
void machine_visit(struct machine *m, void (*fn)(struct node *n, void *arg), void *arg);
/* From its next start on it runs this software. */
void machine_upgrade(struct machine *m);
bool machine_is_outdated(const struct machine *m); /* as it runs now */
/* The node ended by itself (fatal error of the quorum's directory): exit code, -1 while it runs or
 * after a crash. */
int machine_exit_code(const struct machine *m);
/* A node that is told to stop before it is ready ends with 0 too, but syncs nothing (main.c). */
bool machine_stopped_cleanly(const struct machine *m);
uint64_t machine_exit_ns(const struct machine *m); /* when, in virtual time */
/* What the node logged when it ended so. */
const char *machine_exit_reason(const struct machine *m);

/* Whether it has ended where a real process would execute itself again. */
bool machine_wants_restart(const struct machine *m);
/* From its next start on: --adopt-log-dirs. */
void machine_set_adoption(struct machine *m, bool on);

/* Runs `fn` in a process of its own on the machine, as an operator runs a command, and waits for
 * it. If it takes longer than `limit_ns`, it is killed and the result is false. While the node
 * runs, the limit must be 0, which means none. */
bool machine_run_command(struct machine *m, void (*fn)(struct env *env, void *arg), void *arg,
                         uint64_t limit_ns);

/* All machines compute CRC-32C by this path (protocol/records/crc32c.h), -1: by the fastest. False:
 * the CPU does not have it. A trace must not depend on it [H46]. */
bool machine_force_crc32c(int path);

/* Each entry of the metadata's log makes a snapshot and nothing is kept behind it, until that is
 * taken back or the node ends: who was away needs the snapshot of another. */
void machine_keep_log_short(struct machine *m, bool on);

/* ---- clocks ---- */

void machine_set_wall_skew_ms(struct machine *m, int64_t skew);
/* env_sim_starve() of the process that runs now, if one does. */
void machine_starve(struct machine *m, bool on);

/* ---- faults of the disk; each until it is taken back ---- */

enum disk_fault {
    DISK_FAULT_NONE,
    DISK_FAULT_FULL,      /* ENOSPC for everything that needs room; deleting helps */
    DISK_FAULT_WRITE_EIO, /* the next writes to files matching `pattern` fail */
    DISK_FAULT_READ_EIO,
    DISK_FAULT_SYNC_EIO,    /* fails, and the unsynced data are gone, as Linux does it */
    DISK_FAULT_SLOW,        /* each wait takes `ns` more */
    DISK_FAULT_STALL,       /* waits do not end until it is taken back */
    DISK_FAULT_NAME_EIO,    /* now and then: to open, make, list, rename or remove something */
    DISK_FAULT_DESCRIPTORS, /* no file can be opened that is FILE_HELD */
};
struct disk_fault_options {
    enum disk_fault kind;
    const char *pattern; /* a part of the path: ".log", "fluxmq-raft", "t-3/"; NULL: all */
    int count;           /* how many calls are hit; 0: all until it is taken back */
    uint64_t ns;
};
void machine_set_disk_fault(struct machine *m, const struct disk_fault_options *o);
/* How often its quorum has logged that it refuses metadata changes for lack of space. */
int machine_quorum_shortages(const struct machine *m);
/* How many lines of its log have reported a damaged tail (S18). */
int machine_damaged_tails(const struct machine *m);
/* The same for a journal that could not be replayed whole (JN5). */
int machine_damaged_journals(const struct machine *m);
/* Describes a log that a start has recovered below its durable end (JN1), or returns NULL. */
const char *machine_durable_loss(const struct machine *m);
const struct journal_watch *machine_journal_watch(const struct machine *m);
/* Flips a bit in the durable image of a random file that matches, while the node is down. Writes
 * what it hit. */
bool machine_flip_bit(struct machine *m, const char *pattern, char what[256]);
/* The path of its second log directory, or NULL. */
const char *machine_second_directory(const struct machine *m);
#define MACHINE_DEMOTION_MS 2000 /* log.dir.demotion.ms; a run is too short for the default */
/* An empty machine with the same number takes its place. */
void machine_wipe(struct machine *m);
/* From its next start on: raft.founding.wait.ms. */
void machine_set_founding_wait(struct machine *m, int ms);
/* The second log directory is lost; log.dirs has an empty one in its place. While it is down. */
void machine_replace_directory(struct machine *m);

#endif
