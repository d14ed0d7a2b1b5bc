#include "broker/share/share_topic_creator.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/network/worker.h"
#include "raft-meta/fsm/command.h"
#include "storage/format/share_topic_id.h"

#define TIMEOUT_MS          5000
#define RETRY_MS            1000
#define WARNING_INTERVAL_MS 60000

/* The command, with all that it points to. */
struct attempt {
    struct share_topic_creator *creator;
    struct proposal proposal;
    MetaCommand command;
    MetaCreateTopics create;
    MetaCreateTopics__Topic topic, *topics[1];
    MetaConfigEntry entries[SHARE_TOPIC_CONFIG_COUNT], *entry_list[SHARE_TOPIC_CONFIG_COUNT];
    struct share_topic_config configs[SHARE_TOPIC_CONFIG_COUNT];
    struct uuid id;
    char name[sizeof SHARE_TOPIC_NAME];
};

static void warn(struct share_topic_creator *c, const char *reason)
{
    uint64_t now_ns = loop_now_ns(c->worker->loop);

    if (now_ns < c->next_warning_ns)
        return;
    c->next_warning_ns = after_ms(now_ns, WARNING_INTERVAL_MS);
    log_warn(c->worker->node->logger, "share",
             "share groups get no records, because topic " SHARE_TOPIC_NAME
             " cannot be created: %s",
             reason);
}

static void on_outcome(struct proposal *p)
{
    struct attempt *a = CONTAINER_OF(p, struct attempt, proposal);
    struct share_topic_creator *c = a->creator;
    bool has_item = p->err == ERR_NONE && p->outcome != NULL && p->outcome->n_items == 1;
    const MetaItemOutcome *item = has_item ? p->outcome->items[0] : NULL;

    c->is_busy = false;
    c->next_attempt_ns = after_ms(loop_now_ns(c->worker->loop), RETRY_MS);
    if (item == NULL)
        warn(c, err_name(p->err));
    else if (item->error == ERR_NONE)
        log_info(c->worker->node->logger, "share",
                 "created topic " SHARE_TOPIC_NAME " with %d partitions and replication factor %d",
                 item->partition_count, item->replication_factor);
    else if (item->error != ERR_TOPIC_ALREADY_EXISTS)
        warn(c, item->message);
    proposal_release(p);
    free(a);
}

/* A broker that is down counts, and so does a voter that has not registered yet. Otherwise an
 * outage or the cluster's first start would leave the topic with too few replicas. */
static int32_t replication_factor(int32_t wanted, const struct image *i)
{
    int32_t brokers = 0;

    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id))
        brokers += !b->controller_only;
    brokers = MAX(brokers, image_default_replication_factor(i, image_voter_count(i)));
    return MIN(wanted, brokers);
}

static void fill_topic(struct attempt *a, const struct node *n, const struct image *i)
{
    MetaCreateTopics__Topic *t = &a->topic;
    int64_t partitions =
        config_number(n->config, NULL, "share.coordinator.state.topic.num.partitions");

    meta_create_topics__topic__init(t);
    t->name = memcpy(a->name, SHARE_TOPIC_NAME, sizeof a->name);
    a->id = share_topic_id_from(env_random_u64(n->env));
    t->topic_id = binary_of(&a->id);
    t->num_partitions = (int32_t)MIN(partitions, (int64_t)SHARE_TOPIC_PARTITIONS_MAX);
    t->wanted_replicas =
        (int32_t)config_number(n->config, NULL, "share.coordinator.state.topic.replication.factor");
    t->replication_factor = replication_factor(t->wanted_replicas, i);
    t->configs = a->entry_list;
    share_topic_configs(
        config_number(n->config, NULL, "share.coordinator.state.topic.segment.bytes"),
        config_number(n->config, NULL, "share.coordinator.state.topic.min.isr"), a->configs);
    for (size_t k = 0; k < SHARE_TOPIC_CONFIG_COUNT; k++) {
        meta_config_entry__init(&a->entries[k]);
        a->entries[k].key = a->configs[k].key;
        a->entries[k].value = a->configs[k].value;
        t->configs[t->n_configs++] = &a->entries[k];
    }
}

static void propose(struct share_topic_creator *c, const struct image *i)
{
    struct worker *w = c->worker;
    struct attempt *a = xcalloc(1, sizeof *a);

    a->creator = c;
    fill_topic(a, w->node, i);
    meta_create_topics__init(&a->create);
    a->create.topics = a->topics;
    a->topics[a->create.n_topics++] = &a->topic;
    meta_command__init(&a->command);
    a->command.body_case = META_COMMAND__BODY_CREATE_TOPICS;
    a->command.create_topics = &a->create;
    a->proposal = (struct proposal){.command = &a->command,
                                    .lane = NODE_LANE_SHARE_TOPIC,
                                    .deadline_ns = after_ms(loop_now_ns(w->loop), TIMEOUT_MS),
                                    .loop = w->loop,
                                    .done = on_outcome};
    c->is_busy = true;
    raft_node_propose(w->node->raft, &a->proposal);
}

void share_topic_creator_try(struct share_topic_creator *c)
{
    const struct image *i = worker_image(c->worker);
    const struct topic_image *t = image_topic(i, STR_LIT(SHARE_TOPIC_NAME));

    if (c->is_busy || loop_now_ns(c->worker->loop) < c->next_attempt_ns)
        return;
    if (t == NULL)
        propose(c, i);
    else if (!share_topic_is(t))
        warn(c, "a client of an earlier release has created a topic of that name. Delete it.");
}
