/* AlterPartitionReassignments, ListPartitionReassignments, ElectLeaders: what is answered by the
 * node itself, and where the state machine's outcomes go. What those are, reassign_test.c shows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/replicas/transitions.h"
#include "raft-meta/fsm/command.h"
#include "tests/support/c/handler_fixture.h"

const struct topic_image *image_topic_next(const struct image *i, struct str after)
{
    for (int t = 0; t < i->count; t++)
        if (str_is_null(after) || str_cmp(i->topics[t].name, after) > 0)
            return &i->topics[t];
    return NULL;
}

void transitions_after(struct transitions *t, struct loop *loop, struct message *m)
{
    (void)t;
    (void)loop;
    m->run(m);
}

/* The command is answered with these errors, item by item. */
static void answer(struct fixture *f, enum err whole, size_t count, const enum err *items)
{
    void (*done)(struct request *) = f->proposed;

    assert_int_equal(f->proposals, 1);
    f->proposals = 0;
    f->r.proposal.outcome = outcome_new(whole, whole != ERR_NONE ? "why" : NULL);
    outcome_set_items(f->r.proposal.outcome, count);
    for (size_t i = 0; i < count; i++)
        f->r.proposal.outcome->items[i]->error = items[i];
    done(&f->r);
    expect_end(f, SENT);
    meta_outcome__free_unpacked(f->r.proposal.outcome, NULL);
    f->r.proposal.outcome = NULL;
}

/* ---- AlterPartitionReassignments ---- */

static void ask_to_move(struct fixture *f, int topics, const char *const *names)
{
    struct alter_partition_reassignments_request *in =
        fixture_request(f, API_ALTER_PARTITION_REASSIGNMENTS, 1);

    assert_true(CODEC_ARRAY(&f->r.arena, in->topics, topics,
                            alter_partition_reassignments_request_reassignable_topic));
    for (int t = 0; t < topics; t++) {
        in->topics.v[t].name = str_from(names[t]);
        assert_true(CODEC_ARRAY(&f->r.arena, in->topics.v[t].partitions, 1,
                                alter_partition_reassignments_request_reassignable_partition));
        in->topics.v[t].partitions.v[0].replicas.n = -1;
    }
    handle_alter_partition_reassignments(&f->r);
}

static int16_t moved(const struct fixture *f, int topic)
{
    const struct alter_partition_reassignments_response *out = f->r.response;

    return out->responses.v[topic].partitions.v[0].error_code;
}

/* What this node does not know never becomes a command; each outcome goes to its own partition. */
static void outcomes_go_to_their_partitions(void **state)
{
    struct fixture *f = *state;

    ask_to_move(f, 3, (const char *const[]){"a", "nothing", "b"});
    answer(f, ERR_NONE, 2, (const enum err[]){ERR_NONE, ERR_NO_REASSIGNMENT_IN_PROGRESS});
    assert_int_equal(moved(f, 0), ERR_NONE);
    assert_int_equal(moved(f, 1), ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(moved(f, 2), ERR_NO_REASSIGNMENT_IN_PROGRESS);

    ask_to_move(f, 1, (const char *const[]){"nothing"});
    expect_end(f, SENT);
    assert_int_equal(f->proposals, 0);
}

static void a_refused_command_is_told_for_each(void **state)
{
    struct fixture *f = *state;
    const struct alter_partition_reassignments_response *out;

    ask_to_move(f, 2, (const char *const[]){"a", "b"});
    answer(f, ERR_POLICY_VIOLATION, 0, NULL);
    out = f->r.response;
    assert_int_equal(out->error_code, ERR_POLICY_VIOLATION);
    assert_true(str_eq_lit(out->error_message, "why"));
    assert_int_equal(moved(f, 0), ERR_POLICY_VIOLATION);
    assert_int_equal(moved(f, 1), ERR_POLICY_VIOLATION);
}

/* ---- ListPartitionReassignments ---- */

static const struct list_partition_reassignments_response *list(struct fixture *f, const char *name,
                                                                int32_t partition)
{
    struct list_partition_reassignments_request *in =
        fixture_request(f, API_LIST_PARTITION_REASSIGNMENTS, 0);

    in->topics.n = -1;
    if (name != NULL) {
        assert_true(
            CODEC_ARRAY(&f->r.arena, in->topics, 1,
                        list_partition_reassignments_request_list_partition_reassignments_topics));
        in->topics.v[0].name = str_from(name);
        assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->topics.v[0].partition_indexes, 1));
        in->topics.v[0].partition_indexes.v[0] = partition;
    }
    handle_list_partition_reassignments(&f->r);
    expect_end(f, SENT);
    return f->r.response;
}

static void what_moves_is_listed(void **state)
{
    struct fixture *f = *state;
    const struct list_partition_reassignments_response *out;
    int32_t replicas[] = {3, 2}, adding[] = {3}, removing[] = {2};

    assert_int_equal(list(f, NULL, 0)->topics.n, 0);
    f->image.there.replicas = replicas;
    f->image.there.replica_count = 2;
    f->image.there.adding = adding;
    f->image.there.removing = removing;
    f->image.there.adding_count = f->image.there.removing_count = 1;
    out = list(f, NULL, 0);
    assert_int_equal(out->topics.n, 1);
    assert_true(str_eq_lit(out->topics.v[0].name, "elsewhere"));
    assert_int_equal(out->topics.v[0].partitions.n, 1);
    assert_int_equal(out->topics.v[0].partitions.v[0].replicas.n, 2);
    assert_int_equal(out->topics.v[0].partitions.v[0].adding_replicas.v[0], 3);
    assert_int_equal(out->topics.v[0].partitions.v[0].removing_replicas.v[0], 2);
    assert_int_equal(list(f, "elsewhere", 0)->topics.n, 1);
    assert_int_equal(list(f, "elsewhere", 7)->topics.n, 0);
    assert_int_equal(list(f, "a", 0)->topics.n, 0);
    assert_int_equal(list(f, "nothing", 0)->topics.n, 0);
}

/* ---- ElectLeaders ---- */

static const struct elect_leaders_response *elected(const struct fixture *f)
{
    return f->r.response;
}

/* `name` NULL: all partitions. */
static void ask_to_elect(struct fixture *f, int16_t version, const char *name, int32_t partition)
{
    struct elect_leaders_request *in = fixture_request(f, API_ELECT_LEADERS, version);

    in->topic_partitions.n = -1;
    if (name != NULL) {
        assert_true(CODEC_ARRAY(&f->r.arena, in->topic_partitions, 1,
                                elect_leaders_request_topic_partitions));
        in->topic_partitions.v[0].topic = str_from(name);
        assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->topic_partitions.v[0].partitions, 1));
        in->topic_partitions.v[0].partitions.v[0] = partition;
    }
    handle_elect_leaders(&f->r);
}

static void elections_are_answered(void **state)
{
    struct fixture *f = *state;
    const struct elect_leaders_response_replica_election_result *topic;

    ask_to_elect(f, 2, "a", 1);
    answer(f, ERR_NONE, 1, (const enum err[]){ERR_ELECTION_NOT_NEEDED});
    topic = &elected(f)->replica_election_results.v[0];
    assert_true(str_eq_lit(topic->topic, "a"));
    assert_int_equal(topic->partition_result.v[0].partition_id, 1);
    assert_int_equal(topic->partition_result.v[0].error_code, ERR_ELECTION_NOT_NEEDED);

    ask_to_elect(f, 2, "a", 9);
    expect_end(f, SENT);
    topic = &elected(f)->replica_election_results.v[0];
    assert_int_equal(topic->partition_result.v[0].error_code, ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_true(str_eq_lit(topic->partition_result.v[0].error_message, "No such partition as a-9"));
    ask_to_elect(f, 2, "nothing", 0);
    expect_end(f, SENT);
    assert_int_equal(f->proposals, 0);

    /* Version 0 has no error for the whole: the partitions tell it. */
    ask_to_elect(f, 0, "a", 0);
    answer(f, ERR_REQUEST_TIMED_OUT, 0, NULL);
    topic = &elected(f)->replica_election_results.v[0];
    assert_int_equal(topic->partition_result.v[0].error_code, ERR_REQUEST_TIMED_OUT);
}

/* All partitions: the state machine says which it was about. */
static void all_elections_are_answered_by_topic(void **state)
{
    struct fixture *f = *state;
    const char *names[] = {"a", "a", "b"};
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    ask_to_elect(f, 2, NULL, 0);
    assert_int_equal(f->proposals, 1);
    f->proposals = 0;
    outcome_set_items(o, 3);
    for (int i = 0; i < 3; i++) {
        proto_set_str(&o->items[i]->name, str_from(names[i]));
        o->items[i]->partition = i;
    }
    o->items[2]->error = ERR_PREFERRED_LEADER_NOT_AVAILABLE;
    f->r.proposal.outcome = o;
    f->proposed(&f->r);
    expect_end(f, SENT);
    assert_int_equal(elected(f)->replica_election_results.n, 2);
    assert_int_equal(elected(f)->replica_election_results.v[0].partition_result.n, 2);
    assert_int_equal(elected(f)->replica_election_results.v[1].partition_result.v[0].partition_id,
                     2);
    assert_int_equal(elected(f)->replica_election_results.v[1].partition_result.v[0].error_code,
                     ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    meta_outcome__free_unpacked(o, NULL);

    ask_to_elect(f, 1, NULL, 0);
    answer(f, ERR_INVALID_REQUEST, 0, NULL);
    assert_int_equal(elected(f)->error_code, ERR_INVALID_REQUEST);
    assert_int_equal(elected(f)->replica_election_results.n, 0);
}

/* Names partition 0 of topic "a" `count` times. */
static void ask_to_elect_many(struct fixture *f, int32_t count)
{
    struct elect_leaders_request *in = fixture_request(f, API_ELECT_LEADERS, 2);

    assert_true(
        CODEC_ARRAY(&f->r.arena, in->topic_partitions, 1, elect_leaders_request_topic_partitions));
    in->topic_partitions.v[0].topic = STR_LIT("a");
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->topic_partitions.v[0].partitions, count));
    in->topic_partitions.v[0].partitions.v[count - 1] = 1;
    handle_elect_leaders(&f->r);
}

static void answer_full_election(struct fixture *f)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    assert_int_equal(f->command->elect_leaders->n_items, COMMAND_PARTITIONS_MAX);
    outcome_set_items(o, COMMAND_PARTITIONS_MAX);
    f->proposals = 0;
    f->r.proposal.outcome = o;
    f->proposed(&f->r);
    expect_end(f, PENDING);
    meta_outcome__free_unpacked(o, NULL);
}

static void many_elections_are_several_commands(void **state)
{
    const int32_t most = COMMAND_PARTITIONS_MAX;
    struct fixture *f = *state;
    const struct elect_leaders_response_partition_result *results;

    ask_to_elect_many(f, most + 1);
    answer_full_election(f);
    assert_int_equal(f->command->elect_leaders->n_items, 1);
    assert_int_equal(f->command->elect_leaders->items[0]->partition, 1);
    answer(f, ERR_NONE, 1, (const enum err[]){ERR_ELECTION_NOT_NEEDED});
    results = elected(f)->replica_election_results.v[0].partition_result.v;
    assert_int_equal(results[most - 1].error_code, ERR_NONE);
    assert_int_equal(results[most].error_code, ERR_ELECTION_NOT_NEEDED);

    /* After a command has failed, no partition that was not tried is reported as elected. */
    ask_to_elect_many(f, 2 * most + 1);
    answer_full_election(f);
    answer(f, ERR_REQUEST_TIMED_OUT, 0, NULL);
    results = elected(f)->replica_election_results.v[0].partition_result.v;
    assert_int_equal(results[most - 1].error_code, ERR_NONE);
    assert_int_equal(results[most].error_code, ERR_REQUEST_TIMED_OUT);
    assert_int_equal(results[most + most].error_code, ERR_REQUEST_TIMED_OUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        fixture_test(outcomes_go_to_their_partitions),
        fixture_test(a_refused_command_is_told_for_each),
        fixture_test(what_moves_is_listed),
        fixture_test(elections_are_answered),
        fixture_test(many_elections_are_several_commands),
        fixture_test(all_elections_are_answered_by_topic),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
