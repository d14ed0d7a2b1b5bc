/* tests/sim/workloads/route.c -- who leads which partition, as a client knows it: from Metadata of
 * any node, and from hints (KIP-951). What is of an older leader epoch than what it has heard it
 * does not believe; clients that are too old for epochs believe whoever spoke last.
 */
#include <string.h>

#include "tests/sim/workloads/client.h"

static struct oracle *oracle_of(const struct client *c)
{
    return c->run->oracle;
}

/* ---- places ---- */

static struct place *find_place(const struct client *c, int topic, int32_t partition)
{
    for (int i = 0; i < c->place_count; i++)
        if (c->places[i].topic == topic && c->places[i].partition == partition)
            return &c->places[i];
    return NULL;
}

static struct place *place_at(struct client *c, int topic, int32_t partition)
{
    struct place *p = find_place(c, topic, partition);

    if (p != NULL)
        return p;
    c->places = xrealloc(c->places, (size_t)(c->place_count + 1) * sizeof *c->places);
    p = &c->places[c->place_count++];
    *p = (struct place){.topic = topic, .partition = partition, .epoch = -1};
    return p;
}

static void hear(struct client *c, int topic, int32_t partition, int32_t leader, int32_t epoch)
{
    struct place *p = place_at(c, topic, partition);

    if (epoch >= 0 && epoch < p->epoch)
        return;
    p->leader = MAX(leader, 0);
    p->epoch = MAX(epoch, -1);
}

int client_leader(const struct client *c, int topic, int32_t partition, int32_t *epoch)
{
    const struct place *p = find_place(c, topic, partition);

    if (epoch != NULL)
        *epoch = p != NULL ? p->epoch : -1;
    if (c->run->node_count == 1)
        return 1;
    return p != NULL ? p->leader : 0;
}

void client_leader_moved(struct client *c, int topic, int32_t partition, int32_t leader,
                         int32_t epoch)
{
    struct place *p;

    if (c->run->node_count == 1)
        return;
    p = place_at(c, topic, partition);
    p->leader = 0;
    if (leader < 1 || epoch <= p->epoch)
        return;
    sim_count(c->run->sim, "leader hinted (KIP-951)");
    if (topic <
        c->run->plan.topics) /* another may have been asked for by name, see topic_meant() */
        oracle_leader(oracle_of(c), topic, partition, leader, epoch);
    hear(c, topic, partition, leader, epoch);
}

/* ---- Metadata ---- */

/* The topic that is meant. By its name alone one of a client that makes and deletes topics may be
 * an older one: -1. */
static int topic_meant(const struct client *c, const char *name, const struct uuid *id)
{
    struct oracle *o = oracle_of(c);

    for (int t = oracle_topic_count(o) - 1; t >= 0; t--) {
        if (strcmp(oracle_topic_name(o, t), name) != 0 || oracle_topic_state(o, t) != TOPIC_THERE)
            continue;
        if (uuid_is_zero(id) ? t < c->run->plan.topics : uuid_eq(id, oracle_topic_id(o, t)))
            return t;
    }
    return -1;
}

static void take_partitions(struct client *c, int topic,
                            const struct metadata_response_metadata_response_topic *t)
{
    for (int32_t i = 0; i < t->partitions.n; i++) {
        const struct metadata_response_metadata_response_partition *p = &t->partitions.v[i];

        if (p->partition_index < 0 || p->partition_index >= ORACLE_PARTITIONS_MAX)
            sim_violation(c->run->sim, "P9", "Metadata shows partition %d", p->partition_index);
        oracle_replicas(oracle_of(c), topic, p->partition_index, p->replica_nodes.v,
                        p->replica_nodes.n);
        oracle_leader(oracle_of(c), topic, p->partition_index, p->leader_id, p->leader_epoch);
        hear(c, topic, p->partition_index, p->leader_id, p->leader_epoch);
    }
}

static void check_brokers(struct client *c, const struct metadata_response *a)
{
    for (int32_t i = 0; i < a->brokers.n; i++) {
        const struct metadata_response_metadata_response_broker *b = &a->brokers.v[i];
        char host[16];

        snprintf(host, sizeof host, "m%d", b->node_id);
        if (b->node_id < 1 || b->node_id > c->run->node_count || !str_eq_lit(b->host, host) ||
            b->port != machine_port(run_machine(c->run, b->node_id)))
            sim_violation(c->run->sim, "P8", "m%d says that node %d is at %.*s:%d", c->link->node,
                          b->node_id, STR_ARG(b->host), b->port);
    }
}

static void take_metadata(struct client *c, const struct metadata_response *a, uint64_t asked_ns,
                          bool whole)
{
    struct oracle *o = oracle_of(c);

    check_brokers(c, a);
    oracle_metadata_begin(o);
    for (int32_t i = 0; i < a->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *t = &a->topics.v[i];
        char name[64];
        int topic;

        client_check_error(c, API_METADATA, t->error_code);
        if (t->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION || t->name.len >= (int)sizeof name)
            continue;
        memcpy(name, t->name.ptr, (size_t)t->name.len);
        name[t->name.len] = '\0';
        oracle_metadata_topic(o, c->link->node, asked_ns, name, &t->topic_id, t->partitions.n);
        topic = c->run->node_count > 1 ? topic_meant(c, name, &t->topic_id) : -1;
        if (topic >= 0)
            take_partitions(c, topic, t);
    }
    if (whole)
        oracle_metadata_end(o, c->link->node, asked_ns);
}

bool client_ask_metadata(struct client *c, const char *name, void **answer)
{
    uint64_t asked_ns = sim_now(c->run->sim);
    struct metadata_request q;
    struct metadata_request_metadata_request_topic t;

    codec_init(&metadata_request_desc, &q);
    codec_init(&metadata_request_metadata_request_topic_desc, &t);
    q.topics.n = client_version(c, API_METADATA) == 0 ? 0 : -1;
    /* Older ones create what they ask for. */
    if (name != NULL && client_version(c, API_METADATA) >= 4) {
        t.name = str_from(name);
        q.topics.v = &t;
        q.topics.n = 1;
        q.allow_auto_topic_creation = false;
    }
    if (client_call(c, API_METADATA, &q, 0, answer) != ERR_NONE)
        return false;
    take_metadata(c, *answer, asked_ns, q.topics.n != 1);
    return true;
}

bool client_find_leader(struct client *c, int topic, int32_t partition)
{
    void *answer = NULL;

    return client_ask_metadata(c, oracle_topic_name(oracle_of(c), topic), &answer) &&
           client_leader(c, topic, partition, NULL) > 0;
}

/* ---- FindCoordinator ---- */

int client_find_coordinator(struct client *c, const char *group)
{
    struct find_coordinator_request q;
    const struct find_coordinator_response *a;
    struct str key = str_from(group);
    void *answer = NULL;
    int16_t code;

    if (!client_connect(c, SIM_S(2)))
        return 0;
    codec_init(&find_coordinator_request_desc, &q);
    if (client_version(c, API_FIND_COORDINATOR) < 4) {
        q.key = key;
    } else {
        q.coordinator_keys.v = &key;
        q.coordinator_keys.n = 1;
    }
    if (client_call(c, API_FIND_COORDINATOR, &q, 0, &answer) != ERR_NONE)
        return 0;
    a = answer;
    if (client_version(c, API_FIND_COORDINATOR) >= 4 && a->coordinators.n != 1)
        sim_violation(c->run->sim, "P9", "FindCoordinator of one group is answered with %d",
                      a->coordinators.n);
    code = a->coordinators.n == 1 ? a->coordinators.v[0].error_code : a->error_code;
    client_check_error(c, API_FIND_COORDINATOR, code);
    if (code != ERR_NONE)
        return 0;
    return a->coordinators.n == 1 ? a->coordinators.v[0].node_id : a->node_id;
}
