#include "raft-meta/controller/disk_judge.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"

#define MS UINT64_C(1000000)

#define STALL_RATIO  3 /* a peer must be this many times as fast as a stalled disk */
#define SLOW_RATIO   10
#define PROBE_OLD_NS (10000 * MS)
#define NEARLY_NS    (3000 * MS) /* a slow disk's verdict may come this much earlier */
#define TROUBLE_NS   (2000 * MS) /* less slowness than this does not prolong a demotion */
/* The load is averaged over this time. A disk is busier than a peer if its load is higher by a
 * quarter, and by LOAD_MARGIN on top of that. */
#define LOAD_NS     (5000 * MS)
#define LOAD_MARGIN 2e6 /* bytes per second */
/* A disk that completes this much between two reports is working, whatever its syncs take. */
#define WORKING_BYTES (256 << 10)

#define FILLS_MAX 16

enum role { ROLE_LOG = 1, ROLE_QUORUM = 2 };

struct directory {
    struct directory_vitals vitals;
    unsigned roles;
    double load;  /* bytes per second */
    int outpaced; /* reports in a row in which it was stalled and a peer was not, up to 2 */
    /* This grows while the disk is slow, and falls twice as fast while it is not. */
    uint64_t slowness_ns;
    uint64_t stalled_at_ns, troubled_at_ns;
    uint64_t workless_ns;              /* since the last report that showed WORKING_BYTES */
    uint64_t filled_at_ns, full_at_ns; /* the first and the last report of its latest fullness */
    int fills;                         /* how often it has filled since it was last healthy */
};

struct report {
    int32_t node;
    int64_t broker_epoch;
    uint64_t heard_ns;
    struct directory *directories;
    int count;
};

struct disk_judge {
    struct disk_judge_options o;
    struct report *reports;
    int count;
    uint64_t probes_until_ns;
};

struct disk_judge *disk_judge_new(const struct disk_judge_options *o)
{
    struct disk_judge *j = xcalloc(1, sizeof *j);

    j->o = *o;
    return j;
}

void disk_judge_free(struct disk_judge *j)
{
    if (j == NULL)
        return;
    for (int k = 0; k < j->count; k++)
        free(j->reports[k].directories);
    free(j->reports);
    free(j);
}

/* ---- the reports ---- */

static struct report *find_report(const struct disk_judge *j, const struct broker_image *b)
{
    for (int k = 0; b != NULL && k < j->count; k++)
        if (j->reports[k].node == b->id && j->reports[k].broker_epoch == b->epoch)
            return &j->reports[k];
    return NULL;
}

/* It also forgets the registrations that have ended, so the image bounds the table. */
static struct report *add_report(struct disk_judge *j, const struct image *i,
                                 const struct broker_image *b, uint64_t now_ns)
{
    int kept = 0;

    for (int k = 0; k < j->count; k++) {
        const struct broker_image *other = image_broker(i, j->reports[k].node);

        if (other != NULL && other->epoch == j->reports[k].broker_epoch)
            j->reports[kept++] = j->reports[k];
        else
            free(j->reports[k].directories);
    }
    j->count = kept + 1;
    j->reports = xrealloc(j->reports, (size_t)j->count * sizeof *j->reports);
    j->reports[kept] = (struct report){.node = b->id, .broker_epoch = b->epoch, .heard_ns = now_ns};
    return &j->reports[kept];
}

static struct directory *find_directory(const struct report *r, const struct uuid *id)
{
    for (int k = 0; r != NULL && k < r->count; k++)
        if (uuid_eq(&r->directories[k].vitals.id, id))
            return &r->directories[k];
    return NULL;
}

static struct directory *add_directory(struct report *r, const struct directory_vitals *v,
                                       enum directory_state state, uint64_t now_ns)
{
    r->directories = xrealloc(r->directories, ((size_t)r->count + 1) * sizeof *r->directories);
    r->directories[r->count] = (struct directory){
        .vitals = *v,
        .slowness_ns = state == DIRECTORY_SLOW ? DISK_SLOW_FOR_NS : 0,
        .stalled_at_ns = now_ns,
        .troubled_at_ns = now_ns,
        .filled_at_ns = now_ns,
        .full_at_ns = now_ns,
        .fills = 1,
    };
    return &r->directories[r->count++];
}

static bool is_recent(const struct disk_judge *j, const struct report *r, uint64_t now_ns)
{
    return r != NULL && elapsed_ns(now_ns, r->heard_ns) <= j->o.silence_ns;
}

static unsigned roles_of(const struct image *i, const struct broker_image *b, const struct uuid *id)
{
    unsigned roles = !b->controller_only && broker_has_directory(b, id) ? ROLE_LOG : 0;

    if (uuid_eq(id, &b->metadata_directory) && image_voter_of_node(i, b->id) != NULL)
        roles |= ROLE_QUORUM;
    return roles;
}

static uint64_t stall_ns(const struct directory *d)
{
    return (uint64_t)d->vitals.stall_ms * MS;
}

static uint64_t latency_ns(const struct directory *d)
{
    return MAX(stall_ns(d), (uint64_t)d->vitals.sync_ms * MS);
}

/* ---- comparing (Q46) ---- */

struct comparison {
    bool is_outpaced; /* a peer has begun and completed a probe during this stall */
    int peers, faster;
    bool has_faster_as_busy;
};

static bool is_busier(const struct directory *a, const struct directory *b)
{
    return a->load > 1.25 * b->load + LOAD_MARGIN;
}

/* Behind a long queue, a sync can take seconds while the disk works at full speed. */
static bool is_only_queueing(const struct directory *d, const struct directory *peer)
{
    return 2 * d->workless_ns < stall_ns(d) && !is_busier(peer, d);
}

static void compare_with(const struct directory *d, const struct directory *peer,
                         uint64_t report_age_ns, struct comparison *c)
{
    uint64_t age_ns = (uint64_t)peer->vitals.sync_age_ms * MS + report_age_ns;

    if ((age_ns < stall_ns(d) && STALL_RATIO * latency_ns(peer) <= stall_ns(d) &&
         !is_only_queueing(d, peer)) ||
        MUTANT(331))
        c->is_outpaced = true;
    if (age_ns > PROBE_OLD_NS)
        return;
    c->peers++;
    if (SLOW_RATIO * latency_ns(peer) > latency_ns(d))
        return;
    c->faster++;
    if (!is_busier(d, peer))
        c->has_faster_as_busy = true;
}

static struct comparison compare(const struct disk_judge *j, const struct report *own,
                                 const struct directory *d)
{
    unsigned role = (d->roles & ROLE_LOG) != 0 ? ROLE_LOG : d->roles;
    struct comparison c = {0};

    for (const struct report *r = j->reports; r < j->reports + j->count; r++) {
        for (int k = 0; r != own && is_recent(j, r, own->heard_ns) && k < r->count; k++)
            if ((r->directories[k].roles & role) != 0)
                compare_with(d, &r->directories[k], elapsed_ns(own->heard_ns, r->heard_ns), &c);
    }
    return c;
}

static void take_vitals(struct directory *d, const struct directory_vitals *v, uint64_t passed_ns)
{
    double bytes = (double)MAX(v->work_bytes - d->vitals.work_bytes, (int64_t)0);

    d->load = (d->load * (double)LOAD_NS + bytes * 1e9) / (double)(LOAD_NS + passed_ns);
    d->workless_ns = bytes >= WORKING_BYTES ? 0 : d->workless_ns + passed_ns;
    d->vitals = *v;
}

static void observe(struct disk_judge *j, const struct report *r, struct directory *d,
                    enum directory_state state, uint64_t passed_ns)
{
    bool is_suspect = latency_ns(d) > DIRECTORY_SLOW_MS * MS;
    struct comparison c = is_suspect ? compare(j, r, d) : (struct comparison){0};
    /* A demotion changes the load, so only a disk that is not yet known to be slow is excused. */
    bool is_slow = c.faster > 0 && 2 * c.faster >= c.peers &&
                   (c.has_faster_as_busy || state == DIRECTORY_SLOW);

    if (is_suspect || (state != DIRECTORY_HEALTHY && state != DIRECTORY_FULL))
        j->probes_until_ns = r->heard_ns + j->o.stall_ns;
    d->outpaced = c.is_outpaced ? MIN(d->outpaced + 1, 2) : 0;
    if (is_slow && state != DIRECTORY_STALLED)
        d->slowness_ns = MIN(d->slowness_ns + passed_ns, DISK_SLOW_FOR_NS);
    else
        d->slowness_ns -= MIN(2 * passed_ns, d->slowness_ns);
    if (latency_ns(d) >= j->o.stall_ns)
        d->stalled_at_ns = d->troubled_at_ns = r->heard_ns;
    if (is_slow && d->slowness_ns >= TROUBLE_NS)
        d->troubled_at_ns = r->heard_ns;
}

/* ---- space ---- */

static bool is_full(const struct directory *d)
{
    return d->vitals.is_full && (d->roles & ROLE_LOG) != 0 && !MUTANT(600);
}

static void observe_space(struct directory *d, enum directory_state state, bool was_full,
                          uint64_t now_ns)
{
    if (!is_full(d))
        return;
    if (!was_full) {
        d->filled_at_ns = now_ns;
        d->fills = state == DIRECTORY_HEALTHY ? 1 : MIN(d->fills + 1, FILLS_MAX);
    }
    d->full_at_ns = d->troubled_at_ns = now_ns;
}

/* Retention or an eviction often frees space within a second, and that demotes nothing. A disk that
 * hovers at its limit must have space for twice as long after each time that it fills. */
static bool counts_as_full(const struct disk_judge *j, const struct directory *d,
                           enum directory_state state, bool nearly, uint64_t now_ns)
{
    if (is_full(d))
        return nearly || state == DIRECTORY_FULL ||
               elapsed_ns(now_ns, d->filled_at_ns) >=
                   (d->vitals.has_uncommitted ? DISK_DRAIN_NS : DISK_FULL_FOR_NS);

    uint64_t hold_ns = MIN(DISK_FULL_FOR_NS << (d->fills - 1), j->o.demotion_ns);

    return state == DIRECTORY_FULL &&
           elapsed_ns(now_ns, d->full_at_ns) + (nearly ? DISK_FULL_FOR_NS : 0) <= hold_ns;
}

/* ---- verdicts ---- */

/* The state that the directory should have after its last report. One report of a stall is not
 * enough, because after a pause of the process an operation is old even on a good disk. */
static enum directory_state verdict(const struct disk_judge *j, const struct broker_image *b,
                                    const struct report *r, const struct directory *d, bool nearly)
{
    const struct directory_health *h = directory_health_of(b, &d->vitals.id);
    enum directory_state state = h != NULL ? h->state : DIRECTORY_HEALTHY;
    uint64_t early_ns = nearly ? NEARLY_NS : 0, third_ns = j->o.stall_ns / 3;

    if (nearly ? d->outpaced > 0 && stall_ns(d) >= third_ns
               : d->outpaced > 1 && stall_ns(d) >= j->o.stall_ns)
        return DIRECTORY_STALLED;
    if (state == DIRECTORY_STALLED &&
        (elapsed_ns(r->heard_ns, d->stalled_at_ns) <= (nearly ? 0 : 2 * third_ns) ||
         stall_ns(d) >= third_ns))
        return state;
    if (counts_as_full(j, d, state, nearly, r->heard_ns))
        return DIRECTORY_FULL;
    if (state == DIRECTORY_STALLED || state == DIRECTORY_FULL)
        return DIRECTORY_RECOVERING;
    if (state == DIRECTORY_SLOW)
        return d->slowness_ns <= DISK_SLOW_FOR_NS / 2 + early_ns ? DIRECTORY_RECOVERING : state;
    if (d->slowness_ns + early_ns >= DISK_SLOW_FOR_NS)
        return DIRECTORY_SLOW;
    if (state == DIRECTORY_RECOVERING && stall_ns(d) < third_ns &&
        elapsed_ns(r->heard_ns, d->troubled_at_ns) >= j->o.demotion_ns << h->relapses) /* Q47 */
        return DIRECTORY_HEALTHY;
    return state;
}

#ifndef NDEBUG
/* What holds of a directory's health after each report of it. */
static void assert_invariants(const struct disk_judge *j, const struct broker_image *b,
                              const struct report *r, const struct directory *d)
{
    const struct directory_health *h = directory_health_of(b, &d->vitals.id);
    enum directory_state state = h != NULL ? h->state : DIRECTORY_HEALTHY;
    enum directory_state next = verdict(j, b, r, d, false);

    DCHECK(find_directory(r, &d->vitals.id) == d);
    DCHECK(d->load >= 0 && d->slowness_ns <= DISK_SLOW_FOR_NS);
    DCHECK(d->fills >= 1 && d->fills <= FILLS_MAX); /* it is a shift count */
    DCHECK(d->outpaced == 0 || (d->outpaced <= 2 && latency_ns(d) > DIRECTORY_SLOW_MS * MS));
    /* Q47: each stall and each lack of space begins the wait for the reinstatement again. */
    DCHECK(d->stalled_at_ns <= d->troubled_at_ns && d->troubled_at_ns <= r->heard_ns);
    DCHECK(d->filled_at_ns <= d->full_at_ns && d->full_at_ns <= d->troubled_at_ns);
    DCHECK(!is_full(d) || d->full_at_ns == r->heard_ns);
    if (next == state)
        return;
    /* Q47: the only way from an ill state to a healthy one is to recover for the whole wait. */
    DCHECK(next != DIRECTORY_RECOVERING || state >= DIRECTORY_SLOW);
    DCHECK(next != DIRECTORY_HEALTHY ||
           (state == DIRECTORY_RECOVERING &&
            elapsed_ns(r->heard_ns, d->troubled_at_ns) >= j->o.demotion_ns));
    /* A demotion needs its evidence in this report. */
    DCHECK(next != DIRECTORY_STALLED || (d->outpaced > 0 && d->stalled_at_ns == r->heard_ns));
    DCHECK(next != DIRECTORY_FULL || (d->vitals.is_full && (d->roles & ROLE_LOG) != 0));
}
#else
#define assert_invariants(j, b, r, d) ((void)0)
#endif

bool disk_judge_on_report(struct disk_judge *j, const struct image *i, const struct broker_image *b,
                          const struct directory_vitals *v, int count, uint64_t now_ns)
{
    struct report *r = find_report(j, b);
    bool is_due = false;

    if (r == NULL)
        r = add_report(j, i, b, now_ns);

    uint64_t passed_ns = elapsed_ns(now_ns, r->heard_ns);

    r->heard_ns = now_ns;
    for (int k = 0; k < count; k++) {
        if (!broker_has_directory(b, &v[k].id) && !uuid_eq(&v[k].id, &b->metadata_directory))
            continue;

        enum directory_state state = directory_state_of(b, &v[k].id);
        struct directory *d = find_directory(r, &v[k].id);

        if (d == NULL)
            d = add_directory(r, &v[k], state, now_ns);

        bool was_full = d->vitals.is_full;

        d->roles = roles_of(i, b, &v[k].id);
        take_vitals(d, &v[k], passed_ns);
        observe_space(d, state, was_full, now_ns);
        observe(j, r, d, state, MIN(passed_ns, j->o.silence_ns));
        assert_invariants(j, b, r, d);
        is_due = is_due || verdict(j, b, r, d, false) != state;
    }
    return is_due;
}

bool disk_judge_wants_probes(const struct disk_judge *j, uint64_t now_ns)
{
    return now_ns < j->probes_until_ns;
}

bool disk_judge_has_working_voter(const struct disk_judge *j, const struct image *i, int32_t except,
                                  uint64_t within_ns, uint64_t now_ns)
{
    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id)) {
        const struct report *r = find_report(j, image_broker(i, v->node_id));
        const struct directory *d = find_directory(r, &v->directory_id);

        if (v->node_id == except || (d != NULL && STALL_RATIO * stall_ns(d) > within_ns))
            continue;
        if (r == NULL || d == NULL ||
            (d->vitals.sync_age_ms == INT32_MAX && d->vitals.stall_ms == 0) ||
            (uint64_t)d->vitals.sync_age_ms * MS + elapsed_ns(now_ns, r->heard_ns) <= within_ns)
            return true;
    }
    return image_voter_count(i) == 0;
}

bool disk_judge_voter_has_space(const struct disk_judge *j, const struct image *i,
                                const struct voter_image *v, uint64_t now_ns)
{
    const struct report *r = find_report(j, image_broker(i, v->node_id));
    const struct directory *d = find_directory(r, &v->directory_id);

    return d != NULL && is_recent(j, r, now_ns) && !d->vitals.is_full;
}

/* If most voters' disks are stalled, a command would be committed only when its cause has ended. */
static bool can_commit(const struct disk_judge *j, const struct image *i)
{
    int stalled = 0;

    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id)) {
        const struct broker_image *b = image_broker(i, v->node_id);
        const struct directory *d = find_directory(find_report(j, b), &v->directory_id);

        stalled += d != NULL && !b->fenced && stall_ns(d) >= j->o.stall_ns / 3;
    }
    return stalled == 0 || 2 * stalled < image_voter_count(i) || MUTANT(331);
}

static void add_verdict(MetaSetDirectoryHealth *c, const struct broker_image *b,
                        const struct directory *d, enum directory_state state)
{
    MetaSetDirectoryHealth__Item *item = xmalloc(sizeof *item);

    meta_set_directory_health__item__init(item);
    item->node = b->id;
    item->broker_epoch = b->epoch;
    item->health = xmalloc(sizeof *item->health);
    meta_directory_health__init(item->health);
    proto_set_bytes(&item->health->directory, d->vitals.id.b, sizeof d->vitals.id.b);
    proto_set_bytes(&item->health->path, d->vitals.path, strlen(d->vitals.path));
    item->health->state = (int32_t)state;
    item->health->wait_ms =
        state == DIRECTORY_STALLED ? d->vitals.stall_ms : (int32_t)(latency_ns(d) / MS);
    c->items = xrealloc(c->items, (c->n_items + 1) * sizeof(void *));
    c->items[c->n_items++] = item;
}

/* Returns false if a silent broker is not fenced yet. It may be dead, so no ISR may shrink to it.
 */
static bool add_verdicts(const struct disk_judge *j, const struct image *i, uint64_t now_ns,
                         MetaSetDirectoryHealth *c)
{
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        const struct report *r = find_report(j, b);

        if (!is_recent(j, r, now_ns)) {
            if (broker_is_active(i, b->id))
                return false;
            continue;
        }
        for (int k = 0; k < r->count && c->n_items < DISK_VERDICTS_MAX; k++) {
            const struct directory *d = &r->directories[k];
            enum directory_state state = verdict(j, b, r, d, true);

            if (state != directory_state_of(b, &d->vitals.id))
                add_verdict(c, b, d, state);
        }
    }
    return true;
}

MetaCommand *disk_judge_decide(const struct disk_judge *j, const struct image *i, uint64_t now_ns)
{
    MetaCommand *c = xmalloc(sizeof *c);

    meta_command__init(c);
    c->body_case = META_COMMAND__BODY_SET_DIRECTORY_HEALTH;
    c->set_directory_health = xmalloc(sizeof *c->set_directory_health);
    meta_set_directory_health__init(c->set_directory_health);
    if (can_commit(j, i) && add_verdicts(j, i, now_ns, c->set_directory_health) &&
        c->set_directory_health->n_items > 0)
        return c;
    meta_command__free_unpacked(c, NULL);
    return NULL;
}

bool disk_judge_upholds(const struct disk_judge *j, const struct image *i,
                        const MetaSetDirectoryHealth *c)
{
    for (size_t k = 0; k < c->n_items; k++) {
        const struct broker_image *b = image_broker(i, c->items[k]->node);
        const struct report *r = find_report(j, b);
        struct directory_health h;

        if (r == NULL || !directory_health_decode(b, c->items[k]->health, &h))
            return false;

        const struct directory *d = find_directory(r, &h.id);

        if (d == NULL || verdict(j, b, r, d, true) != h.state)
            return false;
    }
    return true;
}
