#include "tests/support/c/rewind_world.h"

#include "broker/tier/tier_fork.h"
#include "protocol/base/hmap.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_log_loss.h"
#include "raft-meta/fsm/recovery.h"
#include "replication/partition.h"
#include "tests/support/c/tier_commands.h"

#define TICK_MS 1000

/* ---- looking ---- */

static const struct partition_image *partition_in(const struct image *i,
                                                  const struct topic_partition *place)
{
    return topic_partition(image_topic_by_id(i, &place->topic), place->partition);
}

const struct partition_image *world_partition(const struct world *w)
{
    return partition_in(w->image, &w->place);
}

static int32_t leader_of(const struct world *w)
{
    return world_partition(w) != NULL ? world_partition(w)->leader : -1;
}

const struct world_log *world_leader_log(const struct world *w)
{
    return leader_of(w) > 0 ? &w->is.logs[leader_of(w) - 1] : NULL;
}

bool world_awaits_report(const struct world *w)
{
    return leader_of(w) > 0 && world_partition(w)->leader_recovery == LEADER_RECOVERING;
}

static int64_t time_of_last_loss(const struct world *w)
{
    return LATE_COMMIT_MS + (int64_t)(w->is.losses + 1) * TICK_MS; /* The time 0 is not recent. */
}

int64_t world_now_ms(const struct world *w)
{
    return time_of_last_loss(w) + TICK_MS / 2;
}

static int32_t epoch_before(const struct world *w, const struct world_log *l, int64_t offset)
{
    return offset > l->start ? w->is.epochs[l->records[offset - 1]] : -1;
}

/* Where the records end whose epochs are not above `epoch`. */
static uint8_t end_of_epoch(const struct world *w, const struct world_log *l, int32_t epoch)
{
    uint8_t end = 0;

    while (end < l->end && w->is.epochs[l->records[end]] <= epoch)
        end++;
    return end;
}

void world_epoch_end(const struct world *w, int32_t epoch, int32_t *found, int64_t *end_offset)
{
    const struct world_log *l = world_leader_log(w);

    *end_offset = end_of_epoch(w, l, epoch);
    *found = *end_offset > 0 ? w->is.epochs[l->records[*end_offset - 1]] : epoch;
}

/* The first offset from `from` on at which the logs differ, or else where the shorter one ends. */
static uint8_t first_difference(const struct world_log *a, const struct world_log *b, int64_t from)
{
    uint8_t offset = (uint8_t)from;

    while (offset < MIN(a->end, b->end) && a->records[offset] == b->records[offset])
        offset++;
    return offset;
}

static uint64_t mix(uint64_t hash, int64_t value)
{
    hash = (hash ^ (uint64_t)value) * UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ hash >> 29;
}

static uint64_t mix_ids(uint64_t hash, const int32_t *ids, int16_t count)
{
    for (int16_t k = 0; k < count; k++)
        hash = mix(hash, ids[k]);
    return mix(hash, count);
}

static uint64_t mix_partition(uint64_t hash, const struct partition_image *p)
{
    if (p == NULL)
        return mix(hash, -1);

    const int32_t numbers[] = {p->leader,           p->leader_epoch, p->leader_recovery,
                               p->recovering_epoch, p->jumped_epoch, p->first_lost_epoch};

    hash = mix_ids(hash, numbers, ARRAY_COUNT(numbers));
    hash = mix_ids(mix_ids(hash, p->isr, p->isr_count), p->elr, p->elr_count);
    hash = mix_ids(hash, p->last_known_elr, p->last_known_elr_count);
    for (const struct last_known_end *e = p->last_known_ends;
         p->last_known_elr_count > 0 && e < p->last_known_ends + p->last_known_elr_count; e++)
        hash =
            mix(mix(mix(mix(hash, MIN(e->broker_epoch, INT64_C(0))), e->last_epoch), e->end_offset),
                e->reached);
    for (int16_t k = 0; k < p->loss_count; k++) {
        const struct log_loss *l = &p->losses[k];

        hash = mix(mix(mix(hash, l->leader_epoch), l->last_epoch), l->end_offset);
        hash = mix(mix(hash, l->shared_offset), l->time_ms);
    }
    return hash;
}

uint64_t world_hash(const struct world *w)
{
    uint64_t hash = hash_bytes(0, &w->is, sizeof w->is);

    hash = mix_partition(hash, world_partition(w));
    hash = mix_partition(hash, partition_in(w->backup, &w->place));
    for (int32_t node = 1; node <= w->replica_count; node++)
        hash = mix(hash, image_broker(w->image, node)->fenced);
    /* A partition that is added begins with the epoch of the first one. */
    return mix(hash,
               partition_in(w->image, &(struct topic_partition){w->place.topic, 0})->leader_epoch);
}

/* ---- commands ---- */

/* For the fixture's builders, which only read the image. */
#define META(w) (&(struct meta){.image = (w)->image})

static void apply(struct world *w, MetaCommand *c)
{
    struct fsm_step *s = fsm_begin(w->image, image_index(w->image) + 1);

    c->time_ms = time_of_last_loss(w);

    MetaOutcome *o = fsm_apply(s, c);

    assert_int_equal(o->error, ERR_NONE);
    assert_int_equal(o->n_items > 0 ? o->items[0]->error : ERR_NONE, ERR_NONE);
    (void)fsm_finish(s);
    image_unref(w->image);
    w->image = image_ref(fsm_step_image(s));
    fsm_step_free(s);
    meta_outcome__free_unpacked(o, NULL);
    meta_command__free_unpacked(c, NULL);
}

static void set_fenced(struct world *w, int32_t node, bool is_fenced)
{
    if (image_broker(w->image, node)->fenced != is_fenced)
        apply(w, is_fenced ? fence(META(w), node) : unfence(META(w), node));
}

/* The node proposes the first `count` of `isr`. */
static MetaCommand *change_of(const struct world *w, int32_t node, const int32_t *isr, int count)
{
    const struct partition_image *p = world_partition(w);
    MetaCommand *c = partition_change(META(w), node, -1, count, isr[0], isr[1], isr[2]);
    MetaPartitionChange__Item *item = c->partition_change->items[0];

    item->partition = w->place.partition;
    item->expected_leader = p->leader;
    item->expected_leader_epoch = p->leader_epoch;
    item->expected_partition_epoch = p->partition_epoch;
    return c;
}

static void report_end(struct world *w, int32_t node)
{
    const struct world_log *l = &w->is.logs[node - 1];
    MetaCommand *c = command_new(META_COMMAND__BODY_REPLICA_ENDS);
    MetaReplicaEnds__Item *item = tier_message(&meta_replica_ends__item__descriptor);

    item->topic_id = binary(w->place.topic.b, sizeof w->place.topic);
    item->partition = w->place.partition;
    item->last_epoch = epoch_before(w, l, l->end);
    item->end_offset = item->reached = l->end;
    c->replica_ends = tier_message(&meta_replica_ends__descriptor);
    c->replica_ends->node = node;
    c->replica_ends->broker_epoch = image_broker(w->image, node)->epoch;
    c->replica_ends->items = (MetaReplicaEnds__Item **)tier_list_of(item);
    c->replica_ends->n_items = 1;
    apply(w, c);
}

/* ---- logs ---- */

static void truncate_to(struct world_log *l, uint8_t end)
{
    while (l->end > end)
        l->records[--l->end] = 0; /* for the hash */
    l->high_watermark = MIN(l->high_watermark, end);
}

static uint8_t write_record(struct world *w, struct world_log *l)
{
    uint8_t record = w->is.written++;

    w->is.epochs[record] = world_partition(w)->leader_epoch;
    l->records[l->end++] = record;
    return record;
}

/* The followers in the ISR fetch all records, which commits them. */
static void replicate(struct world *w)
{
    const struct partition_image *p = world_partition(w);
    struct world_log *leader = &w->is.logs[p->leader - 1];

    leader->high_watermark = leader->end;
    for (int16_t k = 0; k < p->isr_count; k++)
        w->is.logs[p->isr[k] - 1] = *leader;
}

/* ---- a new leader ---- */

/* Gives the state to the real replication core. Returns whether it serves before its report. */
static bool begin_leading(const struct world *w, struct log_report *report)
{
    const struct partition_image *p = world_partition(w);
    const struct world_log *l = world_leader_log(w);
    struct partition *core = partition_new(p->leader, l->high_watermark);
    uint8_t base_end = MAX(end_of_epoch(w, l, p->first_lost_epoch - 1), l->start);
    struct log_view view = {.log_start_offset = l->start,
                            .log_end_offset = l->end,
                            .base_end_offset = base_end,
                            .base_last_epoch = epoch_before(w, l, base_end),
                            .last_epoch = epoch_before(w, l, l->end)};
    struct partition_state state = {.leader = p->leader,
                                    .leader_epoch = p->leader_epoch,
                                    .replicas = {p->leader},
                                    .isr = {p->leader},
                                    .replica_count = 1,
                                    .isr_count = 1,
                                    .effective_min_isr = 1,
                                    .recovering = true,
                                    .reports_log = log_loss_awaits_report(w->image, p),
                                    .first_lost_epoch = p->first_lost_epoch};
    struct effects effects;

    partition_on_state(core, &state, &view, 1, &effects);
    assert_true(effects.list[effects.count - 1].has_report);
    *report = effects.list[effects.count - 1].report;

    bool may_append = !partition_awaits_report(core);

    partition_free(core);
    return may_append;
}

/* TS5 restarts a log that does not continue the manifest. A marker is always due. */
static void on_elected(struct world *w)
{
    struct world_log *l = &w->is.logs[leader_of(w) - 1];
    struct log_report report;

    if (first_difference(l, &w->is.manifest, 0) < w->is.manifest.end) {
        *l = w->is.manifest;
        l->start = l->high_watermark = l->end;
    }
    if (!world_awaits_report(w)) {
        replicate(w);
        return;
    }
    w->is.has_lost_since_backup = true;
    w->is.serves_early = begin_leading(w, &report);
    if (w->is.serves_early && w->is.written < WORLD_RECORDS - 1)
        w->is.markers |= (uint8_t)(1u << write_record(w, l));
}

/* Unless the state machine has found a leader, the live replicas compare their logs. */
static void finish_election(struct world *w)
{
    for (int32_t node = 1; leader_of(w) < 0 && node <= w->replica_count; node++)
        if (!image_broker(w->image, node)->fenced)
            report_end(w, node);
    if (leader_of(w) < 0) {
        MetaCommand *c = change_of(w, 1, (int32_t[WORLD_NODES]){0}, 0);
        MetaPartitionChange__Item *item = c->partition_change->items[0];

        c->partition_change->node = -1;
        item->has_isr = false;
        item->has_leader = item->last_known = true;
        item->leader = last_known_longest(w->image, world_partition(w));
        apply(w, c);
    }
    on_elected(w);
}

static void elect(struct world *w, int32_t node)
{
    for (int32_t other = 1; other <= w->replica_count; other++)
        if (other != node && other != leader_of(w))
            set_fenced(w, other, true);
    if (leader_of(w) > 0)
        set_fenced(w, leader_of(w), true);
    set_fenced(w, node, false);
    finish_election(w);
}

static void lose_power(struct world *w, unsigned losers)
{
    for (int32_t node = 1; node <= w->replica_count; node++) {
        struct world_log *l = &w->is.logs[node - 1];
        MetaCommand *c = register_with_store(node, (uint8_t)(image_index(w->image) % 150), true);

        vouch_for(c->register_broker, 0, false);
        apply(w, c);
        truncate_to(l, (uint8_t)(l->end - (losers >> (node - 1) & 1)));
        if (w->is.forgets)
            l->high_watermark = l->start;
    }
    for (int32_t node = 1; node <= w->replica_count; node++)
        set_fenced(w, node, false);
    w->is.forgets = false;
    finish_election(w);
}

static void rejoin(struct world *w)
{
    for (int32_t node = 1; node <= w->replica_count; node++)
        set_fenced(w, node, false);
    apply(w, change_of(w, leader_of(w), (int32_t[]){1, 2, 3}, w->replica_count));
    replicate(w);
}

static void shrink(struct world *w)
{
    const struct partition_image *p = world_partition(w);
    int32_t last = p->isr[p->isr_count - 1];

    set_fenced(w, last != p->leader ? last : p->isr[p->isr_count - 2], true);
    if (world_partition(w)->isr_count == 1)
        replicate(w);
}

static void report(struct world *w, const struct world_observer *o)
{
    MetaCommand *c = change_of(w, leader_of(w), (int32_t[WORLD_NODES]){leader_of(w)}, 1);
    MetaPartitionChange__LogReport *r =
        tier_message(&meta_partition_change__log_report__descriptor);
    struct log_report log;

    (void)begin_leading(w, &log);
    r->start_offset = log.start_offset;
    r->high_watermark = log.high_watermark;
    r->end_offset = log.end_offset;
    r->last_epoch = log.last_epoch;
    r->base_end_offset = log.base_end_offset;
    r->base_last_epoch = log.base_last_epoch;
    c->partition_change->items[0]->has_leader_recovery = true;
    c->partition_change->items[0]->log_report = r;
    w->is.losses++;
    o->on_rewind(o->ctx, w, c);
    apply(w, c);
    replicate(w);
}

/* ---- recovery ---- */

static void back_up(struct world *w)
{
    image_unref(w->backup);
    w->backup = image_ref(w->image);
    w->is.backup_manifest = w->is.manifest;
    w->is.has_lost_since_backup = false;
}

static void restore(struct world *w)
{
    /* The clock keeps the epochs of two recoveries apart (Q37). */
    const struct recovery_options o = {
        .node_id = 1, .unix_ms = INT64_C(1800000000000) + ++w->is.restores * INT64_C(10000000000)};
    struct errmsg why = {""};
    struct recovery r;

    assert_int_equal(recovery_make(w->backup, &o, &r, &why), ERR_NONE);
    image_unref(w->image);
    w->image = r.image;
    w->is.manifest = w->is.backup_manifest;
    w->is.is_disowned = true;
    w->is.doubtful = 0;
    for (uint8_t k = 0;
         w->is.has_lost_since_backup && world_partition(w) != NULL && k < w->is.written; k++)
        if (w->is.epochs[k] <= partition_in(w->backup, &w->place)->leader_epoch)
            w->is.doubtful |= (uint8_t)(1u << k);
}

/* The nodes set an older log of the partition aside. */
static void add_partition(struct world *w)
{
    MetaCommand *c = create_partitions("t", 2);
    MetaCreatePartitions__Topic *t = c->create_partitions->topics[0];
    MetaAssignment *a = tier_message(&meta_assignment__descriptor);

    a->replicas = xcalloc(WORLD_NODES, sizeof *a->replicas);
    while (a->n_replicas < (size_t)w->replica_count) {
        a->replicas[a->n_replicas] = (int32_t)a->n_replicas + 1;
        set_fenced(w, a->replicas[a->n_replicas++], false);
    }
    t->has_manual = true;
    t->manual = (MetaAssignment **)tier_list_of(a);
    t->n_manual = 1;
    w->is.losses++;
    apply(w, c);
    memset(w->is.logs, 0, sizeof w->is.logs);
    w->is.is_ambiguous = w->is.written > 0;
}

/* ---- the bucket ---- */

static struct world_log committed_records(const struct world *w)
{
    struct world_log l = *world_leader_log(w);

    truncate_to(&l, l.high_watermark);
    l.start = l.high_watermark = 0;
    return l;
}

static void upload(struct world *w, bool deletes)
{
    const struct partition_image *p = world_partition(w);

    w->is.bucket = w->is.manifest = committed_records(w);
    for (int16_t k = 0; deletes && k < p->isr_count; k++)
        w->is.logs[p->isr[k] - 1].start = w->is.bucket.end;
    apply(w, tier_upload(META(w), w->place.partition, w->is.bucket.end));
}

/* As tier_compare() does it, with one batch for each record. */
static struct tier_comparison compare_log(const struct world *w, const struct tier_merge *m)
{
    const struct world_log *l = world_leader_log(w);
    int64_t to = MIN(l->end, w->is.bucket.end);
    int64_t from = tier_compare_trusts_epochs(world_partition(w), &m->manifest)
                       ? to - 1
                       : MIN(m->fork_offset, to - 1);
    int64_t differs = first_difference(l, &w->is.bucket, MAX(from, (int64_t)l->start));

    return (struct tier_comparison){.log_start_offset = l->start,
                                    .log_end_offset = l->end,
                                    .differs_offset = differs < to ? differs : -1,
                                    .continues = differs >= to && to == w->is.bucket.end};
}

static struct tier_fork find_fork(const struct world *w)
{
    const struct world_log *bucket = &w->is.bucket;
    struct tier_merge m = {
        .outcome = TIER_TAKES_BUCKET,
        .manifest = {.end_offset = bucket->end, .end_epoch = epoch_before(w, bucket, bucket->end)},
        .fork_offset = first_difference(&w->is.manifest, bucket, 0)};
    struct tier_comparison log = {0};

    m.losers[0].count = w->is.manifest.end - (int32_t)m.fork_offset;
    for (uint8_t offset = 0; offset < bucket->end; offset++)
        leader_epochs_assign(&m.manifest.epochs, w->is.epochs[bucket->records[offset]], offset);
    if (leader_of(w) > 0)
        log = compare_log(w, &m);

    struct tier_fork fork = tier_fork_find(world_partition(w), &m, leader_of(w) > 0 ? &log : NULL);

    leader_epochs_deinit(&m.manifest.epochs);
    return fork;
}

static void claim(struct world *w, const struct world_observer *o)
{
    const struct world_log *bucket = &w->is.bucket;
    struct tier_fork fork = find_fork(w);
    MetaCommand *c =
        tier_adopt(META(w), w->place.partition,
                   manifest_of(WORLD_RECORDS, bucket->end, epoch_before(w, bucket, bucket->end)));

    if (fork.offset >= 0) {
        MetaTierAdopt__Item__Fork *f = tier_message(&meta_tier_adopt__item__fork__descriptor);

        f->offset = fork.offset;
        f->epochs_are_shared = fork.epochs_are_shared;
        c->tier_adopt->items[0]->fork = f;
    }
    w->is.losses++;
    o->on_rewind(o->ctx, w, c);
    apply(w, c);
    apply(w, tier_owner(2, true));
    w->is.manifest = *bucket;
    w->is.is_disowned = false;
    w->is.has_lost_since_backup = true;
    if (leader_of(w) > 0)
        on_elected(w);
}

/* ---- steps ---- */

static bool may_lose(const struct world *w, unsigned losers)
{
    for (int32_t k = 0; k < w->replica_count; k++)
        if ((losers >> k & 1) != 0 && w->is.logs[k].end == w->is.logs[k].start)
            return false;
    return losers < 1u << w->replica_count;
}

bool world_allows(const struct world *w, struct step s)
{
    const struct partition_image *p = world_partition(w);
    bool serves = leader_of(w) > 0 && !world_awaits_report(w);
    bool may_write = serves && w->is.written < WORLD_RECORDS;

    if (s.argument > 0 && s.kind != STEP_ELECT && s.kind != STEP_POWER && s.kind != STEP_UPLOAD)
        return false;
    if (p == NULL)
        return s.kind == STEP_ADD;
    switch ((enum step_kind)s.kind) {
    case STEP_APPEND:
        return may_write;
    case STEP_APPEND_ALONE:
        return may_write && p->isr_count > 1;
    case STEP_SHRINK:
        return serves && p->isr_count > 1;
    case STEP_REJOIN:
        return serves && p->isr_count < w->replica_count;
    case STEP_ELECT:
        return s.argument >= 1 && s.argument <= w->replica_count;
    case STEP_POWER:
        return may_lose(w, s.argument);
    case STEP_FORGET:
        return !w->is.forgets;
    case STEP_REPORT:
        return world_awaits_report(w);
    case STEP_UPLOAD:
        return serves && s.argument <= 1 && !w->is.is_disowned &&
               world_leader_log(w)->high_watermark > w->is.bucket.end;
    case STEP_TWIN:
        return may_write && !w->is.is_disowned;
    case STEP_CLAIM: /* if the bucket ends no higher, the cluster keeps its own history */
        return w->is.is_disowned && w->is.bucket.end > w->is.manifest.end;
    case STEP_BACKUP:
        return w->backup != w->image;
    case STEP_RESTORE:
        return w->is.written > 0;
    case STEP_ADD:
    case STEP_KINDS:
        break;
    }
    return false;
}

static bool is_empty(const struct world_log *l)
{
    return l->start == l->end && l->end > 0;
}

/* A claim that completes the first leader's log after a recovery is the usual failover. */
static void note_ambiguity(struct world *w, struct step s)
{
    const struct world_log *l = world_leader_log(w);

    if (l == NULL || s.kind == STEP_REPORT || s.kind == STEP_CLAIM || s.kind == STEP_RESTORE)
        return;
    if (s.kind == STEP_TWIN || l->end < w->is.written || is_empty(l) ||
        (s.kind == STEP_ELECT && is_empty(&w->is.logs[s.argument - 1])))
        w->is.is_ambiguous = true;
}

void world_step(struct world *w, struct step s, const struct world_observer *o)
{
    note_ambiguity(w, s);
    switch ((enum step_kind)s.kind) {
    case STEP_APPEND:
    case STEP_APPEND_ALONE:
        (void)write_record(w, &w->is.logs[leader_of(w) - 1]);
        if (s.kind == STEP_APPEND)
            replicate(w);
        break;
    case STEP_SHRINK:
        shrink(w);
        break;
    case STEP_REJOIN:
        rejoin(w);
        break;
    case STEP_ELECT:
        elect(w, s.argument);
        break;
    case STEP_POWER:
        lose_power(w, s.argument);
        break;
    case STEP_FORGET:
        w->is.forgets = true;
        break;
    case STEP_REPORT:
        report(w, o);
        break;
    case STEP_BACKUP:
        back_up(w);
        break;
    case STEP_RESTORE:
        restore(w);
        break;
    case STEP_ADD:
        add_partition(w);
        break;
    case STEP_UPLOAD:
        upload(w, s.argument > 0);
        break;
    case STEP_TWIN:
        w->is.bucket = committed_records(w);
        (void)write_record(w, &w->is.bucket);
        w->is.is_disowned = true;
        break;
    case STEP_CLAIM:
        claim(w, o);
        break;
    case STEP_KINDS:
        fail();
    }
}

/* ---- lifecycle ---- */

void world_init(struct world *w, int16_t level, int32_t replica_count, bool is_added)
{
    struct meta *m = meta_new(WORLD_NODES);
    MetaCommand *c = create_topic("t", -1, -1);

    tier_prepare(m, level);
    assert_int_equal(meta_do(m, tier_owner(1, false)), ERR_NONE);
    add_manual(c, 0, replica_count, 1, 2, 3);
    add_config(c, TIER_ENABLE_KEY, "true");
    add_config(c, "unclean.leader.election.enable", "true");
    add_config(c, "min.insync.replicas", "1");
    assert_int_equal(meta_do(m, c), ERR_NONE);
    memset(w, 0, sizeof *w); /* The hash covers the padding. */
    w->image = image_ref(m->image);
    w->backup = image_ref(m->image);
    w->place = (struct topic_partition){image_topic(m->image, STR_LIT("t"))->id, is_added};
    w->replica_count = replica_count;
    meta_free(m);
}

void world_copy(struct world *to, const struct world *from)
{
    memcpy(to, from, sizeof *to);
    (void)image_ref(to->image);
    (void)image_ref(to->backup);
}

void world_deinit(struct world *w)
{
    image_unref(w->image);
    image_unref(w->backup);
}
