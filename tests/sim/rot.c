#include "tests/sim/rot.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/replicas/scrubber.h"
#include "tests/sim/checkers/availability.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/recovery/disk_scan.h"
#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/volume.h"

#define TOPIC        "rot"
#define BATCHES      9
#define LENGTH_END   12 /* a batch's length counts from here */
#define EPOCH_END    16
#define AT_DELTA     23 /* of the last offset */
#define HEADER_BYTES 61
#define WITHIN_NS    SIM_S(120)

/* One byte of a replica. */
struct spot {
    int node;
    struct inode *file;
    uint64_t position;
    uint8_t original;
    int64_t next_offset; /* after its batch */
};

struct rot {
    struct client *client;
    struct run *run;
    int topic, count;
    uint64_t hash;         /* of the log before the damage */
    struct disk_scan owed; /* the records after the damage in a sole replica's tail */
    struct spot spots[NODES_MAX];
};

static void write_batch(const struct rot *x)
{
    int code = client_write_one(x->client, x->topic, 0, sim_now(x->run->sim) + WITHIN_NS);

    if (code != ERR_NONE)
        sim_violation(x->run->sim, "repair", TOPIC "-0 accepts no batch: %s",
                      err_name((enum err)code));
}

/* Returns NULL if the machine has no replica. */
static const struct inode *find_directory(const struct machine *m)
{
    struct volume *v = disk_volume(machine_disk(m));
    const struct inode *first = volume_find(v, "/data/" TOPIC "-0");
    char path[VOLUME_NAME_SIZE];

    if (first != NULL || machine_second_directory(m) == NULL)
        return first;
    (void)snprintf(path, sizeof path, "%s/" TOPIC "-0", machine_second_directory(m));
    return volume_find(v, path);
}

/* Returns 0 at the end of the segment. */
static uint64_t batch_size(const struct inode *file, uint64_t position)
{
    uint8_t length[4] = {0};

    if (position + LENGTH_END <= file->size)
        inode_read(file, position + LENGTH_END - sizeof length, length, sizeof length);
    return load_be32(length) > 0 ? LENGTH_END + load_be32(length) : 0;
}

static bool is_segment(const struct entry *e)
{
    const char *suffix = strchr(e->name, '.');

    return suffix != NULL && strcmp(suffix, ".log") == 0;
}

/* Of all batches, wherever the segments roll. */
static uint64_t hash_log(const struct inode *directory)
{
    uint64_t hash = 0;

    for (size_t k = 0; directory != NULL && k < directory->now_count; k++) {
        const struct inode *file = directory->now[k].inode;

        if (!is_segment(&directory->now[k]))
            continue;
        for (uint64_t at = 0, size; (size = batch_size(file, at)) > 0 && at + size <= file->size;
             at += size) {
            uint8_t *bytes = xmalloc(size);

            inode_read(file, at, bytes, size);
            hash = hash_bytes(hash, bytes, size);
            free(bytes);
        }
    }
    return hash;
}

/* No checksum covers the base offset and the leader epoch, so those are left alone. */
static uint64_t draw_byte(struct client *c, uint64_t size)
{
    if (client_chance(c, 0.2))
        return LENGTH_END - 1 - client_below(c, 4);
    return EPOCH_END + client_below(c, (client_chance(c, 0.3) ? HEADER_BYTES : size) - EPOCH_END);
}

static struct spot draw_spot(const struct rot *x, int node, const struct inode *directory,
                             int batch)
{
    for (size_t k = 0; k < directory->now_count; k++) {
        struct spot s = {.node = node, .file = directory->now[k].inode};

        if (!is_segment(&directory->now[k]))
            continue;
        for (uint64_t size; (size = batch_size(s.file, s.position)) > 0; s.position += size) {
            if (batch-- > 0)
                continue;

            uint8_t header[HEADER_BYTES];

            inode_read(s.file, s.position, header, sizeof header);
            s.next_offset = (int64_t)load_be64(header) + load_be32(header + AT_DELTA) + 1;
            s.position += draw_byte(x->client, size);
            inode_read(s.file, s.position, &s.original, 1);
            return s;
        }
    }
    sim_violation(x->run->sim, "P1", "node %d lacks a batch of " TOPIC "-0", node);
}

static void draw_spots(struct rot *x)
{
    int batch = (int)client_below(x->client, BATCHES);

    for (int node = 1; node <= x->run->node_count; node++) {
        const struct inode *directory = find_directory(run_machine(x->run, node));

        if (directory == NULL)
            continue;
        sim_trace(x->run->sim, "rot: batch %d on node %d", batch, node);
        x->spots[x->count++] = draw_spot(x, node, directory, batch);
        x->hash = hash_log(directory);
        batch = (batch + 1 + (int)client_below(x->client, 3)) % BATCHES;
    }
    CHECK(x->count > 0);
}

static void set_byte(const struct spot *s, uint8_t byte)
{
    inode_write(s->file, s->position, &byte, 1);
    inode_commit(s->file);
    s->file->volume->has_flipped_bit = true;
}

static void flip_bits(const struct rot *x)
{
    for (const struct spot *s = x->spots; s < x->spots + x->count; s++)
        set_byte(s, (uint8_t)(s->original ^ 1U << client_below(x->client, 8)));
}

static bool is_repaired(const struct rot *x)
{
    for (const struct spot *s = x->spots; s < x->spots + x->count; s++) {
        if (hash_log(find_directory(run_machine(x->run, s->node))) != x->hash)
            return false;
    }
    return availability_missing(x->run->availability) == NULL;
}

static bool is_reported(const struct rot *x)
{
    int node = x->spots[0].node;
    struct image *image = run_image(x->run, node);
    char text[SCRUB_FINDING_SIZE];

    if (image == NULL)
        return false;

    const struct log_identity id = {.topic_id = image_topic(image, STR_LIT(TOPIC))->id};

    image_unref(image);
    return scrubber_finding(machine_node(run_machine(x->run, node))->scrubber, &id, text);
}

static void await(const struct rot *x, bool (*is_so)(const struct rot *x), const char *what)
{
    struct sim *s = x->run->sim;

    for (uint64_t end_ns = sim_now(s) + WITHIN_NS; !is_so(x); fiber_sleep(s, SIM_MS(50))) {
        if (sim_now(s) > end_ns)
            sim_violation(s, "repair", "the damage in the %d copies of " TOPIC "-0 is not %s",
                          x->count, what);
    }
    sim_checked(s, "repair");
}

static void damage_sole_copy(const struct rot *x)
{
    flip_bits(x);
    await(x, is_reported, "reported");
    write_batch(x);
    set_byte(&x->spots[0], x->spots[0].original);
    sim_count(x->run->sim, "damage of a sole replica reported");
}

static void restart_cleanly(const struct rot *x)
{
    for (int k = 0; k < x->count; k++) {
        faults_take_down_cleanly(x->run->faults, x->spots[k].node);
        faults_bring_back(x->run->faults, x->spots[k].node);
        outage_await_recovery(x->run, sim_now(x->run->sim));
    }
}

static bool has_synced_nothing(const struct rot *x)
{
    int node = x->spots[0].node;
    struct image *image;

    while ((image = run_image(x->run, node)) == NULL)
        fiber_sleep(x->run->sim, SIM_MS(1));

    struct log *l = log_manager_find(machine_node(run_machine(x->run, node))->logs,
                                     &image_topic(image, STR_LIT(TOPIC))->id, 0);
    bool is_so = log_durable_end_offset(l) == 0;

    log_unref(l);
    image_unref(image);
    return is_so;
}

static bool is_salvaged(const struct rot *x)
{
    struct disk_scan found = {.v = NULL};
    size_t count = 0;

    if (availability_missing(x->run->availability) != NULL)
        return false;
    (void)disk_scan_salvage(&found, run_machine(x->run, x->spots[0].node));
    for (size_t k = 0; k < x->owed.count; k++) {
        size_t at = 0;

        while (at < found.count && found.v[at].record != x->owed.v[k].record)
            at++;
        count += at < found.count;
    }
    free(found.v);
    return count == x->owed.count;
}

/* S18 */
static void damage_sole_tail(struct rot *x)
{
    const struct spot *s = &x->spots[0];
    const struct machine *m = run_machine(x->run, s->node);
    size_t count = 0;

    faults_take_down_by(x->run->faults, s->node, FAULT_KILL);
    disk_scan_files(&x->owed, m);
    for (const struct record_copy *c = x->owed.v; c < x->owed.v + x->owed.count; c++)
        if (c->directory == find_directory(m)->number && c->offset >= s->next_offset)
            x->owed.v[count++] = *c;
    x->owed.count = count;
    flip_bits(x);
    (void)oracle_damaged(x->run->oracle, s->node, "/" TOPIC "-0/tail.log");
    faults_bring_back_alone(x->run->faults, s->node);
    write_batch(x);
    await(x, is_salvaged, "salvaged");
    free(x->owed.v);
    sim_count(x->run->sim, "damaged tail of a sole replica salvaged");
    restart_cleanly(x);
}

static void damage_all_copies(const struct rot *x)
{
    struct faults *f = x->run->faults;
    int down = client_chance(x->client, 0.6) ? x->count : 0;
    bool kills = client_chance(x->client, 0.5);

    for (int k = 0; k < down; k++) {
        if (kills)
            faults_take_down_by(f, x->spots[k].node, FAULT_KILL);
        else
            faults_take_down_cleanly(f, x->spots[k].node);
    }
    flip_bits(x);
    for (int k = 0; k < down; k++)
        faults_bring_back_alone(f, x->spots[k].node);
    await(x, is_repaired, "repaired");
    write_batch(x);
    sim_count(x->run->sim, "all copies damaged and repaired");
    /* The next start after damage counts as a loss of data (L3), which the oracle does not know. */
    restart_cleanly(x);
}

/* Only flipped bits can take what was durable. */
static void check_replays(struct run *r)
{
    if ((r->plan.faults & 1U << FAULT_BIT_FLIP) != 0 || plan_has_outages(&r->plan, EXTRA_ROT))
        return;
    for (int node = 1; node <= r->node_count; node++) {
        const struct machine *m = run_machine(r, node);

        sim_checked(r->sim, "JN1");
        if (machine_durable_loss(m) != NULL)
            sim_violation(r->sim, "JN1", "node %d: %s", node, machine_durable_loss(m));
        sim_checked(r->sim, "JN5");
        if (machine_damaged_journals(m) > 0)
            sim_violation(r->sim, "JN5", "node %d has taken its journal for damaged", node);
    }
}

void rot_check_torn_writes(struct run *r)
{
    const uint32_t disk_faults =
        1U << FAULT_DISK_FULL | 1U << FAULT_WRITE_EIO | 1U << FAULT_READ_EIO |
        1U << FAULT_SYNC_EIO | 1U << FAULT_NAME_EIO | 1U << FAULT_BIT_FLIP | 1U << FAULT_DIRECTORY;

    check_replays(r);
    if ((r->plan.faults & disk_faults) != 0 || plan_has_outages(&r->plan, EXTRA_ROT))
        return;
    for (int node = 1; node <= r->node_count; node++) {
        sim_checked(r->sim, "repair");
        if (machine_damaged_tails(run_machine(r, node)) > 0)
            sim_violation(r->sim, "repair", "node %d has taken a torn write for damage", node);
    }
}

void rot_run(struct client *c)
{
    struct run *r = c->run;
    struct rot x = {.client = c, .run = r, .topic = workload_create_apart(c, TOPIC, 1, NULL, 0)};

    outage_await_recovery(r, sim_now(r->sim));
    for (int k = 0; k < BATCHES; k++)
        write_batch(&x);
    draw_spots(&x);
    faults_disturb(r->faults, true);
    if (x.count > 1)
        damage_all_copies(&x);
    else if (client_chance(c, 0.7) && has_synced_nothing(&x))
        damage_sole_tail(&x);
    else
        damage_sole_copy(&x);
    client_compare_replicas(c, x.topic, 0, sim_now(r->sim) + WITHIN_NS);
    for (int node = 0; node <= r->node_count; node++) {
        client_turn_to(c, node);
        client_close(c);
    }
    faults_disturb(r->faults, false);
}
