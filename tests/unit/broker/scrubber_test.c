/* The scrubber's rounds on a clock that is moved by hand. The connection to the leader, the logs
 * and their sums are the test's; image, configuration and replicas are real. This node is broker 2
 * and follows broker 1 in topic "t"; the leader has what the test says. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/node.h"
#include "broker/network/peer_link.h"
#include "broker/replicas/scrubber.h"
#include "protocol/wire/frame.h"
#include "protocol/wire/own_tags.h"
#include "protocol/records/record_batch.h"
#include "storage/log/log_damage.h"
#include "tests/support/c/test_env.h"
#include "tests/support/c/fake_log.h"
#include "tests/support/c/meta_fixture.h"

#define BATCH_BYTES  1000
#define INTERVAL_KEY "replica.scrub.interval.ms"
#define RATE_KEY     "replica.scrub.bytes.per.second"

struct fixture {
    struct test_env t;
    struct node node;
    struct config *config;
    struct meta *meta;
    struct log log;
    struct endpoint_image leader_at;
    struct loop *loop;
    struct message ended;
    bool has_ended;
    /* The leader, as far as the scrubber sees it. */
    struct peer_link *link;
    bool reachable, silent;
    int dials, questions;
    int32_t asked_epoch;
    enum err refusal;
    int64_t leader_start;
    int64_t altered;      /* the leader's batch at this offset is another one; -1: none */
    int64_t altered_here; /* the same of our own log */
    int sums, largest;    /* how many pieces were read here, and the largest in batches */
    int64_t stored_bytes; /* what the log says of its size */
    int64_t read_end;     /* of the last piece */
};

static struct fixture *fixture; /* for what has no context of ours */

/* ---- stand-ins ---- */

const struct endpoint_image *node_peer_endpoint(const struct node *n, const struct broker_image *b)
{
    (void)n;
    (void)b;
    return &fixture->leader_at;
}

/* One record a batch. */
static void sum_up(int64_t from, int64_t limit, int64_t bytes, int64_t altered, struct log_sum *out)
{
    *out = (struct log_sum){.from = from, .to = from};
    while (out->to < limit && out->bytes < bytes) {
        uint32_t crc = out->to == altered ? 666 : 7;

        if (out->batches++ == 0)
            out->first_crc = crc;
        out->sum = out->sum * 31 + crc;
        out->bytes += BATCH_BYTES;
        out->to++;
    }
}

enum err log_sum(struct log *l, int64_t from, int64_t limit, int64_t bytes, struct log_sum *out)
{
    (void)l;
    fixture->sums++;
    sum_up(from, limit, bytes, fixture->altered_here, out);
    fixture->largest = MAX(fixture->largest, out->batches);
    fixture->read_end = out->to;
    return ERR_NONE;
}

int64_t log_size_bytes(const struct log *l)
{
    (void)l;
    return fixture->stored_bytes;
}

enum err log_inspect(struct log *l, int64_t from, int64_t limit, int64_t bytes, struct log_sum *out)
{
    return log_sum(l, from, limit, bytes, out);
}

void peer_link_init(struct peer_link *l, const struct peer_link_options *o)
{
    *l = (struct peer_link){.options = *o};
    ioqueue_init(&l->out);
    fixture->link = l;
}

static struct stream the_stream;

void peer_link_dial(struct peer_link *l, int32_t peer, const char *host, int port)
{
    assert_int_equal(peer, 1);
    assert_string_equal(host, "leader.example");
    assert_int_equal(port, 9092);
    fixture->dials++;
    l->peer = peer;
    l->stream = fixture->reachable ? &the_stream : NULL;
    l->options.on_change(l->options.ctx, fixture->reachable);
}

void peer_link_hang_up(struct peer_link *l)
{
    l->stream = NULL;
    ioqueue_deinit(&l->out);
    ioqueue_init(&l->out);
}

/* The question is kept until the leader answers. */
void peer_link_send(struct peer_link *l)
{
    assert_non_null(l->stream);
    fixture->questions++;
}

static void fill_answer(const struct peer_sum_question *q, struct arena *a,
                        struct offset_for_leader_epoch_response_epoch_end_offset *out)
{
    struct fixture *f = fixture;
    struct peer_sum sum;
    struct log_sum s;

    codec_init(&peer_sum_desc, &sum);
    sum.log_start_offset = f->leader_start;
    out->error_code = (int16_t)f->refusal;
    if (f->refusal == ERR_NONE && q->from < f->leader_start)
        out->error_code = ERR_OFFSET_OUT_OF_RANGE;
    if (out->error_code == 0) {
        sum_up(q->from, q->to, q->bytes, f->altered, &s);
        sum.from = s.from;
        sum.to = s.to;
        sum.bytes = s.bytes;
        sum.batches = s.batches;
        sum.sum = s.sum;
        sum.first_crc = s.first_crc;
    }
    assert_true(own_tag_put(a, &out->unknown_tags, OWN_TAG_SUM, &peer_sum_desc, &sum));
}

/* Reads what was asked, and answers. */
static void answer(struct fixture *f)
{
    const struct api_desc *api = api_find(API_OFFSET_FOR_LEADER_EPOCH);
    struct offset_for_leader_epoch_request q;
    struct offset_for_leader_epoch_response r;
    struct peer_sum_question question;
    struct frame_header h;
    struct ioqueue out;
    struct arena a;
    size_t used;

    if (f->silent || f->link->out.count == 0)
        return;

    const struct ioslice *s = ioqueue_at(&f->link->out, 0);
    const uint8_t *frame = s->buf->ptr + s->offset + FRAME_LENGTH_SIZE;

    arena_init(&a, 1 << 20);
    assert_int_equal(request_header_read(frame, s->len - FRAME_LENGTH_SIZE, &h), ERR_NONE);
    assert_int_equal(codec_decode(api->request, h.api_version, frame + h.used,
                                  s->len - FRAME_LENGTH_SIZE - h.used, &a, &q, &used),
                     ERR_NONE);
    assert_int_equal(q.replica_id, 2);
    f->asked_epoch = q.topics.v[0].partitions.v[0].current_leader_epoch;
    assert_true(own_tag_get(&a, q.topics.v[0].partitions.v[0].unknown_tags, OWN_TAG_SUM,
                            &peer_sum_question_desc, &question));
    codec_init(api->response, &r);
    assert_true(CODEC_ARRAY(&a, r.topics, 1,
                            offset_for_leader_epoch_response_offset_for_leader_topic_result));
    assert_true(CODEC_ARRAY(&a, r.topics.v[0].partitions, 1,
                            offset_for_leader_epoch_response_epoch_end_offset));
    fill_answer(&question, &a, &r.topics.v[0].partitions.v[0]);
    ioqueue_init(&out);
    assert_int_equal(response_encode(api, h.api_version, h.correlation_id, &r, &out), ERR_NONE);
    ioqueue_deinit(&f->link->out);
    ioqueue_init(&f->link->out);
    s = ioqueue_at(&out, 0);
    assert_int_equal(f->link->options.on_frame(f->link->options.ctx,
                                               s->buf->ptr + s->offset + FRAME_LENGTH_SIZE,
                                               s->len - FRAME_LENGTH_SIZE),
                     ERR_NONE);
    f->link->options.on_turn(f->link->options.ctx);
    ioqueue_deinit(&out);
    arena_deinit(&a);
}

/* ---- the node ---- */

static const char *no_environment(const char *name)
{
    (void)name;
    return NULL;
}

static void no_alter_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    (void)ctx;
    (void)id;
    (void)e;
}

static void load_config(struct fixture *f)
{
    const char *overrides[] = {"node.id=2", "metrics.listener=none",
                               "listeners=PLAINTEXT://127.0.0.1:1"};
    struct config_arguments a = {.override_count = ARRAY_COUNT(overrides),
                                 .overrides = overrides,
                                 .environment = no_environment,
                                 .hostname = "here"};
    struct errmsg why = {""};

    if (config_load(&a, &f->config, &why) != ERR_NONE)
        fail_msg("%s", why.text);
}

static void add_replica(struct fixture *f)
{
    const struct topic_image *t = image_topic(f->meta->image, STR_LIT("t"));
    struct partition_state s = {.leader = 1,
                                .leader_epoch = 0,
                                .partition_epoch = 0,
                                .replicas = {1, 2},
                                .isr = {1, 2},
                                .replica_count = 2,
                                .isr_count = 2,
                                .effective_min_isr = 1};
    struct replica *r;

    f->log = (struct log){.refs = 1, .end = 10000, .durable_end = 10000, .unstable = INT64_MAX};
    f->log.id = (struct log_identity){.topic = "t", .topic_id = t->id};
    r = replica_manager_add(f->node.replicas, &f->log, 10000);
    replica_set_state(r, &s);
    replica_unref(r);
}

/* 10,000 batches of 1,000 bytes, a mebibyte a second, a round a minute. */
static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    MetaCommand *c = create_topic("t", -1, -1);

    fixture = f;
    test_env_init(&f->t);
    f->t.now_ns = 1000000000;
    load_config(f);
    f->meta = meta_new(2);
    add_manual(c, 0, 2, 1, 2);
    assert_int_equal(meta_do(f->meta, c), ERR_NONE);
    assert_int_equal(meta_do(f->meta, set_config(CONFIG_BROKER, "", INTERVAL_KEY,
                                                 META_SET_CONFIGS__OP__SET, "60000")),
                     ERR_NONE);
    f->node.env = &f->t.env;
    f->node.config = f->config;
    f->node.metrics = metrics_new(&f->t.env);
    image_slot_init(&f->node.images, &f->t.env);
    image_slot_publish(&f->node.images, f->meta->image);
    f->node.replicas = replica_manager_new(&(struct replica_manager_options){
        .env = &f->t.env, .node_id = 2, .on_alter_isr = no_alter_isr});
    add_replica(f);
    f->leader_at = (struct endpoint_image){.host = STR_LIT("leader.example"), .port = 9092};
    f->reachable = true;
    f->altered = f->altered_here = -1;
    f->loop = test_env_loop(&f->t);
    f->node.scrubber = scrubber_new(&f->node, f->loop);
    scrubber_start(f->node.scrubber);
    test_env_run(&f->t);
    *state = f;
    return 0;
}

static void on_ended(struct message *m)
{
    CONTAINER_OF(m, struct fixture, ended)->has_ended = true;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    f->ended.run = on_ended;
    scrubber_end(f->node.scrubber, f->loop, &f->ended);
    test_env_run(&f->t);
    assert_true(f->has_ended);
    ioqueue_deinit(&f->link->out);
    scrubber_free(f->node.scrubber);
    replica_manager_free(f->node.replicas);
    assert_int_equal(f->log.refs, 1);
    image_slot_deinit(&f->node.images);
    metrics_free(f->node.metrics);
    meta_free(f->meta);
    config_free(f->config);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

/* In steps of 10 ms. */
static void pass_ms(struct fixture *f, int ms)
{
    for (; ms > 0; ms -= 10) {
        test_env_advance_ms(&f->t, 10);
        test_env_run(&f->t);
        answer(f);
        test_env_run(&f->t);
    }
}

static bool finding(struct fixture *f, char out[SCRUB_FINDING_SIZE])
{
    return scrubber_finding(f->node.scrubber, &f->log.id, out);
}

static bool scraped(struct fixture *f, const char *line)
{
    size_t size;
    char *text = metrics_scrape(f->node.metrics, &size);
    bool found = strstr(text, line) != NULL;

    free(text);
    return found;
}

static void set_config_now(struct fixture *f, const char *key, const char *value)
{
    assert_int_equal(
        meta_do(f->meta, set_config(CONFIG_BROKER, "", key, META_SET_CONFIGS__OP__SET, value)),
        ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
}

/* ---- what must hold ---- */

/* A round of 10 MB takes ten seconds, and then nothing happens until the next. */
static void a_round_keeps_its_budget_and_rests(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    pass_ms(f, 59000);
    assert_int_equal(f->sums, 0);
    pass_ms(f, 6000);
    assert_in_range(f->sums, 4, 7);
    pass_ms(f, 15000);
    assert_int_equal(f->questions, 10);
    assert_int_equal(f->dials, 1);
    assert_int_equal(f->sums, 11); /* the last one finds the end */
    assert_null(f->link->stream);
    assert_false(finding(f, text));
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 1\n"));
    pass_ms(f, 30000);
    assert_int_equal(f->sums, 11);
    pass_ms(f, 30000);
    assert_true(f->sums > 11);
}

/* One batch of ten thousand; it is named, and nothing else. */
static void a_difference_is_told_of_until_it_is_gone(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    f->altered = 4321;
    pass_ms(f, 90000);
    assert_true(finding(f, text));
    assert_string_equal(text,
                        "differs from the leader's replica on node 1 in offsets 4321 to 4321: "
                        "CRC 7 here, 666 on the leader");
    assert_true(scraped(f, "fluxmq_replica_differs{topic=\"t\",partition=\"0\",from=\"4321\","
                           "to=\"4321\",leader=\"1\",crc=\"7\",leader_crc=\"666\"} 1\n"));
    pass_ms(f, 60000);
    assert_true(scraped(f, "fluxmq_replica_scrub_differences_total 1\n")); /* once */
    f->altered = -1;
    pass_ms(f, 60000);
    assert_false(finding(f, text));
    assert_false(scraped(f, "fluxmq_replica_differs{"));
}

static void the_rest_is_read_after_a_difference(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    f->altered = 4321;
    pass_ms(f, 90000);
    assert_int_equal(f->read_end, 10000);
    assert_true(finding(f, text));
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 0\n"));
}

/* However many there have been: the alarm for the next one is heard as well. */
static void past_differences_make_way(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    set_config_now(f, INTERVAL_KEY, "1000");
    set_config_now(f, RATE_KEY, "100000000"); /* each round reads the whole log */
    pass_ms(f, 60000);
    for (int i = 0; i <= 150; i++) {
        f->altered = i;
        pass_ms(f, 10000);
    }
    assert_true(finding(f, text));
    assert_true(scraped(f, "from=\"150\",to=\"150\""));
    assert_false(scraped(f, "from=\"149\""));
}

/* The other replica may have been made anew since, and this one leads: nobody compares it. */
static void a_difference_ends_with_its_leader(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    f->altered = 4321;
    pass_ms(f, 90000);
    assert_true(finding(f, text));
    assert_int_equal(meta_do(f->meta, fence(f->meta, 1)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    assert_false(finding(f, text));
    assert_false(scraped(f, "fluxmq_replica_differs{"));
}

/* Both logs were being cut, say. */
static void what_differs_once_is_no_alarm(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    f->altered_here = 0;
    pass_ms(f, 60500);
    assert_int_equal(f->questions, 1);
    f->altered_here = -1;
    pass_ms(f, 25000);
    assert_false(finding(f, text));
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 1\n"));
}

/* It is asked again, then left for the next round; nothing waits for it for ever. */
static void a_leader_that_is_away_is_left_alone(void **state)
{
    struct fixture *f = *state;

    f->reachable = false;
    pass_ms(f, 90000);
    assert_int_equal(f->dials, 5);
    assert_int_equal(f->questions, 0);
    f->reachable = f->silent = true;
    pass_ms(f, 60000 + 5 * 65000);
    assert_in_range(f->questions, 5, 6);
    f->silent = false;
    pass_ms(f, 100000);
    assert_false(scraped(f, "fluxmq_replica_scrub_partitions_total 0\n"));
}

static void what_the_leader_has_deleted_is_skipped(void **state)
{
    struct fixture *f = *state;

    f->leader_start = 9000;
    pass_ms(f, 63000);
    assert_int_equal(f->questions, 2);
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 1\n"));
}

/* Bytes that are no answer end the connection, and the question counts as not answered. */
static void nonsense_is_refused(void **state)
{
    struct fixture *f = *state;
    static const uint8_t nonsense[] = {0, 0, 0, 1, 0, 9, 9, 9};

    f->silent = true;
    pass_ms(f, 60500);
    assert_int_equal(f->questions, 1);
    assert_int_not_equal(f->link->options.on_frame(f->link->options.ctx, nonsense, sizeof nonsense),
                         ERR_NONE);
    peer_link_hang_up(f->link); /* as peer_link then does */
    f->link->options.on_change(f->link->options.ctx, false);
    f->link->options.on_turn(f->link->options.ctx);
    f->silent = false;
    pass_ms(f, 25000);
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 1\n"));
}

/* Who is out of sync may differ; one that was deleted is gone. */
static void only_replicas_in_sync_are_compared(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(meta_do(f->meta, fence(f->meta, 2)), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    pass_ms(f, 130000);
    assert_int_equal(f->sums, 0);
}

/* The topic before it has more partitions, none of them here. */
static void no_partition_is_left_out(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = create_topic("a", -1, -1);

    add_manual(c, 0, 1, 1);
    add_manual(c, 1, 1, 1);
    assert_int_equal(meta_do(f->meta, c), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    pass_ms(f, 80000);
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 1\n"));
}

/* Below the touched offset the log is only read, whatever the topic's policy is now. */
static void a_compacted_part_is_not_compared(void **state)
{
    struct fixture *f = *state;
    char text[SCRUB_FINDING_SIZE];

    f->log.cleaning.touched_offset = 5000;
    f->altered = 4999;
    pass_ms(f, 90000);
    assert_true(scraped(f, "fluxmq_replica_scrub_partitions_total 1\n"));
    assert_false(finding(f, text));
    f->altered = 5000;
    pass_ms(f, 60000);
    assert_true(finding(f, text));
    assert_non_null(strstr(text, "offsets 5000 to 5000"));
}

static void a_topic_may_go_in_the_middle(void **state)
{
    struct fixture *f = *state;

    pass_ms(f, 63000);
    assert_true(f->sums > 0);
    assert_int_equal(meta_do(f->meta, delete_topic("t")), ERR_NONE);
    image_slot_publish(&f->node.images, f->meta->image);
    replica_manager_remove(f->node.replicas, &f->log.id.topic_id, 0);

    int sums = f->sums;

    pass_ms(f, 130000);
    assert_true(f->sums <= sums + 1);
}

/* A question of another node's, and whether it was refused. */
struct other {
    struct sum_task task;
    int done;
};

static void on_other(struct sum_task *t)
{
    CONTAINER_OF(t, struct other, task)->done++;
}

static void others_share_the_budget(void **state)
{
    struct fixture *f = *state;
    struct other others[100];
    int refused = 0, done = 0;

    for (int i = 0; i < 100; i++) {
        others[i] = (struct other){
            .task = {.log = &f->log, .limit = 1000, .bytes = 1 << 20, .done = on_other}};
        scrubber_sum(f->node.scrubber, &others[i].task);
    }
    test_env_run(&f->t);
    pass_ms(f, 3000);
    for (int i = 0; i < 100; i++) {
        done += others[i].done;
        refused += others[i].done > 0 && others[i].task.err == ERR_THROTTLING_QUOTA_EXCEEDED;
    }
    assert_int_equal(refused, 35); /* one runs, 64 wait */
    assert_in_range(done - refused, 3, 5);
    /* Nobody waits for who does not read any more. */
    set_config_now(f, RATE_KEY, "0");
    pass_ms(f, 61000);
    done = 0;
    for (int i = 0; i < 100; i++)
        done += others[i].done;
    assert_int_equal(done, 100);
}

/* Returns how many of 60 pieces of a mebibyte are read within `ms`, after ten quiet minutes. */
static int pieces_read(struct fixture *f, int64_t stored_bytes, int64_t ms)
{
    struct other others[60];
    int done = 0;

    f->stored_bytes = stored_bytes;
    pass_ms(f, 601000);
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
        others[i] = (struct other){
            .task = {.log = &f->log, .limit = 2000, .bytes = 1 << 20, .done = on_other}};
        scrubber_sum(f->node.scrubber, &others[i].task);
    }
    for (int64_t i = 0; i < ms; i++) {
        test_env_run(&f->t);
        test_env_advance_ms(&f->t, 1);
    }
    for (size_t i = 0; i < ARRAY_COUNT(others); i++)
        done += others[i].done;
    pass_ms(f, 70000);
    return done;
}

static void the_default_rate_follows_the_size_of_the_logs(void **state)
{
    const int64_t week_bytes = (INT64_C(7) * 24 * 3600) << 20; /* at a mebibyte a second */
    struct fixture *f = *state;

    set_config_now(f, INTERVAL_KEY, "86400000");
    pass_ms(f, 100000); /* the first round */
    assert_in_range(pieces_read(f, week_bytes / 100, 2500), 2, 3);
    assert_in_range(pieces_read(f, 10 * week_bytes, 2500), 24, 26);
    assert_in_range(pieces_read(f, 1000 * week_bytes, 500), 30, 33);
    set_config_now(f, RATE_KEY, "1048576");
    assert_in_range(pieces_read(f, 1000 * week_bytes, 2500), 2, 3);
}

static void it_can_be_turned_off_and_on(void **state)
{
    struct fixture *f = *state;

    set_config_now(f, RATE_KEY, "0");
    pass_ms(f, 130000);
    assert_int_equal(f->sums, 0);
    set_config_now(f, RATE_KEY, "100000000");
    pass_ms(f, 61000);
    assert_true(f->questions >= 10);
    assert_in_range(f->largest, 1000, 1100); /* pieces do not grow with the rate */
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_round_keeps_its_budget_and_rests),
        TEST(a_difference_is_told_of_until_it_is_gone),
        TEST(the_rest_is_read_after_a_difference),
        TEST(past_differences_make_way),
        TEST(a_difference_ends_with_its_leader),
        TEST(what_differs_once_is_no_alarm),
        TEST(a_leader_that_is_away_is_left_alone),
        TEST(what_the_leader_has_deleted_is_skipped),
        TEST(nonsense_is_refused),
        TEST(only_replicas_in_sync_are_compared),
        TEST(no_partition_is_left_out),
        TEST(a_compacted_part_is_not_compared),
        TEST(a_topic_may_go_in_the_middle),
        TEST(others_share_the_budget),
        TEST(the_default_rate_follows_the_size_of_the_logs),
        TEST(it_can_be_turned_off_and_on),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
