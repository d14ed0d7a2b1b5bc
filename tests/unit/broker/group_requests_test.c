/* What clients ask of groups, from the handler to the stored decision, and Metadata: only the
 * connection, the worker and the quorum are stand-ins, which answer at once. */
#include "broker/tls/tls_listeners.h"
#include "tests/support/c/meta_fixture.h"

#include "broker/groups/coordinator.h"
#include "broker/handlers/cluster/healing_view.h"
#include "broker/handlers/cluster/load_admin.h"
#include "broker/handlers/cluster/link_admin.h"
#include "broker/handlers/cluster/metadata_listing.h"
#include "broker/handlers/cluster/share_calls.h"
#include "broker/handlers/handlers.h"
#include "broker/links/link_rounds.h"
#include "broker/network/acceptor.h"
#include "broker/network/request_metrics.h"
#include "broker/node.h"
#include "broker/groups/topic_search.h"
#include "broker/replicas/transitions.h"
#include "broker/share/share_survey.h"
#include "protocol/base/buffer.h"
#include "protocol/wire/frame.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_group_parts.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/image/commit_history.h"
#include "tests/support/c/test_env.h"

/* Node 1 coordinates all groups; topic "t" exists. */
struct fixture {
    struct test_env t;
    struct meta *m;
    struct config *config;
    struct node node;
    struct worker worker, *workers[1];
    struct request r;
    void (*posted)(struct request *r);
    int end; /* enum fixture_end */
    int posts, pool_jobs;
    bool holds;                /* the quorum answers no proposal */
    struct proposal *held;     /* the one that waits */
    MetaCommand *held_command; /* it may be applied after its proposer has given up */
    int barriers;
    uint64_t codes[ERR_LISTENER_NOT_FOUND + 1];
    const MetaCommand *proposed; /* by a request, which then waits */
    bool cut_off;                /* no barrier ends well */
};

#include "broker/network/conn.h"
#include "tests/support/c/fake_request.h"

/* ---- the connection ---- */

struct conn_offsets *conn_offsets(struct conn *c)
{
    static struct conn_offsets used = {.has_committed = true};

    (void)c;
    return &used;
}

uint64_t conn_opened_ns(const struct conn *c)
{
    (void)c;
    return 0;
}

bool tls_listeners_state(struct tls_listeners *all, int index, struct tls_listener_state *out)
{
    (void)all, (void)index, (void)out;
    return false;
}

void request_propose(struct request *r, MetaCommand *command, int32_t timeout_ms,
                     void (*done)(struct request *r))
{
    (void)timeout_ms, (void)done;
    fixture_of(r)->proposed = command;
}

void request_on_pool(struct request *r, enum job_class class, void (*work)(struct request *r),
                     void (*resume)(struct request *r))
{
    (void)class;
    work(r);
    request_post(r, resume);
}

void request_park(struct request *r, uint64_t deadline_ns, void (*resume)(struct request *r))
{
    fixture_of(r)->t.now_ns = deadline_ns;
    request_post(r, resume);
}

const struct image *request_image(const struct request *r)
{
    return fixture_of(r)->m->image;
}

static void drop_image(void *i)
{
    image_unref(i);
}

struct image *request_keep_image(struct request *r)
{
    struct image *i = image_ref(fixture_of(r)->m->image);

    arena_hold(&r->arena, i, drop_image);
    return i;
}

const struct listener_config *request_listener(const struct request *r)
{
    static const struct listener_config listener;

    (void)r;
    return &listener;
}

/* ---- the node ---- */

const struct listener_config *acceptor_full_listener(struct worker *w,
                                                     const struct listener_config *own)
{
    (void)w, (void)own;
    return NULL;
}

struct image *worker_image(struct worker *w)
{
    return CONTAINER_OF(w, struct fixture, worker)->m->image;
}

bool worker_first_offence(struct worker *w, const char *host, const char *reason)
{
    (void)w;
    (void)host;
    (void)reason;
    return false;
}

bool worker_turn_is_long(const struct worker *w)
{
    (void)w;
    return false;
}

bool node_is_ready(const struct node *n)
{
    (void)n;
    return true;
}

int64_t node_broker_epoch(const struct node *n)
{
    return image_broker(CONTAINER_OF(n, const struct fixture, node)->m->image, 1)->epoch;
}

const struct endpoint_image *node_endpoint(const struct broker_image *b, const char *listener)
{
    static const struct endpoint_image endpoint = {.port = 9092};

    (void)b;
    (void)listener;
    return &endpoint;
}

void link_admin_and_send(struct request *r)
{
    (void)r;
    fail();
}

void load_admin_and_send(struct request *r)
{
    (void)r;
    fail();
}

bool healing_view_add(struct request *r)
{
    (void)r;
    return true;
}

bool share_calls_take(struct request *r)
{
    (void)r;
    return false;
}

bool link_rounds_claim_topic(struct link_rounds *r, const struct image *i, struct str name)
{
    (void)r;
    (void)i;
    (void)name;
    return false;
}

void transitions_after(struct transitions *t, struct loop *loop, struct message *m)
{
    (void)t;
    (void)loop;
    m->run(m);
}

void topic_search_start(struct topic_searcher *s, struct topic_search *t)
{
    (void)s;
    (void)t;
    fail();
}

void share_survey_start(struct worker *w, struct str group, struct group_share_survey *survey,
                        share_survey_fn *done)
{
    (void)w, (void)group, (void)survey, (void)done;
    fail();
}

/* ---- the quorum ---- */

static void apply_held(struct fixture *f)
{
    (void)meta_do(f->m, f->held_command);
    f->held_command = NULL;
}

void raft_node_propose(struct raft_node *n, struct proposal *p)
{
    struct fixture *f = (struct fixture *)n;
    size_t size = meta_command__get_packed_size(p->command);
    uint8_t *bytes = xmalloc(size + 1);
    MetaCommand *c;

    meta_command__pack(p->command, bytes);
    c = meta_command__unpack(NULL, size, bytes);
    free(bytes);
    c->node = 1;
    if (f->held_command != NULL) /* they go in order */
        apply_held(f);
    if (f->holds) {
        assert_null(f->held);
        f->held = p;
        f->held_command = c;
        return;
    }
    (void)meta_do(f->m, c);
    p->err = ERR_NONE;
    p->outcome = f->m->outcome;
    p->done(p);
}

void proposal_release(struct proposal *p)
{
    (void)p;
}

void raft_node_quorum(struct raft_node *n, struct quorum_view *out)
{
    (void)n;
    *out = (struct quorum_view){.leader_id = 1};
}

int32_t raft_node_leader_id(const struct raft_node *n)
{
    (void)n;
    return 1;
}

void request_metrics_add_codes(const struct request *r, enum err code, uint64_t count)
{
    fixture_of(r)->codes[code] += count;
}

void raft_node_barrier(struct raft_node *n, struct barrier_wait *w)
{
    ((struct fixture *)n)->barriers++;
    w->err = ((struct fixture *)n)->cut_off ? ERR_REQUEST_TIMED_OUT : ERR_NONE;
    w->done(w);
}

static void answer_held(struct fixture *f, enum err e)
{
    struct proposal *p = f->held;

    if (e == ERR_NONE)
        apply_held(f);
    f->held = NULL;
    p->err = e;
    p->outcome = f->m->outcome;
    p->done(p);
}

/* ---- set-up ---- */

static int setup(void **state)
{
    const char *overrides[] = {"node.id=1"};
    struct config_arguments a = {.override_count = 1, .overrides = overrides};
    struct fixture *f = xcalloc(1, sizeof *f);
    struct errmsg why;
    struct image *i;

    test_env_init(&f->t);
    f->t.now_ns = 1000000000;
    f->m = meta_new(3);
    i = image_edit(f->m->image);
    image_put_feature(i, STR_LIT("fluxmq.version"), 3);
    image_unref(f->m->image);
    f->m->image = i;
    assert_int_equal(meta_do(f->m, create_topic("t", 2, 1)), ERR_NONE);
    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    assert_int_equal(meta_do(f->m, fence(f->m, 3)), ERR_NONE);
    assert_int_equal(config_load(&a, &f->config, &why), ERR_NONE);
    f->node.env = &f->t.env;
    f->node.config = f->config;
    f->node.raft = (struct raft_node *)f;
    f->node.commit_history = commit_history_new(&f->t.env, 1);
    image_slot_init(&f->node.images, &f->t.env);
    image_slot_publish(&f->node.images, f->m->image);
    f->node.workers = f->workers;
    f->node.worker_count = 1;
    f->workers[0] = &f->worker;
    f->worker.node = &f->node;
    f->worker.loop = test_env_loop(&f->t);
    f->worker.coordinator = coordinator_new(&f->worker);
    coordinator_start(f->worker.coordinator);
    arena_init(&f->r.arena, 1 << 20);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    coordinator_close(f->worker.coordinator);
    (void)test_env_run(&f->t);
    coordinator_free(f->worker.coordinator);
    histogram_deinit(&f->worker.metrics.rebalances);
    commit_history_free(f->node.commit_history);
    image_slot_deinit(&f->node.images);
    config_free(f->config);
    arena_deinit(&f->r.arena);
    meta_free(f->m);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

/* A new request; its body with the schema's defaults. */
static void *request(struct fixture *f, int16_t api, int16_t version)
{
    arena_deinit(&f->r.arena);
    f->r = (struct request){.worker = &f->worker, .home = &f->node, .version = version};
    f->r.api = api_find(api);
    f->r.client_id = STR_LIT("client");
    arena_init(&f->r.arena, 1 << 20);
    f->r.body = arena_alloc(&f->r.arena, f->r.api->request->size);
    codec_init(f->r.api->request, f->r.body);
    f->end = PENDING;
    return f->r.body;
}

/* Until it is answered. */
static void *ask(struct fixture *f, void (*handler)(struct request *r))
{
    handler(&f->r);
    while (f->end == PENDING) {
        void (*resume)(struct request *) = f->posted;

        f->posted = NULL;
        if (resume != NULL)
            resume(&f->r);
        else
            assert_true(test_env_run(&f->t) > 0);
    }
    assert_int_equal(f->end, SENT);
    return f->r.response;
}

/* By nobody, as an operator's: the group exists from now on. */
static void commit_for(struct fixture *f, const char *group, int64_t retention_ms)
{
    struct offset_commit_request *in = request(f, API_OFFSET_COMMIT, retention_ms < 0 ? 8 : 4);
    const struct offset_commit_response *out;

    in->retention_time_ms = retention_ms;
    in->group_id = str_from(group);
    assert_true(
        CODEC_ARRAY(&f->r.arena, in->topics, 1, offset_commit_request_offset_commit_request_topic));
    in->topics.v[0].name = STR_LIT("t");
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics.v[0].partitions, 1,
                            offset_commit_request_offset_commit_request_partition));
    out = ask(f, handle_offset_commit);
    assert_int_equal(out->topics.v[0].partitions.v[0].error_code, ERR_NONE);
}

static void commit(struct fixture *f, const char *group)
{
    commit_for(f, group, -1);
}

/* The group that a request is about may end with it. */
static void deleted_groups_are_gone(void **state)
{
    struct fixture *f = *state;
    const int16_t expected[] = {ERR_NONE, ERR_GROUP_ID_NOT_FOUND};

    commit(f, "g");
    for (size_t i = 0; i < ARRAY_COUNT(expected); i++) {
        struct delete_groups_request *in = request(f, API_DELETE_GROUPS, 2);
        const struct delete_groups_response *out;

        assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->groups_names, 1));
        in->groups_names.v[0] = STR_LIT("g");
        out = ask(f, handle_delete_groups);
        assert_int_equal(out->results.v[0].error_code, expected[i]);
    }
}

/* A member of KIP-848 joins, or goes on. */
static const struct consumer_group_heartbeat_response *try_heartbeat(struct fixture *f,
                                                                     int32_t epoch)
{
    struct consumer_group_heartbeat_request *in = request(f, API_CONSUMER_GROUP_HEARTBEAT, 1);

    in->group_id = STR_LIT("c");
    in->member_id = STR_LIT("m");
    in->member_epoch = epoch;
    if (epoch == 0) {
        in->rebalance_timeout_ms = 1000;
        assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->subscribed_topic_names, 1));
        in->subscribed_topic_names.v[0] = STR_LIT("t");
        in->topic_partitions.n = 0;
    }
    return ask(f, handle_consumer_group_heartbeat);
}

static int32_t heartbeat(struct fixture *f, int32_t epoch)
{
    const struct consumer_group_heartbeat_response *out = try_heartbeat(f, epoch);

    assert_int_equal(out->error_code, ERR_NONE);
    return out->member_epoch;
}

#define DAY_MS 86400000ll

/* Days pass without a command; the coordinator looks for expired offsets at their end. */
static bool has_offset_after(struct fixture *f, const char *group, int64_t ms)
{
    const struct group_image *g;
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    f->m->now_ms += ms;
    test_env_advance_ms(&f->t, ms);
    (void)test_env_run(&f->t);
    g = group_table_find(image_groups(f->m->image), str_from(group));
    return g != NULL && group_image_offset_next(g, &at, &o);
}

static void start_expiry(struct fixture *f)
{
    cluster_time_follow(&f->node.images.time, f->m->now_ms, f->t.now_ns);
    coordinator_shards_moved(f->worker.coordinator);
    (void)test_env_run(&f->t);
}

/* KIP-211, also when the cluster has had no command for longer than the retention. */
static void retention_counts_from_when_the_last_member_left(void **state)
{
    struct fixture *f = *state;

    start_expiry(f);
    commit(f, "c");
    (void)heartbeat(f, 0);
    /* As if the member had sent heartbeats for ten days. */
    f->m->now_ms += 10 * DAY_MS;
    cluster_time_follow(&f->node.images.time, f->m->now_ms, f->t.now_ns);
    (void)heartbeat(f, -1);
    assert_true(has_offset_after(f, "c", 6 * DAY_MS));
    assert_false(has_offset_after(f, "c", 2 * DAY_MS));
}

static void expiry_ignores_the_wall_clock(void **state)
{
    struct fixture *f = *state;

    start_expiry(f);
    commit(f, "g");
    f->t.unix_ms += 400 * DAY_MS;
    assert_true(has_offset_after(f, "g", DAY_MS));
    f->t.unix_ms -= 800 * DAY_MS;
    assert_false(has_offset_after(f, "g", 7 * DAY_MS));
}

static void the_longest_retention_does_not_overflow(void **state)
{
    struct fixture *f = *state;

    start_expiry(f);
    commit_for(f, "g", INT64_MAX);
    assert_true(has_offset_after(f, "g", 400 * DAY_MS));
}

/* A deposed coordinator that does not know it keeps members alive for as long as its successor
 * waits for them, not longer [H7]. */
static void heartbeats_are_checked_now_and_then(void **state)
{
    struct fixture *f = *state;
    int32_t epoch = heartbeat(f, 0);
    int before;

    epoch = heartbeat(f, epoch);
    before = f->barriers;
    for (int ms = 0; ms < 2900; ms += 100) {
        test_env_advance_ms(&f->t, 100);
        assert_int_equal(heartbeat(f, epoch), epoch);
    }
    assert_int_equal(f->barriers, before);
    test_env_advance_ms(&f->t, 101);
    assert_int_equal(heartbeat(f, epoch), epoch);
    assert_int_equal(f->barriers, before + 1);
    f->cut_off = true;
    test_env_advance_ms(&f->t, 3001);
    assert_int_equal(try_heartbeat(f, epoch)->error_code, ERR_NOT_COORDINATOR);
}

/* The member's session ends, and the quorum is silent about it. */
static void lose_member(struct fixture *f)
{
    f->holds = true;
    test_env_advance_ms(&f->t, 60000);
    while (f->held == NULL)
        assert_true(test_env_run(&f->t) > 0);
    f->holds = false;
}

/* A node that stops keeps its quorum for what groups have decided. */
static void decisions_on_their_way_are_waited_for(void **state)
{
    struct fixture *f = *state;

    (void)heartbeat(f, 0);
    assert_true(coordinator_is_quiet(f->worker.coordinator));
    lose_member(f);
    coordinator_close(f->worker.coordinator);
    (void)test_env_run(&f->t);
    assert_false(coordinator_is_quiet(f->worker.coordinator));
    answer_held(f, ERR_NONE);
    assert_true(coordinator_is_quiet(f->worker.coordinator));
}

/* Nobody knows whether a member's end is stored. It goes on, and then it is: the image must not
 * keep what the group has forgotten. */
static void late_decision_takes_nobody_away(void **state)
{
    struct fixture *f = *state;
    int32_t epoch = heartbeat(f, 0);

    lose_member(f);
    answer_held(f, ERR_REQUEST_TIMED_OUT);
    epoch = heartbeat(f, epoch);
    if (f->held_command != NULL)
        apply_held(f);
    assert_int_equal(
        group_stored_check_member(group_table_find(image_groups(f->m->image), STR_LIT("c")),
                                  STR_LIT("m"), epoch),
        ERR_NONE);
}

/* Java's authorizedOperations() is null where the answer leaves them out. */
static void described_groups_say_what_is_allowed(void **state)
{
    struct fixture *f = *state;

    commit(f, "g");
    for (int asked = 0; asked <= 1; asked++) {
        struct describe_groups_request *in = request(f, API_DESCRIBE_GROUPS, 6);
        const struct describe_groups_response *out;

        in->include_authorized_operations = asked;
        assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->groups, 2));
        in->groups.v[0] = STR_LIT("g");
        in->groups.v[1] = STR_LIT("nobody's");
        out = ask(f, handle_describe_groups);
        assert_int_equal(out->groups.v[0].authorized_operations, asked ? 0x0D48 : INT32_MIN);
        assert_int_equal(out->groups.v[1].error_code, ERR_GROUP_ID_NOT_FOUND);
        assert_int_equal(out->groups.v[1].authorized_operations, INT32_MIN);
    }
}

/* The same of the groups of KIP-848. */
static void described_consumer_groups_say_what_is_allowed(void **state)
{
    struct fixture *f = *state;

    (void)heartbeat(f, 0);
    for (int asked = 0; asked <= 1; asked++) {
        struct consumer_group_describe_request *in = request(f, API_CONSUMER_GROUP_DESCRIBE, 1);
        const struct consumer_group_describe_response *out;

        in->include_authorized_operations = asked;
        assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->group_ids, 1));
        in->group_ids.v[0] = STR_LIT("c");
        out = ask(f, handle_consumer_group_describe);
        assert_int_equal(out->groups.v[0].error_code, ERR_NONE);
        assert_int_equal(out->groups.v[0].authorized_operations, asked ? 0x0D48 : INT32_MIN);
    }
}

/* What the node remembers may name no group, which old answers cannot say: they are of now. */
static void old_versions_know_no_past(void **state)
{
    struct fixture *f = *state;
    struct peer_as_of as_of = {.time_ms = 0};

    for (int16_t version = 6; version <= 8; version++) {
        struct offset_fetch_request *in = request(f, API_OFFSET_FETCH, version);
        const struct offset_fetch_response *out;

        in->group_id = STR_LIT("g");
        in->topics.n = -1;
        assert_true(
            own_tag_put(&f->r.arena, &in->unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of));
        out = ask(f, handle_offset_fetch);
        assert_int_equal(out->error_code, ERR_NONE);
        assert_int_equal(out->groups.n, 0);
    }
}

/* With any other error clients go on asking until they time out. */
static void transactions_are_refused_for_good(void **state)
{
    struct fixture *f = *state;

    for (int16_t version = 3; version <= 4; version++) {
        struct find_coordinator_request *in = request(f, API_FIND_COORDINATOR, version);
        struct str key = in->key = STR_LIT("t");
        const struct find_coordinator_response *out;

        in->key_type = 1;
        in->coordinator_keys = (struct str_array){&key, 1};
        out = ask(f, handle_find_coordinator);
        assert_int_equal(version < 4 ? out->error_code : out->coordinators.v[0].error_code,
                         ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
}

/* KIP-559: members say what they speak; old ones cannot. */
static void syncs_name_their_protocol(void **state)
{
    struct fixture *f = *state;

    for (int16_t version = 4; version <= 5; version++) {
        struct sync_group_request *in = request(f, API_SYNC_GROUP, version);
        const struct sync_group_response *out;

        in->group_id = STR_LIT("g");
        in->member_id = STR_LIT("m");
        out = ask(f, handle_sync_group);
        assert_int_equal(out->error_code,
                         version < 5 ? ERR_UNKNOWN_MEMBER_ID : ERR_INCONSISTENT_GROUP_PROTOCOL);
    }
}

static int32_t brokers_told(struct fixture *f, bool of_a_topic)
{
    struct metadata_request *in = request(f, API_METADATA, 12);

    in->topics.n = 0;
    if (of_a_topic) {
        assert_true(
            CODEC_ARRAY(&f->r.arena, in->topics, 1, metadata_request_metadata_request_topic));
        in->topics.v[0].name = STR_LIT("t");
    }
    return ((const struct metadata_response *)ask(f, handle_metadata))->brokers.n;
}

static void fence_now(struct fixture *f, const char *cause)
{
    struct image *i = image_edit(f->m->image);
    struct broker_image fenced = *image_broker(i, 2);

    fenced.fence_cause = str_from(cause);
    fenced.state_ms = cluster_time_now_ms(&f->node.images.time, f->t.now_ns);
    image_put_broker(i, &fenced);
    image_unref(f->m->image);
    f->m->image = i;
}

static void a_dead_node_is_listed_a_moment_longer(void **state)
{
    struct fixture *f = *state;

    fence_now(f, "silent for 3004 ms");
    assert_int_equal(brokers_told(f, true), 1);
    fence_now(f, FENCE_CAUSE_GONE);
    assert_int_equal(brokers_told(f, true), 2);
    assert_int_equal(brokers_told(f, false), 1); /* a tool would go on to ask each of them */
    f->t.unix_ms += 3600000;                     /* a step of the wall clock changes nothing */
    assert_int_equal(brokers_told(f, true), 2);
    f->t.now_ns += 1000000000;
    assert_int_equal(brokers_told(f, true), 1);
}

/* metadata_hold_test.c has the rules. */
static void metadata_waits_for_a_lost_leader(void **state)
{
    struct fixture *f = *state;
    struct metadata_request *in = request(f, API_METADATA, 12);
    uint64_t began_ns = f->t.now_ns;

    assert_int_equal(meta_do(f->m, unfence(f->m, 2)), ERR_NONE);
    assert_int_equal(meta_do(f->m, create_topic("spread", 4, 1)), ERR_NONE);
    in->topics.n = -1;
    f->r.conn = (struct conn *)f;
    lost_links_on_lost(&f->node.lost_links, 2, began_ns);
    (void)ask(f, handle_metadata);
    assert_int_equal(f->t.now_ns - began_ns, LOST_LINK_NS);
}

/* A list of all that a large cluster has takes long, in which the worker serves others. */
static void long_lists_are_made_on_the_pool(void **state)
{
    static const struct {
        const char *topic;
        int made;
    } cases[] = {{"t", 0}, {"large", 1}, {NULL, 2}};
    struct fixture *f = *state;
    const struct list_groups_response *groups;

    assert_int_equal(meta_do(f->m, create_topic("large", 1000, 1)), ERR_NONE);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct metadata_request *in = request(f, API_METADATA, 12);
        const struct metadata_response *out;

        if (cases[i].topic != NULL) {
            assert_true(
                CODEC_ARRAY(&f->r.arena, in->topics, 1, metadata_request_metadata_request_topic));
            in->topics.v[0].name = str_from(cases[i].topic);
        } else {
            in->topics.n = -1;
        }
        out = ask(f, handle_metadata);
        assert_int_equal(f->pool_jobs, cases[i].made);
        assert_int_equal(out->topics.n, cases[i].topic != NULL ? 1 : 2);
        assert_int_equal(out->topics.v[0].partitions.n, i == 0 ? 2 : 1000);
    }

    for (int i = 0; i <= 1000; i++) {
        char name[16];

        if (i == 1000) {
            (void)request(f, API_LIST_GROUPS, 5);
            groups = ask(f, handle_list_groups);
            assert_int_equal(groups->groups.n, 1000);
            assert_int_equal(f->pool_jobs, 2);
        }
        (void)snprintf(name, sizeof name, "g%d", i);
        commit(f, name);
    }
    (void)request(f, API_LIST_GROUPS, 5);
    groups = ask(f, handle_list_groups);
    assert_int_equal(groups->groups.n, 1001);
    assert_int_equal(f->pool_jobs, 3);
}

/* Returns the frame of a response that lists all topics. `topics` gets its largest buffer. */
static struct buffer list_all(struct fixture *f, int16_t version, struct metadata_listings *all,
                              struct iobuf **topics)
{
    struct metadata_request *in = request(f, API_METADATA, version);
    struct ioqueue *out = &f->r.out;
    struct buffer frame;

    in->topics.n = version > 0 ? -1 : 0;
    f->node.metadata_listings = all;
    f->r.correlation_id = 7;
    handle_metadata(&f->r);
    f->node.metadata_listings = NULL;
    if (all == NULL)
        assert_int_equal(response_encode(f->r.api, version, 7, f->r.response, out), ERR_NONE);
    else
        *topics = iobuf_ref(ioqueue_at(out, 1)->buf);
    buffer_init(&frame, INT32_MAX);
    for (size_t k = 0; k < out->count; k++)
        buffer_add(&frame, ioqueue_at(out, k)->buf->ptr + ioqueue_at(out, k)->offset,
                   ioqueue_at(out, k)->len);
    ioqueue_deinit(out);
    return frame;
}

/* Checks the response against the codec's. Returns whether it shares *topics, which it replaces. */
static bool lists_kept_bytes(struct fixture *f, int16_t version, struct metadata_listings *all,
                             struct iobuf **topics)
{
    struct iobuf *before = *topics;
    struct buffer expected = list_all(f, version, NULL, NULL);
    struct buffer got = list_all(f, version, all, topics);
    bool is_shared = *topics == before;

    assert_int_equal(got.size, expected.size);
    assert_memory_equal(got.ptr, expected.ptr, got.size);
    buffer_deinit(&expected);
    buffer_deinit(&got);
    if (before != NULL)
        iobuf_unref(before);
    return is_shared;
}

/* The bytes of the topics serve until a topic or a broker changes, in every version. */
static void listings_are_kept_and_equal_the_codec(void **state)
{
    struct fixture *f = *state;
    struct metadata_listings *all = metadata_listings_new(&f->t.env);
    struct iobuf *topics = NULL;
    char name[16];

    assert_int_equal(meta_do(f->m, create_topic("large", 1000, 1)), ERR_NONE);
    for (int k = 0; k < 130; k++) { /* their count needs two bytes in a flexible version */
        (void)snprintf(name, sizeof name, "small%d", k);
        assert_int_equal(meta_do(f->m, create_topic(name, 1, 1)), ERR_NONE);
    }
    for (int16_t version = 0; version <= metadata_response_desc.version_max; version++) {
        assert_int_equal(lists_kept_bytes(f, version, all, &topics), version > 10);
        assert_true(lists_kept_bytes(f, version, all, &topics));
    }
    commit(f, "g");
    assert_true(lists_kept_bytes(f, 12, all, &topics));
    assert_int_equal(meta_do(f->m, create_topic("new", 1, 1)), ERR_NONE);
    assert_false(lists_kept_bytes(f, 12, all, &topics));
    assert_int_equal(meta_do(f->m, delete_topic("small7")), ERR_NONE);
    assert_int_equal(meta_do(f->m, delete_topic("small50")), ERR_NONE);
    assert_int_equal(meta_do(f->m, create_topic("small50", 3, 1)), ERR_NONE);
    assert_false(lists_kept_bytes(f, 12, all, &topics));

    /* The leader of all partitions is fenced, and no topic changes. */
    struct image *i = image_edit(f->m->image);
    struct broker_image fenced = *image_broker(i, 1);

    fenced.fenced = true;
    image_put_broker(i, &fenced);
    image_unref(f->m->image);
    f->m->image = i;
    memset(f->codes, 0, sizeof f->codes);
    assert_false(lists_kept_bytes(f, 12, all, &topics));
    assert_int_equal(f->codes[ERR_NONE], image_topic_count(i));
    assert_int_equal(f->codes[ERR_LEADER_NOT_AVAILABLE], image_partition_count(i));
    iobuf_unref(topics);
    metadata_listings_free(all);
}

/* With the request's own memory nearly used up, the responses about what exists still fit. */
static void descriptions_grow_with_the_cluster(void **state)
{
    struct fixture *f = *state;
    struct metadata_request *metadata;
    struct describe_configs_request *configs;
    const struct metadata_response *listed;
    const struct describe_configs_response *described;

    assert_int_equal(meta_do(f->m, create_topic("large", 1000, 1)), ERR_NONE);
    metadata = request(f, API_METADATA, 12);
    metadata->topics.n = -1;
    f->r.arena.bytes_max = f->r.arena.bytes_used + 1024;
    listed = ask(f, handle_metadata);
    assert_int_equal(listed->topics.v[0].partitions.n, 1000);

    configs = request(f, API_DESCRIBE_CONFIGS, 4);
    configs->include_synonyms = true;
    assert_true(CODEC_ARRAY(&f->r.arena, configs->resources, 2,
                            describe_configs_request_describe_configs_resource));
    for (int i = 0; i < 2; i++) {
        configs->resources.v[i].resource_type = CONFIG_TOPIC;
        configs->resources.v[i].resource_name = str_from(i == 0 ? "t" : "large");
    }
    f->r.arena.bytes_max = f->r.arena.bytes_used + 1024;
    described = ask(f, handle_describe_configs);
    assert_true(described->results.v[1].configs.n > 20);
}

/* A command with more partitions than the limit would create no topic, however often it is sent. */
static void auto_creation_stays_within_one_command(void **state)
{
    struct fixture *f = *state;
    struct metadata_request *in = request(f, API_METADATA, 12);

    f->config->num_partitions = COMMAND_PARTITIONS_MAX / 2;
    in->allow_auto_topic_creation = true;
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, 3, metadata_request_metadata_request_topic));
    for (int i = 0; i < 3; i++)
        in->topics.v[i].name = request_text(&f->r, "new%d", i);
    handle_metadata(&f->r);
    assert_non_null(f->proposed);
    assert_int_equal(f->proposed->create_topics->n_topics, 2);
}

/* Consoles and MirrorMaker 2 ask for all offsets of all groups: more than a client may make up. */
static void offsets_of_all_groups_are_told(void **state)
{
    enum { GROUPS = 100 };
    struct fixture *f = *state;
    struct offset_fetch_request *in;
    const struct offset_fetch_response *out;
    char names[GROUPS][8];

    for (int i = 0; i < GROUPS; i++) {
        (void)snprintf(names[i], sizeof names[i], "g%d", i);
        commit(f, names[i]);
    }
    in = request(f, API_OFFSET_FETCH, 9);
    assert_true(CODEC_ARRAY(&f->r.arena, in->groups, GROUPS,
                            offset_fetch_request_offset_fetch_request_group));
    for (int i = 0; i < GROUPS; i++) {
        in->groups.v[i].group_id = str_from(names[i]);
        in->groups.v[i].topics.n = -1;
    }
    f->r.arena.bytes_max = f->r.arena.bytes_used + 1024;
    out = ask(f, handle_offset_fetch);
    assert_int_equal(f->pool_jobs, 1);
    assert_int_equal(out->groups.n, GROUPS);
    for (int i = 0; i < GROUPS; i++) {
        assert_int_equal(out->groups.v[i].topics.n, 1);
        assert_int_equal(out->groups.v[i].topics.v[0].partitions.v[0].committed_offset, 0);
    }
}

/* ---- large groups ---- */

#define WIDE_TOPICS 1000

static void set_level(struct fixture *f, int16_t level)
{
    struct image *i = image_edit(f->m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), level);
    image_unref(f->m->image);
    f->m->image = i;
}

static const struct group_image *stored_group(const struct fixture *f)
{
    return group_table_find(image_groups(f->m->image), STR_LIT("c"));
}

static int count_records(const struct fixture *f, uint8_t kind)
{
    struct bytes key = BYTES_NULL, value;
    int n = 0;

    while (stored_group(f) != NULL && group_image_record_next(stored_group(f), key, &key, &value))
        n += key.ptr[0] == kind;
    return n;
}

/* Member `n` subscribes to WIDE_TOPICS names of 100 bytes that begin with `list`. */
static void prepare_wide_join(struct fixture *f, int n, int list)
{
    struct consumer_group_heartbeat_request *in = request(f, API_CONSUMER_GROUP_HEARTBEAT, 1);

    in->group_id = STR_LIT("c");
    in->member_id = request_text(&f->r, "m%d", n);
    in->rebalance_timeout_ms = 1000;
    in->topic_partitions.n = 0;
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->subscribed_topic_names, WIDE_TOPICS));
    for (int t = 0; t < WIDE_TOPICS; t++)
        in->subscribed_topic_names.v[t] =
            request_text(&f->r, "%04d.%095d", list, (t + n) % WIDE_TOPICS);
}

static const struct consumer_group_heartbeat_response *wide_join(struct fixture *f, int n, int list)
{
    prepare_wide_join(f, n, list);
    return ask(f, handle_consumer_group_heartbeat);
}

/* As after a failover: the next request makes the group from its records. */
static void replace_coordinator(struct fixture *f)
{
    coordinator_close(f->worker.coordinator);
    (void)test_env_run(&f->t);
    coordinator_free(f->worker.coordinator);
    f->worker.coordinator = coordinator_new(&f->worker);
    coordinator_start(f->worker.coordinator);
}

static const struct consumer_group_describe_response *describe_wide(struct fixture *f, int times)
{
    struct consumer_group_describe_request *in = request(f, API_CONSUMER_GROUP_DESCRIBE, 1);

    f->r.arena.bytes_max = 8 << 20; /* less than a large group needs */
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->group_ids, times));
    for (int i = 0; i < times; i++)
        in->group_ids.v[i] = STR_LIT("c");
    return ask(f, handle_consumer_group_describe);
}

/* Below level 7 only what older nodes can read is stored, and the refusal names the remedy. */
static void large_group_grows_once_the_level_is_raised(void **state)
{
    struct fixture *f = *state;
    const struct consumer_group_heartbeat_response *out;
    const struct consumer_group_describe_response_described_group *g;
    int n = 0;

    set_level(f, WIDE_GROUPS_LEVEL - 1);
    while ((out = wide_join(f, n, 0))->error_code == ERR_NONE)
        assert_true(++n < 100);
    assert_int_equal(out->error_code, ERR_GROUP_MAX_SIZE_REACHED);
    assert_non_null(strstr(arena_printf(&f->r.arena, "%.*s%c", STR_ARG(out->error_message), 0).ptr,
                           "fluxmq.version"));
    assert_int_equal(count_records(f, GROUP_RECORD_TOPIC_LIST), 0);

    set_level(f, WIDE_GROUPS_LEVEL);
    for (; n < 100; n++)
        assert_int_equal(wide_join(f, n, 0)->error_code, ERR_NONE);
    replace_coordinator(f); /* reads records of both forms */
    g = describe_wide(f, 1)->groups.v;
    assert_int_equal(g->members.n, 100);
    for (n = 0; n < 100; n++) {
        const struct str_array *names = &g->members.v[n].subscribed_topic_names;

        assert_int_equal(names->n, WIDE_TOPICS);
        assert_true(str_eq(names->v[7], request_text(&f->r, "0000.%095d", 7)));
    }
    assert_int_equal(wide_join(f, 100, 0)->error_code, ERR_NONE);
    assert_int_equal(count_records(f, GROUP_RECORD_TOPIC_LIST), 1);
    assert_true(image_groups(f->m->image)->bytes < 200000);
}

static void topic_list_goes_with_its_last_member(void **state)
{
    struct fixture *f = *state;

    set_level(f, WIDE_GROUPS_LEVEL);
    for (int n = 0; n < 2; n++)
        assert_int_equal(wide_join(f, n, 0)->error_code, ERR_NONE);
    for (int n = 0; n < 2; n++) {
        assert_int_equal(wide_join(f, n, 1)->error_code, ERR_NONE);
        assert_int_equal(count_records(f, GROUP_RECORD_TOPIC_LIST), 2 - n);
    }
    test_env_advance_ms(&f->t, 60000);
    while (test_env_run(&f->t) > 0)
        continue;
    assert_int_equal(group_image_record_count(stored_group(f)), 1);
}

/* The first decision of a new coordinator stores the whole group: here 6 MB, in parts. */
static void decision_in_parts_is_all_or_nothing(void **state)
{
    struct fixture *f = *state;

    set_level(f, WIDE_GROUPS_LEVEL);
    for (int n = 0; n < 60; n++)
        assert_int_equal(wide_join(f, n, n)->error_code, ERR_NONE);
    replace_coordinator(f);
    f->holds = true;
    prepare_wide_join(f, 60, 60);
    handle_consumer_group_heartbeat(&f->r);
    for (int part = 1; part <= 3; part++) {
        while (f->held == NULL)
            assert_true(test_env_run(&f->t) > 0);
        assert_int_equal(command_level(f->held_command), WIDE_GROUPS_LEVEL);
        assert_null(f->posted); /* no answer yet */
        answer_held(f, part < 3 ? ERR_NONE : ERR_REQUEST_TIMED_OUT);
        assert_int_equal(group_stored_member_count(stored_group(f)), 60);
        assert_int_equal(count_records(f, GROUP_RECORD_TOPIC_LIST), 60);
    }
    f->posted = NULL;
    f->holds = false;
    assert_true(group_image_record_count(stored_group(f)) > 1 + 2 * 60);

    assert_int_equal(wide_join(f, 61, 61)->error_code, ERR_NONE);
    assert_int_equal(group_image_record_count(stored_group(f)), 1 + 2 * 61);
    replace_coordinator(f);
    assert_int_equal(describe_wide(f, 1)->groups.v[0].members.n, 61);
}

static int16_t share_join(struct fixture *f, const char *group)
{
    struct share_group_heartbeat_request *in = request(f, API_SHARE_GROUP_HEARTBEAT, 1);
    const struct share_group_heartbeat_response *out;

    in->group_id = str_from(group);
    in->member_id = STR_LIT("m");
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->subscribed_topic_names, 1));
    in->subscribed_topic_names.v[0] = STR_LIT("t");
    out = ask(f, handle_share_group_heartbeat);
    return out->error_code;
}

/* Only the first part of the group's first decision was stored, so the group has no kind yet. */
static void an_interrupted_decision_keeps_no_share_member_out(void **state)
{
    struct fixture *f = *state;
    MetaGroupChange part = META_GROUP_CHANGE__INIT;

    set_level(f, SHARE_GROUPS_LEVEL);
    commit(f, "classic");
    assert_int_equal(share_join(f, "classic"), ERR_GROUP_ID_NOT_FOUND);

    struct image *i = image_edit(f->m->image);

    part.part = 1;
    assert_int_equal(group_parts_apply(image_edit_groups(i), STR_LIT("c"), &part), ERR_NONE);
    image_unref(f->m->image);
    f->m->image = i;
    assert_non_null(stored_group(f));
    assert_int_equal(share_join(f, "c"), ERR_NONE);
    assert_true(fsm_is_share_group(f->m->image, STR_LIT("c")));
}

/* A request of a few bytes must not make a worker copy a large group without end. */
static void large_descriptions_keep_to_a_rate(void **state)
{
    struct fixture *f = *state;
    const struct consumer_group_describe_response *out;

    set_level(f, WIDE_GROUPS_LEVEL);
    for (int n = 0; n < 100; n++)
        assert_int_equal(wide_join(f, n, 0)->error_code, ERR_NONE);
    out = describe_wide(f, 30);
    assert_int_equal(out->groups.v[0].error_code, ERR_NONE);
    assert_int_equal(out->groups.v[29].error_code, ERR_COORDINATOR_LOAD_IN_PROGRESS);
    test_env_advance_ms(&f->t, 1000);
    assert_int_equal(describe_wide(f, 1)->groups.v[0].error_code, ERR_NONE);
}

static void group_has_its_own_assignment_interval(void **state)
{
    struct fixture *f = *state;
    struct image *i;

    assert_int_equal(wide_join(f, 0, 0)->member_epoch, 2);
    assert_int_equal(wide_join(f, 1, 0)->member_epoch, 2); /* the default is one second */
    i = image_edit(f->m->image);
    image_put_config(i, CONFIG_GROUP, STR_LIT("c"), STR_LIT("consumer.assignment.interval.ms"),
                     STR_LIT("0"));
    image_unref(f->m->image);
    f->m->image = i;
    assert_int_equal(wide_join(f, 2, 0)->member_epoch, 4);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(deleted_groups_are_gone),
        T(retention_counts_from_when_the_last_member_left),
        T(expiry_ignores_the_wall_clock),
        T(the_longest_retention_does_not_overflow),
        T(heartbeats_are_checked_now_and_then),
        T(decisions_on_their_way_are_waited_for),
        T(late_decision_takes_nobody_away),
        T(described_groups_say_what_is_allowed),
        T(described_consumer_groups_say_what_is_allowed),
        T(old_versions_know_no_past),
        T(transactions_are_refused_for_good),
        T(syncs_name_their_protocol),
        T(a_dead_node_is_listed_a_moment_longer),
        T(metadata_waits_for_a_lost_leader),
        T(long_lists_are_made_on_the_pool),
        T(listings_are_kept_and_equal_the_codec),
        T(descriptions_grow_with_the_cluster),
        T(auto_creation_stays_within_one_command),
        T(offsets_of_all_groups_are_told),
        T(large_group_grows_once_the_level_is_raised),
        T(topic_list_goes_with_its_last_member),
        T(decision_in_parts_is_all_or_nothing),
        T(an_interrupted_decision_keeps_no_share_member_out),
        T(large_descriptions_keep_to_a_rate),
        T(group_has_its_own_assignment_interval),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
