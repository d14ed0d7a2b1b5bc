#include "tests/sim/recovery/last_copy.h"

#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/links/mirror_history.h"
#include "tests/sim/recovery/disk_scan.h"
#include "tests/sim/recovery/known_epochs.h"
#include "tests/sim/tier/tiered_rescue.h"

/* A new leader's high watermark and a node's list of salvage may lag for this long. */
#define AUDIT_NS SIM_S(5)

struct record_fate {
    bool is_acknowledged, is_excused;
    struct uuid topic_id;
    uint32_t next_record; /* the first record that was made after the acknowledgement */
    int64_t offset;       /* where it was acknowledged, or else last seen */
    int64_t served_at;
    unsigned synced_on, promised_by;       /* nodes */
    bool is_served, is_salvaged, is_stray; /* in the current audit */
};

/* A power failure has left a hole in a log. What lies behind the hole counts as destroyed. */
struct hole {
    int machine;
    uint64_t directory;
    int64_t offset;
};

struct last_copy {
    struct record_fate *fates; /* by record */
    uint32_t count;
    struct hole *holes;
    size_t hole_count;
};

struct last_copy *last_copy_new(void)
{
    return xcalloc(1, sizeof(struct last_copy));
}

/* The result has every record, and is valid until the fiber waits. */
static struct record_fate *fates_of(struct rescue *r)
{
    struct last_copy *c = r->copies;

    if (c->count < r->w.record_count) {
        uint32_t count = 2 * r->w.record_count;

        c->fates = xrealloc(c->fates, count * sizeof *c->fates);
        memset(c->fates + c->count, 0, (count - c->count) * sizeof *c->fates);
        c->count = count;
    }
    return c->fates;
}

void last_copy_on_acknowledged(struct site_client *a, const struct site_batch *b,
                               uint32_t first_record)
{
    struct record_fate *f = fates_of(rescue_of(a)) + first_record;

    for (int32_t i = 0; i < b->count; i++) {
        f[i].is_acknowledged = true;
        f[i].topic_id = b->topic->id[a->site];
        f[i].next_record = a->w->record_count;
        f[i].offset = b->offset + i;
    }
}

void last_copy_on_deletion(struct rescue *r, const struct uuid *topic_id)
{
    for (uint32_t i = 1; i < r->w.record_count; i++)
        if (uuid_eq(&fates_of(r)[i].topic_id, topic_id))
            fates_of(r)[i].is_acknowledged = false;
}

static struct record_fate *note_offset(struct rescue *r, uint32_t record, int64_t offset)
{
    struct record_fate *f = &fates_of(r)[record];

    if (!f->is_acknowledged)
        f->offset = MAX(f->offset, offset);
    return f;
}

/* ---- what the disks hold ---- */

static bool is_behind_hole(const struct last_copy *c, int machine, const struct record_copy *copy)
{
    for (size_t i = 0; i < c->hole_count; i++)
        if (c->holes[i].machine == machine && c->holes[i].directory == copy->directory &&
            copy->offset >= c->holes[i].offset)
            return true;
    return false;
}

/* The node has truncated its logs at their holes, and writes those offsets again. */
void last_copy_on_ready(struct rescue *r, const struct machine *m)
{
    struct last_copy *c = r->copies;

    for (size_t i = c->hole_count; i > 0; i--)
        if (c->holes[i - 1].machine == machine_number(m))
            c->holes[i - 1] = c->holes[--c->hole_count];
}

/* Returns a set of machines for each record. Only the replicas count on `replicas_only`. */
static unsigned *find_holders(struct rescue *r, unsigned replicas_only)
{
    unsigned *holders = xcalloc(r->w.record_count, sizeof *holders);
    struct disk_scan s = {0};

    for (int site = HOME; site <= PARTNER; site++) {
        for (int node = 1; node <= site_node_count(&r->w, site); node++) {
            const struct machine *m = site_machine(&r->w, site, node);
            unsigned bit = 1u << machine_number(m);

            s.count = 0;
            disk_scan_files(&s, m);
            for (size_t i = 0; i < s.count; i++) {
                (void)note_offset(r, s.v[i].record, s.v[i].offset);
                if ((s.v[i].place == IN_REPLICA || (replicas_only & bit) == 0) &&
                    !is_behind_hole(r->copies, machine_number(m), &s.v[i]))
                    holders[s.v[i].record] |= bit;
            }
        }
    }
    free(s.v);
    return holders;
}

void last_copy_on_synced(struct rescue *r, int node)
{
    unsigned *holders = find_holders(r, 0);

    for (uint32_t i = 1; i < r->w.record_count; i++)
        fates_of(r)[i].synced_on |= holders[i] & 1u << node;
    free(holders);
}

void last_copy_promise(struct rescue *r, unsigned nodes, unsigned topics)
{
    unsigned *holders = find_holders(r, r->nodes);

    for (uint32_t i = 1; i < r->w.record_count; i++)
        fates_of(r)[i].promised_by =
            (topics & 1u << r->w.records[i].topic) != 0 ? holders[i] & nodes : 0;
    free(holders);
}

void last_copy_withdraw_promise(struct rescue *r, const struct uuid *topic_id, int32_t partition)
{
    for (uint32_t i = 1; i < r->w.record_count; i++)
        if (uuid_eq(&fates_of(r)[i].topic_id, topic_id) && r->w.records[i].partition == partition)
            fates_of(r)[i].promised_by = 0;
}

/* ---- the faults ---- */

/* A record without an acknowledgement is excused too, because its response may be on the way. This
 * frees both arrays. */
static void excuse_destroyed(struct rescue *r, unsigned *before, unsigned *after,
                             bool spares_synced)
{
    for (uint32_t i = 1; i < r->w.record_count; i++) {
        struct record_fate *f = &fates_of(r)[i];

        if (before[i] != 0 && after[i] == 0 && !(spares_synced && (f->synced_on & before[i]) != 0))
            f->is_excused = true;
        f->synced_on &= after[i];
        f->promised_by &= after[i];
    }
    free(before);
    free(after);
}

static int compare_copies(const void *a, const void *b)
{
    const struct record_copy *x = a, *y = b;

    if (x->directory != y->directory)
        return x->directory < y->directory ? -1 : 1;
    return (x->offset > y->offset) - (x->offset < y->offset);
}

static void cut_power_of(struct rescue *r, int node)
{
    struct last_copy *c = r->copies;
    struct machine *m = rescue_machine(r, node);
    struct disk_scan before = {0}, after = {0};

    sim_trace(r->w.sim, "rescue: node %d loses its power", node);
    disk_scan_files(&before, m);
    machine_crash(m, CRASH_POWER);
    disk_scan_files(&after, m);
    if (after.count > 0)
        qsort(after.v, after.count, sizeof *after.v, compare_copies);
    for (size_t i = 0; i < before.count && after.count > 0; i++) {
        const struct record_copy *copy = &before.v[i];

        if (is_behind_hole(c, node, copy) ||
            bsearch(copy, after.v, after.count, sizeof *after.v, compare_copies) != NULL)
            continue;
        c->holes = xrealloc(c->holes, (c->hole_count + 1) * sizeof *c->holes);
        c->holes[c->hole_count++] = (struct hole){node, copy->directory, copy->offset};
    }
    free(before.v);
    free(after.v);
}

void last_copy_cut_power(struct rescue *r, unsigned nodes)
{
    if (nodes == 0)
        return;

    unsigned *before = find_holders(r, 0);

    EACH_NODE (node, nodes)
        cut_power_of(r, node);
    excuse_destroyed(r, before, find_holders(r, 0), true);
}

/* The site's image may be some milliseconds old. Returns a reference, or NULL. */
static struct image *newest_image(struct rescue *r)
{
    struct image *newest = NULL;

    EACH_NODE (node, r->nodes) {
        struct image *i = machine_image(rescue_machine(r, node));
        bool is_newer = i != NULL && (newest == NULL || image_index(i) > image_index(newest));

        image_unref(is_newer ? newest : i);
        newest = is_newer ? i : newest;
    }
    return newest;
}

static bool is_moved_away(struct rescue *r, const struct image *i, int node, uint32_t record)
{
    if (record == 0)
        return false;

    const struct site_record *x = &r->w.records[record];
    const struct topic_image *t = image_topic_by_id(i, &r->w.topics[x->topic].id[HOME]);
    const struct partition_image *p = t != NULL ? topic_partition(t, x->partition) : NULL;

    return p != NULL && replica_directory(p, node) == NULL;
}

/* If a move has finished, a node that serves is already deleting its old replica. */
static unsigned *find_lasting_holders(struct rescue *r, const struct image *image)
{
    unsigned *holders = find_holders(r, 0);
    struct disk_scan s = {0};

    EACH_NODE (node, r->nodes) {
        s.count = 0;
        if (image != NULL && machine_is_ready(rescue_machine(r, node)))
            disk_scan_files(&s, rescue_machine(r, node));
        for (size_t i = 0; i < s.count; i++)
            if (is_moved_away(r, image, node, s.v[i].record))
                holders[s.v[i].record] &= ~(1u << node);
        for (size_t i = 0; i < s.count; i++)
            if (s.v[i].place != IN_REPLICA)
                holders[s.v[i].record] |= 1u << node;
    }
    free(s.v);
    return holders;
}

void last_copy_lose_disks(struct rescue *r, unsigned nodes)
{
    if (nodes == 0)
        return;

    unsigned *before = find_holders(r, 0);
    struct image *image = newest_image(r);

    EACH_NODE (node, nodes) {
        machine_crash(rescue_machine(r, node), CRASH_POWER);
        machine_wipe(rescue_machine(r, node));
        known_epochs_on_lost_disk(r->epochs, node);
    }
    excuse_destroyed(r, before, find_lasting_holders(r, image), false);
    image_unref(image);
}

void last_copy_excuse_salvage(struct rescue *r, int node)
{
    unsigned *before = find_holders(r, 0);

    excuse_destroyed(r, before, find_holders(r, 1u << node), false);
}

void last_copy_excuse_batch(struct rescue *r, const struct record_batch *b)
{
    struct disk_scan s = {0};

    disk_scan_batch(&s, b);
    for (size_t i = 0; i < s.count; i++)
        fates_of(r)[s.v[i].record].is_excused = true;
    free(s.v);
}

/* ---- the audit ---- */

/* Returns false if it may have missed an entry. */
static bool read_salvage(struct rescue *r, int site, int node)
{
    struct disk_scan s = {0};
    bool is_complete = disk_scan_salvage(&s, site_machine(&r->w, site, node));

    for (size_t i = 0; i < s.count; i++) {
        struct record_fate *f = note_offset(r, s.v[i].record, s.v[i].offset);

        f->is_salvaged |= s.v[i].place == IN_SALVAGE;
        f->is_stray |= s.v[i].place == IN_STRAY;
    }
    free(s.v);
    return is_complete;
}

static void read_site(struct rescue *r, int site)
{
    uint64_t since = sim_now(r->w.sim);
    struct log_copy copy = {0};

    r->admin->site = site;
    EACH_PARTITION (t, p, &r->w, site) {
        while (!history_read(r->admin, t, p, false, &copy))
            sites_wait(&r->w, since, "rescue", "%s-%d cannot be read", t->name, p);
        for (size_t i = 0; i < copy.count; i++) {
            if (copy.v[i].known.record >= ABORT_MARKER)
                continue;

            struct record_fate *f = note_offset(r, copy.v[i].known.record, copy.v[i].offset);

            f->is_served = true;
            f->served_at = copy.v[i].offset;
        }
    }
    r->admin->site = HOME;
    for (int node = 1; node <= site_node_count(&r->w, site); node++)
        (void)read_salvage(r, site, node);
    free(copy.v);
}

/* A recovery may abort a committed transaction, and the cleaner then removes its records. */
static bool is_owed(struct rescue *r, uint32_t record)
{
    const struct site_record *x = &r->w.records[record];

    return fates_of(r)[record].is_acknowledged &&
           (x->transaction == 0 ||
            (r->w.transactions[x->transaction].must_commit &&
             !excused(r->w.sim, EXCUSE_KEYED_TRANSACTION, x->topic == KEYED)));
}

static bool is_promised(struct rescue *r, uint32_t record)
{
    const struct site_record *x = &r->w.records[record];
    const struct site_topic *t = &r->w.topics[x->topic];
    const struct partition_image *p = site_partition_image(&r->w, HOME, t, x->partition);

    if (p == NULL || !uuid_eq(&t->id[HOME], &fates_of(r)[record].topic_id))
        return false;
    EACH_NODE (node, fates_of(r)[record].promised_by)
        if (replica_directory(p, node) != NULL)
            return true;
    return false;
}

static bool is_served(const struct record_fate *f)
{
    return f->is_served;
}

static bool is_found(const struct record_fate *f)
{
    return f->is_served || f->is_salvaged || f->is_stray;
}

static bool is_accounted_for(const struct record_fate *f)
{
    return is_found(f) || f->is_excused;
}

/* Whether the test holds for the record, or for one that may have replaced it in a compaction. */
static bool holds(struct rescue *r, uint32_t record, bool (*test)(const struct record_fate *f))
{
    const struct site_record *records = r->w.records;
    const struct record_fate *f = fates_of(r);

    if (test(&f[record]))
        return true;
    for (uint32_t i = r->w.record_count - 1; i > 0 && records[record].topic == KEYED; i--)
        if (records[i].topic == KEYED && records[i].key == records[record].key &&
            f[i].offset > f[record].offset &&
            (!f[i].is_acknowledged || f[i].next_record > record) && test(&f[i]))
            return true;
    return false;
}

/* Returns the rule that the record breaks, or NULL. */
static const char *broken_rule(struct rescue *r, uint32_t record)
{
    sim_checked(r->w.sim, "last-copy");
    if (!holds(r, record, is_found) &&
        !excused(r->w.sim, EXCUSE_COPY_DESTROYED, holds(r, record, is_accounted_for)))
        return "last-copy";
    if (!is_promised(r, record))
        return NULL;
    sim_checked(r->w.sim, "best-log");
    return holds(r, record, is_served) ? NULL : "best-log";
}

_Noreturn static void report(struct rescue *r, uint32_t record, const char *rule)
{
    const struct site_record *x = &r->w.records[record];
    const struct record_fate *f = &fates_of(r)[record];

    sim_violation(r->w.sim, rule,
                  "record %u was acknowledged at offset %lld of %s-%d, and is %s (the machines %#x "
                  "hold it, and %#x had it before the election)",
                  record, (long long)f->offset, r->w.topics[x->topic].name, x->partition,
                  is_accounted_for(f) ? "not served" : "neither served nor listed for salvage",
                  find_holders(r, 0)[record], f->promised_by);
}

static void read_all(struct rescue *r)
{
    read_site(r, HOME);
    if (rescue_has(r, RESCUE_LINK))
        read_site(r, PARTNER);
}

/* A read of tiered topics can take all of AUDIT_NS, so a busy node may have been missed each time.
 */
static void await_all_salvage(struct rescue *r)
{
    uint64_t since = sim_now(r->w.sim);

    for (int site = HOME; site <= (rescue_has(r, RESCUE_LINK) ? PARTNER : HOME); site++)
        for (int node = 1; node <= site_node_count(&r->w, site); node++)
            while (!read_salvage(r, site, node))
                sites_wait(&r->w, since, "rescue", "node %d does not list its salvage", node);
}

static bool is_tiered(struct rescue *r, uint32_t record)
{
    const struct site_record *x = &r->w.records[record];
    const struct bucket_folder *f =
        rescue_tiered(r) != NULL
            ? bucket_history_folder_of(&rescue_tiered(r)->history, &r->w.topics[x->topic].id[HOME])
            : NULL;

    return f != NULL &&
           fates_of(r)[record].served_at < f->partitions[x->partition].state.end_offset;
}

/* If a leader epoch is used twice, a follower may keep other records than its leader has. */
static void check_replicas(struct rescue *r)
{
    fiber_sleep(r->w.sim, SIM_MS(200)); /* the image gets the ISRs that served the reads */

    unsigned *holders = find_holders(r, r->nodes);

    for (uint32_t i = 1; i < r->w.record_count; i++) {
        const struct site_record *x = &r->w.records[i];
        const struct site_topic *t = &r->w.topics[x->topic];
        const struct partition_image *p = site_partition_image(&r->w, HOME, t, x->partition);

        if (!fates_of(r)[i].is_served || x->topic == KEYED || x->topic == OUTPUT || is_tiered(r, i))
            continue;
        sim_checked(r->w.sim, "P4");
        for (int16_t k = 0; k < p->isr_count; k++)
            if ((holders[i] & 1u << p->isr[k]) == 0)
                sim_violation(r->w.sim, "P4",
                              "%s-%d serves record %u, which its in-sync replica on node %d lacks",
                              t->name, x->partition, i, p->isr[k]);
    }
    free(holders);
}

static void end_audit(struct rescue *r)
{
    bool has_salvage = false, has_stray = false;

    for (uint32_t i = 1; i < r->w.record_count; i++) {
        struct record_fate *f = &fates_of(r)[i];

        if (is_owed(r, i) && !holds(r, i, is_served)) {
            has_salvage |= f->is_salvaged && !f->is_stray;
            has_stray |= f->is_stray && !f->is_salvaged;
        }
        /* An excused record counts again if a retry has stored it, or its salvage has stayed. */
        f->is_excused &= !is_found(f);
        f->is_served = f->is_salvaged = f->is_stray = false;
        f->promised_by = f->synced_on = 0;
    }
    if (has_salvage)
        rescue_count(r, "records only in salvage");
    if (has_stray)
        rescue_count(r, "records only in a stray directory");
}

void last_copy_audit(struct rescue *r)
{
    uint32_t count = r->w.record_count;

    sim_trace(r->w.sim, "rescue: audit of %u records", count - 1);
    read_all(r);

    uint64_t deadline = sim_now(r->w.sim) + AUDIT_NS;
    bool is_final = false;

    for (uint32_t i = 1; i < count; i++) {
        for (const char *rule; is_owed(r, i) && (rule = broken_rule(r, i)) != NULL;) {
            if (is_final)
                report(r, i, rule);
            is_final = sim_now(r->w.sim) > deadline;
            if (is_final) {
                await_all_salvage(r);
            } else {
                fiber_sleep(r->w.sim, SIM_MS(300));
                read_all(r);
            }
        }
    }
    check_replicas(r);
    end_audit(r);
}
