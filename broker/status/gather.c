/* broker/status/gather.c -- `fluxmq status`: asks the nodes, as any client would, and says what is
 * wrong and why.
 *
 * One node, the first that answers and hears from the quorum's leader, tells of cluster, quorum and
 * partitions; then each node that should serve tells of its own disks. All of it comes by Kafka's
 * APIs; what they have no field for stands in tagged fields (protocol/wire/own_tags.h).
 *
 * Every other address is asked which cluster it belongs to. If the first node fails before it has
 * described the partitions, the report begins again without its address.
 *
 * If the first node was reached on its controller listener, the voters are asked there, and the
 * brokers are not asked, because their listeners may need another login.
 */
#include "broker/status/gather.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "broker/client/endpoint.h"
#include "broker/client/quorum.h"
#include "broker/client/view.h"
#include "broker/status/links.h"
#include "broker/status/problems.h"
#include "broker/status/racks.h"
#include "broker/status/rights.h"
#include "broker/status/salvage.h"
#include "broker/status/share_topic.h"
#include "broker/status/slow_nodes.h"
#include "broker/status/streams_groups.h"
#include "broker/status/transactions.h"
#include "broker/status/unsynced.h"
#include "protocol/base/grow.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/image.h"

#define ANSWERS_BYTES_MAX ((size_t)2 << 30)
#define CONFIG_TOPIC_TYPE 2
#define CONFIGS_PER_ASK   1000
#define IDENTITY_MS       2000 /* a node that hangs delays the report by this much */
#define GRACE_MS          4000 /* the same for an unfenced node, at the default timeout */
#define FENCED_MS         1000 /* and for one that is fenced */
#define GROUPS_MS         2000 /* for a node's list of streams groups */
#define SLOWER_MS         250 /* a witness that responds this much later than another is replaced */
#define SECOND_LOOK_US    500000
#define WITNESSES_MAX     3 /* each one that hangs costs a timeout */

struct gathering {
    struct node_addresses addresses;
    struct status_query query; /* its addresses are the first of `addresses` */
    /* One for each address. A client that has failed, or has become the witness, is NULL here. */
    struct connection_opening opened[NODE_ADDRESSES_MAX];
    int opened_count;
    struct arena a; /* every answer stays until the end */
    struct status_error error;
    enum quorum_knowledge knowledge; /* of the node that `s` is from */
    struct peer_view view;           /* likewise */
    struct status_identity identity; /* likewise */
    struct node_address witness;
    struct peer_healing healing;
    const struct describe_cluster_response *cluster; /* its brokers may be the voters */
    bool skips_transactions, knows_transaction_rights, skips_groups;
    struct cluster_status s;
    int64_t partition_capacity;
    int32_t trouble_capacity;
    struct list_partition_reassignments_response *moving; /* NULL: not asked for */
};

static void warn(const struct gathering *g, const char *text)
{
    if (g->query.on_warning != NULL)
        g->query.on_warning(g->query.ctx, text);
}

static void warn_of_address(struct gathering *g, const struct node_address *at)
{
    warn(g, arena_printf(&g->a, "%s:%d: %s", at->host, at->port, g->error.why.text).ptr);
}

static void *ask(struct gathering *g, struct connection *c, int16_t api_key, const void *request)
{
    void *response = connection_ask(c, api_key, request, &g->a, &g->error.why);

    g->error.failure = connection_failure(c);
    return response;
}

static void open_all(struct gathering *g, struct connection_opening *v, int count, int grace_ms,
                     int open_ms)
{
    connections_open(g->query.security, v, count, grace_ms, MIN(open_ms, g->query.answer_ms));
    for (int i = 0; i < count; i++)
        if (v[i].client != NULL)
            connection_set_timeout(v[i].client, g->query.answer_ms);
}

/* ---- the quorum ---- */

static struct status_voter *take_voters(struct gathering *g,
                                        const struct describe_quorum_response_replica_state *v,
                                        int32_t n)
{
    struct status_voter *out = arena_array(&g->a, (size_t)MAX(n, 0) + 1, sizeof *out);

    CHECK(out != NULL);
    for (int32_t i = 0; i < n; i++)
        out[i] = (struct status_voter){.id = v[i].replica_id,
                                       .log_end_offset = v[i].log_end_offset,
                                       .caught_up_ms = v[i].last_caught_up_timestamp};
    return out;
}

static const struct describe_quorum_response *describe_quorum(struct gathering *g,
                                                              struct connection *c)
{
    struct quorum_question q;

    /* A controller listener gives the cause of a refusal only in DescribeCluster. */
    if (endpoint_is_controller(c) && view_ask(c, false, &g->a, &g->error.why) == NULL) {
        g->error.failure = connection_failure(c);
        return NULL;
    }
    return ask(g, c, API_DESCRIBE_QUORUM, quorum_request(&q));
}

static void take_quorum(struct gathering *g,
                        const struct describe_quorum_response_partition_data *p)
{
    g->s.quorum_leader = p != NULL && p->error_code == 0 ? p->leader_id : -1;
    if (p == NULL)
        return;
    g->s.quorum_epoch = p->leader_epoch;
    g->s.voters = take_voters(g, p->current_voters.v, p->current_voters.n);
    g->s.voter_count = MAX(p->current_voters.n, 0);
    g->s.observers = take_voters(g, p->observers.v, p->observers.n);
    g->s.observer_count = MAX(p->observers.n, 0);
}

/* ---- nodes ---- */

static void take_node(struct gathering *g,
                      const struct describe_cluster_response_describe_cluster_broker *b,
                      struct status_node *out)
{
    struct peer_node_state state;

    (void)own_tag_get(&g->a, b->unknown_tags, OWN_TAG_NODE_STATE, &peer_node_state_desc, &state);
    *out = (struct status_node){.id = b->broker_id,
                                .host = b->host,
                                .rack = b->rack,
                                .port = b->port,
                                .fenced = b->is_fenced,
                                .shutting_down = state.shutting_down,
                                .for_ms = state.for_ms,
                                .cause = state.cause,
                                .lacks_disks = true,
                                .silence = STR_NULL};
}

static const struct describe_cluster_response *describe_cluster(struct gathering *g,
                                                                struct connection *c,
                                                                struct peer_members *members)
{
    struct describe_cluster_request q;
    const struct describe_cluster_response *r;

    quorum_members_request(&g->a, &q);
    CHECK(own_tag_add(&g->a, &q.unknown_tags, OWN_TAG_HEALING, "", 0));
    r = endpoint_describe(c, &q, &g->a, &g->error.why);
    g->error.failure = connection_failure(c);
    if (r != NULL)
        (void)own_tag_get(&g->a, r->unknown_tags, OWN_TAG_MEMBERS, &peer_members_desc, members);
    return r;
}

/* Returns the dedicated controllers or the other members, without their addresses. */
static struct status_node *take_members(struct gathering *g, const struct peer_members *all,
                                        bool controllers, int32_t *count)
{
    struct status_node *out = arena_array(&g->a, (size_t)MAX(all->members.n, 0) + 1, sizeof *out);

    CHECK(out != NULL);
    *count = 0;
    for (int32_t i = 0; i < all->members.n; i++) {
        const struct peer_members_peer_member *m = &all->members.v[i];

        if (m->controller_only != controllers)
            continue;
        out[(*count)++] = (struct status_node){.id = m->node_id,
                                               .host = STR_NULL,
                                               .rack = m->rack,
                                               .fenced = m->fenced,
                                               .shutting_down = m->shutting_down,
                                               .for_ms = m->for_ms,
                                               .cause = m->cause,
                                               .lacks_disks = !controllers,
                                               .silence = STR_NULL};
    }
    return out;
}

static void take_brokers(struct gathering *g, const struct describe_cluster_response *r)
{
    g->s.node_count = MAX(r->brokers.n, 0);
    g->s.nodes = arena_array(&g->a, (size_t)g->s.node_count + 1, sizeof *g->s.nodes);
    CHECK(g->s.nodes != NULL);
    for (int32_t i = 0; i < g->s.node_count; i++)
        take_node(g, &r->brokers.v[i], &g->s.nodes[i]);
}

static void take_maintenance(struct gathering *g, const struct bytes *tag)
{
    struct str ids = tag != NULL ? (struct str){(const char *)tag->ptr, tag->len} : STR_EMPTY;

    for (int32_t i = 0; i < g->s.node_count; i++)
        g->s.nodes[i].in_maintenance = maintenance_has(ids, g->s.nodes[i].id);
    for (int32_t i = 0; i < g->s.controller_count; i++)
        g->s.controllers[i].in_maintenance = maintenance_has(ids, g->s.controllers[i].id);
}

/* Without a quorum, a dead controller stays unfenced, and it has no listener for clients. */
static void mark_unreached_controllers(struct gathering *g)
{
    for (int32_t i = 0; !status_quorum_is_current(&g->s) && i < g->s.controller_count; i++)
        for (int32_t k = 0; k < g->view.unreached_voters.n; k++)
            if (g->view.unreached_voters.v[k] == g->s.controllers[i].id)
                g->s.controllers[i].silence =
                    arena_printf(&g->a, "does not answer node %d", g->view.node_id);
}

/* A node of an older release lists the members without their software. */
static void take_software(struct gathering *g, const struct peer_members *members)
{
    if (members->level >= 0)
        g->s.members = *members;
}

/* Asks for the quorum and the nodes. False: the node did not respond. */
static bool ask_cluster(struct gathering *g, struct connection *c)
{
    struct peer_members members;
    const struct describe_quorum_response *quorum = describe_quorum(g, c);
    const struct describe_cluster_response *r =
        quorum != NULL ? describe_cluster(g, c, &members) : NULL;

    if (r == NULL)
        return false;
    g->knowledge = quorum_knowledge(&g->a, quorum, r);
    g->s.is_out_of_touch = g->knowledge != QUORUM_CURRENT && g->knowledge != QUORUM_NO_LEADER;
    take_quorum(g, quorum_log(quorum));
    g->identity = (struct status_identity){
        .cluster_id = r->cluster_id, .knows_leader = g->s.quorum_leader >= 0, .members = members};
    g->s.members = (struct peer_members){0}; /* the previous node may be of another cluster */
    take_software(g, &members);
    g->s.controllers = take_members(g, &members, true, &g->s.controller_count);
    g->view = view_of(&g->a, r);
    g->s.view = g->view.node_id >= 0 ? &g->view : NULL;
    g->s.healing =
        own_tag_get(&g->a, r->unknown_tags, OWN_TAG_HEALING, &peer_healing_desc, &g->healing)
            ? &g->healing
            : NULL;
    mark_unreached_controllers(g);
    g->s.cluster_id = r->cluster_id;
    g->cluster = r;
    if (endpoint_is_controller(c))
        g->s.nodes = take_members(g, &members, false, &g->s.node_count);
    else
        take_brokers(g, r);
    take_maintenance(g, own_tag_find(r->unknown_tags, OWN_TAG_MAINTENANCE));
    return true;
}

/* Opens the addresses that were added since the last call, and reports those that fail. */
static void open_new_addresses(struct gathering *g)
{
    int from = g->opened_count;

    g->opened_count = g->addresses.n;
    for (int i = from; i < g->opened_count; i++)
        g->opened[i].address = g->addresses.v[i];
    open_all(g, &g->opened[from], g->opened_count - from, IDENTITY_MS,
             from == 0 ? g->query.answer_ms : IDENTITY_MS);
    for (int i = from; i < g->opened_count; i++) {
        const struct connection_opening *o = &g->opened[i];

        if (o->client != NULL)
            continue;
        g->error = (struct status_error){.failure = o->failure, .why = o->why};
        warn_of_address(g, &o->address);
    }
}

static bool ask_candidate(struct gathering *g, struct connection_opening *o)
{
    if (o->client != NULL && !ask_cluster(g, o->client)) {
        warn_of_address(g, &o->address);
        connection_close(o->client);
        o->client = NULL;
    }
    return o->client != NULL;
}

/* Most requests go to the witness, one after another. If it is behind a slow connection, a faster
 * node of the same cluster that also hears from the quorum's leader takes its place. */
static struct connection_opening *prefer_faster(struct gathering *g,
                                                struct connection_opening *found)
{
    struct str cluster_id = g->s.cluster_id;

    for (struct connection_opening *o = found + 1; o < g->opened + g->opened_count; o++)
        if (o->took_ms + SLOWER_MS < found->took_ms && ask_candidate(g, o) &&
            g->knowledge == QUORUM_CURRENT && str_eq(g->s.cluster_id, cluster_id))
            return o;
    return found;
}

/* Returns the first node that hears from the quorum's leader, or else the one that knows most. A
 * node that was cut off or removed may show what was long ago, so those that it names are tried. */
static struct connection *find_witness(struct gathering *g)
{
    enum quorum_knowledge best_knowledge = QUORUM_NO_LEADER;
    struct connection_opening *best = NULL;
    struct peer_view best_view = {0};

    for (int i = 0; i < g->addresses.n && best_knowledge != QUORUM_CURRENT; i++) {
        struct connection_opening *o = &g->opened[i];

        if (i == g->opened_count)
            open_new_addresses(g);
        if (!ask_candidate(g, o))
            continue;
        if (g->knowledge == QUORUM_REMOVED) {
            errmsg_set(&g->error.why, "this node has been removed from the cluster; stop it");
            warn_of_address(g, &o->address);
        }
        for (int32_t n = 0;
             best == NULL && g->knowledge != QUORUM_CURRENT && n < g->cluster->brokers.n; n++)
            (void)node_addresses_add(&g->addresses,
                                     arena_printf(&g->a, "%.*s:%d",
                                                  STR_ARG(g->cluster->brokers.v[n].host),
                                                  g->cluster->brokers.v[n].port));
        if (best == NULL || g->knowledge > best_knowledge ||
            (g->knowledge == best_knowledge && view_is_newer(&g->view, &best_view))) {
            best_view = g->view;
            best = o;
            best_knowledge = g->knowledge;
        }
    }
    if (best == NULL)
        return NULL;
    if (best_knowledge == QUORUM_CURRENT)
        best = prefer_faster(g, best);

    struct connection *c = best->client;

    best->client = NULL;
    g->witness = best->address;
    g->s.host = str_from(best->address.host);
    g->s.port = best->address.port;
    return c;
}

/* ---- other clusters ---- */

static bool ask_identity(struct gathering *g, struct connection *c, struct status_identity *out)
{
    const struct describe_quorum_response *quorum = describe_quorum(g, c);
    const struct describe_cluster_response *cluster =
        quorum != NULL ? describe_cluster(g, c, &out->members) : NULL;

    if (cluster == NULL)
        return false;

    const struct describe_quorum_response_partition_data *p = quorum_log(quorum);

    out->cluster_id = cluster->cluster_id;
    out->knows_leader = p != NULL && p->error_code == 0 && p->leader_id >= 0;
    return true;
}

static bool is_known_foreign(const struct gathering *g, struct str host, int32_t port)
{
    for (int32_t i = 0; i < g->s.foreign_count; i++)
        if (g->s.foreign[i].port == port && str_eq(g->s.foreign[i].host, host))
            return true;
    return false;
}

/* Notes the address if the node `other` there is not of the cluster of `witness`. A registration
 * takes a moment to reach every node, so two nodes with one cluster id get a second look. Only that
 * look asks the witness, whose failure would be blamed on the other node. False: one of them did
 * not respond. */
static bool compare_clusters(struct gathering *g, struct connection *witness,
                             struct connection *other, struct str host, int32_t port)
{
    struct status_identity ours = g->identity, theirs;

    if (is_known_foreign(g, host, port))
        return true;
    for (int look = 0;; look++) {
        if (!ask_identity(g, other, &theirs) || (look > 0 && !ask_identity(g, witness, &ours)))
            return false;
        if (!status_clusters_differ(&ours, &theirs))
            return true;
        if (look > 0 || !str_eq(ours.cluster_id, theirs.cluster_id))
            break;
        (void)usleep(SECOND_LOOK_US);
    }
    g->s.foreign = xrealloc(g->s.foreign, ((size_t)g->s.foreign_count + 1) * sizeof *g->s.foreign);
    g->s.foreign[g->s.foreign_count++] = (struct status_foreign){host, port, theirs.cluster_id};
    return true;
}

static void compare_given_addresses(struct gathering *g, struct connection *witness)
{
    for (int i = 0; i < g->query.addresses->n; i++) {
        const struct node_address *at = &g->addresses.v[i];
        struct connection *c = g->opened[i].client;

        if (c == NULL)
            continue;
        connection_set_timeout(c, MIN(IDENTITY_MS, g->query.answer_ms));
        if (!compare_clusters(g, witness, c, str_from(at->host), at->port))
            warn_of_address(g, at);
    }
}

/* ---- partitions ---- */

static int by_topic(const void *a, const void *b)
{
    const struct list_partition_reassignments_response_ongoing_topic_reassignment *x = a, *y = b;

    return str_cmp(x->name, y->name);
}

/* A node that cannot reassign offers no such API, and has none under way. */
static bool ask_reassignments(struct gathering *g, struct connection *c)
{
    struct list_partition_reassignments_request q;

    if (!connection_has(c, API_LIST_PARTITION_REASSIGNMENTS))
        return true;
    codec_init(&list_partition_reassignments_request_desc, &q);
    g->moving = ask(g, c, API_LIST_PARTITION_REASSIGNMENTS, &q);
    if (g->moving != NULL && g->moving->topics.n > 0)
        qsort(g->moving->topics.v, (size_t)g->moving->topics.n, sizeof *g->moving->topics.v,
              by_topic);
    return g->moving != NULL;
}

static void add_reassignment(const struct gathering *g, struct status_partition *p)
{
    struct list_partition_reassignments_response_ongoing_topic_reassignment key = {.name =
                                                                                       p->topic},
                                                                            *t = NULL;

    if (g->moving != NULL && g->moving->topics.n > 0)
        t = bsearch(&key, g->moving->topics.v, (size_t)g->moving->topics.n, sizeof key, by_topic);
    for (int32_t i = 0; t != NULL && i < t->partitions.n; i++) {
        if (t->partitions.v[i].partition_index != p->index)
            continue;
        p->adding = t->partitions.v[i].adding_replicas;
        p->removing = t->partitions.v[i].removing_replicas;
    }
}

static void note_single_replica(struct cluster_status *s, struct str topic)
{
    size_t count = (size_t)s->unreplicated_count;

    if (s->node_count < 2 || (count > 0 && str_eq(s->unreplicated[count - 1], topic)))
        return;
    s->unreplicated = grow_by_one(s->unreplicated, count, sizeof *s->unreplicated);
    s->unreplicated[s->unreplicated_count++] = topic;
}

static void take_partition(
    struct gathering *g, struct str topic,
    const struct describe_topic_partitions_response_describe_topic_partitions_response_partition
        *in)
{
    struct status_partition p = {.topic = topic,
                                 .index = in->partition_index,
                                 .leader = in->leader_id,
                                 .replicas = in->replica_nodes,
                                 .isr = in->isr_nodes,
                                 .elr = in->eligible_leader_replicas,
                                 .last_known_elr = in->last_known_elr,
                                 .offline = in->offline_replicas};

    g->s.partitions_total++;
    add_reassignment(g, &p);
    status_share_take_partition(&g->s, &p);
    status_racks_take_partition(&g->s, &g->a, &p);
    if (p.replicas.n - p.removing.n == 1)
        note_single_replica(&g->s, topic);
    for (int32_t i = 0; i < g->s.node_count; i++)
        g->s.nodes[i].leader_count += g->s.nodes[i].id == p.leader;
    if (p.leader >= 0 && p.isr.n >= p.replicas.n && p.adding.n + p.removing.n == 0)
        return;
    if (g->s.partition_count == g->partition_capacity) {
        g->partition_capacity = MAX(2 * g->partition_capacity, (int64_t)64);
        g->s.partitions =
            xrealloc(g->s.partitions, (size_t)g->partition_capacity * sizeof *g->s.partitions);
    }
    g->s.partitions[g->s.partition_count++] = p;
}

static bool ask_partitions(struct gathering *g, struct connection *c)
{
    struct describe_topic_partitions_request_cursor cursor;
    struct describe_topic_partitions_request q;
    struct str last = STR_NULL;

    codec_init(&describe_topic_partitions_request_desc, &q);
    codec_init(&describe_topic_partitions_request_cursor_desc, &cursor);
    status_racks_begin(&g->s);
    for (;;) {
        const struct describe_topic_partitions_response *r =
            ask(g, c, API_DESCRIBE_TOPIC_PARTITIONS, &q);

        if (r == NULL)
            return false;
        for (int32_t t = 0; t < r->topics.n; t++) {
            if (!str_eq(r->topics.v[t].name, last)) {
                g->s.topics_total++;
                status_unsynced_take_topic(&g->s, r->topics.v[t].name);
            }
            last = r->topics.v[t].name;
            for (int32_t p = 0; p < r->topics.v[t].partitions.n; p++)
                take_partition(g, last, &r->topics.v[t].partitions.v[p]);
        }
        if (r->next_cursor == NULL)
            return true;
        cursor.topic_name = r->next_cursor->topic_name;
        cursor.partition_index = r->next_cursor->partition_index;
        q.cursor = &cursor;
    }
}

/* min.insync.replicas of the topics of partitions [from, to), which stand together. */
static bool ask_min_isr(struct gathering *g, struct connection *c, int64_t from, int64_t *to)
{
    struct describe_configs_request_describe_configs_resource topics[CONFIGS_PER_ASK];
    struct str key = STR_LIT("min.insync.replicas");
    struct describe_configs_request q;
    const struct describe_configs_response *r;
    int64_t end = from;
    int32_t n = 0, at = 0;

    for (; end < g->s.partition_count; end++) {
        if (n > 0 && str_eq(topics[n - 1].resource_name, g->s.partitions[end].topic))
            continue;
        if (n == CONFIGS_PER_ASK)
            break;
        codec_init(&describe_configs_request_describe_configs_resource_desc, &topics[n]);
        topics[n].resource_type = CONFIG_TOPIC_TYPE;
        topics[n].resource_name = g->s.partitions[end].topic;
        topics[n].configuration_keys.v = &key;
        topics[n++].configuration_keys.n = 1;
    }
    codec_init(&describe_configs_request_desc, &q);
    q.resources.v = topics;
    q.resources.n = n;
    r = ask(g, c, API_DESCRIBE_CONFIGS, &q);
    for (int64_t i = from; r != NULL && i < end; i++) {
        struct status_partition *p = &g->s.partitions[i];

        while (at < r->results.n && !str_eq(r->results.v[at].resource_name, p->topic))
            at++;
        if (at < r->results.n && r->results.v[at].configs.n == 1 &&
            !parse_int32(r->results.v[at].configs.v[0].value, &p->min_isr))
            p->min_isr = 0;
    }
    *to = end;
    return r != NULL;
}

static bool ask_topic_configs(struct gathering *g, struct connection *c)
{
    for (int64_t i = 0; i < g->s.partition_count;)
        if (!ask_min_isr(g, c, i, &i))
            return false;

    bool ok = status_racks_ask(c, &g->a, &g->s, &g->error.why) &&
              status_unsynced_ask(c, &g->a, &g->s, &g->error.why);

    g->error.failure = connection_failure(c);
    return ok;
}

/* ---- disks ---- */

static void add_trouble(struct gathering *g, const struct status_trouble *t)
{
    if (g->s.trouble_count == g->trouble_capacity) {
        g->trouble_capacity = MAX(2 * g->trouble_capacity, 16);
        g->s.troubles =
            xrealloc(g->s.troubles, (size_t)g->trouble_capacity * sizeof *g->s.troubles);
    }
    g->s.troubles[g->s.trouble_count++] = *t;
}

static void take_cleaning(struct gathering *g, const struct status_trouble *directory,
                          const struct peer_log_dir_state *s)
{
    g->s.below_cleaning_level = g->s.below_cleaning_level || s->below_cleaning_level;
    g->s.more_cleaning += s->more_cleaning;
    if (s->cleaning.n <= 0)
        return;
    g->s.cleaning = xrealloc(g->s.cleaning,
                             (size_t)(g->s.cleaning_count + s->cleaning.n) * sizeof *g->s.cleaning);
    for (int32_t i = 0; i < s->cleaning.n; i++)
        g->s.cleaning[g->s.cleaning_count++] = (struct status_trouble){
            .node = directory->node,
            .directory = directory->directory,
            .topic = s->cleaning.v[i].topic,
            .partition = s->cleaning.v[i].partition,
            .text = s->cleaning.v[i].text,
        };
}

static void take_arrivals(struct cluster_status *s, int32_t node, struct str directory,
                          const struct peer_log_dir_state *state)
{
    if (state->arriving_replicas <= 0)
        return;
    s->disk_moves =
        xrealloc(s->disk_moves, ((size_t)s->disk_move_count + 1) * sizeof *s->disk_moves);
    s->disk_moves[s->disk_move_count++] =
        (struct status_disk_move){.node = node,
                                  .replicas = state->arriving_replicas,
                                  .directory = directory,
                                  .bytes = state->arriving_bytes,
                                  .copied_bytes = state->copied_bytes};
}

static void take_directory(struct gathering *g, int32_t node,
                           const struct describe_log_dirs_response_describe_log_dirs_result *d)
{
    struct status_trouble t = {.node = node, .directory = d->log_dir, .topic = STR_NULL};
    struct peer_log_dir_state s;

    (void)own_tag_get(&g->a, d->unknown_tags, OWN_TAG_LOG_DIR_STATE, &peer_log_dir_state_desc, &s);
    if (d->error_code != 0 || !str_is_null(s.reason)) {
        t.text = str_is_null(s.reason) ? str_from(err_name(d->error_code)) : s.reason;
        t.is_full = d->error_code == 0;
        add_trouble(g, &t);
        t.is_full = false;
    }
    for (int32_t i = 0; i < s.findings.n; i++) {
        t.topic = s.findings.v[i].topic;
        t.partition = s.findings.v[i].partition;
        t.text = s.findings.v[i].text;
        add_trouble(g, &t);
    }
    g->s.more_troubles += s.more;
    take_cleaning(g, &t, &s);
    take_arrivals(&g->s, node, d->log_dir, &s);
}

static void take_certificates(struct gathering *g, int32_t node, const struct peer_members *m)
{
    for (int32_t i = 0; i < m->certificates.n; i++) {
        const struct peer_members_peer_certificate *c = &m->certificates.v[i];

        g->s.certificates = xrealloc(g->s.certificates, ((size_t)g->s.certificate_count + 1) *
                                                            sizeof *g->s.certificates);
        g->s.certificates[g->s.certificate_count++] = (struct status_certificate){
            node, c->listener, c->expires_in_s, c->expires_soon, c->reload_failed};
    }
}

/* Another unfenced node with the same advertised address, or NULL. */
static const struct status_node *find_sharer(const struct gathering *g, const struct status_node *n)
{
    for (const struct status_node *x = g->s.nodes; x < g->s.nodes + g->s.node_count; x++)
        if (x != n && !x->fenced && x->port == n->port && str_eq(x->host, n->host))
            return x;
    return NULL;
}

/* `responder` is the node at the address of `n`. It is -1 if none responded, or if its release does
 * not say which node it is; then all nodes that share the address are reported. */
static void check_address(struct gathering *g, struct status_node *n, int32_t responder)
{
    const struct status_node *sharer = find_sharer(g, n);

    if (responder == n->id || (responder < 0 && sharer == NULL))
        return;
    n->wrong_address = true;
    if (responder < 0)
        n->silence = arena_printf(&g->a,
                                  "node %d advertises the same address; correct "
                                  "advertised.listeners on one of them",
                                  sharer->id);
    else
        n->silence = arena_printf(
            &g->a, "node %d %sresponds there; correct advertised.listeners on node %d", responder,
            sharer != NULL && sharer->id == responder ? "advertises the same address and " : "",
            n->id);
}

/* It comes late, because it needs the quorum, and a timeout leaves the connection unusable. */
static void ask_transactions(struct gathering *g, struct connection *c, int32_t node)
{
    if (g->skips_transactions || status_problems_has(&g->s, node, "cut_off")) {
        g->s.lacks_transactions = true;
        return;
    }
    if (!status_transactions_ask(c, &g->a, &g->s)) {
        g->skips_transactions = g->s.lacks_transactions = true;
        status_problems_add(&g->s, &g->a, node, STR_LIT("slow_quorum"),
                            STR_LIT("is running, but the quorum did not confirm its read in time; "
                                    "check the voters' disks and network"));
    } else if (!g->knows_transaction_rights) {
        enum status_rights rights = status_check_transaction_rights(c, &g->a, &g->error.why);

        g->knows_transaction_rights = rights != STATUS_RIGHTS_UNKNOWN;
        g->s.may_lack_transactions = rights == STATUS_RIGHTS_WITHOUT_TRANSACTIONS;
        if (g->s.may_lack_transactions)
            warn(g, g->error.why.text);
    }
}

/* The groups only give a note, so they come last, and cost at most one short timeout in all. */
static void ask_streams_groups(struct gathering *g, struct connection *c, int32_t node)
{
    if (g->skips_groups || g->skips_transactions || status_problems_has(&g->s, node, "cut_off"))
        return;
    connection_set_timeout(c, MIN(GROUPS_MS, g->query.answer_ms));
    g->skips_groups = !status_streams_ask(c, &g->a, &g->s);
}

/* Returns false if the node did not respond. */
static bool ask_problems(struct gathering *g, struct connection *c, const struct status_node *n,
                         struct peer_members *members)
{
    const struct describe_cluster_response *r = describe_cluster(g, c, members);

    if (r == NULL)
        return false;

    struct peer_view view = view_of(&g->a, r);

    if (view.node_id == n->id && str_eq(r->cluster_id, g->s.cluster_id))
        status_problems_take_view(&g->s, &g->a, &view);
    return true;
}

/* The controller only knows that a fenced node is silent. The node may be able to say why. */
static void ask_fenced_node(struct gathering *g, const struct status_node *n,
                            struct connection_opening *o, bool was_given)
{
    struct peer_members members;

    if (o->client == NULL)
        return;
    connection_set_timeout(o->client, MIN(FENCED_MS, g->query.answer_ms));
    if (ask_problems(g, o->client, n, &members) && was_given)
        return; /* compare_given_addresses() needs the connection */
    connection_close(o->client);
    o->client = NULL;
}

/* Asked for no partition a node tells of its directories alone. One that does not answer though it
 * should serve is told of. */
static void ask_node(struct gathering *g, struct connection *witness, struct status_node *n,
                     struct connection_opening *o)
{
    struct connection *c = o->client;
    const struct describe_log_dirs_response *r = NULL;
    struct describe_log_dirs_request q;
    struct peer_members members = {.node_id = -1};

    g->error.why = o->why;
    codec_init(&describe_log_dirs_request_desc, &q);
    if (c != NULL && compare_clusters(g, witness, c, n->host, n->port)) {
        if (is_known_foreign(g, n->host, n->port))
            errmsg_set(&g->error.why, "a node of another cluster responds there");
        else if (ask_problems(g, c, n, &members))
            r = ask(g, c, API_DESCRIBE_LOG_DIRS, &q);
    }
    if (r == NULL)
        n->silence = arena_printf(&g->a, "%s", g->error.why.text);
    check_address(g, n, members.node_id);
    if (r != NULL && !n->wrong_address) {
        n->lacks_disks = false;
        take_certificates(g, n->id, &members);
        if (g->s.members.members.n == 0)
            take_software(g, &members);
        if (own_tag_find(r->unknown_tags, OWN_TAG_CLEANUP_PAUSED) != NULL)
            g->s.cleanup_is_paused = true;
    }
    for (int32_t i = 0; r != NULL && !n->wrong_address && i < r->results.n; i++)
        take_directory(g, n->id, &r->results.v[i]);
    if (r != NULL && !n->wrong_address && !status_salvage_ask(c, n, &g->a, &g->s, &g->error.why))
        n->silence = arena_printf(&g->a, "%s", g->error.why.text);
    if (r != NULL && str_is_null(n->silence)) {
        status_links_ask(c, &g->a, &g->s);
        ask_transactions(g, c, n->id);
        ask_streams_groups(g, c, n->id);
    } else {
        g->s.silent_leaders += n->leader_count;
        g->s.lacks_transactions = true;
    }
    /* The node's cluster has been compared, so compare_given_addresses() can skip it. */
    connection_close(c);
    o->client = NULL;
}

/* If the cluster itself misses the node, one timeout is enough. */
static bool is_known_silent(const struct gathering *g, const struct status_node *n,
                            const struct connection_opening *o)
{
    return (o->failure == CLIENT_NOT_SERVING || o->failure == CLIENT_TIMED_OUT) &&
           (n->fenced || !status_quorum_is_current(&g->s));
}

/* Returns an earlier opening of the node's address that need not be repeated, or NULL. */
static struct connection_opening *find_opened(struct gathering *g, const struct status_node *n)
{
    for (struct connection_opening *o = g->opened; o < g->opened + g->opened_count; o++)
        if ((o->client != NULL || is_known_silent(g, n, o)) && o->address.port == n->port &&
            str_eq(str_from(o->address.host), n->host) && find_sharer(g, n) == NULL)
            return o;
    return NULL;
}

/* A node that was stopped, has died or is starting has nothing to add. */
static bool is_worth_asking(const struct status_node *n)
{
    return !n->shutting_down &&
           (!n->fenced || (!str_is_null(n->cause) && !str_eq_lit(n->cause, FENCE_CAUSE_GONE)));
}

/* The nodes are opened together, so that several silent ones cost one timeout. */
static void ask_nodes(struct gathering *g, struct connection *witness, bool fenced)
{
    struct connection_opening *v = xcalloc(NODE_ADDRESSES_MAX, sizeof *v);
    struct status_node *nodes[NODE_ADDRESSES_MAX];
    struct connection_opening *openings[NODE_ADDRESSES_MAX];
    bool was_given[NODE_ADDRESSES_MAX];
    int answer_ms = g->query.answer_ms;

    for (int32_t next = 0; next < g->s.node_count;) {
        int count = 0, new_count = 0;

        for (; next < g->s.node_count && count < NODE_ADDRESSES_MAX; next++) {
            struct status_node *n = &g->s.nodes[next];

            if (n->fenced != fenced || !is_worth_asking(n))
                continue;

            struct connection_opening *o = find_opened(g, n);

            was_given[count] = o != NULL;
            if (o == NULL) {
                o = &v[new_count++];
                (void)snprintf(o->address.host, sizeof o->address.host, "%.*s", STR_ARG(n->host));
                o->address.port = n->port;
            }
            openings[count] = o;
            nodes[count++] = n;
        }
        open_all(g, v, new_count, answer_ms > CLIENT_ANSWER_MS ? answer_ms : GRACE_MS,
                 fenced ? FENCED_MS : answer_ms);
        for (int i = 0; i < count; i++) {
            if (openings[i]->client == NULL)
                status_problems_take_failure(&g->s, &g->a, nodes[i], openings[i]->failure);
            if (fenced)
                ask_fenced_node(g, nodes[i], openings[i], was_given[i]);
            else
                ask_node(g, witness, nodes[i], openings[i]);
        }
    }
    free(v);
}

/* A voter that does not respond gives only a warning, because it may admit no clients. */
static void ask_voters(struct gathering *g)
{
    int count = MIN(MAX(g->cluster->brokers.n, 0), NODE_ADDRESSES_MAX);
    const struct describe_cluster_response_describe_cluster_broker *voters = g->cluster->brokers.v;
    struct connection_opening *v = xcalloc(NODE_ADDRESSES_MAX, sizeof *v);

    for (int i = 0; i < count; i++) {
        (void)snprintf(v[i].address.host, sizeof v->address.host, "%.*s", STR_ARG(voters[i].host));
        v[i].address.port = voters[i].port;
    }
    open_all(g, v, count, GRACE_MS, g->query.answer_ms);
    for (int i = 0; i < count; i++) {
        const struct status_node n = {.id = voters[i].broker_id};
        struct peer_members members;

        g->error.why = v[i].why;
        if (v[i].client == NULL || !ask_problems(g, v[i].client, &n, &members))
            warn_of_address(g, &v[i].address);
        else if (members.node_id == n.id)
            take_certificates(g, n.id, &members);
        connection_close(v[i].client);
    }
    free(v);
    g->s.lacks_transactions = g->s.lacks_brokers = true;
}

/* ---- the whole report ---- */

/* Nodes that have just failed may have been the quorum's majority, which shows only now. */
static void check_view_again(struct gathering *g, struct connection *witness)
{
    const struct describe_cluster_response *r = view_ask(witness, false, &g->a, &g->error.why);

    if (r == NULL || !view_of(&g->a, r).is_stale)
        return;
    g->view = view_of(&g->a, r);
    g->s.is_out_of_touch = g->view.leader_id >= 0 && g->s.quorum_leader >= 0;
    if (g->view.leader_id < 0)
        g->s.quorum_leader = -1;
    mark_unreached_controllers(g);
}

static bool gather(struct gathering *g, struct connection *c)
{
    enum status_rights rights = status_check_rights(c, &g->a, &g->error.why);

    g->error.failure = connection_failure(c);
    g->error.lacks_rights = rights == STATUS_RIGHTS_MISSING;
    if (rights == STATUS_RIGHTS_MISSING || rights == STATUS_RIGHTS_UNKNOWN || !ask_cluster(g, c) ||
        !ask_reassignments(g, c) || !ask_partitions(g, c) || !ask_topic_configs(g, c)) {
        if (g->error.lacks_rights)
            warn(g, g->error.why.text);
        else
            warn_of_address(g, &g->witness);
        return false;
    }
    status_share_ask(c, &g->a, &g->s);
    g->skips_transactions = g->s.lacks_transactions = !status_quorum_is_current(&g->s);
    if (endpoint_is_controller(c)) {
        ask_voters(g);
    } else {
        ask_nodes(g, c, false);
        ask_nodes(g, c, true);
        status_ask_slow_nodes(&g->query, &g->s, &g->a);
    }
    if (g->s.lacks_transactions && g->s.view != NULL)
        check_view_again(g, c);
    salvage_list_sort(&g->s.salvage);
    g->s.has_link_problem = !status_links_are_well(&g->s);
    compare_given_addresses(g, c);
    return true;
}

static void remove_address(struct node_addresses *l, const struct node_address *at)
{
    int kept = 0;

    for (int i = 0; i < l->n; i++)
        if (l->v[i].port != at->port || strcmp(l->v[i].host, at->host) != 0)
            l->v[kept++] = l->v[i];
    l->n = kept;
}

/* After a failure, `left` has the addresses that are worth another attempt. */
static struct cluster_status *attempt(const struct status_query *query, struct node_addresses *left,
                                      struct status_error *error)
{
    struct gathering *g = xcalloc(1, sizeof *g);

    g->query = *query;
    g->query.addresses = left;
    g->addresses = *left;
    arena_init(&g->a, ANSWERS_BYTES_MAX);

    struct connection *c = find_witness(g);
    bool ok = c != NULL && gather(g, c);

    if (c == NULL || g->error.lacks_rights)
        left->n = 0;
    else if (!ok)
        remove_address(left, &g->witness);
    connection_close(c);
    for (int i = 0; i < g->opened_count; i++)
        connection_close(g->opened[i].client);
    *error = g->error;
    if (ok)
        return &g->s;
    status_free(&g->s);
    return NULL;
}

struct cluster_status *status_gather(const struct status_query *query, struct status_error *error)
{
    struct node_addresses *left = xcalloc(1, sizeof *left);
    struct cluster_status *s;
    int attempts = 0;

    *left = *query->addresses;
    do
        s = attempt(query, left, error);
    while (s == NULL && left->n > 0 && ++attempts < WITNESSES_MAX);
    free(left);
    return s;
}

void status_free(struct cluster_status *s)
{
    if (s == NULL)
        return;

    struct gathering *g = CONTAINER_OF(s, struct gathering, s);

    free(s->partitions);
    free(s->troubles);
    free(s->disk_moves);
    free(s->problems);
    free(s->unreplicated);
    free(s->unsynced);
    free(s->unready_groups);
    free(s->cleaning);
    free(s->transactions);
    free(s->foreign);
    free(s->certificates);
    status_racks_free(s);
    salvage_list_deinit(&s->salvage);
    arena_deinit(&g->a);
    free(g);
}
