#include "tests/sim/dir_moves.h"

#include <stdio.h>

#include "broker/replicas/dir_rules.h"
#include "broker/replicas/repair_rules.h"
#include "raft-meta/fsm/feature_levels.h"
#include "storage/dir/log_placement.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"

#define POLL_NS   SIM_MS(5)
#define FOLLOW_NS SIM_MS(600)
#define FAILS_NS  SIM_S(10)
#define REMADE_NS SIM_S(30)

static int dir_of(const struct log *l)
{
    return log_directory_index(log_directory(l));
}

static struct node *visible_node(const struct machine *m)
{
    return machine_is_ready(m) && machine_is_quiet(m) ? machine_node(m) : NULL;
}

/* ---- a failed directory ---- */

struct census {
    struct run *run;
    struct node *node;
    struct image *image;
    int in_second, out_of_sync, without_log;
};

/* Other clients create topics meanwhile, so only the first ones are counted. */
static int32_t counted_partitions(const struct census *c, struct str topic)
{
    return topic.len == 2 && topic.ptr[0] == 't'
               ? plan_first_partitions(&c->run->plan, topic.ptr[1] - '0')
               : 0;
}

static void count_log(void *ctx, struct log *l)
{
    struct census *c = ctx;
    const struct log_identity *id = log_identity(l);
    const struct partition_image *p = repair_rules_partition(c->node, c->image, id);
    int32_t me = c->node->config->node_id;

    if (p == NULL || p->replica_count == 1)
        return;

    bool is_electable = dir_rules_is_electable(p, me);
    struct uuid second = log_placement_view(c->node->logs, 1).id;

    if (id->partition >= counted_partitions(c, str_from(id->topic)))
        return;
    c->in_second += dir_of(l) == 1;
    c->out_of_sync += !is_electable;
    if (dir_of(l) == 0 && uuid_eq(replica_directory(p, me), &second) &&
        !repair_rules_is_listed(c->node, c->image, id))
        sim_violation(c->run->sim, "DM5",
                      "%s-%d is online on node %d, but is assigned to its failed directory",
                      id->topic, id->partition, me);
}

/* While a replica is being remade, the node has neither its old log nor its new one. */
static void count_missing_logs(struct census *c, const struct topic_image *t)
{
    for (int32_t k = 0; k < MIN(t->partition_count, counted_partitions(c, t->name)); k++) {
        const struct partition_image *p = topic_partition(t, k);

        if (p->replica_count == 1 || replica_directory(p, c->node->config->node_id) == NULL)
            continue;

        struct log *l = log_manager_find(c->node->logs, &t->id, k);

        if (l != NULL)
            log_unref(l);
        else
            c->without_log++;
    }
}

static struct census take_census(struct run *r, int node)
{
    struct census c = {.run = r};

    do {
        fiber_sleep(r->sim, POLL_NS);
    } while ((c.node = visible_node(run_machine(r, node))) == NULL);
    c.image = machine_image(run_machine(r, node));
    log_manager_each(c.node->logs, count_log, &c);
    for (const struct topic_image *t = image_topic_next(c.image, STR_NULL); t != NULL;
         t = image_topic_next(c.image, t->name))
        count_missing_logs(&c, t);
    image_unref(c.image);
    return c;
}

static void await_remade(struct run *r, int node)
{
    uint64_t deadline_ns = sim_now(r->sim) + REMADE_NS;

    for (struct census c = take_census(r, node); c.in_second + c.out_of_sync + c.without_log > 0;
         c = take_census(r, node))
        if (sim_now(r->sim) > deadline_ns)
            sim_violation(r->sim, "DM5",
                          "node %d has %d replicas in its failed directory, %d out of sync, and %d "
                          "without a log",
                          node, c.in_second, c.out_of_sync, c.without_log);
    sim_checked(r->sim, "DM5");
}

void dir_moves_fail_directory(struct run *r)
{
    int node = 1 + (int)sim_below(r->sim, DICE_FAULTS, (uint64_t)r->node_count);
    bool has_failed = false;

    outage_await_recovery(r, sim_now(r->sim));
    fiber_sleep(r->sim, SIM_S(2));
    faults_disturb(r->faults, true);
    faults_break_second_directory(r->faults, node);
    for (uint64_t end_ns = sim_now(r->sim) + FAILS_NS; !has_failed && sim_now(r->sim) < end_ns;)
        has_failed = log_placement_view(take_census(r, node).node->logs, 1).is_offline;
    if (has_failed)
        await_remade(r, node);
    machine_set_disk_fault(run_machine(r, node),
                           &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
    faults_take_down_by(r->faults, node, FAULT_KILL);
    faults_bring_back(r->faults, node);
    if (has_failed && take_census(r, node).in_second > 0)
        sim_violation(r->sim, "DM3", "node %d uses an outdated copy in its second directory", node);
    if (has_failed)
        sim_checked(r->sim, "DM3");
    outage_await_recovery(r, sim_now(r->sim));
    faults_disturb(r->faults, false);
}

/* ---- a start with a stalled directory ---- */

/* An earlier life may have left a copy here that it had not reported yet. It must not be used. */
static void check_not_in_first(void *ctx, struct log *l)
{
    struct census *c = ctx;
    const struct log_identity *id = log_identity(l);
    const struct partition_image *p = repair_rules_partition(c->node, c->image, id);
    int32_t me = c->node->config->node_id;

    if (p == NULL || !broker_late_directory(image_broker(c->image, me), replica_directory(p, me)))
        return;

    struct replica *r = replica_manager_find(c->node->replicas, &id->topic_id, id->partition);
    bool is_used = r != NULL;

    replica_unref(r);
    if (is_used)
        sim_violation(c->run->sim, "LD2", "node %d has a second %s-%d beside its late directory",
                      me, id->topic, id->partition);
}

/* Returns false if the node has not gone on without the directory. */
static bool check_late(struct run *r, int node)
{
    struct census c = take_census(r, node);

    c.image = machine_image(run_machine(r, node));

    const struct broker_image *b = image_broker(c.image, node);
    bool is_late = b->late_count > 0;

    log_manager_each(c.node->logs, check_not_in_first, &c);
    for (const struct topic_image *t = image_topic_next(c.image, STR_NULL); t != NULL;
         t = image_topic_next(c.image, t->name)) {
        for (int32_t k = 0; k < t->partition_count; k++) {
            const struct partition_image *p = topic_partition(t, k);

            if (p->leader == node && broker_late_directory(b, replica_directory(p, node)))
                sim_violation(r->sim, "LD2", "node %d leads %.*s-%d without its log", node,
                              STR_ARG(t->name), k);
        }
    }
    image_unref(c.image);
    return is_late;
}

static bool has_late_directory_level(struct run *r, int node)
{
    (void)take_census(r, node); /* waits until the node shows its image */

    struct image *i = machine_image(run_machine(r, node));
    bool has_level = image_feature(i, "fluxmq.version") >= LATE_DIRECTORY_LEVEL;

    image_unref(i);
    return has_level;
}

void dir_moves_stall_start(struct run *r)
{
    int node = 1 + (int)sim_below(r->sim, DICE_FAULTS, (uint64_t)r->node_count);
    struct machine *m = run_machine(r, node);
    struct disk_fault_options stall = {.kind = DISK_FAULT_STALL,
                                       .pattern = machine_second_directory(m)};

    outage_await_recovery(r, sim_now(r->sim));
    if (!has_late_directory_level(r, node))
        return;
    /* Without this pause, the node has not yet reported the directories of its replicas (LD4). */
    if (sim_below(r->sim, DICE_FAULTS, 4) != 0)
        fiber_sleep(r->sim, SIM_S(2));
    faults_disturb(r->faults, true);
    for (uint64_t starts = 1 + sim_below(r->sim, DICE_FAULTS, 2); starts > 0; starts--) {
        faults_take_down(r->faults, node);
        machine_set_disk_fault(m, &stall);
        faults_bring_back(r->faults, node);
        fiber_sleep(r->sim, sim_below(r->sim, DICE_FAULTS, SIM_S(3)));
        if (!check_late(r, node))
            sim_violation(r->sim, "LD1", "node %d has registered its stalled directory", node);
        sim_checked(r->sim, "LD2");
        /* The next stop comes while the directory is being opened or admitted. */
        machine_set_disk_fault(m, &(struct disk_fault_options){.kind = DISK_FAULT_NONE});
        fiber_sleep(r->sim, sim_below(r->sim, DICE_FAULTS, SIM_MS(1500)));
    }
    outage_await_recovery(r, sim_now(r->sim));
    faults_disturb(r->faults, false);
    sim_count(r->sim, "a start went on without a directory");
}

/* ---- moves ---- */

struct sighting {
    const struct log *log; /* only compared; NULL: none was seen */
    int64_t broker_epoch;
    int dir;
    bool is_assigned_elsewhere;
};

static struct sighting look(const struct machine *m, const struct log_identity *id)
{
    struct node *n = visible_node(m);
    struct log *l = n != NULL ? log_manager_find(n->logs, &id->topic_id, id->partition) : NULL;

    if (l == NULL)
        return (struct sighting){.log = NULL};

    struct image *i = machine_image(m);
    const struct partition_image *p = repair_rules_partition(n, i, id);
    struct uuid other = log_placement_view(n->logs, 1 - dir_of(l)).id;
    struct sighting s = {l, node_broker_epoch(n), dir_of(l),
                         p != NULL && uuid_eq(replica_directory(p, n->config->node_id), &other)};

    image_unref(i);
    log_unref(l);
    return s;
}

static bool ask_move(struct client *c, const struct log_identity *id, const char *path)
{
    int32_t partition = id->partition;
    struct alter_replica_log_dirs_request_alter_replica_log_dir_topic t = {
        .name = str_from(id->topic), .partitions = {&partition, 1}};
    struct alter_replica_log_dirs_request_alter_replica_log_dir d = {.path = str_from(path),
                                                                     .topics = {&t, 1}};
    struct alter_replica_log_dirs_request q = {.dirs = {&d, 1}};
    void *answer = NULL;

    if (client_call(c, API_ALTER_REPLICA_LOG_DIRS, &q, SIM_S(5), &answer) != ERR_NONE)
        return false;

    const struct alter_replica_log_dirs_response *a = answer;

    if (a->results.n != 1 || a->results.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "AlterReplicaLogDirs has not one result for one replica");
    return a->results.v[0].partitions.v[0].error_code == 0;
}

struct choice {
    struct client *client;
    uint64_t count;
    struct log_identity id;
    char topic[LOG_TOPIC_SIZE];
};

static void consider(void *ctx, struct log *l)
{
    struct choice *x = ctx;

    if (client_below(x->client, ++x->count) > 0)
        return;
    x->id = *log_identity(l);
    (void)snprintf(x->topic, sizeof x->topic, "%s", x->id.topic);
    x->id.topic = x->topic;
}

static void move_one(struct client *c, const struct machine *m)
{
    struct sim *s = c->run->sim;
    struct choice x = {.client = c};

    log_manager_each(machine_node(m)->logs, consider, &x);

    const char *paths[] = {"/data", machine_second_directory(m)};
    struct sighting before = look(m, &x.id);

    if (before.log == NULL || !ask_move(c, &x.id, paths[1 - before.dir]))
        return;
    if (client_below(c, 4) == 0) {
        fiber_sleep(s, client_below(c, SIM_MS(100)));
        (void)ask_move(c, &x.id, paths[before.dir]);
        return;
    }
    for (uint64_t end_ns = sim_now(s) + FOLLOW_NS; sim_now(s) < end_ns; fiber_sleep(s, POLL_NS)) {
        struct sighting now = look(m, &x.id);

        if (now.log != before.log || now.broker_epoch != before.broker_epoch ||
            now.dir == before.dir)
            continue;
        if (now.is_assigned_elsewhere)
            sim_violation(s, "DM2",
                          "%s-%d has moved on m%d, but is assigned to its former directory",
                          x.topic, x.id.partition, machine_number(m));
        sim_checked(s, "DM2");
        return;
    }
}

void dir_moves_operator(struct client *c)
{
    while (!c->run->stopping) {
        int node = 1 + (int)client_below(c, (uint64_t)c->run->node_count);

        client_pause(c, SIM_MS(50));
        if (client_connect_node(c, node) && visible_node(run_machine(c->run, node)) != NULL)
            move_one(c, run_machine(c->run, node));
    }
}
