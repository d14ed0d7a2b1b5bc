#include "tests/sim/undo/undo_steps.h"

#include <inttypes.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/faults.h"

#define FIND_NS SIM_S(3)
/* A replica links its segments within this time, if nothing disturbs it. */
#define KEEP_NS SIM_S(3)

static struct run *run_of(const struct undo_operator *o)
{
    return o->history.run;
}

static uint64_t now_ns(const struct undo_operator *o)
{
    return sim_now(run_of(o)->sim);
}

static void pause_for_retry(const struct undo_operator *o)
{
    fiber_sleep(run_of(o)->sim, UNDO_RETRY_NS);
}

static int32_t pick_partition(const struct undo_operator *o, const struct undo_topic *t)
{
    return (int32_t)client_below(o->client, (uint64_t)t->partition_count);
}

/* ---- creating ---- */

void undo_new_name(struct undo_operator *o, char out[ORACLE_TOPIC_NAME_SIZE])
{
    snprintf(out, ORACLE_TOPIC_NAME_SIZE, "%.16s.%d", o->producer.name, o->name_count++);
}

bool undo_find_new(struct undo_operator *o, const char *name, struct uuid *id)
{
    for (uint64_t until = now_ns(o) + FIND_NS; now_ns(o) < until; pause_for_retry(o)) {
        struct image *i = run_newest_image(run_of(o));
        const struct topic_image *t = i != NULL ? image_topic(i, str_from(name)) : NULL;
        bool is_new = t != NULL && undo_history_find(&o->history, &t->id) == NULL;

        if (is_new)
            *id = t->id;
        image_unref(i);
        if (is_new)
            return true;
    }
    return false;
}

static struct undo_topic *create(struct undo_operator *o, int32_t partitions, int replicas,
                                 int min_isr)
{
    char name[ORACLE_TOPIC_NAME_SIZE];
    uint64_t born_ns = now_ns(o);
    struct uuid id;

    undo_new_name(o, name);
    if (undo_create_topic(o->client, name, partitions, replicas, min_isr) != ERR_NONE ||
        !undo_find_new(o, name, &id))
        return NULL;

    struct undo_topic *t = undo_history_add(&o->history, name, partitions);

    t->id = id;
    t->replica_count = replicas;
    t->copy_count = min_isr;
    t->born_ns = born_ns;
    t->is_checked = true;
    return t;
}

void undo_create(struct undo_operator *o)
{
    struct client *c = o->client;
    int32_t partitions = 1 + (int32_t)client_below(c, UNDO_PARTITIONS_MAX);
    int replicas = client_chance(c, 0.7) ? 3 : 1 + (int)client_below(c, 2);

    replicas = MIN(replicas, run_of(o)->node_count);
    (void)create(o, partitions, replicas, replicas == 3 && client_chance(c, 0.7) ? 2 : 1);
}

/* ---- writing ---- */

static bool write_batch(struct undo_operator *o, struct undo_topic *t, bool is_transactional)
{
    struct undo_history *h = &o->history;
    struct undo_batch b = {.partition = pick_partition(o, t),
                           .first_record = h->record_count,
                           .producer = is_transactional ? &o->producer : NULL};

    b.count = 1 + (int32_t)client_below(o->client, 4);
    if (h->record_count + (uint32_t)b.count > UNDO_RECORDS_MAX)
        return false;
    for (int32_t k = 0; k < b.count; k++) {
        t->marks[h->record_count] = MARK_WRITTEN | (t->is_trimming ? MARK_DOOMED : 0);
        h->records[h->record_count++] =
            (struct undo_record){b.partition, -1, is_transactional, !is_transactional};
    }

    int code = undo_produce(o->client, t, &b);

    sim_trace(run_of(o)->sim, "undo: %s-%d: %d records from %u, transactional %d: %d at %" PRId64,
              t->name, b.partition, b.count, b.first_record, is_transactional, code, b.offset);
    for (int32_t k = 0; code == ERR_NONE && k < b.count; k++) {
        h->records[b.first_record + (uint32_t)k].offset = b.offset + k;
        t->marks[b.first_record + (uint32_t)k] |= MARK_ACKED;
        t->partitions[b.partition].end_offset = b.offset + b.count;
    }
    return code == ERR_NONE;
}

static void write_in_transaction(struct undo_operator *o, struct undo_topic *t)
{
    if (o->open_in != t)
        undo_end_open_transaction(o);
    if (!o->has_epoch)
        o->has_epoch = undo_init_producer(o->client, &o->producer) == ERR_NONE;
    if (!o->has_epoch)
        return;
    if (o->open_in == NULL)
        o->first_open_record = o->history.record_count;
    o->has_epoch = write_batch(o, t, true);
    o->open_in = o->has_epoch ? t : NULL;
}

void undo_end_open_transaction(struct undo_operator *o)
{
    struct undo_history *h = &o->history;
    struct undo_topic *t = o->open_in;

    if (t == NULL)
        return;

    bool commits = client_chance(o->client, 0.6);

    for (uint32_t k = o->first_open_record; commits && k < h->record_count; k++)
        h->records[k].may_be_committed = true;
    o->open_in = NULL;
    o->has_epoch = undo_end_transaction(o->client, &o->producer, commits) == ERR_NONE;
    sim_trace(run_of(o)->sim, "undo: %s: transaction from %u, commit %d: acknowledged %d", t->name,
              o->first_open_record, commits, o->has_epoch);
    if (!commits || !o->has_epoch || t->deleting_ns != 0)
        return;
    for (uint32_t k = o->first_open_record; k < h->record_count; k++)
        t->marks[k] |= (t->marks[k] & MARK_WRITTEN) != 0 ? MARK_COMMITTED : 0;
}

static void write_some(struct undo_operator *o, struct undo_topic *t)
{
    bool has_transaction = client_chance(o->client, 0.6);

    for (uint64_t count = 1 + client_below(o->client, 5); count > 0; count--) {
        if (has_transaction && client_chance(o->client, 0.6))
            write_in_transaction(o, t);
        else
            (void)write_batch(o, t, false);
        client_pause(o->client, SIM_MS(15));
    }
    if (client_chance(o->client, 0.8))
        undo_end_open_transaction(o);
}

static void commit_offset(struct undo_operator *o, struct undo_topic *t)
{
    int32_t partition = pick_partition(o, t);
    struct undo_partition *p = &t->partitions[partition];
    int64_t offset = p->end_offset - (int64_t)client_below(o->client, 3);
    uint64_t sent_ns = now_ns(o);

    if (offset <= 0)
        return;
    p->highest_commit = MAX(p->highest_commit, offset);

    int code = undo_commit(o->client, o->producer.name, t, partition, offset);

    sim_trace(run_of(o)->sim, "undo: %s-%d: commit of %" PRId64 ": %d", t->name, partition, offset,
              code);
    p->has_unanswered_commit = p->has_unanswered_commit || undo_is_uncertain(code);
    t->is_name_burnt = t->is_name_burnt || undo_is_uncertain(code);
    if (code == ERR_NONE) {
        p->committed_offset = offset;
        p->committed_ns = sent_ns;
    }
}

/* ---- deleting records ---- */

/* The replicas of a partition, just before a deletion. */
struct keepers {
    uint64_t since_ns;
    int32_t partition_epoch, leader;
    const struct process *processes[NODES_MAX + 1]; /* NULL: the node is not in the ISR */
};

static struct keepers find_keepers(const struct undo_operator *o, const struct undo_topic *t,
                                   int32_t partition)
{
    struct image *i = run_newest_image(run_of(o));
    const struct topic_image *topic = i != NULL ? image_topic_by_id(i, &t->id) : NULL;
    const struct partition_image *p = topic != NULL ? topic_partition(topic, partition) : NULL;
    struct keepers k = {.since_ns = now_ns(o), .partition_epoch = -1};

    for (int16_t n = 0; p != NULL && n < p->isr_count; n++) {
        k.partition_epoch = p->partition_epoch;
        k.leader = p->leader;
        k.processes[p->isr[n]] = machine_process(run_machine(run_of(o), p->isr[n]));
    }
    image_unref(i);
    return k;
}

static bool lists_offset(const struct peer_kept_result *r, const struct undo_topic *t,
                         int32_t partition, int64_t offset)
{
    for (const struct peer_kept_result_peer_kept_entry *e = r->entries.v;
         e < r->entries.v + r->entries.n; e++) {
        if (uuid_eq(&e->topic_id, &t->id) && e->partition == partition && !e->is_void &&
            e->start_offset <= offset && offset < e->end_offset)
            return true;
    }
    return false;
}

/* Returns a node that has responded without an entry of the offset, or 0. */
static int find_forgetful(struct undo_operator *o, const struct undo_topic *t, int32_t partition,
                          int64_t offset, const struct keepers *k)
{
    struct kept_survey s;

    arena_reset(&o->client->arena);
    (void)undo_survey(o->client, t->name, &s);
    for (const struct peer_kept_result *r = s.results; r < s.results + s.count; r++)
        if (k->processes[r->node_id] != NULL && !lists_offset(r, t, partition, offset))
            return r->node_id;
    return 0;
}

/* KP1. The deletion has taken this offset, and no earlier one has. */
static void check_kept(struct undo_operator *o, const struct undo_topic *t, int32_t partition,
                       int64_t offset, const struct keepers *k)
{
    uint64_t until = now_ns(o) + KEEP_NS;
    int node;

    if (t->has_late_purge ||
        excused(run_of(o)->sim, EXCUSE_UNDER_FAULTS, !run_was_quiet(run_of(o), k->since_ns)) ||
        until >= k->since_ns + SIM_MS(run_of(o)->undo->keep_ms))
        return;
    while ((node = find_forgetful(o, t, partition, offset, k)) != 0 && now_ns(o) < until)
        pause_for_retry(o);

    struct keepers now = find_keepers(o, t, partition);

    if (excused(run_of(o)->sim, EXCUSE_UNDER_FAULTS, !run_was_quiet(run_of(o), k->since_ns)) ||
        now.partition_epoch != k->partition_epoch)
        return;
    sim_checked(run_of(o)->sim, "KP1");
    if (node != 0 && !excused(run_of(o)->sim, EXCUSE_KEPT_LOSS,
                              faults_may_have_lost(run_of(o)->faults, node, t->born_ns)))
        sim_violation(run_of(o)->sim, "KP1",
                      "%s-%d: node %d is in sync, and has not kept the deleted offset %" PRId64,
                      t->name, partition, node, offset);
}

static bool is_untouched(const struct undo_operator *o, const struct undo_topic *t,
                         int32_t partition, int64_t offset)
{
    for (uint32_t k = 0; k < o->history.record_count; k++) {
        const struct undo_record *r = &o->history.records[k];

        if (r->partition == partition && r->offset == offset && (t->marks[k] & MARK_ACKED) != 0)
            return (t->marks[k] & MARK_DOOMED) == 0 && !undo_history_may_lose(&o->history, t);
    }
    return false;
}

static void delete_below(struct undo_operator *o, struct undo_topic *t, int32_t partition,
                         int64_t offset)
{
    bool is_first = is_untouched(o, t, partition, offset - 1);
    struct keepers k = find_keepers(o, t, partition);
    int64_t low_watermark = -1;

    undo_history_doom(&o->history, t, partition, offset);

    int code = undo_delete_records(o->client, t, partition, offset, &low_watermark);

    sim_trace(run_of(o)->sim, "undo: %s-%d: DeleteRecords below %" PRId64 ": %d at %" PRId64,
              t->name, partition, offset, code, low_watermark);
    t->is_name_burnt = t->is_name_burnt || undo_is_uncertain(code);
    if (code != ERR_NONE)
        return;
    undo_history_deleted(&o->history, t, partition, low_watermark);
    undo_count(run_of(o), "records deleted");
    if (is_first && client_chance(o->client, 0.6))
        check_kept(o, t, partition, offset - 1, &k);
}

static void delete_records(struct undo_operator *o, struct undo_topic *t)
{
    int32_t partition = pick_partition(o, t);
    const struct undo_partition *p = &t->partitions[partition];

    /* A reader shows which transactions have their markers. */
    if (client_chance(o->client, 0.7))
        (void)undo_check(o, t, 0);
    if (p->end_offset > p->deleted_below)
        delete_below(o, t, partition,
                     p->end_offset - (int64_t)client_below(
                                         o->client, (uint64_t)(p->end_offset - p->deleted_below)));
}

/* A follower keeps only what lies below its own high watermark, so KP1 holds for the leader. */
static void check_retention(struct undo_operator *o, struct undo_topic *t, int64_t start_before,
                            struct keepers *k)
{
    int64_t start = 0;

    if (undo_list_start(o->client, t, 0, &start) != ERR_NONE || start <= start_before)
        return;
    undo_count(run_of(o), "records taken by a retention");
    for (int node = 1; node <= NODES_MAX; node++)
        k->processes[node] = node == k->leader ? k->processes[node] : NULL;
    if (start_before >= 0 && !undo_history_may_lose(&o->history, t))
        check_kept(o, t, 0, start_before, k);
    if (client_chance(o->client, 0.5))
        delete_below(o, t, 0, start);
}

static void shorten_retention(struct undo_operator *o, struct undo_topic *t)
{
    struct keepers k = find_keepers(o, t, 0);
    int64_t start = -1;

    if (t->is_trimming || undo_list_start(o->client, t, 0, &start) != ERR_NONE ||
        !is_untouched(o, t, 0, start))
        start = -1;
    for (int32_t p = 0; p < t->partition_count; p++)
        undo_history_doom(&o->history, t, p, INT64_MAX);

    int code = undo_set_config(o->client, t->name, "retention.ms", 1);

    sim_trace(run_of(o)->sim, "undo: %s: retention shortened: %d", t->name, code);
    /* A node that is behind may apply the short retention at any time. */
    t->is_trimming = true;
    t->is_name_burnt = t->is_name_burnt || undo_is_uncertain(code);
    client_pause(o->client, SIM_MS(run_of(o)->plan.retention_check_ms));
    if (code == ERR_NONE)
        check_retention(o, t, start, &k);
    if (undo_is_uncertain(undo_set_config(o->client, t->name, "retention.ms", -1)))
        t->is_name_burnt = true;
    if (!t->is_name_burnt && run_was_quiet(run_of(o), k.since_ns)) {
        fiber_sleep(run_of(o)->sim, SIM_MS(500));
        t->is_trimming = !run_was_quiet(run_of(o), k.since_ns);
    }
}

/* ---- deleting topics, and purging ---- */

static bool is_gone(const struct undo_operator *o, const struct undo_topic *t)
{
    struct image *i = run_newest_image(run_of(o));
    bool was_deleted = i != NULL && image_topic_was_deleted(i, &t->id);

    image_unref(i);
    return was_deleted;
}

void undo_delete(struct undo_operator *o, struct undo_topic *t, bool purges)
{
    t->deleting_ns = now_ns(o);
    t->was_pending = !t->is_checked;
    if (purges)
        undo_history_purging(&o->history, t, false);
    while (undo_delete_topic(o->client, t, purges) != ERR_NONE && !is_gone(o, t))
        pause_for_retry(o);
    t->deleted_ns = now_ns(o);
    sim_trace(run_of(o)->sim, "undo: %s is deleted", t->name);
    if (purges)
        undo_history_purged(&o->history, t);
    undo_count(run_of(o), purges ? "topic deleted with a purge" : "topic deleted");
}

/* Sets `has_floor` for the partitions that the node confirms. */
static bool purge_at(struct undo_operator *o, struct undo_topic *t, int node, bool *has_floor)
{
    struct peer_kept_call call = {.action = STR_LIT("purge"),
                                  .topic = str_from(t->name),
                                  .topic_id = t->id,
                                  .name = STR_EMPTY};
    struct peer_kept_result result;
    int code = undo_ask(o->client, node, &call, &result);

    sim_trace(run_of(o)->sim, "undo: purge of %s: %d", t->name, code);
    if (code == ERR_NONE || undo_is_uncertain(code))
        undo_history_purging(&o->history, t, code != ERR_NONE);
    for (int32_t k = 0; code == ERR_NONE && k < result.floors.n; k++) {
        struct undo_partition *p = &t->partitions[result.floors.v[k].partition];

        has_floor[result.floors.v[k].partition] = true;
        p->purged_below = MAX(p->purged_below, result.floors.v[k].start_offset);
    }
    return code == ERR_NONE;
}

bool undo_purge(struct undo_operator *o, struct undo_topic *t)
{
    bool has_floor[UNDO_PARTITIONS_MAX] = {false};

    if (t->deleted_ns != 0 && !purge_at(o, t, 0, has_floor))
        return false;
    for (int32_t p = 0; t->deleted_ns == 0 && p < t->partition_count; p++) {
        int leader = undo_leader_of(o->client, t, p);

        if (!has_floor[p])
            (void)purge_at(o, t, MAX(leader, 0), has_floor);
        if (!has_floor[p])
            return false;
    }
    undo_history_purged(&o->history, t);
    undo_count(run_of(o), t->deleted_ns != 0 ? "deleted topic purged" : "deleted records purged");
    return true;
}

/* ---- reading ---- */

static bool check_partition(struct undo_operator *o, struct undo_topic *t, int32_t partition)
{
    int code = undo_read(o->client, t, partition, &o->reading);
    int64_t offset;

    sim_trace(run_of(o)->sim, "undo: %s-%d is read: %d, [%" PRId64 ", %" PRId64 ") stable %" PRId64,
              t->name, partition, code, o->reading.start_offset, o->reading.high_watermark,
              o->reading.last_stable_offset);
    if (code != ERR_NONE || !undo_history_check_reading(&o->history, t, &o->reading))
        return false;
    if (t->is_checked)
        return true;
    if (undo_fetch_offset(o->client, o->producer.name, t, partition, &offset) != ERR_NONE)
        return false;
    undo_history_check_offset(&o->history, t, partition, offset);
    return true;
}

bool undo_check(struct undo_operator *o, struct undo_topic *t, uint64_t patience_ns)
{
    uint64_t until = now_ns(o) + patience_ns;

    for (int32_t p = 0; p < t->partition_count; p++) {
        while (!check_partition(o, t, p)) {
            if (now_ns(o) >= until)
                return false;
            pause_for_retry(o);
        }
    }
    if (!t->is_checked)
        undo_count(run_of(o), t->is_range ? "restored records read" : "restored topic read");
    t->is_checked = true;
    return true;
}

/* ---- a drill ---- */

/* With a min ISR of two, the follower stays in the ELR, so it leads without having fetched. */
void undo_elect_after_missed_purge(struct undo_operator *o)
{
    struct run *r = run_of(o);
    struct undo_topic *t = o->history.topic_count < UNDO_TOPICS_MAX ? create(o, 1, 2, 2) : NULL;

    if (t == NULL || !undo_check(o, t, SIM_S(5)) || !write_batch(o, t, false))
        return;

    struct keepers k = find_keepers(o, t, 0);
    int follower = r->node_count;

    while (follower > 0 && (follower == k.leader || k.processes[follower] == NULL))
        follower--;
    if (follower == 0 || k.leader <= 0)
        return;
    faults_take_down_cleanly(r->faults, follower);
    undo_reconnect(o->client);
    delete_below(o, t, 0, t->partitions[0].end_offset);

    bool is_purged = t->partitions[0].deleted_below > 0 && undo_purge(o, t);

    faults_take_down_cleanly(r->faults, k.leader);
    faults_bring_back_alone(r->faults, follower);
    undo_reconnect(o->client);
    if (undo_check(o, t, SIM_S(20)) && is_purged)
        undo_count(r, "leader has missed a purge");
    faults_bring_back(r->faults, k.leader);
    undo_reconnect(o->client);
}

/* ---- a step ---- */

void undo_change(struct undo_operator *o, struct undo_topic *t)
{
    uint64_t step = client_below(o->client, 100);

    if (!t->is_checked && step < 80) {
        (void)undo_check(o, t, SIM_S(1));
    } else if (!t->is_checked) {
        if (step < 90)
            (void)undo_purge(o, t);
        else
            undo_delete(o, t, step >= 97);
    } else if (step < 20 || t->partitions[0].end_offset < t->partitions[0].deleted_below + 4) {
        write_some(o, t);
        commit_offset(o, t);
    } else if (step < 60) {
        delete_records(o, t);
        if (step < 32)
            (void)undo_purge(o, t);
        if (step % 2 == 0)
            undo_restore(o, t);
    } else if (step < 66) {
        shorten_retention(o, t);
    } else if (step < 72) {
        (void)undo_purge(o, t);
    } else if (step < 80) {
        undo_restore(o, t);
    } else {
        undo_delete(o, t, step >= 95);
    }
}
