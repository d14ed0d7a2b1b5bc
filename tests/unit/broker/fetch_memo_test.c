/* A Fetch without a session gets the same response with and without a memo (R22). */
#include "protocol/records/record_batch.h"
#include "replication/replica_traffic.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "tests/support/c/fetch_fixture.h"

#define PARTITIONS   8 /* the four logs, and four partitions that this node does not have */
#define NAMED_MAX    10
#define PRINTED_SIZE 8192

struct consumer {
    int16_t version;
    int8_t isolation;
    int32_t max_bytes, max_wait_ms;
    int named[NAMED_MAX], count;
    int64_t offsets[PARTITIONS];
    int32_t epochs[PARTITIONS], last_epochs[PARTITIONS], partition_bytes;
};

static struct consumer consumer_at_end(void)
{
    struct consumer c = {.version = 12,
                         .max_bytes = 100000,
                         .partition_bytes = 50000,
                         .named = {0, 1, 2, 3},
                         .count = FIXTURE_LOGS};

    for (int i = 0; i < PARTITIONS; i++) {
        c.offsets[i] = 100;
        c.epochs[i] = c.last_epochs[i] = -1;
    }
    return c;
}

static void fetch(struct fixture *f, const struct consumer *c)
{
    static const char *const topics[] = {"a", "b", "elsewhere", "unknown"};
    struct fetch_request *in = fixture_request(f, API_FETCH, c->version);
    struct fetch_request_fetch_topic *t = NULL;

    in->max_wait_ms = c->max_wait_ms;
    in->min_bytes = 1;
    in->max_bytes = c->max_bytes;
    in->isolation_level = c->isolation;
    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, NAMED_MAX, fetch_request_fetch_topic));
    in->topics.n = 0;
    for (int i = 0; i < c->count; i++) {
        int n = c->named[i];

        if (i % 3 == 0 || n / 2 != c->named[i - 1] / 2) {
            t = &in->topics.v[in->topics.n++];
            if (c->version < 13)
                t->topic = str_from(topics[n / 2]);
            else
                t->topic_id = (struct uuid){{(uint8_t)(n / 2 + 1)}};
            assert_true(
                CODEC_ARRAY(&f->r.arena, t->partitions, NAMED_MAX, fetch_request_fetch_partition));
            t->partitions.n = 0;
        }

        struct fetch_request_fetch_partition *p = &t->partitions.v[t->partitions.n++];

        p->partition = n % 2;
        p->fetch_offset = c->offsets[n];
        p->current_leader_epoch = c->epochs[n];
        p->last_fetched_epoch = c->last_epochs[n];
        p->partition_max_bytes = c->partition_bytes;
    }
    handle_fetch(&f->r);
    fixture_run(f);
}

static void append(struct fixture *f, int log)
{
    struct record_batch b = {.record_count = 1};
    uint8_t bytes[1] = {0};
    struct replica_append a = {.batch = &b, .bytes = bytes, .acks = 1, .leader_epoch = -1};
    struct replica_append_result out;
    struct replica *r = fixture_replica(f, log);

    assert_int_equal(replica_append(r, &a, &out),
                     f->states[log].leader == 1 ? ERR_NONE : ERR_NOT_LEADER_OR_FOLLOWER);
    replica_unref(r);
}

static void print_response(struct fixture *f, char *out)
{
    expect_end(f, SENT);
    assert_true(codec_print(&fetch_response_desc, f->r.version, f->r.response, out, PRINTED_SIZE) <
                PRINTED_SIZE);
}

/* Repeats the request on a connection whose memo has no room. */
static void expect_same_without_memo(struct fixture *f, struct consumer c)
{
    char with[PRINTED_SIZE], without[PRINTED_SIZE];
    struct fetch_memo *memo = f->memo;
    _Atomic int32_t no_room = 0;

    print_response(f, with);
    f->memo = fetch_memo_new(&f->t.env, 2, &no_room);
    c.max_wait_ms = 0;
    fetch(f, &c);
    assert_int_equal(fetch_memo_count(f->memo), 0);
    print_response(f, without);
    (void)fixture_request(f, API_FETCH, 12);
    fetch_memo_unref(f->memo);
    f->memo = memo;
    assert_string_equal(with, without);
}

static int below(uint64_t *random, int limit)
{
    *random = *random * 6364136223846793005u + 1442695040888963407u;
    return (int)((*random >> 33) % (uint64_t)limit);
}

static void change_replica(struct fixture *f, uint64_t *random)
{
    int log = below(random, FIXTURE_LOGS), what = below(random, 20);
    struct partition_state *s = &f->states[log];

    if (s->leader != 1 || what == 0) {
        s->leader = s->leader == 1 ? 2 : 1;
        s->leader_epoch++;
        s->partition_epoch++;
        fixture_tell_state(f, log);
    } else if (what == 1) {
        f->logs[log].unstable = f->logs[log].unstable == INT64_MAX ? f->logs[log].end : INT64_MAX;
        append(f, log);
    } else if (what < 10) {
        append(f, log);
    }
}

static void change_consumer(struct fixture *f, struct consumer *c, uint64_t *random)
{
    int log = below(random, FIXTURE_LOGS), first = c->named[0];

    switch (below(random, 40)) {
    case 0:
        c->version = (int16_t)(4 + below(random, 15));
        break;
    case 1:
        c->isolation = (int8_t)!c->isolation;
        break;
    case 2:
        c->max_bytes = 50 << below(random, 5);
        c->partition_bytes = 50 << below(random, 5);
        break;
    case 3:
        c->epochs[log] = f->states[log].leader_epoch - 1 + below(random, 3);
        break;
    case 4:
        c->last_epochs[log] = below(random, 8);
        break;
    case 5:
        c->offsets[log] += below(random, 5) - 3;
        break;
    case 6: /* This may name a partition twice. */
        c->count = below(random, NAMED_MAX);
        for (int i = 0; i < c->count; i++)
            c->named[i] = below(random, PARTITIONS);
        break;
    case 7 ... 12:
        c->count = 2 + below(random, 4);
        for (int i = 0; i < c->count; i++)
            c->named[i] = i;
        break;
    case 13 ... 20:
        for (int i = 0; i < c->count; i++)
            c->named[i] = i + 1 < c->count ? c->named[i + 1] : first;
        break;
    default:
        for (int i = 0; i < FIXTURE_LOGS; i++) {
            c->offsets[i] = f->logs[i].end;
            c->epochs[i] = c->last_epochs[i] = -1;
        }
    }
}

static void random_requests_get_the_same_responses(void **state)
{
    struct fixture *f = *state;
    struct consumer c = consumer_at_end();
    uint64_t random = 1;
    int woken = 0;

    c.max_wait_ms = 500;
    for (int step = 0; step < 10000; step++) {
        change_consumer(f, &c, &random);
        change_replica(f, &random);
        fetch(f, &c);
        if (f->end == PENDING) {
            for (int i = below(&random, 5); i > 0; i--)
                change_replica(f, &random);
            fixture_run(f);
            woken += f->end == SENT;
        }
        if (f->end == PENDING)
            fixture_expire(f);
        expect_same_without_memo(f, c);
    }
    assert_true(woken > 500);
}

static void only_a_changed_partition_is_due(void **state)
{
    struct fixture *f = *state;
    struct consumer c = consumer_at_end();

    fetch(f, &c);
    memcpy(c.named, (int[]){3, 0, 1, 2}, 4 * sizeof(int));
    fetch(f, &c);
    append(f, 1);
    assert_true(fetch_memo_begin(f->memo, f->r.body, false,
                                 &(struct fetch_reader){.replica_id = -1, .from_any = true}));
    assert_int_equal(fetch_memo_find_due(f->memo), 1);
    assert_int_equal(fetch_memo_position(fetch_memo_take(f->memo)), 2);
    fetch_memo_set_reader(f->memo, &(struct fetch_reader){.from_any = true, .rights_and_rack = 1});
    assert_int_equal(fetch_memo_find_due(f->memo), 3);
}

static void records_that_end_a_wait_are_read_once(void **state)
{
    struct fixture *f = *state;
    struct consumer c = consumer_at_end();

    fetch(f, &c);
    c.max_wait_ms = 500;
    fetch(f, &c);
    expect_end(f, PENDING);
    append(f, 2);
    fixture_run(f);
    assert_int_equal(f->logs[2].reads, 1);
    expect_same_without_memo(f, c);
}

static void a_deletion_ends_the_wait(void **state)
{
    struct fixture *f = *state;
    struct consumer c = consumer_at_end();

    fetch(f, &c);
    c.max_wait_ms = 500;
    fetch(f, &c);
    fixture_delete_topic_b(f);
    fixture_run(f);
    expect_same_without_memo(f, c);
    assert_int_equal(f->logs[2].refs, 1); /* The memo does not keep the log open. */
}

static void idle_partitions_count_in_their_topics_traffic(void **state)
{
    struct fixture *f = *state;
    struct consumer c = consumer_at_end();
    struct traffic sum = {0};

    for (int i = 0; i < 5; i++)
        fetch(f, &c);
    for (int log = 0; log < 2; log++) {
        struct replica *r = fixture_replica(f, log);

        (void)replica_traffic_collect(r, &sum);
        replica_unref(r);
    }
    assert_int_equal(sum.counts[TRAFFIC_FETCHES], 10);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        fixture_test(random_requests_get_the_same_responses),
        fixture_test(only_a_changed_partition_is_due),
        fixture_test(records_that_end_a_wait_are_read_once),
        fixture_test(a_deletion_ends_the_wait),
        fixture_test(idle_partitions_count_in_their_topics_traffic),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
