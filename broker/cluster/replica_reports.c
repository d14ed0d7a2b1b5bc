#include "broker/cluster/replica_reports.h"

#include <stdlib.h>
#include <string.h>

#include "broker/replicas/dir_mover.h"
#include "broker/replicas/dir_refill.h"
#include "broker/replicas/dir_rules.h"
#include "broker/replicas/repair_rules.h"
#include "broker/replicas/repairer.h"

#define ENDS_MAX    1000 /* in one command */
#define HOMES_MAX   1000 /* in one command */
#define OFFLINE_MAX 1000 /* in one command */

/* ---- what happens to its replicas ---- */

/* Told or refused is settled; lost it must not be, or the image would take the replica for whole
 * until the next start (H8). */
static void on_offline_reported(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct replica_reports *m = o->owner;

    if (!m->ended)
        repairer_wake(m->node->repairer);
    if (p->err != ERR_NONE && !m->ended && !loop_timer_is_set(&m->report_again))
        loop_timer_set(&m->report_again, env_now_ns(m->node->env) + RETRY_NS);
    own_free(o);
}

static struct own_proposal *offline_new(struct replica_reports *m, const char *why)
{
    struct own_proposal *o = own_new(m->node, m, NODE_LANE_REPLICAS, on_offline_reported);
    MetaReplicaOffline *r = own_array(o, 1, sizeof *r);

    meta_replica_offline__init(r);
    r->node = m->node->config->node_id;
    r->broker_epoch = node_broker_epoch(m->node);
    r->cause = (char *)(uintptr_t)arena_printf(&o->arena, "%s", why).ptr;
    r->replicas = own_array(o, OFFLINE_MAX, sizeof *r->replicas);
    o->proposal.command->body_case = META_COMMAND__BODY_REPLICA_OFFLINE;
    o->proposal.command->replica_offline = r;
    return o;
}

static void propose_offline(struct replica_reports *m)
{
    struct own_proposal *o = m->offline;

    m->offline = NULL;
    if (o != NULL && m->ended)
        own_free(o);
    else if (o != NULL)
        raft_node_propose(m->node->raft, &o->proposal);
}

static MetaPartitionRef *ref_of(struct own_proposal *o, const struct log_identity *id)
{
    MetaPartitionRef *ref = own_array(o, 1, sizeof *ref);
    struct uuid *topic_id = own_array(o, 1, sizeof *topic_id);

    meta_partition_ref__init(ref);
    *topic_id = id->topic_id;
    ref->topic_id = binary_of(topic_id);
    ref->partition = id->partition;
    return ref;
}

/* Into the command that propose_offline() sends: a disk that dies takes thousands with it. The
 * cause is that of the first; the node's log has them all. */
static void add_offline(struct replica_reports *m, const struct log_identity *id, const char *why)
{
    MetaReplicaOffline *r;

    if (m->offline == NULL)
        m->offline = offline_new(m, why);
    r = m->offline->proposal.command->replica_offline;
    r->replicas[r->n_replicas++] = ref_of(m->offline, id);
    if (r->n_replicas == OFFLINE_MAX)
        propose_offline(m);
}

/* Behind what is in the mailbox already: that goes along. */
static void on_offline_due(struct message *msg)
{
    struct replica_reports *m = CONTAINER_OF(msg, struct replica_reports, offline_due);

    m->offline_is_due = false;
    propose_offline(m);
}

/* From the thread that found it to the meta loop. */
struct offline_report {
    struct message message;
    struct replica_reports *reports;
    struct log_identity id;
    char why[];
};

static void on_offline(struct message *msg)
{
    struct offline_report *r = CONTAINER_OF(msg, struct offline_report, message);
    struct replica_reports *m = r->reports;

    add_offline(m, &r->id, r->why);
    free(r);
    if (m->offline_is_due)
        return;
    m->offline_is_due = true;
    loop_post(m->node->meta_loop, &m->offline_due);
}

static void log_offline(struct replica_reports *m, const struct log_identity *id, const char *why)
{
    logger_write(m->node->logger,
                 line_budget_take(&m->offline_lines, m->node->logger, LOG_ERROR, "are offline"),
                 "node", "%s-%d is offline: %s", id->topic, id->partition, why);
}

void replica_reports_offline(struct replica_reports *m, const struct log_identity *id,
                             const char *why)
{
    size_t size = strlen(why) + 1;
    struct offline_report *r;

    log_offline(m, id, why);
    if (node_broker_epoch(m->node) < 0) /* found at start: the image is told later */
        return;
    r = xcalloc(1, sizeof *r + size);
    r->message.run = on_offline;
    r->reports = m;
    r->id = *id;
    r->id.topic = ""; /* the log may be gone before the report is read */
    memcpy(r->why, why, size);
    loop_post(m->node->meta_loop, &r->message);
}

/* A registration takes every replica for whole; those that recovery found broken are reported
 * before this broker may lead anything. */
static bool is_offline(void *ctx, struct replica *r)
{
    (void)ctx;
    return log_offline_reason(replica_log(r)) != NULL;
}

static void report_offline(void *ctx, struct replica *r)
{
    const struct log *l = replica_log(r);

    log_offline(ctx, log_identity(l), log_offline_reason(l));
    add_offline(ctx, log_identity(l), log_offline_reason(l));
}

struct untold {
    struct replica_reports *reports;
    const struct image *image;
};

static bool is_told(const struct untold *u, const struct log_identity *id)
{
    const struct topic_image *t = image_topic_by_id(u->image, &id->topic_id);
    bool told = false;

    if (t == NULL || id->partition >= t->partition_count)
        return true; /* it is being deleted */

    const struct partition_image *p = topic_partition(t, id->partition);

    for (int i = 0; i < p->offline_count; i++)
        told = told || p->offline[i] == u->reports->node->config->node_id;
    return told;
}

static void add_if_untold(void *ctx, struct replica *r)
{
    struct untold *u = ctx;
    const struct log_identity *id = log_identity(replica_log(r));

    if (!is_told(u, id))
        add_offline(u->reports, id, log_offline_reason(replica_log(r)));
}

static void on_report_again(struct loop_timer *t)
{
    struct replica_reports *m = CONTAINER_OF(t, struct replica_reports, report_again);
    struct image *image = image_slot_acquire(&m->node->images);
    struct untold u = {.reports = m, .image = image};

    replica_manager_each_if(m->node->replicas, is_offline, add_if_untold, &u);
    propose_offline(m);
    image_unref(image);
}

/* ---- repaired replicas ---- */

struct repaired {
    struct untold untold;
    struct own_proposal *online;
};

/* DM5: a remade replica stays offline until the image has its new directory. */
static bool is_wrongly_listed(void *ctx, struct replica *r)
{
    const struct untold *u = &((struct repaired *)ctx)->untold;

    return log_offline_reason(replica_log(r)) == NULL &&
           repair_rules_is_listed(u->reports->node, u->image, log_identity(replica_log(r))) &&
           dir_rules_is_assigned(u->reports->node, u->image, replica_log(r));
}

static void add_online(void *ctx, struct replica *r)
{
    struct own_proposal *o = ((struct repaired *)ctx)->online;
    MetaReplicaOnline *c = o->proposal.command->replica_online;

    if (c->n_replicas < OFFLINE_MAX)
        c->replicas[c->n_replicas++] = ref_of(o, log_identity(replica_log(r)));
}

/* A replica may have gone offline again while the command was on its way. */
static void on_online_reported(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct replica_reports *m = o->owner;

    m->telling_online = false;
    if (!m->ended && !loop_timer_is_set(&m->report_again))
        loop_timer_set(&m->report_again, env_now_ns(m->node->env) + RETRY_NS);
    own_free(o);
}

static void tell_online(struct replica_reports *m, const struct image *i)
{
    struct repaired found = {{m, i}, own_new(m->node, m, NODE_LANE_REPLICAS, on_online_reported)};
    MetaReplicaOnline *c = own_array(found.online, 1, sizeof *c);

    meta_replica_online__init(c);
    c->node = m->node->config->node_id;
    c->broker_epoch = node_broker_epoch(m->node);
    c->replicas = own_array(found.online, OFFLINE_MAX, sizeof *c->replicas);
    found.online->proposal.command->body_case = META_COMMAND__BODY_REPLICA_ONLINE;
    found.online->proposal.command->replica_online = c;
    replica_manager_each_if(m->node->replicas, is_wrongly_listed, add_online, &found);
    m->telling_online = c->n_replicas > 0;
    if (m->telling_online)
        raft_node_propose(m->node->raft, &found.online->proposal);
    else
        own_free(found.online);
}

/* ---- how far its logs go, when nobody is left who has everything ---- */

static void on_ends_told(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct replica_reports *m = o->owner;
    bool more = p->err == ERR_NONE && p->outcome->n_items == ENDS_MAX;

    m->telling_ends = false;
    own_free(o);
    if (more)
        replica_reports_tick(m);
}

/* Whether the partition waits to hear of this node's log. */
static bool is_asked(const struct replica_reports *m, const struct partition_image *p)
{
    for (int16_t i = 0; partition_is_lost(p) && i < p->last_known_elr_count; i++) {
        if (p->last_known_elr[i] == m->node->config->node_id)
            return p->last_known_ends[i].broker_epoch != node_broker_epoch(m->node);
    }
    return false;
}

static void add_end(struct replica_reports *m, struct own_proposal *o, const struct topic_image *t,
                    int32_t partition)
{
    struct replica *r = replica_manager_find(m->node->replicas, &t->id, partition);
    MetaReplicaEnds *e = o->proposal.command->replica_ends;
    MetaReplicaEnds__Item *item;
    struct replica_view v;

    if (r == NULL)
        return;
    replica_look(r, &v);
    if (v.offline_reason == NULL) {
        item = own_array(o, 1, sizeof *item);
        meta_replica_ends__item__init(item);

        struct uuid *id = own_array(o, 1, sizeof *id);

        *id = t->id;
        item->topic_id = binary_of(id);
        item->partition = partition;
        /* Of a log whose records are all deleted the epoch that it ends in, if it knows. */
        item->last_epoch =
            v.log_end_offset > 0
                ? log_leader_epoch_at(replica_log(r), MAX(v.log_end_offset - 1, v.log_start_offset))
                : -1;
        item->end_offset = v.log_end_offset;
        item->reached = log_reached_before(replica_log(r));
        e->items[e->n_items++] = item;
    }
    replica_unref(r);
}

static void add_ends(struct replica_reports *m, struct own_proposal *o, const struct image *i)
{
    const MetaReplicaEnds *e = o->proposal.command->replica_ends;

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count && e->n_items < ENDS_MAX; p++)
            if (is_asked(m, topic_partition(t, p)))
                add_end(m, o, t, p);
    }
}

static void tell_ends(struct replica_reports *m, const struct image *i)
{
    struct own_proposal *o = own_new(m->node, m, NODE_LANE_REPLICAS, on_ends_told);
    MetaReplicaEnds *e = own_array(o, 1, sizeof *e);

    meta_replica_ends__init(e);
    e->node = m->node->config->node_id;
    e->broker_epoch = node_broker_epoch(m->node);
    e->items = own_array(o, ENDS_MAX, sizeof *e->items);
    o->proposal.command->body_case = META_COMMAND__BODY_REPLICA_ENDS;
    o->proposal.command->replica_ends = e;
    add_ends(m, o, i);
    m->telling_ends = e->n_items > 0;
    if (m->telling_ends)
        raft_node_propose(m->node->raft, &o->proposal);
    else
        own_free(o);
}

/* ---- where its replicas are ---- */

static void on_homes_told(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct replica_reports *m = o->owner;

    m->telling_homes = false;
    m->homes_looked_at = 0;
    own_free(o);
}

/* Of each directory of this node, by its index. */
static struct uuid *directory_ids(struct replica_reports *m, struct own_proposal *o)
{
    int count = log_manager_dir_count(m->node->logs);
    struct uuid *ids = own_array(o, (size_t)count, sizeof *ids);

    for (int i = 0; i < count; i++) {
        struct log_dir_view v;

        log_manager_dir_view(m->node->logs, i, &v);
        ids[i] = v.directory_id;
    }
    return ids;
}

static void add_home(struct own_proposal *o, const struct topic_image *t, int32_t partition,
                     const struct uuid *directory)
{
    MetaAssignDirectories *a = o->proposal.command->assign_directories;
    MetaAssignDirectories__Item *item = own_array(o, 1, sizeof *item);
    struct uuid *topic_id = own_array(o, 1, sizeof *topic_id);

    *topic_id = t->id;
    meta_assign_directories__item__init(item);
    item->topic_id = binary_of(topic_id);
    item->partition = partition;
    item->directory = binary_of(directory);
    a->items[a->n_items++] = item;
}

/* Tells where the replica of `me` is, if the image does not know: a start without that directory
 * would leave it in doubt, or worse, trust an empty log; and while it looks for the replica in a
 * directory that this node has not got, that may neither lead nor join the ISR, however much it has
 * fetched. But a single replica stays where it was if the log here is empty: that would be taken
 * for all that there is. False: ask again. */
static bool tell_home(struct replica_reports *m, struct own_proposal *o,
                      const struct topic_image *t, int32_t partition, const struct broker_image *me,
                      const struct uuid *ids)
{
    const struct partition_image *p = topic_partition(t, partition);
    const struct uuid *home = replica_directory(p, me->id), *now;
    struct replica *r;
    bool empty;

    if (home == NULL)
        return true;
    r = replica_manager_find(m->node->replicas, &t->id, partition);
    if (r == NULL)
        return false; /* it is being made, or waits for its disk */

    struct dir_place place = dir_mover_place(m->node->dir_mover, replica_log(r));

    now = &ids[place.current];
    empty = log_end_offset(replica_log(r)) == 0;
    replica_unref(r);
    if (uuid_eq(now, home) || place.is_switching)
        return true;
    if (empty && p->replica_count == 1 && !uuid_is_zero(home) &&
        !late_directory_is_unplaced(home) && !broker_has_directory(me, home)) {
        m->home_is_kept = true;
        return true;
    }
    add_home(o, t, partition, now);
    return false;
}

/* Until there is none left. One that is missing may be so for ever: it is looked for again when
 * some replica has come. */
static void tell_homes(struct replica_reports *m, const struct image *i)
{
    const struct broker_image *me = image_broker(i, m->node->config->node_id);
    struct own_proposal *o;
    MetaAssignDirectories *a;
    const struct uuid *ids;
    bool told = true;

    if (me == NULL || me->epoch != node_broker_epoch(m->node))
        return;
    m->homes_looked_at = replica_manager_added(m->node->replicas);
    m->home_is_kept = false;
    o = own_new(m->node, m, NODE_LANE_REPLICAS, on_homes_told);
    a = own_array(o, 1, sizeof *a);
    meta_assign_directories__init(a);
    a->node = me->id;
    a->broker_epoch = me->epoch;
    a->items = own_array(o, HOMES_MAX, sizeof *a->items);
    o->proposal.command->body_case = META_COMMAND__BODY_ASSIGN_DIRECTORIES;
    o->proposal.command->assign_directories = a;
    ids = directory_ids(m, o);
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t p = 0; p < t->partition_count && a->n_items < HOMES_MAX; p++)
            told = tell_home(m, o, t, p, me, ids) && told;
    }
    m->homes_are_told = told;
    a->is_cordoned = dir_rules_all_cordoned(m->node, i);
    a->sets_cordon = a->is_cordoned != me->is_cordoned;
    m->telling_homes = a->n_items > 0 || a->sets_cordon;
    if (m->telling_homes)
        raft_node_propose(m->node->raft, &o->proposal);
    else
        own_free(o);
}

/* A replica that comes to a node with one directory is in that one. One whose place was not told
 * may be no longer the only one. */
void replica_reports_on_topics_changed(struct replica_reports *m)
{
    if (m->node->config->log_dir_count > 1 || m->home_is_kept) {
        m->homes_are_told = false;
        m->homes_looked_at = 0;
    }
}

static bool are_homes_due(const struct replica_reports *m, const struct image *i)
{
    if (dir_rules_owes_cordon(m->node, i))
        return true;
    return (!m->homes_are_told || dir_refill_is_busy(m->node->dir_refill)) &&
           m->homes_looked_at != replica_manager_added(m->node->replicas);
}

void replica_reports_tick(struct replica_reports *m)
{
    struct image *image;

    if (m->ended || m->telling_ends)
        return;
    image = image_slot_acquire(&m->node->images);
    if (image_lost_partition_count(image) > 0)
        tell_ends(m, image);
    if (!m->telling_online &&
        (repairer_take_news(m->node->repairer) || dir_refill_is_busy(m->node->dir_refill)))
        tell_online(m, image);
    if (!m->telling_homes && are_homes_due(m, image))
        tell_homes(m, image);
    image_unref(image);
}

/* ---- lifecycle ---- */

void replica_reports_init(struct replica_reports *m, struct node *n)
{
    *m = (struct replica_reports){.node = n};
    m->offline_due.run = on_offline_due;
}

void replica_reports_attach(struct replica_reports *m, struct loop *meta_loop)
{
    loop_timer_init(&m->report_again, meta_loop, on_report_again);
}

void replica_reports_all_offline(struct replica_reports *m)
{
    replica_manager_each_if(m->node->replicas, is_offline, report_offline, m);
    propose_offline(m);
}

void replica_reports_end(struct replica_reports *m)
{
    m->ended = true;
    loop_timer_stop(&m->report_again);
}
