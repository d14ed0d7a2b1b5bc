#include "raft-meta/quorum/raft_disks.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/wire/api.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "raft-meta/quorum/stalled_log.h"

#define MS UINT64_C(1000000)
/* The quorum takes no command while it tries a handover. */
#define HANDOVER_EVERY_NS (5000 * MS)
/* A healthy disk has an occasional sync of this length. A probe that the leader asks for begins a
 * heartbeat later anyway. */
#define OWN_STALL_MS UINT64_C(500)
/* While a directory of the quorum's leader has stalled for such a time, it tries its Raft log. */
#define TRIAL_FROM_MS  200
#define TRIAL_UNTIL_MS 2000

/* ---- every node ---- */

static bool is_log_waiting(const struct raft_node *n)
{
    return n->guard != NULL && guard_disk_wait_ms(n->guard) > DIRECTORY_SLOW_MS;
}

static void on_trial_done(struct barrier_wait *w)
{
    CONTAINER_OF(w, struct raft_disks, trial)->is_trying = false;
}

/* The quorum's leader hands over only after an entry has waited for its disk for a second [H14].
 * Partition leaders are about to propose ISRs without this node (R31), and their clients would wait
 * for that second too. So a barrier lets it begin now. */
static void try_own_log(struct raft_node *n, int32_t stall_ms)
{
    if (n->disks.judge == NULL || n->disks.is_trying || stall_ms < TRIAL_FROM_MS ||
        stall_ms > TRIAL_UNTIL_MS || is_log_waiting(n) ||
        image_feature(n->image, "fluxmq.version") < DURABLE_DEFAULT_LEVEL)
        return;
    n->disks.is_trying = true;
    n->disks.trial = (struct barrier_wait){.loop = n->o.loop, .done = on_trial_done};
    raft_node_barrier(n, &n->disks.trial);
}

void raft_disks_report(struct raft_node *n, struct arena *a, struct peer_heartbeat *m)
{
    if (n->o.directory_vitals == NULL || image_broker_count(n->image) <= 1 ||
        image_feature(n->image, "fluxmq.version") < DEMOTION_LEVEL)
        return;

    bool reports_space = image_feature(n->image, "fluxmq.version") >= FULL_DIRECTORY_LEVEL;
    bool is_asked =
        n->disks.judge != NULL ? raft_disks_wants_probes(n) : n->disks.controller_wants_probes;
    struct directory_vitals v[DIRECTORY_VITALS_MAX];
    int count = n->o.directory_vitals(n->o.ctx, is_log_waiting(n) || is_asked, v);

    m->directories.v = arena_alloc(a, ((size_t)count + 1) * sizeof *m->directories.v);
    CHECK(m->directories.v != NULL);
    m->directories.n = count;
    for (int k = 0; k < count; k++) {
        struct str path = arena_printf(a, "%s", v[k].path);

        try_own_log(n, v[k].stall_ms);
        if (uuid_eq(&v[k].id, &n->o.directory_id)) {
            n->disks.metadata_stall_ms = (uint32_t)v[k].stall_ms;
            v[k].is_full = v[k].is_full || stalled_log_lacks_space(n);
        }
        m->directories.v[k] = (struct peer_heartbeat_peer_directory){
            .id = v[k].id,
            .path = {(const uint8_t *)path.ptr, path.len},
            .stall_ms = v[k].stall_ms,
            .sync_ms = v[k].sync_ms,
            .sync_age_ms = v[k].sync_age_ms,
            .work_bytes = v[k].work_bytes,
            .is_full = reports_space && v[k].is_full,
            .has_uncommitted = reports_space && v[k].has_uncommitted,
        };
    }
}

/* ---- the controller ---- */

void raft_disks_begin(struct raft_node *n)
{
    uint64_t session_ns = (uint64_t)n->o.session_timeout_ms * MS;

    raft_disks_end(n);
    n->disks.judge = disk_judge_new(&(struct disk_judge_options){
        .stall_ns = session_ns,
        .silence_ns = MAX(session_ns / 2, 2 * MS * (uint64_t)n->o.session_heartbeat_ms),
        .demotion_ns = (uint64_t)n->o.demotion_ms * MS,
    });
}

void raft_disks_end(struct raft_node *n)
{
    disk_judge_free(n->disks.judge);
    n->disks.judge = NULL;
}

bool raft_disks_wants_probes(const struct raft_node *n)
{
    return n->disks.judge != NULL &&
           (is_log_waiting(n) || disk_judge_wants_probes(n->disks.judge, node_now_ns(n)));
}

/* A follower may have stored the entry just before all disks stalled. An election could then not
 * end before the stall does, because each voter has to store the term. */
bool raft_disks_may_hand_over(void *ctx, uint64_t age_ms)
{
    const struct raft_node *n = ctx;
    uint64_t within_ns = (age_ms - MIN(age_ms, MUTANT(757) ? UINT64_C(100) : OWN_STALL_MS)) * MS;

    return n->disks.judge == NULL ||
           disk_judge_has_working_voter(n->disks.judge, n->image, n->o.node_id, within_ns,
                                        node_now_ns(n));
}

static void on_verdicts_done(struct proposal *p)
{
    p->raft->disks.is_deciding = false; /* what was refused is decided again */
    proposal_release(p);
}

static void propose_verdicts(struct raft_node *n)
{
    MetaCommand *c =
        n->disks.is_deciding ? NULL : disk_judge_decide(n->disks.judge, n->image, node_now_ns(n));

    if (c == NULL)
        return;
    n->disks.is_deciding = true;
    n->disks.verdicts = (struct proposal){.done = on_verdicts_done};
    proposals_decide(n, c, &n->disks.verdicts);
    meta_command__free_unpacked(c, NULL);
}

/* A handover helps only if the voters with better disks are a majority. Returns 0 if they are not.
 */
static raft_id healthier_voter(const struct raft_node *n, enum directory_state own,
                               bool needs_space)
{
    enum directory_state best_state = own;
    raft_id best = 0;
    int better = 0;

    for (const struct voter_image *v = image_voter_next(n->image, 0); v != NULL;
         v = image_voter_next(n->image, v->raft_id)) {
        const struct broker_image *b = image_broker(n->image, v->node_id);
        enum directory_state state = metadata_directory_state(n->image, v->node_id);

        if (v->stage != VOTER_MEMBER || b == NULL || b->fenced || b->in_controlled_shutdown ||
            state >= own ||
            (needs_space &&
             (v->node_id == n->o.node_id ||
              !disk_judge_voter_has_space(n->disks.judge, n->image, v, node_now_ns(n)))))
            continue;
        better++;
        if (state < best_state) {
            best = v->raft_id;
            best_state = state;
        }
    }
    return 2 * better > node_voter_count(n) ? best : 0;
}

/* Nothing is committed without the leader's own disk [H14]. If another program has taken the
 * reserve, the leader may soon be unable to store even the demotion of its own directory. */
static void hand_over_if_ill(struct raft_node *n)
{
    bool needs_space = stalled_log_lacks_space(n) &&
                       image_feature(n->image, "fluxmq.version") >= FULL_DIRECTORY_LEVEL;
    enum directory_state own =
        needs_space ? DIRECTORY_STALLED : metadata_directory_state(n->image, n->o.node_id);

    if (own < DIRECTORY_SLOW || node_now_ns(n) < n->disks.next_handover_ns)
        return;

    raft_id successor = healthier_voter(n, own, needs_space);

    if (successor == 0)
        return;
    n->disks.next_handover_ns = node_now_ns(n) + HANDOVER_EVERY_NS;
    log_warn(n->o.logger, "raft",
             "the disk of metadata.log.dir is %s, so this node hands the quorum over to node %d",
             needs_space ? "full" : "slow", image_voter(n->image, successor)->node_id);
    guard_transfer_to(n->guard, successor);
}

static bool decode_vitals(const struct peer_heartbeat_peer_directory *d,
                          struct directory_vitals *out)
{
    if (d->path.len >= DIRECTORY_PATH_SIZE || d->stall_ms < 0 || d->sync_ms < 0 ||
        d->sync_age_ms < 0 || d->work_bytes < 0)
        return false;
    *out = (struct directory_vitals){.id = d->id,
                                     .stall_ms = d->stall_ms,
                                     .sync_ms = d->sync_ms,
                                     .sync_age_ms = d->sync_age_ms,
                                     .work_bytes = d->work_bytes,
                                     .is_full = d->is_full,
                                     .has_uncommitted = d->has_uncommitted};
    if (d->path.len > 0)
        memcpy(out->path, d->path.ptr, (size_t)d->path.len);
    return true;
}

bool raft_disks_on_heartbeat(struct raft_node *n, const struct peer_identity *from,
                             const struct peer_heartbeat *m)
{
    const struct broker_image *b = image_broker(n->image, from->node_id);

    if (m->directories.n > DIRECTORY_VITALS_MAX)
        return false;
    if (n->disks.judge == NULL || b == NULL || !uuid_eq(&b->incarnation, &from->incarnation))
        return true;

    int count = MAX(m->directories.n, 0);
    struct directory_vitals *v = xcalloc((size_t)count + 1, sizeof *v);
    bool is_valid = true;

    for (int k = 0; is_valid && k < count; k++)
        is_valid = decode_vitals(&m->directories.v[k], &v[k]);
    if (is_valid && disk_judge_on_report(n->disks.judge, n->image, b, v, count, node_now_ns(n)))
        propose_verdicts(n);
    free(v);
    hand_over_if_ill(n);
    return is_valid;
}
