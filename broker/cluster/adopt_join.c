#include "broker/cluster/adopt_join.h"

#include <stdlib.h>

#include "raft-meta/fsm/recovery.h"

#define PRODUCER_IDS_SKIPPED_MAX 1000000 /* in one command */
#define PRODUCER_IDS_AHEAD_MAX   INT64_C(1000000000)

/* ---- --adopt-log-dirs: the topics of a Kafka directory become the cluster's ---- */

static bool outcome_refused(const struct proposal *p, const char **name, const char **why)
{
    *name = "";
    *why = p->outcome != NULL ? p->outcome->message : "";
    if (p->err != ERR_NONE || p->outcome->error != ERR_NONE)
        return true;
    for (size_t i = 0; i < p->outcome->n_items; i++) {
        *name = p->outcome->items[i]->name;
        *why = p->outcome->items[i]->message;
        if (p->outcome->items[i]->error != ERR_NONE)
            return true;
    }
    return false;
}

static void on_adopted(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct adopt_join *m = o->owner;
    const char *name, *why;
    struct errmsg text = {""};

    if (outcome_refused(p, &name, &why)) {
        errmsg_set(&text, "--adopt-log-dirs: %s cannot be adopted: %s (%s)", name, why,
                   err_name(p->err));
        m->on_failed(m, ERR_IO, text.text);
    } else {
        m->on_applied(m);
    }
    if (o->unpacked != NULL)
        meta_command__free_unpacked(o->unpacked, NULL);
    own_free(o);
}

/* Clients and other replicas may know leader epochs in which this log got no record (Q37). */
static void jump_leader_epochs(struct adopt_join *m)
{
    int32_t floor = recovery_floors_at(env_unix_ms(m->node->env)).leader_epoch;
    int32_t lost = m->lost_leader_epoch < INT32_MAX / 2 ? m->lost_leader_epoch : 0;

    for (size_t t = 0; t < m->adoption.count; t++) {
        for (int32_t p = 0; p < m->adoption.v[t].partition_count; p++) {
            int32_t *epoch = &m->adoption.v[t].leader_epochs[p];

            if (*epoch < INT32_MAX / 2)
                *epoch = recovery_epoch_above(floor, MAX(*epoch, lost));
        }
    }
}

/* The lost metadata named the topic's folder in the bucket, and its logs do not. */
static void warn_of_tiered_records(struct adopt_join *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    const char *example = NULL;
    size_t count = 0;

    for (size_t i = 0; i < m->adoption.count; i++) {
        const struct adopted_topic *t = &m->adoption.v[i];

        if (t->is_trimmed && image_topic_by_id(image, &t->id) == NULL && count++ == 0)
            example = t->name;
    }
    image_unref(image);
    if (count > 0)
        log_warn(m->node->logger, "node",
                 "--adopt-log-dirs: topic %s is adopted without tiered storage, and its logs start "
                 "above offset 0 (such topics: %zu). If a topic was tiered, its older records are "
                 "only in the bucket. See `fluxmq tier list`, and restore them with `fluxmq tier "
                 "restore TOPIC --as NAME`",
                 example, count);
}

static enum err read_adoption(struct adopt_join *m, struct errmsg *why)
{
    const struct config *c = m->node->config;
    struct image *image = image_slot_acquire(&m->node->images);
    /* After a loss of metadata, a missing partition must not keep the others from being served. A
     * power failure may have taken it, or another broker keeps it for salvage. */
    bool is_recovered = m->had_no_cluster_id || raft_id_generation(image_next_raft_id(image)) > 0;
    enum err e = adoption_collect(m->node->logs, is_recovered, &m->adoption, why);

    image_unref(image);
    if (e != ERR_NONE)
        return e;
    m->adoption_read = true;
    /* If fluxmq has run on these directories, Kafka's configs are outdated, and an old retention
     * would delete records. */
    if (is_recovered && adoption_has_ended(m->node->env, c->log_dirs, c->log_dir_count))
        e = ERR_NOT_FOUND;
    else
        e = adoption_read_configs(&m->adoption, m->node->env, c->log_dirs, c->log_dir_count, why);
    if (e != ERR_NONE && e != ERR_NOT_FOUND)
        return e;
    /* Kafka's metadata folder does not prove that the logs are Kafka's, because formatting with
     * initial voters also creates it. */
    if (is_recovered || e == ERR_NOT_FOUND) {
        jump_leader_epochs(m);
        m->adoption.may_lack_end = is_recovered || !log_manager_started_clean(m->node->logs);
        if (m->node->tier != NULL)
            warn_of_tiered_records(m);
    }
    id_keeper_on_adoption(m->ids);
    return adoption_read_offsets(&m->adoption, m->node->env, c->log_dirs, c->log_dir_count, why);
}

static void end_adoption(struct adopt_join *m)
{
    const struct config *c = m->node->config;
    struct errmsg why;

    if (adoption_end_offsets(m->node->env, c->log_dirs, c->log_dir_count, &why) != ERR_NONE)
        log_warn(m->node->logger, "node", "%s", why.text);
    log_info(m->node->logger, "node",
             "--adopt-log-dirs: %zu topics adopted, %zu committed offsets of consumer groups",
             m->adoption.count, m->offsets_adopted);
    adoption_deinit(&m->adoption);
}

static void warn_of_other_brokers(struct adopt_join *m, const MetaCreateTopics *c)
{
    for (size_t i = 0; i < c->n_topics; i++)
        log_warn(m->node->logger, "node",
                 "--adopt-log-dirs: topic %s gets %zu partitions, all on this node alone. If other "
                 "brokers had partitions or replicas of it, `fluxmq salvage list` shows them",
                 c->topics[i]->name, c->topics[i]->n_manual);
}

/* Proposes the next topics, then the next offsets; false when all have been adopted. */
static bool adopt_some(struct adopt_join *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    MetaCommand *command = NULL;
    struct errmsg why = {""};
    enum err e =
        adopt_topics(&m->adoption, image, m->node->config->node_id, &m->adopted, &command, &why);

    if (command != NULL && image_broker_count(image) > 1)
        warn_of_other_brokers(m, command->create_topics);
    image_unref(image);
    if (e != ERR_NONE) {
        m->on_failed(m, e, why.text);
        return true;
    }
    if (command == NULL)
        command = adopt_offsets(&m->adoption, &m->offsets_at, &m->offsets_adopted);
    if (command == NULL) {
        end_adoption(m);
        return false;
    }

    struct own_proposal *o = own_new(m->node, m, NODE_LANE_SELF, on_adopted);

    o->proposal.command = o->unpacked = command;
    raft_node_propose(m->node->raft, &o->proposal);
    return true;
}

/* ---- producer ids ---- */

static void find_greatest_producer_id(void *ctx, struct log *l)
{
    struct adopt_join *m = ctx;
    struct producer_view *v = NULL;
    size_t count = log_producers(l, &v);

    for (size_t i = 0; i < count; i++) {
        if (v[i].producer_id < m->producer_ids_end)
            m->greatest_producer_id = MAX(m->greatest_producer_id, v[i].producer_id);
    }
    free(v);
}

static void on_ids_skipped(struct proposal *p)
{
    struct own_proposal *o = CONTAINER_OF(p, struct own_proposal, proposal);
    struct adopt_join *m = o->owner;

    if (p->err == ERR_NONE && p->outcome->error == ERR_NONE)
        m->on_applied(m);
    else
        m->on_refused(m);
    own_free(o);
}

/* Producer ids that the logs know must never be given out again: a new producer would find the
 * sequences of an old one under its id, and its records would count as repeated. The quorum knows
 * less than the logs where they were adopted, or its own files repaired. Proposes to take a block
 * out; false when none is left. */
static bool skip_producer_ids(struct adopt_join *m)
{
    struct image *image = image_slot_acquire(&m->node->images);
    int64_t next = image_next_producer_id(image);

    image_unref(image);
    if (!m->producer_ids_read) {
        m->producer_ids_read = true;
        m->producer_ids_end = next + MIN(INT64_MAX - next, PRODUCER_IDS_AHEAD_MAX);
        m->greatest_producer_id = -1;
        log_manager_each(m->node->logs, find_greatest_producer_id, m);
    }
    if (m->greatest_producer_id < next)
        return false;

    struct own_proposal *o = own_new(m->node, m, NODE_LANE_SELF, on_ids_skipped);
    MetaAllocateProducerIds *a = own_array(o, 1, sizeof *a);

    meta_allocate_producer_ids__init(a);
    a->node = m->node->config->node_id;
    a->broker_epoch = node_broker_epoch(m->node);
    a->count = (int32_t)MIN(m->greatest_producer_id - next + 1, (int64_t)PRODUCER_IDS_SKIPPED_MAX);
    o->proposal.command->body_case = META_COMMAND__BODY_ALLOCATE_PRODUCER_IDS;
    o->proposal.command->allocate_producer_ids = a;
    raft_node_propose(m->node->raft, &o->proposal);
    return true;
}

static bool reserve_ids(struct adopt_join *m)
{
    MetaReserveIds needed;

    if (!id_keeper_reservation(m->ids, &needed))
        return false;

    struct own_proposal *o = own_new(m->node, m, NODE_LANE_SELF, on_ids_skipped);

    o->proposal.command->body_case = META_COMMAND__BODY_RESERVE_IDS;
    o->proposal.command->reserve_ids = own_array(o, 1, sizeof needed);
    *o->proposal.command->reserve_ids = needed;
    raft_node_propose(m->node->raft, &o->proposal);
    return true;
}

int32_t adopt_join_begin(struct adopt_join *m, const struct image *i)
{
    if (m->ids == NULL)
        m->ids = id_keeper_new(m->node);
    m->lost_leader_epoch = id_keeper_lost_leader_epoch(m->ids, i);
    return m->lost_leader_epoch;
}

bool adopt_join_step(struct adopt_join *m)
{
    struct errmsg why = {""};
    enum err e = m->adopting && !m->adoption_read ? read_adoption(m, &why) : ERR_NONE;

    if (e != ERR_NONE) {
        m->on_failed(m, e, why.text);
        return true;
    }
    /* The ids come first, because the start after a crash may no longer adopt. */
    if (reserve_ids(m) || (m->adopting && adopt_some(m)))
        return true;
    m->adopting = false;
    adopt_join_tick(m);
    return skip_producer_ids(m);
}

void adopt_join_tick(struct adopt_join *m)
{
    if (m->ids != NULL)
        id_keeper_tick(m->ids);
}

void adopt_join_deinit(struct adopt_join *m)
{
    id_keeper_free(m->ids);
    adoption_deinit(&m->adoption);
}
