/* Three voters in one process, each with its own loop, directory and connections over loopback; and
 * two nodes more, which join them. */
#include "raft-meta/quorum/raft_node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "broker/os/env_uv.h"
#include "protocol/wire/api.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/transport/peer_handshake.h"
#include "raft-meta/quorum/feed_window.h"
#include "raft-meta/quorum/raft_node_internal.h"
#include "raft-meta/fsm/snapshot.h"

#define NODES     3 /* that form the cluster */
#define MEMBERS   5
#define WAIT_S    20
#define TIME_OUT  300
#define HEARTBEAT 30
#define SESSION   900 /* ms; a heartbeat every 100 */

struct cluster;

struct member {
    struct cluster *c;
    int32_t id;
    struct loop *loop;
    char dir[96];
    const char *secret;
    int16_t knows;       /* fluxmq.version up to this */
    uint8_t directory;   /* its directory id */
    uint8_t incarnation; /* of the process */
    bool deaf;           /* no listener */
    bool replaces, joins, names_itself;
    bool noted, up, ready, failed, closed, began;
    struct image_slot slot;
    struct raft_node *raft;
    struct logger logger;
    struct errmsg why;
    enum err err;
    _Atomic int deltas, refused_snapshots;
    _Atomic bool serving;
    struct message start, stop, ready_message, closed_message;
    bool at_once;
};

struct cluster {
    struct env *env;
    char dir[64];
    bool sessions;
    bool is_patient; /* a busy machine causes no election */
    int16_t level;   /* fluxmq.version */
    int32_t replication_factor;
    bool unclean;
    int ports[MEMBERS];
    int port_claims[MEMBERS];
    struct member members[MEMBERS];
    pthread_mutex_t lock;
    pthread_cond_t moved;
};

/* ---- waiting ---- */

static void flag(struct cluster *c, bool *what)
{
    pthread_mutex_lock(&c->lock);
    *what = true;
    pthread_cond_broadcast(&c->moved);
    pthread_mutex_unlock(&c->lock);
}

static bool flag_wait(struct cluster *c, const bool *what, int seconds)
{
    struct timespec until;
    bool ok;

    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += seconds;
    pthread_mutex_lock(&c->lock);
    while (!*what && pthread_cond_timedwait(&c->moved, &c->lock, &until) == 0)
        ;
    ok = *what;
    pthread_mutex_unlock(&c->lock);
    return ok;
}

/* What another thread brings about: asked every millisecond. */
#define UNTIL(condition)                                                                           \
    do {                                                                                           \
        uint64_t began_ = env_now_ns(c->env);                                                      \
        while (!(condition)) {                                                                     \
            assert_true(env_now_ns(c->env) - began_ < WAIT_S * 1000000000ull);                     \
            usleep(1000);                                                                          \
        }                                                                                          \
    } while (0)

/* ---- one member ---- */

static void sink(void *ctx, const char *line, size_t size)
{
    struct member *m = ctx;
    char text[512];

    print_message("  node %d: %.*s", m->id, (int)size, line);
    (void)snprintf(text, sizeof text, "%.*s", (int)size, line);
    m->refused_snapshots += strstr(text, "cannot store the metadata snapshot") != NULL;
}

static void on_delta(void *ctx, const struct image_delta *delta)
{
    (void)delta;
    ((struct member *)ctx)->deltas++;
}

static enum err on_note(void *ctx, struct errmsg *why)
{
    (void)why;
    ((struct member *)ctx)->noted = true;
    return ERR_NONE;
}

static void on_fatal(void *ctx, enum err err, const char *why)
{
    struct member *m = ctx;

    errmsg_set(&m->why, "%s", why);
    m->err = err;
    flag(m->c, &m->failed);
}

static void on_ready(struct message *message)
{
    struct member *m = CONTAINER_OF(message, struct member, ready_message);

    flag(m->c, &m->ready);
}

static void on_closed(struct message *message)
{
    struct member *m = CONTAINER_OF(message, struct member, closed_message);

    flag(m->c, &m->closed);
}

static bool knows_features(void *ctx, const struct image *i, struct errmsg *why)
{
    const struct member *m = ctx;
    const struct feature_image *features;

    if (image_features(i, &features) == 0 || features[0].level <= m->knows)
        return true;
    errmsg_set(why, "the cluster has level %d", features[0].level);
    return false;
}

static void vitals(void *ctx, struct node_vitals *out)
{
    *out = (struct node_vitals){.serving = ((struct member *)ctx)->serving};
}

static void on_start(struct message *message)
{
    struct member *m = CONTAINER_OF(message, struct member, start);
    struct feature_image feature = {STR_LIT("fluxmq.version"), m->c->level};
    struct voter voters[NODES];
    struct raft_node_options o = {
        .env = m->c->env,
        .loop = m->loop,
        .uv_loop = env_uv_loop(m->loop),
        .logger = &m->logger,
        .dir = m->dir,
        .node_id = m->id,
        .directory_id = {{1, m->directory, (uint8_t)m->id}},
        .incarnation = {{2, m->incarnation, (uint8_t)m->id}},
        .voters = m->names_itself ? &voters[m->id - 1] : voters,
        .voter_count = m->names_itself ? 1 : NODES,
        .listen_host = m->deaf ? NULL : "127.0.0.1",
        .listen_port = m->c->ports[m->id - 1],
        .advertised_host = "127.0.0.1",
        .advertised_port = m->deaf ? 0 : m->c->ports[m->id - 1],
        .replaces_voter = m->replaces,
        .joins_voters = m->joins,
        .form_features = &feature,
        .form_feature_count = 1,
        .secret = m->secret,
        .cluster_id = "",
        .had_raft_files = m->noted,
        .election_timeout_ms = m->c->is_patient ? 20 * TIME_OUT : TIME_OUT,
        .heartbeat_ms = HEARTBEAT,
        .session_timeout_ms = m->c->sessions ? SESSION : 0,
        .session_heartbeat_ms = 100,
        .vitals = vitals,
        .unclean_leader_election = m->c->unclean,
        .slot = &m->slot,
        .on_delta = on_delta,
        .knows_features = knows_features,
        .on_note_raft_files = on_note,
        .on_fatal = on_fatal,
        .ctx = m,
    };

    for (int i = 0; i < NODES; i++)
        voters[i] = (struct voter){.node_id = i + 1, .host = "127.0.0.1", .port = m->c->ports[i]};
    m->err = raft_node_new(&o, m->loop, &m->ready_message, &m->raft, &m->why);
    m->up = m->err == ERR_NONE; /* here, for a fatal error may follow at once */
    flag(m->c, &m->began);
}

static void member_start(struct member *m)
{
    struct errmsg why;

    m->ready = m->failed = m->closed = m->began = false;
    m->incarnation++;
    m->deltas = 0;
    m->serving = false;
    logger_init(&m->logger, m->c->env, LOG_INFO, false, sink, m);
    assert_int_equal(env_loop_new(m->c->env, "meta", NULL, NULL, &m->loop, &why), ERR_NONE);
    image_slot_init(&m->slot, m->c->env);
    m->start.run = on_start;
    m->ready_message.run = on_ready;
    loop_post(m->loop, &m->start);
    assert_true(flag_wait(m->c, &m->began, WAIT_S));
}

static void on_stop(struct message *message)
{
    struct member *m = CONTAINER_OF(message, struct member, stop);

    m->raft->close_at_once = m->at_once;
    raft_node_close(m->raft, m->loop, &m->closed_message);
}

/* `at_once`: as its process would end by a kill: leadership is not handed over. */
static void member_stop(struct member *m, bool at_once)
{
    if (m->up) {
        m->at_once = at_once;
        m->stop.run = on_stop;
        m->closed_message.run = on_closed;
        loop_post(m->loop, &m->stop);
        assert_true(flag_wait(m->c, &m->closed, WAIT_S));
    }
    m->up = false;
    env_loop_stop(m->loop);
    image_slot_deinit(&m->slot);
    m->raft = NULL;
    m->loop = NULL;
}

/* An empty machine in its place. */
static void member_wipe(struct member *m)
{
    struct errmsg why;

    assert_int_equal(disk_remove_tree(m->c->env, m->dir, &why), ERR_NONE);
    assert_int_equal(disk_mkdir(m->c->env, m->dir, &why), ERR_NONE);
    m->noted = false;
    m->directory++;
}

/* ---- commands ---- */

struct call {
    struct proposal proposal;
    struct member *m;
    bool done;
    MetaCreateTopics body;
    MetaCreateTopics__Topic topic, *topics[1];
    MetaCommand command;
    char name[32];
};

static void on_call_done(struct proposal *p)
{
    struct call *call = CONTAINER_OF(p, struct call, proposal);

    flag(call->m->c, &call->done);
}

static void call_begin(struct member *m, struct call *call, MetaCommand *command, uint32_t lane,
                       uint64_t within_ms)
{
    call->m = m;
    call->done = false;
    call->proposal = (struct proposal){
        .command = command,
        .lane = lane,
        .loop = m->loop,
        .done = on_call_done,
        .deadline_ns = env_now_ns(m->c->env) + within_ms * 1000000ull,
    };
    raft_node_propose(m->raft, &call->proposal);
}

static void create_begin(struct member *m, struct call *call, const char *name, uint32_t lane)
{
    meta_create_topics__init(&call->body);
    meta_create_topics__topic__init(&call->topic);
    meta_command__init(&call->command);
    (void)snprintf(call->name, sizeof call->name, "%s", name);
    call->topic.name = call->name;
    call->topic.num_partitions = 2;
    call->topic.replication_factor = m->c->replication_factor;
    call->topics[0] = &call->topic;
    call->body.n_topics = 1;
    call->body.topics = call->topics;
    call->command.body_case = META_COMMAND__BODY_CREATE_TOPICS;
    call->command.create_topics = &call->body;
    call_begin(m, call, &call->command, lane, WAIT_S * 1000);
}

static enum err call_wait(struct call *call)
{
    enum err e;

    assert_true(flag_wait(call->m->c, &call->done, WAIT_S + 5));
    e = call->proposal.err != ERR_NONE ? call->proposal.err
                                       : (enum err)call->proposal.outcome->error;
    if (e == ERR_NONE && call->proposal.outcome->n_items > 0)
        e = (enum err)call->proposal.outcome->items[0]->error;
    proposal_release(&call->proposal);
    return e;
}

static bool has_topic(struct member *m, const char *name)
{
    struct image *i = image_slot_acquire(&m->slot);
    bool has = image_topic(i, str_from(name)) != NULL;

    image_unref(i);
    return has;
}

/* The node that acknowledged shows what it acknowledged (P8). */
static void create(struct member *m, const char *name)
{
    struct call call;

    create_begin(m, &call, name, META_LANE_WORKER_FIRST);
    assert_int_equal(call_wait(&call), ERR_NONE);
    assert_true(has_topic(m, name));
}

static void register_node(struct member *m)
{
    uint8_t id[16] = {2, m->incarnation, (uint8_t)m->id}, directory[16] = {9, (uint8_t)m->id};
    ProtobufCBinaryData directories[] = {{sizeof directory, directory}};
    char feature[] = "fluxmq.version";
    MetaFeatureRange range = META_FEATURE_RANGE__INIT, *ranges[] = {&range};
    MetaRegisterBroker r = META_REGISTER_BROKER__INIT;
    MetaUnfenceBroker u = META_UNFENCE_BROKER__INIT;
    MetaCommand command = META_COMMAND__INIT;
    struct call call;

    r.node = m->id;
    r.incarnation = (ProtobufCBinaryData){sizeof id, id};
    r.metadata_directory = directories[0];
    r.n_directories = 1;
    r.directories = directories;
    range.name = feature;
    range.min = 1;
    range.max = 2;
    r.n_features = 1;
    r.features = ranges;
    command.body_case = META_COMMAND__BODY_REGISTER_BROKER;
    command.register_broker = &r;
    call_begin(m, &call, &command, META_LANE_NODE, WAIT_S * 1000);
    assert_true(flag_wait(m->c, &call.done, WAIT_S + 5));
    assert_int_equal(call.proposal.err, ERR_NONE);
    assert_int_equal(call.proposal.outcome->error, ERR_NONE);
    u.node = m->id;
    u.broker_epoch = call.proposal.outcome->value;
    assert_int_equal(u.broker_epoch, call.proposal.index);
    proposal_release(&call.proposal);
    command.body_case = META_COMMAND__BODY_UNFENCE_BROKER;
    command.unfence_broker = &u;
    call_begin(m, &call, &command, META_LANE_NODE, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_NONE);
    m->serving = true;
}

/* ---- the cluster ---- */

/* A test that runs beside this one may have chosen a port on which its node does not listen yet.
 * So each test holds an abstract socket named after the port, as free_ports() in
 * tests/support/harness/broker.py does. Returns that socket, or -1 if the port is taken. */
static int claim_port(int port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int length = snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "fluxmq-test-port-%d", port);
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)length);
    int claim = socket(AF_UNIX, SOCK_STREAM, 0), probe = socket(AF_INET, SOCK_STREAM, 0);

    assert_true(claim >= 0 && probe >= 0);
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (bind(claim, (struct sockaddr *)&name, size) != 0 ||
        bind(probe, (struct sockaddr *)&a, sizeof a) != 0) {
        close(claim);
        claim = -1;
    }
    close(probe);
    return claim;
}

static int setup(void **state)
{
    struct cluster *c = xcalloc(1, sizeof *c);
    struct errmsg why;

    pthread_mutex_init(&c->lock, NULL);
    pthread_cond_init(&c->moved, NULL);
    (void)snprintf(c->dir, sizeof c->dir, "/tmp/raft_quorum_test.XXXXXX");
    if (mkdtemp(c->dir) == NULL || env_uv_new(2, &c->env, &why) != ERR_NONE)
        return -1;
    c->level = 2;
    c->replication_factor = 1;
    for (int i = 0; i < MEMBERS; i++) {
        struct member *m = &c->members[i];

        m->c = c;
        m->id = i + 1;
        m->directory = 1;
        m->knows = c->level;
        do { /* below the ephemeral ports */
            c->ports[i] = 20000 + (int)(env_random_u64(c->env) % 12000);
            c->port_claims[i] = claim_port(c->ports[i]);
        } while (c->port_claims[i] < 0);
        (void)snprintf(m->dir, sizeof m->dir, "%s/%d", c->dir, m->id);
        if (disk_mkdir(c->env, m->dir, &why) != ERR_NONE)
            return -1;
    }
    *state = c;
    return 0;
}

static int teardown(void **state)
{
    struct cluster *c = *state;
    struct errmsg why;

    for (int i = 0; i < MEMBERS; i++) {
        if (c->members[i].loop != NULL)
            member_stop(&c->members[i], true);
    }
    for (int i = 0; i < MEMBERS; i++)
        close(c->port_claims[i]);
    (void)!disk_remove_tree(c->env, c->dir, &why);
    env_uv_free(c->env);
    pthread_mutex_destroy(&c->lock);
    pthread_cond_destroy(&c->moved);
    free(c);
    return 0;
}

static void all_ready(struct cluster *c)
{
    for (int i = 0; i < NODES; i++)
        assert_true(flag_wait(c, &c->members[i].ready, WAIT_S));
}

static void start_all(struct cluster *c)
{
    for (int i = 0; i < NODES; i++)
        member_start(&c->members[i]);
    all_ready(c);
}

static int32_t leader_as_seen_by(struct member *m)
{
    struct quorum_view v;

    raft_node_quorum(m->raft, &v);
    return v.leader_id;
}

/* The member that leads and whom `by` follows. */
static struct member *leader_of(struct cluster *c, struct member *by)
{
    int32_t id = -1;

    UNTIL((id = leader_as_seen_by(by)) > 0 && c->members[id - 1].up &&
          leader_as_seen_by(&c->members[id - 1]) == id);
    return &c->members[id - 1];
}

static struct member *other_than(struct cluster *c, const struct member *a, const struct member *b)
{
    for (int i = 0; i < NODES; i++) {
        if (&c->members[i] != a && &c->members[i] != b)
            return &c->members[i];
    }
    return NULL;
}

static uint64_t digest_of(struct member *m)
{
    struct image *i = image_slot_acquire(&m->slot);
    uint64_t digest = snapshot_digest(i);

    image_unref(i);
    return digest;
}

static void all_equal(struct cluster *c)
{
    UNTIL(digest_of(&c->members[0]) == digest_of(&c->members[1]) &&
          digest_of(&c->members[1]) == digest_of(&c->members[2]));
}

/* ---- tests ---- */

static bool knows_all(const struct quorum_view *v)
{
    bool all = v->voter_count == NODES && v->leader_id > 0;

    for (int k = 0; k < v->voter_count; k++)
        all = all && v->voters[k].log_end_offset > 0 && v->voters[k].last_fetch_ms > 0 &&
              v->voters[k].last_caught_up_ms > 0;
    return all;
}

/* Three empty nodes with one voter list form one cluster, and whoever is asked to change it does:
 * the proposer sees its own change. */
static void forms_and_serves_everywhere(void **state)
{
    struct cluster *c = *state;
    struct quorum_view v;
    char name[16];

    start_all(c);
    for (int i = 0; i < NODES; i++)
        register_node(&c->members[i]);
    for (int i = 0; i < NODES; i++) {
        (void)snprintf(name, sizeof name, "t%d", i);
        create(&c->members[i], name);
    }
    all_equal(c);
    /* Every node can say who votes, who leads, and how far each is. */
    for (int i = 0; i < NODES; i++) {
        UNTIL((raft_node_quorum(c->members[i].raft, &v), knows_all(&v)));
        for (int k = 0; k < NODES; k++)
            assert_int_equal(v.voters[k].node_id, k + 1);
    }
}

/* Many at once from every node, in several lanes: each is answered once, none is applied twice. */
static void many_from_everywhere(void **state)
{
    enum { COUNT = 240 };
    struct cluster *c = *state;
    struct call *calls = xcalloc(COUNT, sizeof *calls);
    struct image *i;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    for (int k = 0; k < COUNT; k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create_begin(&c->members[k % NODES], &calls[k], name,
                     META_LANE_WORKER_FIRST + (uint32_t)(k / NODES % 4));
    }
    for (int k = 0; k < COUNT; k++)
        assert_int_equal(call_wait(&calls[k]), ERR_NONE);
    all_equal(c);
    i = image_slot_acquire(&c->members[0].slot);
    assert_int_equal(image_topic_count(i), COUNT);
    image_unref(i);
    free(calls);
}

/* The leader dies without a word while commands are under way: the others go on, each command is
 * done once, and the dead one catches up when it comes back. */
static void leader_dies(void **state)
{
    enum { COUNT = 60 };
    struct cluster *c = *state;
    struct call *calls = xcalloc(COUNT, sizeof *calls);
    struct member *leader, *a, *b;
    uint64_t began_ns;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    b = other_than(c, leader, a);
    for (int k = 0; k < COUNT; k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create_begin(k % 2 == 0 ? a : b, &calls[k], name,
                     META_LANE_WORKER_FIRST + (uint32_t)(k / 2 % 3));
        if (k == COUNT / 2) {
            began_ns = env_now_ns(c->env);
            member_stop(leader, true);
        }
    }
    for (int k = 0; k < COUNT; k++)
        assert_int_equal(call_wait(&calls[k]), ERR_NONE);
    print_message("  answered %.0f ms after the leader's end\n",
                  (double)(env_now_ns(c->env) - began_ns) / 1e6);
    member_start(leader);
    assert_true(flag_wait(c, &leader->ready, WAIT_S));
    assert_true(has_topic(leader, "t59")); /* ready: it has what was committed before */
    all_equal(c);
    free(calls);
}

struct barrier_call {
    struct barrier_wait wait;
    struct cluster *c;
    bool done;
};

static void on_barrier_done(struct barrier_wait *w)
{
    struct barrier_call *b = CONTAINER_OF(w, struct barrier_call, wait);

    flag(b->c, &b->done);
}

/* After a barrier a node shows what any other had acknowledged before it was asked for. */
static void barriers_are_linearizable(void **state)
{
    struct cluster *c = *state;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    for (int k = 0; k < 30; k++) {
        struct member *reader = &c->members[(k + 1 + k / 3 % 2) % NODES];
        struct barrier_call b = {.c = c};
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create(&c->members[k % NODES], name);
        b.wait.loop = reader->loop;
        b.wait.done = on_barrier_done;
        raft_node_barrier(reader->raft, &b.wait);
        assert_true(flag_wait(c, &b.done, WAIT_S));
        assert_int_equal(b.wait.err, ERR_NONE);
        assert_true(has_topic(reader, name));
    }
}

/* All stop and start again: the same cluster, nothing lost. */
static void survives_a_restart_of_all(void **state)
{
    struct cluster *c = *state;
    uint64_t digest;

    start_all(c);
    register_node(&c->members[0]);
    create(&c->members[0], "kept");
    all_equal(c);
    digest = digest_of(&c->members[0]);
    for (int i = 0; i < NODES; i++)
        member_stop(&c->members[i], true);
    start_all(c);
    for (int i = 0; i < NODES; i++)
        assert_true(digest_of(&c->members[i]) == digest);
}

/* [H1] An empty machine under the node id of a voter neither votes nor forms a cluster of its own:
 * with one of the other two away there is no quorum; when it returns there is, and nothing is
 * lost. */
static void wiped_voter_does_not_vote(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a, *b;
    struct call call;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    b = other_than(c, leader, a);
    create(leader, "before");
    member_stop(a, true);
    member_wipe(a);
    member_start(a);
    create(b, "without");
    member_stop(leader, true);
    create_begin(b, &call, "alone", META_LANE_WORKER_FIRST);
    assert_false(flag_wait(c, &call.done, 3));
    assert_false(a->failed);
    assert_null(a->raft->guard);
    member_start(leader);
    assert_int_equal(call_wait(&call), ERR_NONE);
    assert_true(has_topic(b, "before") && has_topic(b, "without"));
    assert_true(flag_wait(c, &a->ready, WAIT_S)); /* as an observer */
    UNTIL(has_topic(a, "alone"));
    assert_null(a->raft->guard);
}

/* Noted files that are gone are no empty machine: the node does not start. */
static void missing_files_are_refused(void **state)
{
    struct cluster *c = *state;
    struct member *m = &c->members[2];
    char path[128];
    struct errmsg why;

    start_all(c);
    member_stop(m, true);
    (void)snprintf(path, sizeof path, "%s/fluxmq-raft", m->dir);
    assert_int_equal(disk_remove_tree(c->env, path, &why), ERR_NONE);
    member_start(m);
    assert_int_equal(m->err, ERR_CONFIG);
}

/* Another secret: not heard, and the two others are a quorum. */
static void wrong_secret_is_not_heard(void **state)
{
    struct cluster *c = *state;

    for (int i = 0; i < NODES; i++)
        c->members[i].secret = "one";
    start_all(c);
    member_stop(&c->members[1], true);
    c->members[1].secret = "two";
    member_start(&c->members[1]);
    register_node(&c->members[0]);
    create(&c->members[0], "t");
    UNTIL(transport_refused(c->members[0].raft->transport) > 0);
    assert_false(c->members[1].ready);
    assert_false(has_topic(&c->members[1], "t"));
    member_stop(&c->members[1], true);
    c->members[1].secret = "one";
    member_start(&c->members[1]);
    assert_true(flag_wait(c, &c->members[1].ready, WAIT_S));
    assert_true(has_topic(&c->members[1], "t"));
}

/* A voter whose log the leader has compacted away is sent a snapshot, under load. */
static void lagging_voter_gets_a_snapshot(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    member_stop(a, true);
    for (int i = 0; i < NODES; i++) { /* a snapshot after each entry, with hardly any trail */
        if (c->members[i].up)
            c->members[i].raft->snapshot_always = true;
    }
    for (int k = 0; k < 50; k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create(leader, name);
    }
    member_start(a);
    assert_true(flag_wait(c, &a->ready, WAIT_S));
    assert_true(has_topic(a, "t49"));
    assert_true(a->raft->restored > 0);
    assert_true(a->deltas > 0);
    create(a, "more");
    all_equal(c);
}

static void damage_snapshot(void *ctx, const struct dir_entry *e)
{
    struct member *m = ctx;
    char path[PATH_BYTES_MAX + 128];
    struct errmsg why;
    struct file *f;

    if (strncmp(e->name, "snapshot-", 9) != 0 || strstr(e->name, ".meta") != NULL)
        return;
    (void)snprintf(path, sizeof path, "%s/%s", m->raft->raft_dir, e->name);
    assert_int_equal(file_open(m->c->env, path, 0, &f, &why), ERR_NONE);
    assert_int_equal(file_write(f, e->size_bytes - 7, "damaged", 7, &why), ERR_NONE);
    file_unref(f);
}

static void count_snapshot(void *ctx, const struct dir_entry *e)
{
    *(int *)ctx += strncmp(e->name, "snapshot-", 9) == 0;
}

static bool has_snapshot(struct member *m)
{
    struct errmsg why;
    int count = 0;

    assert_int_equal(dir_list(m->c->env, m->raft->raft_dir, count_snapshot, &count, &why),
                     ERR_NONE);
    return count > 0;
}

/* Q36: a snapshot that has rotted on the leader's disk does not replace a follower's log. */
static void damaged_snapshot_is_not_installed(void **state)
{
    struct cluster *c = *state;
    struct member *a = &c->members[2];
    struct errmsg why;
    char name[16];
    int count = 0;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    member_stop(a, false);
    for (int i = 0; i < 2; i++)
        c->members[i].raft->snapshot_always = true;
    /* The third snapshot removes the segments that the stopped voter needs. */
    while (c->members[0].raft->snapshots.value < 3 || c->members[1].raft->snapshots.value < 3) {
        (void)snprintf(name, sizeof name, "t%d", count++);
        create(&c->members[0], name);
    }
    for (int i = 0; i < 2; i++) /* after the restart, no snapshot is under way or due */
        member_stop(&c->members[i], true);
    for (int i = 0; i < 2; i++)
        member_start(&c->members[i]);
    for (struct member *m = c->members; m < a; m++) {
        assert_true(flag_wait(c, &m->ready, WAIT_S));
        assert_int_equal(dir_list(c->env, m->raft->raft_dir, damage_snapshot, m, &why), ERR_NONE);
    }
    member_start(a);
    UNTIL(a->refused_snapshots > 1); /* the leader has tried again */
    assert_false(has_snapshot(a));

    for (int i = 0; i < 2; i++)
        c->members[i].raft->snapshot_always = true;
    create(&c->members[0], "after");
    UNTIL(has_snapshot(a));
    all_equal(c);
}

/* ---- sessions ---- */

static int setup_patient(void **state)
{
    if (setup(state) != 0)
        return -1;
    ((struct cluster *)*state)->is_patient = true;
    return 0;
}

static int setup_sessions(void **state)
{
    if (setup(state) != 0)
        return -1;
    ((struct cluster *)*state)->sessions = true;
    return 0;
}

static void start_and_register(struct cluster *c)
{
    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    all_equal(c);
}

static bool is_fenced(struct member *by, const struct member *who)
{
    struct image *i = image_slot_acquire(&by->slot);
    bool fenced = image_broker(i, who->id)->fenced;

    image_unref(i);
    return fenced;
}

static int64_t epoch_of(struct member *by, const struct member *who)
{
    struct image *i = image_slot_acquire(&by->slot);
    int64_t epoch = image_broker(i, who->id)->epoch;

    image_unref(i);
    return epoch;
}

static double ms_since(struct cluster *c, uint64_t began_ns)
{
    return (double)(env_now_ns(c->env) - began_ns) / 1e6;
}

/* Nobody is fenced or unfenced by anyone, as long as this takes. */
static void nothing_changes(struct cluster *c, struct member *by, int ms)
{
    uint64_t began_ns = env_now_ns(c->env);

    while (ms_since(c, began_ns) < ms) {
        for (int k = 0; k < NODES; k++)
            assert_false(c->members[k].up && is_fenced(by, &c->members[k]));
        usleep(2000);
    }
}

struct on_loop {
    struct message message;
    struct member *m;
    struct voter voters[NODES];
    int voter_count;
    struct peer_identity who;
    int ms;
    bool done, held, released;
};

static void run_stall(struct message *message)
{
    struct on_loop *o = CONTAINER_OF(message, struct on_loop, message);

    usleep((unsigned)o->ms * 1000);
    flag(o->m->c, &o->done);
}

static void run_gone(struct message *message)
{
    struct on_loop *o = CONTAINER_OF(message, struct on_loop, message);

    node_sessions_on_gone(o->m->raft, &o->who);
    proposals_pump(o->m->raft); /* before a heartbeat can make the fence obsolete */
    flag(o->m->c, &o->done);
}

static void post(struct member *m, struct on_loop *o, void (*run)(struct message *message))
{
    o->m = m;
    o->done = false;
    o->message.run = run;
    loop_post(m->loop, &o->message);
}

static void run_without_sweeps(struct message *message)
{
    struct on_loop *o = CONTAINER_OF(message, struct on_loop, message);

    loop_timer_set(&o->m->raft->sweep, env_now_ns(o->m->c->env) + 3600 * 1000000000ull);
    flag(o->m->c, &o->done);
}

/* One of a lane at a time is with the leader, and the next one leaves when that is applied: not
 * with the next sweep. */
static void a_lane_moves_at_the_pace_of_the_quorum(void **state)
{
    enum { COUNT = 40 };
    struct cluster *c = *state;
    struct call *calls = xcalloc(COUNT, sizeof *calls);
    struct on_loop postpone = {.ms = 0};
    struct member *follower;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    follower = other_than(c, leader_of(c, &c->members[0]), NULL);
    post(follower, &postpone, run_without_sweeps);
    assert_true(flag_wait(c, &postpone.done, WAIT_S));
    for (int k = 0; k < COUNT; k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create_begin(follower, &calls[k], name, META_LANE_WORKER_FIRST);
    }
    for (int k = 0; k < COUNT; k++)
        assert_int_equal(call_wait(&calls[k]), ERR_NONE);
    free(calls);
}

static void run_without_elections(struct message *message)
{
    struct on_loop *o = CONTAINER_OF(message, struct on_loop, message);
    struct raft *r = &o->m->raft->raft;

    if (r->state == RAFT_FOLLOWER)
        r->follower_state.randomized_election_timeout = 3600 * 1000;
    flag(o->m->c, &o->done);
}

/* A clean stop hands leadership over: no election time-out passes. */
static void clean_stop_hands_over(void **state)
{
    struct cluster *c = *state;
    struct on_loop postpone[NODES] = {{.ms = 0}};
    struct member *leader, *a;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    for (int k = 0; k < NODES; k++) {
        post(&c->members[k], &postpone[k], run_without_elections);
        assert_true(flag_wait(c, &postpone[k].done, WAIT_S));
    }
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    member_stop(leader, false);
    create(a, "after");
}

static void run_stale_leader(struct message *message)
{
    struct on_loop *o = CONTAINER_OF(message, struct on_loop, message);
    struct raft_node *n = o->m->raft;

    n->led_by = MEMBERS;
    n->told_term = n->raft.current_term + 1;
    n->leader_id = -1;
    quorum_refresh_leader(n);
    o->held = n->led_by == MEMBERS;
    flag(o->m->c, &o->done);
}

/* The node knows the leader of a later term, and then hears of this term's. If it took that one for
 * the last leader, it would fence the lost one late. */
static void an_earlier_leader_does_not_count_as_the_last(void **state)
{
    struct cluster *c = *state;
    struct on_loop stale = {.ms = 0};

    start_and_register(c);
    post(other_than(c, leader_of(c, &c->members[0]), NULL), &stale, run_stale_leader);
    assert_true(flag_wait(c, &stale.done, WAIT_S));
    assert_true(stale.held);
}

/* A process that hangs, its sockets open: there is no evidence, and its session ends in time, not
 * earlier. When it goes on it is unfenced. */
static void silent_node_is_fenced(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    struct on_loop stall = {.ms = 2 * SESSION};
    uint64_t began_ns;
    double took;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    nothing_changes(c, leader, SESSION + 200);
    began_ns = env_now_ns(c->env);
    post(a, &stall, run_stall);
    UNTIL(is_fenced(leader, a));
    took = ms_since(c, began_ns);
    print_message("  fenced after %.0f ms of silence\n", took);
    assert_true(took > SESSION - 150 && took < SESSION + 500);
    assert_true(flag_wait(c, &stall.done, WAIT_S));
    UNTIL(!is_fenced(leader, a));
    UNTIL(!is_fenced(a, a));
}

/* A process that ends: fenced as soon as its connections and its port are gone. */
static void dead_node_is_fenced_at_once(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    uint64_t began_ns;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    began_ns = env_now_ns(c->env);
    member_stop(a, true);
    UNTIL(is_fenced(leader, a));
    print_message("  fenced %.0f ms after the process began to end\n", ms_since(c, began_ns));
    assert_int_equal(counter_get(&sessions_counts(leader->raft->sessions)->by_evidence), 1);
    assert_int_equal(counter_get(&sessions_counts(leader->raft->sessions)->by_silence), 0);
    member_start(a);
    assert_true(flag_wait(c, &a->ready, WAIT_S));
    register_node(a);
    nothing_changes(c, leader, SESSION + 200);
}

/* As that member knows it: -1 also while it has not yet applied the topic's creation. */
static int32_t leader_of_topic(struct member *by, const char *name)
{
    struct image *i = image_slot_acquire(&by->slot);
    const struct topic_image *t = image_topic(i, str_from(name));
    int32_t leader = t != NULL ? topic_partition(t, 0)->leader : -1;

    image_unref(i);
    return leader;
}

/* Allowed by the configuration alone: when the only one in sync dies, the other leads, which had
 * come back without its page cache. */
static void whoever_lives_leads_where_it_may(void **state)
{
    struct cluster *c = *state;
    struct member *first, *second, *third;

    c->unclean = true;
    c->replication_factor = 2;
    start_and_register(c);
    create(&c->members[0], "t");
    first = &c->members[leader_of_topic(&c->members[0], "t") - 1];
    member_stop(first, true);
    third = other_than(c, first, NULL);
    UNTIL(leader_of_topic(third, "t") != first->id && leader_of_topic(third, "t") > 0);
    second = &c->members[leader_of_topic(third, "t") - 1];
    third = other_than(c, first, second);
    member_start(first);
    assert_true(flag_wait(c, &first->ready, WAIT_S));
    register_node(first);
    member_stop(second, true);
    UNTIL(leader_of_topic(third, "t") == first->id);
}

/* Evidence against a process that lives: unfenced with its next heartbeat, and not fenced by the
 * same mistake again. */
static void false_evidence(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    struct on_loop gone = {.ms = 0};

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    gone.who = (struct peer_identity){.node_id = a->id,
                                      .directory_id = a->raft->o.directory_id,
                                      .incarnation = a->raft->o.incarnation};
    post(leader, &gone, run_gone);
    UNTIL(counter_get(&sessions_counts(leader->raft->sessions)->fences) == 1);
    UNTIL(!is_fenced(leader, a));
    assert_int_equal(counter_get(&sessions_counts(leader->raft->sessions)->false_fences), 1);
    assert_true(flag_wait(c, &gone.done, WAIT_S));
    post(leader, &gone, run_gone);
    assert_true(flag_wait(c, &gone.done, WAIT_S));
    nothing_changes(c, leader, SESSION);
}

/* The controller dies: the next one fences it at once, by what it had seen before it was elected,
 * and nobody else. */
static void controller_dies(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    uint64_t began_ns;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    began_ns = env_now_ns(c->env);
    member_stop(leader, true);
    UNTIL(is_fenced(a, leader));
    print_message("  controller fenced by the next one after %.0f ms\n", ms_since(c, began_ns));
    nothing_changes(c, a, SESSION + 300);
}

/* A fence of an earlier controller that is stored late: lifted by the present one. */
static void late_fence(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    MetaFenceBroker f = META_FENCE_BROKER__INIT;
    MetaCommand command = META_COMMAND__INIT;
    struct call call;
    _Atomic int deltas;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    deltas = leader->deltas;
    f.node = a->id;
    f.broker_epoch = epoch_of(a, a);
    f.cause = (char *)(uintptr_t) "";
    command.body_case = META_COMMAND__BODY_FENCE_BROKER;
    command.fence_broker = &f;
    call_begin(other_than(c, leader, a), &call, &command, META_LANE_NODE, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_NONE);
    UNTIL(leader->deltas > deltas && !is_fenced(leader, a));
    nothing_changes(c, leader, SESSION);
    /* And one of an earlier registration is refused. */
    f.broker_epoch--;
    call_begin(leader, &call, &command, META_LANE_WORKER_FIRST, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_STALE_BROKER_EPOCH);
}

/* Restarted before anyone noticed: its new process is registered at once, and what the old one's
 * end shows afterwards is not held against it [H21b]. */
static void restart_supersedes(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    uint64_t began_ns;
    int64_t epoch;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    epoch = epoch_of(leader, a);
    began_ns = env_now_ns(c->env);
    member_stop(a, true);
    member_start(a);
    assert_true(flag_wait(c, &a->ready, WAIT_S));
    register_node(a);
    print_message("  back after %.0f ms\n", ms_since(c, began_ns));
    assert_true(epoch_of(a, a) > epoch);
    nothing_changes(c, a, SESSION + 300);
}

/* Another process registers with this one's node id and directory: this one ends [H21b]. */
static void superseded_process_ends(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a, twin;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    memcpy(&twin, other_than(c, leader, a), sizeof twin);
    twin.id = a->id;
    twin.incarnation = (uint8_t)(a->incarnation + 1);
    register_node(&twin);
    assert_true(flag_wait(c, &a->failed, WAIT_S));
    assert_non_null(strstr(a->why.text, "another process has registered"));
    create(other_than(c, leader, a), "goes-on");
}

/* [H30] Controlled shutdown: leaders move, every ISR is left, and nobody unfences or elects it. */
static void controlled_shutdown(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    MetaControlledShutdown s = META_CONTROLLED_SHUTDOWN__INIT;
    MetaCommand command = META_COMMAND__INIT;
    struct call call;
    struct image *i;
    int led = 0;

    start_and_register(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    create_begin(a, &call, "replicated", META_LANE_WORKER_FIRST);
    assert_int_equal(call_wait(&call), ERR_NONE);
    create_begin(a, &call, "three", META_LANE_WORKER_FIRST);
    assert_int_equal(call_wait(&call), ERR_NONE);
    call.topic.replication_factor = 3;
    call.topic.num_partitions = 12;
    (void)snprintf(call.name, sizeof call.name, "spread");
    call_begin(a, &call, &call.command, META_LANE_WORKER_FIRST, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_NONE);
    i = image_slot_acquire(&a->slot);
    for (int p = 0; p < 12; p++)
        led += topic_partition(image_topic(i, STR_LIT("spread")), p)->leader == a->id;
    image_unref(i);
    assert_int_equal(led, 4);

    s.node = a->id;
    s.broker_epoch = epoch_of(a, a);
    command.body_case = META_COMMAND__BODY_CONTROLLED_SHUTDOWN;
    command.controlled_shutdown = &s;
    call_begin(a, &call, &command, META_LANE_NODE, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_NONE);
    i = image_slot_acquire(&a->slot); /* its own image: it knows when it may go */
    assert_true(image_broker(i, a->id)->in_controlled_shutdown);
    for (int p = 0; p < 12; p++) {
        const struct partition_image *x = topic_partition(image_topic(i, STR_LIT("spread")), p);

        assert_true(x->leader > 0 && x->leader != a->id);
        assert_int_equal(x->isr_count, 2);
        for (int k = 0; k < 2; k++)
            assert_int_not_equal(x->isr[k], a->id);
    }
    image_unref(i);
    member_stop(a, false);
    UNTIL(is_fenced(leader, a));
}

/* ---- nodes beyond the voters ---- */

static void start_registered(struct member *m)
{
    member_start(m);
    assert_true(flag_wait(m->c, &m->ready, WAIT_S));
    register_node(m);
}

struct source_question {
    struct on_loop loop;
    int32_t source, leader;
};

static void run_source_question(struct message *message)
{
    struct source_question *q = CONTAINER_OF(message, struct source_question, loop.message);

    q->source = feed_source(q->loop.m->raft);
    q->leader = q->loop.m->raft->leader_id;
    flag(q->loop.m->c, &q->loop.done);
}

/* The only observer ends up with the first follower, and stays there. */
static int32_t settled_source(struct member *o)
{
    struct cluster *c = o->c;
    struct source_question q;

    UNTIL((q = (struct source_question){0}, post(o, &q.loop, run_source_question),
           flag_wait(c, &q.loop.done, WAIT_S) && q.leader > 0 &&
               q.source == (q.leader == 1 ? 2 : 1)));
    return q.source;
}

/* A node that no voter list names gets what is committed, and changes the cluster like any other:
 * also when the voter that it follows, and the one that leads, die. */
static void observer_follows(void **state)
{
    struct cluster *c = *state;
    struct member *o = &c->members[3], *leader;
    struct quorum_view v;
    char name[16];

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    create(&c->members[0], "before");
    o->deaf = true;
    start_registered(o);
    assert_true(has_topic(o, "before"));
    assert_null(o->raft->guard);
    create(o, "mine");
    create(&c->members[1], "theirs");
    UNTIL(digest_of(o) == digest_of(&c->members[0]));
    UNTIL((raft_node_quorum(o->raft, &v), v.voter_count == NODES && v.observer_count == 1));
    assert_int_equal(v.observers[0].node_id, o->id);
    for (int k = 0; k < 2; k++) {
        leader = leader_of(c, &c->members[0]);
        member_stop(leader, true);
        (void)snprintf(name, sizeof name, "t%d", k);
        create(o, name);
        member_start(leader);
        assert_true(flag_wait(c, &leader->ready, WAIT_S));
        UNTIL(has_topic(leader, name));
    }
    member_stop(o, true);
    create(&c->members[0], "away");
    start_registered(o);
    assert_true(has_topic(o, "away") && has_topic(o, "t1"));
}

static void run_cut(struct message *message)
{
    struct on_loop *l = CONTAINER_OF(message, struct on_loop, message);

    transport_set_voters(l->m->raft->transport, l->voters, l->voter_count);
    flag(l->m->c, &l->done);
}

/* The voter that it follows is cut off from the others and goes on answering: it goes to another
 * one [H20]. */
static void observer_leaves_a_stale_voter(void **state)
{
    struct cluster *c = *state;
    struct member *o = &c->members[3], *source;
    uint64_t began_ns;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    start_registered(o);
    source = &c->members[settled_source(o) - 1];
    for (int k = 0; k < NODES; k++) {
        struct on_loop cut = {.ms = 0};

        for (int i = 0; i < NODES; i++) {
            if (i + 1 != source->id && k + 1 != source->id)
                cut.voters[cut.voter_count++] =
                    (struct voter){.node_id = i + 1, .host = "127.0.0.1", .port = c->ports[i]};
        }
        post(&c->members[k], &cut, run_cut);
        assert_true(flag_wait(c, &cut.done, WAIT_S));
    }
    began_ns = env_now_ns(c->env);
    create(other_than(c, source, NULL), "news");
    UNTIL(has_topic(o, "news"));
    print_message("  %.0f ms until it heard of it\n", ms_since(c, began_ns));
    assert_true(ms_since(c, began_ns) < 3000);
    assert_int_not_equal(feed_source(o->raft), source->id);
    assert_false(has_topic(source, "news"));
}

static size_t take(struct ioqueue *q, uint8_t *out)
{
    size_t n = 0;

    for (size_t i = 0; i < q->count; i++) {
        const struct ioslice *s = ioqueue_at(q, i);

        memcpy(out + n, s->buf->ptr + s->offset, s->len);
        n += s->len;
    }
    ioqueue_deinit(q);
    return n;
}

struct nonsense {
    struct on_loop loop;
    struct peer_feed feed;
    struct peer_feed_peer_feed_entry entry;
    int32_t from;
    bool taken;
};

static void run_nonsense(struct message *message)
{
    struct nonsense *x = CONTAINER_OF(message, struct nonsense, loop.message);
    struct member *m = x->loop.m;
    struct peer_identity from = {.node_id = x->from};
    struct ioqueue q;
    uint8_t bytes[512];

    ioqueue_init(&q);
    assert_int_equal(codec_encode(&peer_feed_desc, 0, &x->feed, &q), ERR_NONE);
    assert_true(q.bytes_total <= sizeof bytes);
    x->taken =
        feed_on_frame(m->raft, &from, PEER_FEED, (struct bytes){bytes, (int32_t)take(&q, bytes)});
    flag(m->c, &x->loop.done);
}

static bool feeds(struct member *o, int32_t from, const struct peer_feed *feed)
{
    struct nonsense x = {.feed = *feed, .from = from};

    post(o, &x.loop, run_nonsense);
    assert_true(flag_wait(o->c, &x.loop.done, WAIT_S));
    return x.taken;
}

/* What cannot be right is refused, and what another one than its source says is not looked at. */
static void observer_believes_no_nonsense(void **state)
{
    struct cluster *c = *state;
    struct member *o = &c->members[3];
    uint8_t data[8] = {1};
    struct peer_feed_peer_feed_entry entry;
    struct peer_feed good, bad;
    int32_t source;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    start_registered(o);
    source = settled_source(o);
    codec_init(&peer_feed_desc, &good);
    codec_init(&peer_feed_peer_feed_entry_desc, &entry);
    entry.data = (struct bytes){data, sizeof data};
    good.leader_id = 1;
    good.snapshot_data = (struct bytes){data, 0};
    assert_true(feeds(o, source, &good));
    bad = good;
    bad.term = -1;
    assert_false(feeds(o, source, &bad));
    bad = good;
    bad.heard_ms = INT64_MAX;
    assert_false(feeds(o, source, &bad));
    bad = good; /* a hole */
    bad.first_index = 1 << 20;
    bad.entries.v = &entry;
    bad.entries.n = 1;
    assert_true(feeds(o, source % NODES + 1, &bad));
    UNTIL(!feeds(o, source, &bad)); /* while it waits for an answer */
    bad = good;                     /* pieces of a snapshot that do not fit together */
    bad.snapshot_index = 1 << 20;
    bad.snapshot_bytes = 100;
    bad.snapshot_offset = 50;
    bad.snapshot_data = (struct bytes){data, sizeof data};
    UNTIL(!feeds(o, source, &bad));
    bad.snapshot_offset = 99;
    UNTIL(!feeds(o, source, &bad));
    bad.snapshot_bytes = -1;
    UNTIL(!feeds(o, source, &bad));
    assert_false(o->failed);
    create(o, "unharmed");
}

static void run_hold(struct message *message)
{
    struct on_loop *o = CONTAINER_OF(message, struct on_loop, message);

    flag(o->m->c, &o->held);
    (void)flag_wait(o->m->c, &o->released, WAIT_S);
    flag(o->m->c, &o->done);
}

/* A voter begins a snapshot only when it applies an entry, and one may already be under way. */
static void create_until_snapshots(struct cluster *c)
{
    for (int i = 0, k = 0; i < NODES; i++) {
        const struct counter *taken = &c->members[i].raft->snapshots;

        for (uint64_t enough = counter_get(taken) + 3; counter_get(taken) < enough; k++) {
            char name[16];

            assert_true(k < 10000);
            (void)snprintf(name, sizeof name, "more%d", k);
            create(&c->members[i], name);
        }
    }
}

/* What it missed is not in the voters' memory any more. */
static void observer_gets_a_snapshot(void **state)
{
    struct cluster *c = *state;
    struct member *o = &c->members[3];
    struct on_loop stall = {0};
    uint64_t restored;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    start_registered(o);
    restored = o->raft->restored;
    for (int i = 0; i < NODES; i++)
        c->members[i].raft->snapshot_always = true;
    post(o, &stall, run_hold);
    assert_true(flag_wait(c, &stall.held, WAIT_S));
    /* The source sends a window of responses ahead, and the observer may still read those. */
    for (int k = 0; k < NODES * (FEED_WINDOW_RESPONSES + 4); k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create(&c->members[k % NODES], name);
    }
    create(&c->members[0], "last");
    create_until_snapshots(c);
    flag(c, &stall.released);
    assert_true(flag_wait(c, &stall.done, WAIT_S));
    UNTIL(has_topic(o, "last"));
    assert_true(o->raft->restored > restored);
}

/* ---- long entries ---- */

/* It keeps the apply thread busy, which all members share. */
struct long_job {
    struct job job;
    struct cluster *c;
    bool began, released, ended;
};

static void work_long(struct job *j)
{
    struct long_job *l = CONTAINER_OF(j, struct long_job, job);

    flag(l->c, &l->began);
    (void)flag_wait(l->c, &l->released, 2 * WAIT_S);
    flag(l->c, &l->ended);
}

/* From now on, every entry is too long for this member's meta thread, and none ends. */
static void begin_long_entries(struct member *m, struct long_job *l)
{
    *l = (struct long_job){.job.work = work_long, .c = m->c};
    env_pool_submit(m->c->env, JOB_APPLY, &l->job);
    assert_true(flag_wait(m->c, &l->began, WAIT_S));
    m->raft->queue.work_max = 1;
}

static void end_long_entries(struct long_job *l)
{
    flag(l->c, &l->released);
    assert_true(flag_wait(l->c, &l->ended, WAIT_S));
}

static bool is_flagged(struct cluster *c, const bool *what)
{
    return flag_wait(c, what, 0);
}

static void wait_for_heartbeats(struct cluster *c, struct member *leader, uint64_t count)
{
    const struct counter *responses = &leader->raft->metrics.responses;
    uint64_t before = counter_get(responses);

    UNTIL(counter_get(responses) >= before + (NODES - 1) * count);
}

/* Q55 and Q56 */
static void a_leader_keeps_its_quorum_while_it_applies_a_long_entry(void **state)
{
    struct cluster *c = *state;
    struct barrier_call b = {.c = c};
    struct long_job busy;
    struct call next;

    start_and_register(c);

    struct member *leader = leader_of(c, &c->members[0]), *other = other_than(c, leader, NULL);

    begin_long_entries(leader, &busy);
    create(other, "first");
    b.wait = (struct barrier_wait){.loop = leader->loop, .done = on_barrier_done};
    raft_node_barrier(leader->raft, &b.wait);
    create_begin(leader, &next, "first", META_LANE_WORKER_FIRST);
    wait_for_heartbeats(c, leader, 2 * TIME_OUT / HEARTBEAT);
    assert_false(has_topic(leader, "first"));
    assert_false(is_flagged(c, &b.done));
    end_long_entries(&busy);
    assert_true(flag_wait(c, &b.done, WAIT_S));
    assert_true(has_topic(leader, "first"));
    assert_int_equal(call_wait(&next), ERR_TOPIC_ALREADY_EXISTS);
}

/* Q56. It would number its commands, and judge those of the others, by an old image. */
static void a_new_leader_proposes_nothing_before_it_has_applied_its_log(void **state)
{
    struct cluster *c = *state;
    struct long_job busy;
    struct call call;

    start_and_register(c);

    struct member *old = leader_of(c, &c->members[0]);
    struct member *a = other_than(c, old, NULL), *b = other_than(c, old, a);

    begin_long_entries(a, &busy);
    b->raft->queue.work_max = 1;
    create(old, "first");
    member_stop(old, false);

    struct member *leader = leader_of(c, a);

    /* A validation is judged by the leader's image, and never enters the log. */
    call.body = (MetaCreateTopics)META_CREATE_TOPICS__INIT;
    call.topic = (MetaCreateTopics__Topic)META_CREATE_TOPICS__TOPIC__INIT;
    call.command = (MetaCommand)META_COMMAND__INIT;
    call.topic.name = strcpy(call.name, "first");
    call.topic.num_partitions = call.topic.replication_factor = 1;
    call.topics[0] = &call.topic;
    call.body.topics = call.topics;
    call.body.n_topics = 1;
    call.body.validate_only = true;
    call.command.body_case = META_COMMAND__BODY_CREATE_TOPICS;
    call.command.create_topics = &call.body;
    call_begin(leader, &call, &call.command, META_LANE_WORKER_FIRST, WAIT_S * UINT64_C(1000));
    wait_for_heartbeats(c, leader, 5);
    end_long_entries(&busy);
    assert_int_equal(call_wait(&call), ERR_TOPIC_ALREADY_EXISTS);
}

/* Q56. If it had the image of the moment, the voter would lose the entry when it restarts. */
static void a_snapshot_waits_for_the_entries_that_it_covers(void **state)
{
    struct cluster *c = *state;
    struct long_job busy;

    start_and_register(c);

    struct member *leader = leader_of(c, &c->members[0]), *m = other_than(c, leader, NULL);

    m->raft->snapshot_always = true;
    begin_long_entries(m, &busy);
    create(leader, "first");
    wait_for_heartbeats(c, leader, 5);
    assert_int_equal(counter_get(&m->raft->snapshots), 0);
    end_long_entries(&busy);
    UNTIL(counter_get(&m->raft->snapshots) > 0);
    member_stop(m, false);
    member_start(m);
    assert_true(flag_wait(c, &m->ready, WAIT_S));
    assert_true(has_topic(m, "first"));
}

struct late_fence {
    struct on_loop on_loop;
    struct call call;
};

static void run_decide_fence(struct message *message)
{
    struct late_fence *l = CONTAINER_OF(message, struct late_fence, on_loop.message);
    struct raft_node *n = l->on_loop.m->raft;
    MetaFenceBroker fence = META_FENCE_BROKER__INIT;
    MetaCommand command = META_COMMAND__INIT;

    fence.node = l->on_loop.who.node_id;
    fence.broker_epoch = image_broker(n->image, fence.node)->epoch;
    command.body_case = META_COMMAND__BODY_FENCE_BROKER;
    command.fence_broker = &fence;
    l->call = (struct call){.m = l->on_loop.m, .proposal.done = on_call_done};
    proposals_decide(n, &command, &l->call.proposal);
    flag(l->on_loop.m->c, &l->on_loop.done);
}

/* Q4. The two commands change who lives, so they cannot share an entry. */
static void a_fence_overtakes_the_control_commands_that_wait(void **state)
{
    struct cluster *c = *state;
    MetaUnfenceBroker unfence = META_UNFENCE_BROKER__INIT;
    MetaCommand command = META_COMMAND__INIT;
    struct long_job busy;
    struct call earlier;

    start_and_register(c);

    struct member *leader = leader_of(c, &c->members[0]), *other = other_than(c, leader, NULL);
    struct late_fence late = {.on_loop.who.node_id = other->id};

    begin_long_entries(leader, &busy);
    create(other, "first");
    command.body_case = META_COMMAND__BODY_UNFENCE_BROKER;
    command.unfence_broker = &unfence;
    call_begin(leader, &earlier, &command, META_LANE_NODE, WAIT_S * UINT64_C(1000));
    post(leader, &late.on_loop, run_decide_fence);
    assert_true(flag_wait(c, &late.on_loop.done, WAIT_S));
    end_long_entries(&busy);
    assert_int_equal(call_wait(&late.call), ERR_NONE);
    assert_int_equal(call_wait(&earlier), ERR_BROKER_ID_NOT_REGISTERED);
    assert_true(late.call.proposal.index < earlier.proposal.index);
}

struct queue_look {
    struct on_loop on_loop;
    size_t bytes;
};

static void run_look_at_queue(struct message *message)
{
    struct queue_look *l = CONTAINER_OF(message, struct queue_look, on_loop.message);

    l->bytes = l->on_loop.m->raft->queue.bytes;
    flag(l->on_loop.m->c, &l->on_loop.done);
}

static size_t queued_bytes(struct member *m)
{
    struct queue_look look = {.bytes = 0};

    post(m, &look.on_loop, run_look_at_queue);
    assert_true(flag_wait(m->c, &look.on_loop.done, WAIT_S));
    return look.bytes;
}

/* The state machine refuses the command, so it adds only to the log. */
static void commit_bytes(struct member *m, size_t size)
{
    MetaFenceBroker fence = META_FENCE_BROKER__INIT;
    MetaCommand command = META_COMMAND__INIT;
    struct call call;

    fence.node = 99;
    fence.cause = memset(xcalloc(1, size + 1), 'x', size);
    command.body_case = META_COMMAND__BODY_FENCE_BROKER;
    command.fence_broker = &fence;
    call_begin(m, &call, &command, META_LANE_NODE, WAIT_S * UINT64_C(1000));
    assert_int_equal(call_wait(&call), ERR_BROKER_ID_NOT_REGISTERED);
    free(fence.cause);
}

static void a_node_that_applies_too_slowly_takes_no_more_entries(void **state)
{
    enum { ENTRY_BYTES = 1 << 20, FULL = APPLY_QUEUE_BYTES_MAX / ENTRY_BYTES };
    struct cluster *c = *state;
    struct member *observer = &c->members[3];
    struct long_job busy;

    start_and_register(c);
    start_registered(observer);

    struct member *leader = leader_of(c, &c->members[0]), *slow = other_than(c, leader, NULL);

    for (int i = 0; i < NODES; i++)
        c->members[i].raft->queue.work_max = INT32_MAX;
    begin_long_entries(slow, &busy);
    observer->raft->queue.work_max = 1;
    for (int k = 0; k < FULL; k++)
        commit_bytes(leader, ENTRY_BYTES);
    UNTIL(queued_bytes(slow) > APPLY_QUEUE_BYTES_MAX &&
          queued_bytes(observer) > APPLY_QUEUE_BYTES_MAX);
    commit_bytes(leader, ENTRY_BYTES);
    create(leader, "last");
    wait_for_heartbeats(c, leader, 10);
    assert_true(queued_bytes(slow) < APPLY_QUEUE_BYTES_MAX + ENTRY_BYTES);
    assert_true(queued_bytes(observer) < APPLY_QUEUE_BYTES_MAX + ENTRY_BYTES);
    end_long_entries(&busy);
    UNTIL(has_topic(slow, "last") && has_topic(observer, "last"));
}

struct turn_watch {
    struct on_loop on_loop;
    uint64_t entries;
    _Atomic uint64_t most_entries;
};

static void on_watched_turn_end(void *ctx)
{
    struct turn_watch *w = ctx;
    uint64_t entries = counter_get(&w->on_loop.m->raft->entries);

    w->most_entries = MAX(w->most_entries, entries - w->entries);
    w->entries = entries;
}

static void run_watch_turns(struct message *message)
{
    struct turn_watch *w = CONTAINER_OF(message, struct turn_watch, on_loop.message);

    w->entries = counter_get(&w->on_loop.m->raft->entries);
    loop_on_turn_end(w->on_loop.m->loop, w->on_loop.released ? NULL : on_watched_turn_end, w);
    flag(w->on_loop.m->c, &w->on_loop.done);
}

/* Q55 */
static void a_backlog_of_short_entries_takes_several_turns(void **state)
{
    enum { COUNT = 40, TURN_WORK = 200 };
    struct cluster *c = *state;
    struct turn_watch watch = {.entries = 0};
    struct long_job busy;

    start_and_register(c);

    struct member *leader = leader_of(c, &c->members[0]), *m = other_than(c, leader, NULL);

    begin_long_entries(m, &busy);
    for (int k = 0; k < COUNT; k++)
        commit_bytes(leader, 1);
    create(leader, "last");
    wait_for_heartbeats(c, leader, 3);
    m->raft->queue.work_max = TURN_WORK;
    post(m, &watch.on_loop, run_watch_turns);
    assert_true(flag_wait(c, &watch.on_loop.done, WAIT_S));
    end_long_entries(&busy);
    UNTIL(has_topic(m, "last"));
    watch.on_loop.released = true;
    post(m, &watch.on_loop, run_watch_turns);
    assert_true(flag_wait(c, &watch.on_loop.done, WAIT_S));
    assert_in_range(watch.most_entries, 2, COUNT / 4);
}

/* Two observers fetch snapshots of thousands of pieces, while every commit compacts the log. */
static void observers_join_under_commits(void **state)
{
    enum { COMMITS_MAX = 5000 };
    struct cluster *c = *state;
    char name[16];
    int count = 0;

    start_all(c);
    register_node(&c->members[0]);
    for (; count < 40; count++) {
        (void)snprintf(name, sizeof name, "t%d", count);
        create(&c->members[0], name);
    }
    for (int i = 0; i < NODES; i++) {
        c->members[i].raft->snapshot_always = true;
        c->members[i].raft->feed_piece_bytes = 1;
    }
    member_start(&c->members[3]);
    member_start(&c->members[4]);
    while (!flag_wait(c, &c->members[3].ready, 0) || !flag_wait(c, &c->members[4].ready, 0)) {
        MetaNoOp nothing = META_NO_OP__INIT;
        MetaCommand command = META_COMMAND__INIT;
        struct call call;

        assert_true(count++ < COMMITS_MAX);
        command.body_case = META_COMMAND__BODY_NO_OP;
        command.no_op = &nothing;
        call_begin(&c->members[0], &call, &command, META_LANE_WORKER_FIRST, WAIT_S * 1000);
        assert_int_equal(call_wait(&call), ERR_NONE);
    }
    UNTIL(digest_of(&c->members[3]) == digest_of(&c->members[0]) &&
          digest_of(&c->members[4]) == digest_of(&c->members[0]));
}

/* Software of an earlier release joins: nothing of what may have other rules is applied. */
static void observer_is_too_old_for_a_snapshot(void **state)
{
    struct cluster *c = *state;
    struct member *o = &c->members[3];

    start_all(c);
    register_node(&c->members[0]);
    for (int i = 0; i < NODES; i++)
        c->members[i].raft->snapshot_always = true;
    for (int k = 0; k < 30; k++) {
        char name[16];

        (void)snprintf(name, sizeof name, "t%d", k);
        create(&c->members[0], name);
    }
    o->knows = (int16_t)(c->level - 1);
    member_start(o);
    assert_true(flag_wait(c, &o->failed, WAIT_S));
    assert_int_equal(o->err, ERR_CONFIG);
    assert_int_equal(o->raft->restored, 0);
    assert_false(has_topic(o, "t0"));
}

/* ---- voters come and go ---- */

static enum err change_voter(struct member *by, const struct member *who, bool adds)
{
    uint8_t directory[16] = {1, who->directory, (uint8_t)who->id};
    char host[] = "127.0.0.1";
    MetaRemoveVoter gone = META_REMOVE_VOTER__INIT;
    MetaAddVoter more = META_ADD_VOTER__INIT;
    MetaCommand command = META_COMMAND__INIT;
    struct call call;

    gone.node = more.node = who->id;
    gone.directory = more.directory = (ProtobufCBinaryData){sizeof directory, directory};
    more.host = host;
    more.port = by->c->ports[who->id - 1];
    command.body_case = adds ? META_COMMAND__BODY_ADD_VOTER : META_COMMAND__BODY_REMOVE_VOTER;
    if (adds)
        command.add_voter = &more;
    else
        command.remove_voter = &gone;
    call_begin(by, &call, &command, META_LANE_WORKER_FIRST, WAIT_S * 1000);
    return call_wait(&call);
}

/* The voters of the image, when every change has been settled; -1: not yet. */
static int settled_voters(struct member *by)
{
    struct image *i = image_slot_acquire(&by->slot);
    int count = image_next_raft_id(i) > 0 ? image_voter_count(i) : -1;

    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id))
        count = v->stage == VOTER_MEMBER ? count : -1;
    image_unref(i);
    return count;
}

static uint64_t raft_id_of_voter(struct member *by, const struct member *who)
{
    struct image *i = image_slot_acquire(&by->slot);
    uint64_t id = 0;

    for (const struct voter_image *v = image_voter_next(i, 0); v != NULL;
         v = image_voter_next(i, v->raft_id))
        id = v->node_id == who->id ? v->raft_id : id;
    image_unref(i);
    return id;
}

static void start_recorded(struct cluster *c)
{
    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    UNTIL(settled_voters(&c->members[0]) == NODES);
}

/* Three become five and three again, under other names, while topics are created; each may die as
 * the number allows; a raft id is never used twice. */
static void voters_come_and_go(void **state)
{
    struct cluster *c = *state;
    struct member *a = &c->members[3], *b = &c->members[4], *old = &c->members[0];
    uint64_t id;

    start_recorded(c);
    start_registered(a);
    start_registered(b);
    assert_int_equal(change_voter(b, a, true), ERR_NONE);
    assert_int_equal(change_voter(old, a, true), ERR_REQUEST_TIMED_OUT); /* one at a time */
    UNTIL(settled_voters(old) == 4);
    assert_int_equal(change_voter(old, a, true), ERR_DUPLICATE_VOTER);
    assert_int_equal(change_voter(a, b, true), ERR_NONE);
    UNTIL(settled_voters(a) == 5 && settled_voters(old) == 5);
    id = raft_id_of_voter(a, a);
    assert_int_equal(id, 4);
    create(a, "five");
    member_stop(&c->members[1], true); /* two of five may be away */
    member_stop(&c->members[2], true);
    create(b, "three-of-five");
    /* Without another one there would be no majority: nobody may go. */
    assert_int_equal(change_voter(a, old, false), ERR_REQUEST_TIMED_OUT);
    UNTIL(change_voter(a, &c->members[1], false) == ERR_NONE);
    UNTIL(settled_voters(a) == 4);
    UNTIL(change_voter(a, &c->members[2], false) == ERR_NONE);
    UNTIL(settled_voters(a) == 3);
    assert_int_equal(change_voter(a, &c->members[2], false), ERR_VOTER_NOT_FOUND);
    /* One that slept through its removal comes back as an observer, and may vote again. */
    start_registered(&c->members[1]);
    UNTIL(c->members[1].raft->guard == NULL && has_topic(&c->members[1], "three-of-five"));
    create(&c->members[1], "observed");
    assert_int_equal(change_voter(a, &c->members[1], true), ERR_NONE);
    UNTIL(settled_voters(a) == 4);
    assert_int_equal(raft_id_of_voter(a, &c->members[1]), 6);
    create(&c->members[1], "voted");
    member_stop(&c->members[1], true);
    member_start(&c->members[1]);
    assert_true(flag_wait(c, &c->members[1].ready, WAIT_S));
    UNTIL(digest_of(&c->members[1]) == digest_of(a) && digest_of(a) == digest_of(b));
}

/* The leader is removed while it leads: another one takes over, and it goes on as an observer. */
static void leader_is_removed(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a;
    uint64_t began_ns;

    start_recorded(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    began_ns = env_now_ns(c->env);
    assert_int_equal(change_voter(leader, leader, false), ERR_NONE);
    UNTIL(settled_voters(a) == 2);
    print_message("  removed after %.0f ms\n", ms_since(c, began_ns));
    create(a, "without");
    UNTIL(has_topic(leader, "without") && leader->raft->guard == NULL);
    create(leader, "observed");
    member_stop(leader, true); /* and it comes back as what it is now */
    start_registered(leader);
    assert_true(has_topic(leader, "observed"));
    assert_null(leader->raft->guard);
}

/* An empty machine takes the place of the dead voter of its node id, by itself, and its vote
 * counts. */
static void lost_disk_is_replaced(void **state)
{
    struct cluster *c = *state;
    struct member *leader, *a, *b;

    start_recorded(c);
    leader = leader_of(c, &c->members[0]);
    a = other_than(c, leader, NULL);
    b = other_than(c, leader, a);
    create(a, "before");
    member_stop(a, true);
    member_wipe(a);
    a->replaces = true;
    start_registered(a);
    UNTIL(settled_voters(b) == 3 && raft_id_of_voter(b, a) == 4);
    UNTIL(a->raft->guard != NULL && has_topic(a, "before"));
    member_stop(leader, true);
    create(b, "by-its-vote");
    create(a, "by-its-vote-too");
}

/* A cluster that has grown from one node: without its log that node joins the others, and begins no
 * cluster of its own, though its file names nobody else. */
static void the_first_voter_joins_the_others(void **state)
{
    struct cluster *c = *state;
    struct member *a;
    struct errmsg why;
    char path[128];

    start_recorded(c);
    a = other_than(c, leader_of(c, &c->members[0]), NULL);
    create(a, "before");
    member_stop(a, true);
    (void)snprintf(path, sizeof path, "%s/fluxmq-raft", a->dir);
    assert_int_equal(disk_remove_tree(c->env, path, &why), ERR_NONE);
    a->noted = false;
    a->directory++;
    a->names_itself = a->replaces = true;
    start_registered(a);
    assert_true(has_topic(a, "before"));
}

/* Everybody whom its file names is gone: it finds the cluster by what it knew last. */
static void observer_remembers_the_voters(void **state)
{
    struct cluster *c = *state;
    struct member *o = &c->members[3], *a = &c->members[4];

    start_recorded(c);
    start_registered(o);
    a->joins = true; /* controller.quorum.auto.join.enable */
    start_registered(a);
    UNTIL(settled_voters(a) == 4);
    for (int k = 0; k < NODES - 1; k++) {
        UNTIL(change_voter(a, &c->members[k], false) == ERR_NONE);
        UNTIL(settled_voters(a) == 3 - k);
    }
    UNTIL(change_voter(a, &c->members[NODES - 1], false) == ERR_NONE);
    UNTIL(settled_voters(a) == 1);
    for (int k = 0; k < NODES; k++)
        member_stop(&c->members[k], true);
    create(o, "one-voter");
    member_stop(o, true);
    start_registered(o);
    assert_true(has_topic(o, "one-voter"));
    assert_int_equal(change_voter(o, a, false), ERR_INVALID_REQUEST);
}

/* A cluster that an older software has formed is not given commands that it does not know. */
static void older_level_has_no_changes(void **state)
{
    struct cluster *c = *state;
    MetaReplicaEnds no_ends = META_REPLICA_ENDS__INIT;
    MetaAlterReassignments no_moves = META_ALTER_REASSIGNMENTS__INIT;
    MetaCommand ends = META_COMMAND__INIT, moves = META_COMMAND__INIT;
    struct call call;

    c->level = 1;
    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    assert_int_equal(change_voter(&c->members[1], &c->members[3], true), ERR_UNSUPPORTED_VERSION);
    assert_int_equal(settled_voters(&c->members[0]), -1);
    ends.body_case = META_COMMAND__BODY_REPLICA_ENDS;
    ends.replica_ends = &no_ends;
    call_begin(&c->members[1], &call, &ends, META_LANE_REPLICA, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_UNSUPPORTED_VERSION);
    moves.body_case = META_COMMAND__BODY_ALTER_REASSIGNMENTS;
    moves.alter_reassignments = &no_moves;
    call_begin(&c->members[1], &call, &moves, META_LANE_WORKER_FIRST, WAIT_S * 1000);
    assert_int_equal(call_wait(&call), ERR_UNSUPPORTED_VERSION);
}

/* ---- hostile peers ---- */

static int dial_port(int port)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    assert_int_equal(connect(fd, (struct sockaddr *)&a, sizeof a), 0);
    return fd;
}

/* Sends, and reads until the node closes; what it said is in `said`. */
static size_t speak(int port, const void *bytes, size_t size, uint8_t *said, size_t said_max)
{
    int fd = dial_port(port);
    size_t n = 0;
    ssize_t got;

    assert_int_equal(write(fd, bytes, size), size);
    while (n < said_max && (got = read(fd, said + n, said_max - n)) > 0)
        n += (size_t)got;
    close(fd);
    return n;
}

static size_t hello_frame(uint8_t *out, int32_t node_id, uint8_t directory, const char *cluster,
                          int16_t version)
{
    uint8_t nonce[32] = {7};
    struct peer_hello h;
    struct ioqueue payload, frames;

    codec_init(&peer_hello_desc, &h);
    h.protocol_version = version;
    h.cluster_id = str_from(cluster);
    h.node_id = node_id;
    h.directory_id = (struct uuid){{9, directory, 9}};
    h.nonce = (struct bytes){nonce, sizeof nonce};
    ioqueue_init(&payload);
    ioqueue_init(&frames);
    assert_int_equal(codec_encode(&peer_hello_desc, 0, &h, &payload), ERR_NONE);
    peer_frame_write(PEER_HELLO, &payload, &frames);
    ioqueue_deinit(&payload);
    return take(&frames, out);
}

/* A proof without a secret: empty. */
static size_t proof_frame(uint8_t *out)
{
    uint8_t nothing[1] = {0};
    struct peer_proof p;
    struct ioqueue payload, frames;

    codec_init(&peer_proof_desc, &p);
    p.mac = (struct bytes){nothing, 0};
    ioqueue_init(&payload);
    ioqueue_init(&frames);
    assert_int_equal(codec_encode(&peer_proof_desc, 0, &p, &payload), ERR_NONE);
    peer_frame_write(PEER_PROOF, &payload, &frames);
    ioqueue_deinit(&payload);
    return take(&frames, out);
}

static size_t frame_of(uint8_t *out, enum peer_frame_type type, const void *payload, size_t size)
{
    struct ioqueue q, frames;

    ioqueue_init(&q);
    ioqueue_init(&frames);
    if (size > 0)
        ioqueue_push_copy(&q, payload, size);
    peer_frame_write(type, &q, &frames);
    ioqueue_deinit(&q);
    return take(&frames, out);
}

/* A RequestVote with a term far above: `from` and `to` as it likes. */
static size_t vote_frame(uint8_t *out, raft_id from, const struct uuid *from_directory, raft_id to,
                         const struct uuid *to_directory)
{
    struct wire_envelope e = {
        .from = from, .to = to, .from_directory = *from_directory, .to_directory = *to_directory};
    struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE};
    struct ioqueue frames;

    m.request_vote = (struct raft_request_vote){.term = 1000,
                                                .candidate_id = from,
                                                .last_log_index = 1000,
                                                .last_log_term = 999,
                                                .disrupt_leader = true};
    ioqueue_init(&frames);
    wire_encode(&e, &m, &frames);
    return take(&frames, out);
}

/* Whatever comes to the port: refused and counted, no term changes, the cluster goes on. */
static void hostile_bytes_change_nothing(void **state)
{
    static const uint8_t kafka[] = {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255};
    struct cluster *c = *state;
    struct uuid own = {{1, 1, 1}}, liar = {{9, 9, 9}};
    struct quorum_view before, after;
    uint8_t bytes[8192], said[8192];
    uint64_t refused = 0;
    int port, round = 0;
    size_t n, header;

    start_all(c);
    for (int k = 0; k < NODES; k++)
        register_node(&c->members[k]);
    raft_node_quorum(c->members[0].raft, &before);
    port = c->ports[0];
#define REFUSED_ONCE_MORE()                                                                        \
    do {                                                                                           \
        UNTIL(transport_refused(c->members[0].raft->transport) > refused);                         \
        refused = transport_refused(c->members[0].raft->transport);                                \
        round++;                                                                                   \
    } while (0)
    (void)speak(port, "GET / HTTP/1.0\r\n\r\n", 18, said, sizeof said);
    REFUSED_ONCE_MORE();
    assert_int_equal(speak(port, kafka, sizeof kafka, said, sizeof said), 0);
    REFUSED_ONCE_MORE();
    /* A frame of ours, but its sender has not said who he is. */
    n = vote_frame(bytes, 2, &liar, 1, &own);
    assert_true(speak(port, bytes, n, said, sizeof said) > 0);
    REFUSED_ONCE_MORE();
    /* A length that no hello has; a checksum that is wrong; a version of the future. */
    n = hello_frame(bytes, 9, 9, "", 1);
    store_be32(bytes + 8, 0x7fffffff);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = hello_frame(bytes, 9, 9, "", 1);
    bytes[n - 1] ^= 1;
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = hello_frame(bytes, 9, 9, "", 77);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    /* Another cluster; our own id; the id of a voter that is connected, with another directory. */
    n = hello_frame(bytes, 9, 9, "elsewhere", 1);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = hello_frame(bytes, 1, 9, "", 1);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = hello_frame(bytes, 2, 9, "", 1);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    /* One who introduces himself properly, under an id of his own, and then lies about raft: every
     * pair he may claim. What does not concern us is dropped; what cannot be read ends it. */
    header = hello_frame(bytes, 9, 9, "", 1);
    header += proof_frame(bytes + header);
    for (raft_id from = 1; from <= 4; from++) {
        n = header;
        n += vote_frame(bytes + n, from, &liar, 1, &own);
        n += vote_frame(bytes + n, from, &(struct uuid){{1, 1, 2}}, 1, &own);
        n += frame_of(bytes + n, PEER_APPEND_ENTRIES, said, 100);
        (void)speak(port, bytes, n, said, sizeof said);
        REFUSED_ONCE_MORE();
    }
    n = header;
    n += frame_of(bytes + n, PEER_SNAPSHOT_CHUNK, said, 100);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = header;
    n += frame_of(bytes + n, PEER_FORWARD, said, 100);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = header;
    n += frame_of(bytes + n, PEER_FEED_REQUEST, said, 100);
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
    n = header;
    n += frame_of(bytes + n, PEER_FORWARD_RESULT, said, 100); /* an answer to nothing */
    (void)speak(port, bytes, n, said, sizeof said);
    REFUSED_ONCE_MORE();
#undef REFUSED_ONCE_MORE
    create(&c->members[1], "still");
    raft_node_quorum(c->members[0].raft, &after);
    assert_int_equal(after.leader_epoch, before.leader_epoch);
    assert_int_equal(after.leader_id, before.leader_id);
    assert_int_equal(round, 17);
}

static void on_end_waits(struct message *message)
{
    raft_node_end_waits(CONTAINER_OF(message, struct member, start)->raft);
}

/* The last of a cluster that is stopped whole: nobody decides any more, and nobody waits for that
 * as long as its client would. */
static void a_stopping_node_does_not_wait_for_a_quorum(void **state)
{
    struct cluster *c = *state;
    struct member *last = &c->members[0];
    struct call call;
    uint64_t began_ns;

    start_all(c);
    member_stop(&c->members[1], false);
    member_stop(&c->members[2], false);
    began_ns = env_now_ns(c->env);
    create_begin(last, &call, "undecided", META_LANE_WORKER_FIRST);
    last->start.run = on_end_waits;
    loop_post(last->loop, &last->start);
    assert_int_equal(call_wait(&call), ERR_REQUEST_TIMED_OUT);
    assert_true(env_now_ns(c->env) - began_ns < WAIT_S / 2 * 1000000000ull);
}

/* Reads one frame, and returns its payload in `bytes`. */
static struct bytes read_frame(int fd, enum peer_frame_type type, uint8_t *bytes)
{
    struct peer_frame f;

    assert_int_equal(recv(fd, bytes, PEER_FRAME_HEADER_SIZE, MSG_WAITALL), PEER_FRAME_HEADER_SIZE);
    assert_int_equal(peer_frame_read(bytes, PEER_FRAME_HEADER_SIZE, false, &f), ERR_NONE);
    assert_int_equal(f.type, type);
    assert_int_equal(recv(fd, bytes, f.length, MSG_WAITALL), f.length);
    return (struct bytes){bytes, (int32_t)f.length};
}

/* What a peer with the secret once said is worth nothing on another connection. */
static void replay_is_refused(void **state)
{
    struct cluster *c = *state;
    struct handshake_secret *secret = handshake_secret_new("one");
    uint8_t recorded[8192], said[8192];
    struct uuid incarnation = {{5}};
    struct peer_hello hello;
    struct handshake h;
    struct ioqueue out;
    struct arena a;
    bool in_use;

    for (int i = 0; i < NODES; i++)
        c->members[i].secret = "one";
    start_all(c);

    int fd = dial_port(c->ports[0]);

    ioqueue_init(&out);
    arena_init(&a, sizeof said);
    codec_init(&peer_hello_desc, &hello);
    hello.protocol_version = 1;
    hello.cluster_id = STR_EMPTY;
    hello.node_id = 9;
    handshake_init(&h, secret, c->env, true);
    handshake_write_hello(&h, hello, &out);

    size_t hello_size = take(&out, recorded);

    assert_int_equal(write(fd, recorded, hello_size), hello_size);
    assert_int_equal(handshake_read_hello(&h, read_frame(fd, PEER_HELLO, said), &a, &hello),
                     ERR_NONE);
    assert_true(uuid_is_zero(&hello.incarnation));
    ioqueue_init(&out);
    handshake_write_proof(&h, &incarnation, false, &out);

    size_t proof_size = take(&out, recorded + hello_size);

    assert_int_equal(write(fd, recorded + hello_size, proof_size), proof_size);
    assert_true(handshake_read_proof(&h, read_frame(fd, PEER_PROOF, said), &incarnation, &in_use));
    assert_true(uuid_eq(&incarnation, &c->members[0].raft->o.incarnation));
    close(fd);

    fd = dial_port(c->ports[0]);
    assert_int_equal(write(fd, recorded, hello_size + proof_size), hello_size + proof_size);
    (void)read_frame(fd, PEER_HELLO, said);
    (void)read_frame(fd, PEER_REFUSAL, said);
    close(fd);
    arena_deinit(&a);
    handshake_secret_free(secret);
}

/* With the argument "quick" or "patient", it runs only that group. */
int main(int argc, char **argv)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(forms_and_serves_everywhere),
        TEST(many_from_everywhere),
        TEST(a_lane_moves_at_the_pace_of_the_quorum),
        TEST(leader_dies),
        TEST(clean_stop_hands_over),
        TEST(barriers_are_linearizable),
        TEST(survives_a_restart_of_all),
        TEST(wiped_voter_does_not_vote),
        TEST(missing_files_are_refused),
        TEST(wrong_secret_is_not_heard),
        TEST(lagging_voter_gets_a_snapshot),
        TEST(damaged_snapshot_is_not_installed),
        TEST(hostile_bytes_change_nothing),
        TEST(replay_is_refused),
        TEST(a_stopping_node_does_not_wait_for_a_quorum),
#define SESSIONS(f) cmocka_unit_test_setup_teardown(f, setup_sessions, teardown)
        SESSIONS(an_earlier_leader_does_not_count_as_the_last),
        SESSIONS(silent_node_is_fenced),
        SESSIONS(dead_node_is_fenced_at_once),
        SESSIONS(whoever_lives_leads_where_it_may),
        SESSIONS(false_evidence),
        SESSIONS(controller_dies),
        SESSIONS(late_fence),
        SESSIONS(restart_supersedes),
        SESSIONS(superseded_process_ends),
        SESSIONS(controlled_shutdown),
        TEST(observer_follows),
        TEST(observer_leaves_a_stale_voter),
        TEST(observer_believes_no_nonsense),
        TEST(observer_gets_a_snapshot),
        TEST(observers_join_under_commits),
        TEST(observer_is_too_old_for_a_snapshot),
        TEST(voters_come_and_go),
        TEST(leader_is_removed),
        SESSIONS(lost_disk_is_replaced),
        SESSIONS(the_first_voter_joins_the_others),
        TEST(observer_remembers_the_voters),
        TEST(older_level_has_no_changes),
    };
#define PATIENT(f) cmocka_unit_test_setup_teardown(f, setup_patient, teardown)
    const struct CMUnitTest patient[] = {
        PATIENT(a_leader_keeps_its_quorum_while_it_applies_a_long_entry),
        PATIENT(a_new_leader_proposes_nothing_before_it_has_applied_its_log),
        PATIENT(a_fence_overtakes_the_control_commands_that_wait),
        PATIENT(a_snapshot_waits_for_the_entries_that_it_covers),
        PATIENT(a_node_that_applies_too_slowly_takes_no_more_entries),
        PATIENT(a_backlog_of_short_entries_takes_several_turns),
    };
    int failed = 0;

    if (argc < 2 || strcmp(argv[1], "patient") != 0)
        failed += cmocka_run_group_tests(tests, NULL, NULL);
    if (argc < 2 || strcmp(argv[1], "quick") != 0)
        failed += cmocka_run_group_tests(patient, NULL, NULL);
    return failed;
}
