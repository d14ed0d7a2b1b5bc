/* One classic group: Kafka's rules of joining, assigning, living and leaving, by a moved clock. */
#include <stddef.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "raft-meta/groups/group_classic.h"

#define MS      ((uint64_t)1000000)
#define SESSION 10000
#define REBAL   60000
#define DELAY   3000

/* What a client is waiting for, and what it was told. The core's tokens. */
struct asked {
    bool answered, is_sync, skip_assignment, leads;
    enum err err;
    int32_t generation;
    char id[64], leader[64], assignment[64];
};

struct fixture {
    struct group_classic *g;
    struct classic_output out;
    struct group_table stored; /* what classic_store() said, as the state machine keeps it */
    uint64_t now_ns;
    int stores;
};

static const struct classic_options options = {.initial_delay_ms = DELAY, .size_max = 5, .seed = 7};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->g = classic_new(&options);
    f->now_ns = 1000 * MS;
    group_table_init(&f->stored);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    classic_free(f->g);
    classic_output_deinit(&f->out);
    group_table_drop(&f->stored);
    free(f);
    return 0;
}

static void copy(char to[64], struct str s)
{
    (void)snprintf(to, 64, "%.*s", STR_ARG(s));
}

static struct bytes bytes_of(const ProtobufCBinaryData *b)
{
    return (struct bytes){b->data, (int32_t)b->len};
}

static void store(struct fixture *f)
{
    struct group_changes c;

    group_changes_init(&c);
    classic_store(f->g, 1, &c);
    for (size_t i = 0; i < c.change.n_removed; i++)
        group_table_remove_record(&f->stored, STR_LIT("g"), bytes_of(&c.change.removed[i]));
    for (size_t i = 0; i < c.change.n_records; i++)
        group_table_put_record(&f->stored, STR_LIT("g"), bytes_of(&c.change.records[i]->key),
                               bytes_of(&c.change.records[i]->value));
    group_changes_deinit(&c);
    f->stores++;
}

static void carry_out(struct fixture *f)
{
    if (f->out.store)
        store(f);
    for (int32_t i = 0; i < f->out.count; i++) {
        const struct classic_answer *a = &f->out.answers[i];
        struct asked *to = a->token;

        assert_false(to->answered); /* exactly one answer per request */
        to->answered = true;
        to->err = a->err;
        to->is_sync = a->is_sync;
        to->skip_assignment = a->skip_assignment;
        if (a->err != ERR_NONE)
            continue;
        to->generation = classic_generation(f->g);
        copy(to->id, a->member->id);
        copy(to->leader, a->leader);
        to->leads = str_eq(a->leader, a->member->id);
        copy(to->assignment,
             (struct str){(const char *)a->member->assignment.ptr, a->member->assignment.len});
    }
    classic_output_reset(&f->out);
}

/* ---- requests in one line each ---- */

struct join {
    const char *id, *instance, *type, *new_id;
    const char *protocols[3], *metadata;
    const struct classic_protocol *list; /* or these */
    int32_t list_count;
    bool asks_for_id, may_skip;
};

static struct asked join(struct fixture *f, struct asked *a, const struct join *o)
{
    struct classic_protocol p[3];
    int32_t n = 0;

    for (; n < 3 && o->protocols[n] != NULL; n++)
        p[n] = (struct classic_protocol){
            str_from(o->protocols[n]),
            {(const uint8_t *)(o->metadata != NULL ? o->metadata : "x"), 1},
            NULL};
    if (n == 0)
        p[n++] = (struct classic_protocol){
            STR_LIT("range"),
            {(const uint8_t *)(o->metadata != NULL ? o->metadata : "x"), 1},
            NULL};
    *a = (struct asked){.err = ERR_AGAIN};
    classic_on_join(f->g,
                    &(struct classic_join){
                        .member_id = o->id != NULL ? str_from(o->id) : STR_EMPTY,
                        .instance_id = str_from(o->instance),
                        .client_id = STR_LIT("client"),
                        .client_host = STR_LIT("/host"),
                        .protocol_type = str_from(o->type != NULL ? o->type : "consumer"),
                        .session_timeout_ms = SESSION,
                        .rebalance_timeout_ms = REBAL,
                        .protocols = o->list != NULL ? o->list : p,
                        .protocol_count = o->list != NULL ? o->list_count : n,
                        .new_id = str_from(o->new_id != NULL ? o->new_id : "new"),
                        .asks_for_id = o->asks_for_id,
                        .may_skip_assignment = o->may_skip,
                        .token = a,
                    },
                    f->now_ns, &f->out);
    carry_out(f);
    return *a;
}

#define JOIN(f, a, ...) join((f), (a), &(struct join){__VA_ARGS__})

static void sync_as(struct fixture *f, struct asked *a, const char *id, int32_t generation,
                    const struct classic_assignment *assignments, int32_t count)
{
    *a = (struct asked){.err = ERR_AGAIN};
    classic_on_sync(f->g,
                    &(struct classic_sync){.member_id = str_from(id),
                                           .instance_id = STR_NULL,
                                           .generation = generation,
                                           .protocol_type = STR_NULL,
                                           .protocol = STR_NULL,
                                           .assignments = assignments,
                                           .assignment_count = count,
                                           .token = a},
                    f->now_ns, &f->out);
    carry_out(f);
}

/* The leader gives "p:ID" to everybody. */
static void assign_as(struct fixture *f, struct asked *a, const char *id)
{
    struct classic_assignment list[8];
    char text[8][64];
    int32_t n = 0;

    for (const struct classic_member *m = classic_member_next(f->g, NULL); m != NULL;
         m = classic_member_next(f->g, m), n++) {
        int size = snprintf(text[n], 64, "p:%.*s", STR_ARG(m->id));

        list[n] = (struct classic_assignment){m->id, {(const uint8_t *)text[n], size}};
    }
    sync_as(f, a, id, classic_generation(f->g), list, n);
}

static void pass(struct fixture *f, uint64_t ms)
{
    uint64_t end = f->now_ns + ms * MS;

    while (classic_next_ns(f->g) <= end) {
        f->now_ns = MAX(f->now_ns, classic_next_ns(f->g));
        classic_on_time(f->g, f->now_ns, &f->out);
        carry_out(f);
        assert_true(classic_next_ns(f->g) > f->now_ns);
    }
    f->now_ns = end;
}

static enum err beat(struct fixture *f, const char *id, int32_t generation)
{
    return classic_on_heartbeat(f->g, str_from(id), STR_NULL, generation, f->now_ns);
}

static void leave(struct fixture *f, const char *id, enum err expected)
{
    assert_int_equal(classic_on_leave(f->g, str_from(id), STR_NULL, &f->out), expected);
    classic_on_left(f->g, f->now_ns, &f->out);
    carry_out(f);
}

/* A stable group of `a` (who leads) and `b`, in generation 1. */
static void two_members(struct fixture *f)
{
    struct asked a, b;

    JOIN(f, &a, .new_id = "a");
    JOIN(f, &b, .new_id = "b");
    pass(f, 2 * DELAY);
    assert_true(a.answered && a.leads && b.answered && !b.leads);
    sync_as(f, &b, "b", 1, NULL, 0);
    assert_false(b.answered); /* the leader has not assigned yet */
    assign_as(f, &a, "a");
    assert_string_equal(a.assignment, "p:a");
    assert_string_equal(b.assignment, "p:b");
    assert_int_equal(classic_group_state(f->g), CLASSIC_STABLE);
}

/* ---- joining ---- */

/* KIP-134: each newcomer extends the first delay. */
static void first_rebalance_waits_for_more(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    JOIN(f, &a, .new_id = "a");
    pass(f, DELAY - 1);
    JOIN(f, &b, .new_id = "b");
    pass(f, DELAY - 1);
    assert_false(a.answered);
    pass(f, 2);
    assert_true(a.answered && b.answered);
    assert_int_equal(a.generation, 1);
    assert_string_equal(b.leader, "a");
    assert_int_equal(f->stores, 1); /* the generation is stored before anyone hears of it [H22] */
}

/* KIP-394: an id first; whoever never comes back for it holds nobody up for ever. */
static void id_is_promised_first(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    assert_int_equal(JOIN(f, &a, .new_id = "a", .asks_for_id = true).err, ERR_MEMBER_ID_REQUIRED);
    assert_int_equal(classic_member_count(f->g), 0);
    assert_false(classic_is_idle(f->g));
    assert_int_equal(JOIN(f, &b, .id = "b").err, ERR_UNKNOWN_MEMBER_ID);
    JOIN(f, &a, .id = "a", .asks_for_id = true);
    pass(f, DELAY);
    assert_string_equal(a.id, "a");
    assign_as(f, &a, "a");
    assert_int_equal(JOIN(f, &b, .new_id = "b", .asks_for_id = true).err, ERR_MEMBER_ID_REQUIRED);
    assert_int_equal(beat(f, "a", 1), ERR_NONE); /* no rebalance for a promise */
    for (int i = 0; i < 4; i++) {
        pass(f, SESSION / 2);
        assert_int_equal(beat(f, "a", 1), ERR_NONE);
    }
    assert_int_equal(JOIN(f, &b, .id = "b").err, ERR_UNKNOWN_MEMBER_ID);
}

static void newcomer_begins_a_generation(void **state)
{
    struct fixture *f = *state;
    struct asked a, b, c;

    two_members(f);
    JOIN(f, &c, .new_id = "c");
    assert_int_equal(beat(f, "a", 1), ERR_REBALANCE_IN_PROGRESS);
    JOIN(f, &a, .id = "a");
    assert_false(a.answered);
    JOIN(f, &b, .id = "b");
    assert_true(a.answered && b.answered && c.answered);
    assert_int_equal(c.generation, 2);
    assert_int_equal(beat(f, "a", 1), ERR_ILLEGAL_GENERATION);
    assert_int_equal(beat(f, "a", 2), ERR_NONE);
}

/* Who does not come within the rebalance timeout is out, but for static members. */
static void late_members_are_left_behind(void **state)
{
    struct fixture *f = *state;
    struct asked b, c;

    two_members(f);
    JOIN(f, &c, .new_id = "c");
    JOIN(f, &b, .id = "b");
    for (int i = 0; i < REBAL / 5000; i++) {
        pass(f, 5000);
        (void)beat(f, "a", 1); /* alive, but busy */
    }
    assert_true(b.answered && c.answered);
    assert_string_equal(b.leader, "b");
    assert_int_equal(classic_member_count(f->g), 2);
    assert_int_equal(beat(f, "a", 1), ERR_UNKNOWN_MEMBER_ID);
    /* The new generation is without it already: no reason for another. */
    assign_as(f, &b, "b");
    leave(f, "a", ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(beat(f, "b", 2), ERR_NONE);
}

static void protocol_must_be_shared(void **state)
{
    struct fixture *f = *state;
    struct asked a, b, c;

    JOIN(f, &a, .new_id = "a", .protocols = {"range", "sticky"});
    assert_int_equal(JOIN(f, &b, .new_id = "b", .protocols = {"other"}).err,
                     ERR_INCONSISTENT_GROUP_PROTOCOL);
    assert_int_equal(JOIN(f, &b, .new_id = "b", .type = "connect").err,
                     ERR_INCONSISTENT_GROUP_PROTOCOL);
    JOIN(f, &b, .new_id = "b", .protocols = {"sticky", "range"});
    JOIN(f, &c, .new_id = "c", .protocols = {"other", "sticky"});
    pass(f, 2 * DELAY);
    assert_true(str_eq_lit(classic_protocol_name(f->g), "sticky"));
}

/* However many protocols members know: the choice is made in one turn of a worker. */
static void many_protocols_are_no_burden(void **state)
{
    enum { MEMBERS = 5, NAMES = 15000 };
    struct fixture *f = *state;
    struct classic_protocol *p = xcalloc(NAMES, sizeof *p);
    char(*names)[8] = xcalloc(NAMES, sizeof *names);
    struct asked a[MEMBERS];
    clock_t began = clock();

    for (int i = 0; i < NAMES; i++)
        (void)snprintf(names[i], sizeof names[i], "p%d", 10000 + i);
    for (int m = 0; m < MEMBERS; m++) {
        char id[] = {(char)('a' + m), 0};

        for (int i = 0; i < NAMES; i++) /* most members prefer what the first one does not */
            p[i].name = str_from(names[m == 0 ? i : NAMES - 1 - i]);
        JOIN(f, &a[m], .new_id = id, .list = p, .list_count = NAMES);
    }
    pass(f, 2 * DELAY);
    assert_true(a[0].answered);
    assert_true(str_eq(classic_protocol_name(f->g), str_from(names[NAMES - 1])));
    assert_true(clock() - began < CLOCKS_PER_SEC);
    free(names);
    free(p);
}

static void group_has_a_size(void **state)
{
    struct fixture *f = *state;
    struct asked a[6];

    for (int i = 0; i < 6; i++) {
        char id[4] = {(char)('a' + i)};

        JOIN(f, &a[i], .new_id = id);
    }
    assert_int_equal(a[5].err, ERR_GROUP_MAX_SIZE_REACHED);
    pass(f, 2 * DELAY);
    assert_int_equal(classic_member_count(f->g), 5);
}

/* Whom the leader leaves out has nothing, whatever it had before. */
static void assignments_are_of_one_generation(void **state)
{
    struct fixture *f = *state;
    struct classic_assignment only = {STR_LIT("a"), {(const uint8_t *)"all", 3}};
    struct asked a, b;

    two_members(f);
    JOIN(f, &b, .id = "b", .metadata = "y");
    JOIN(f, &a, .id = "a");
    sync_as(f, &b, "b", 2, NULL, 0);
    assert_false(b.answered);
    sync_as(f, &a, "a", 2, &only, 1);
    assert_string_equal(a.assignment, "all");
    assert_string_equal(b.assignment, "");
}

/* A member whose answer got lost asks again, and nothing happens; so does a follower; a leader that
 * joins again has a reason. */
static void joining_again_without_news(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    two_members(f);
    assert_int_equal(JOIN(f, &b, .id = "b").err, ERR_NONE);
    assert_int_equal(b.generation, 1);
    assert_int_equal(classic_group_state(f->g), CLASSIC_STABLE);
    JOIN(f, &b, .id = "b", .metadata = "y");
    assert_false(b.answered);
    JOIN(f, &a, .id = "a");
    assert_int_equal(b.generation, 2);
    assert_int_equal(JOIN(f, &a, .id = "a").err, ERR_NONE); /* while it assigns */
    assert_int_equal(a.generation, 2);
    assign_as(f, &a, "a");
    JOIN(f, &a, .id = "a");
    assert_int_equal(classic_group_state(f->g), CLASSIC_PREPARING);
}

/* ---- static members: KIP-345, KIP-814 ---- */

static void static_member_takes_its_place_again(void **state)
{
    struct fixture *f = *state;
    struct asked a, b, again;

    JOIN(f, &a, .new_id = "a1", .instance = "a");
    JOIN(f, &b, .new_id = "b");
    pass(f, 2 * DELAY);
    assign_as(f, &a, "a1");
    JOIN(f, &again, .new_id = "a2", .instance = "a", .may_skip = true);
    assert_true(again.answered && again.leads && again.skip_assignment);
    assert_int_equal(again.generation, 1);
    assert_string_equal(again.assignment, "p:a1");
    /* The old id is fenced, whoever uses it. */
    assert_int_equal(classic_on_heartbeat(f->g, STR_LIT("a1"), STR_LIT("a"), 1, f->now_ns),
                     ERR_FENCED_INSTANCE_ID);
    assert_int_equal(JOIN(f, &a, .id = "a1", .instance = "a").err, ERR_FENCED_INSTANCE_ID);
    /* An old client would assign if it were told that it leads. */
    JOIN(f, &again, .new_id = "a3", .instance = "a");
    assert_false(again.leads);
    assert_string_equal(again.leader, "a2");
}

/* KIP-345: also one that began anew before it was answered for the first time. */
static void static_member_may_wait_again(void **state)
{
    struct fixture *f = *state;
    struct asked a, b, before, c;

    two_members(f);
    JOIN(f, &before, .new_id = "c1", .instance = "c");
    JOIN(f, &c, .new_id = "c2", .instance = "c");
    JOIN(f, &b, .id = "b");
    pass(f, SESSION - 1);
    (void)beat(f, "a", 1);
    pass(f, SESSION - 1);
    assert_false(c.answered);
    JOIN(f, &a, .id = "a");
    assert_string_equal(c.id, "c2");
}

static void operator_removes_by_instance(void **state)
{
    struct fixture *f = *state;
    struct asked a;

    JOIN(f, &a, .new_id = "a1", .instance = "a");
    pass(f, DELAY);
    assert_int_equal(classic_on_leave(f->g, STR_EMPTY, STR_LIT("b"), &f->out),
                     ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(classic_on_leave(f->g, STR_EMPTY, STR_LIT("a"), &f->out), ERR_NONE);
    classic_on_left(f->g, f->now_ns, &f->out);
    carry_out(f);
    assert_int_equal(classic_group_state(f->g), CLASSIC_EMPTY);
    assert_int_equal(classic_generation(f->g), 2);
}

/* ---- living and leaving ---- */

static void silent_member_is_gone(void **state)
{
    struct fixture *f = *state;
    struct asked a;

    two_members(f);
    pass(f, SESSION - 1);
    assert_int_equal(beat(f, "a", 1), ERR_NONE);
    pass(f, 2);
    assert_int_equal(beat(f, "a", 1), ERR_REBALANCE_IN_PROGRESS);
    JOIN(f, &a, .id = "a");
    assert_int_equal(a.generation, 2);
    assert_int_equal(classic_member_count(f->g), 1);
}

/* Who waits for others is alive; who joins for the first time may not be. */
static void waiting_is_living(void **state)
{
    struct fixture *f = *state;
    struct asked b, c;

    two_members(f);
    JOIN(f, &c, .new_id = "c");
    JOIN(f, &b, .id = "b");
    for (int i = 0; i < 5; i++) {
        pass(f, SESSION - 1);
        (void)beat(f, "a", 1);
    }
    assert_false(b.answered);
    assert_int_equal(classic_member_count(f->g), 3);
}

static void last_one_leaves_an_empty_group(void **state)
{
    struct fixture *f = *state;

    two_members(f);
    leave(f, "a", ERR_NONE);
    leave(f, "a", ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(classic_group_state(f->g), CLASSIC_PREPARING);
    leave(f, "b", ERR_NONE);
    assert_int_equal(classic_group_state(f->g), CLASSIC_EMPTY);
    assert_true(classic_is_idle(f->g));
}

/* Whoever comes while nobody is left says what the group speaks. */
static void newcomer_among_nobody(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    two_members(f);
    assert_int_equal(JOIN(f, &a, .new_id = "p", .asks_for_id = true).err, ERR_MEMBER_ID_REQUIRED);
    leave(f, "a", ERR_NONE);
    leave(f, "b", ERR_NONE);
    assert_int_equal(classic_group_state(f->g), CLASSIC_PREPARING); /* `p` may come */
    JOIN(f, &b, .new_id = "b", .protocols = {"other"}, .type = "connect");
    JOIN(f, &a, .id = "p", .protocols = {"other"}, .type = "connect");
    assert_true(a.answered && b.answered);
    assert_true(str_eq_lit(classic_protocol_type(f->g), "connect"));
}

static void who_joined_must_sync(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    JOIN(f, &a, .new_id = "a");
    JOIN(f, &b, .new_id = "b");
    pass(f, 2 * DELAY);
    assign_as(f, &a, "a");
    for (int i = 0; i < REBAL / 5000 + 1; i++) {
        pass(f, 5000);
        (void)beat(f, "a", 1);
        (void)beat(f, "b", 1); /* alive, and holds partitions that nobody reads */
    }
    assert_int_equal(beat(f, "b", 1), ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(beat(f, "a", 1), ERR_REBALANCE_IN_PROGRESS);
}

static enum err commit(struct fixture *f, const char *id, int32_t generation)
{
    return classic_on_commit(f->g, str_from(id), STR_NULL, generation, f->now_ns);
}

static void commits_are_the_generations_own(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    assert_int_equal(commit(f, "", -1), ERR_NONE); /* nobody manages this group */
    two_members(f);
    assert_int_equal(commit(f, "", -1), ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(commit(f, "a", 1), ERR_NONE);
    assert_int_equal(commit(f, "a", 0), ERR_ILLEGAL_GENERATION);
    assert_int_equal(commit(f, "x", 1), ERR_UNKNOWN_MEMBER_ID);
    JOIN(f, &b, .id = "b", .metadata = "y");
    assert_int_equal(commit(f, "a", 1), ERR_NONE); /* what it has done before it joins again */
    JOIN(f, &a, .id = "a");
    assert_int_equal(commit(f, "a", 2), ERR_REBALANCE_IN_PROGRESS);
}

/* ---- what others may know ---- */

/* Who asks may do so for thousands of offsets in one turn of a worker. */
static void subscriptions_are_read_once(void **state)
{
    enum { TOPICS = 20000, TOPIC_BYTES = 8 };
    struct fixture *f = *state;
    uint8_t *said = xcalloc(1, 6 + TOPICS * TOPIC_BYTES + 4);
    struct classic_protocol range = {STR_LIT("range"), {said, 6 + TOPICS * TOPIC_BYTES + 4}, NULL};
    clock_t began = clock();
    struct asked a;
    char name[16];

    store_be32(said + 2, TOPICS);
    for (int i = 0; i < TOPICS; i++) {
        (void)snprintf(name, sizeof name, "%06d", i);
        said[6 + i * TOPIC_BYTES + 1] = TOPIC_BYTES - 2;
        memcpy(said + 6 + i * TOPIC_BYTES + 2, name, TOPIC_BYTES - 2);
    }
    JOIN(f, &a, .new_id = "a", .list = &range, .list_count = 1);
    pass(f, DELAY);
    for (int i = 0; i < 2 * TOPICS; i++) {
        (void)snprintf(name, sizeof name, "%06d", i);
        assert_int_equal(classic_may_subscribe(f->g, str_from(name)), i < TOPICS);
    }
    assert_true(clock() - began < CLOCKS_PER_SEC);
    /* Until the member says something else. kafka-go says version 1 and ends where 0 does. */
    store_be16(said, 1);
    store_be32(said + 2, 1);
    store_be32(said + 6 + TOPIC_BYTES, UINT32_MAX); /* no user data */
    range.metadata.len = 6 + TOPIC_BYTES + 4;
    JOIN(f, &a, .id = "a", .list = &range, .list_count = 1);
    assert_true(classic_may_subscribe(f->g, STR_LIT("000000")));
    assert_false(classic_may_subscribe(f->g, STR_LIT("000001")));
    free(said);
}

/* ---- a new coordinator ---- */

static void reload(struct fixture *f, const struct classic_options *o)
{
    classic_free(f->g);
    assert_int_equal(classic_load(o, group_table_find(&f->stored, STR_LIT("g")), f->now_ns, &f->g),
                     ERR_NONE);
}

/* [H22] The same generation, members and assignments: nobody joins again. */
static void new_coordinator_goes_on(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    two_members(f);
    f->now_ns += SESSION * MS; /* nobody could be heard meanwhile */
    reload(f, &options);
    assert_int_equal(classic_group_state(f->g), CLASSIC_STABLE);
    assert_int_equal(beat(f, "a", 1), ERR_NONE);
    assert_int_equal(commit(f, "b", 1), ERR_NONE);
    sync_as(f, &b, "b", 1, NULL, 0);
    assert_string_equal(b.assignment, "p:b");
    assert_int_equal(JOIN(f, &a, .id = "a", .metadata = "y").err, ERR_AGAIN);
    JOIN(f, &b, .id = "b");
    assert_string_equal(b.leader, "a");
    assert_int_equal(b.generation, 2);
}

static void new_coordinator_between_join_and_sync(void **state)
{
    struct fixture *f = *state;
    struct asked a, b;

    JOIN(f, &a, .new_id = "a");
    JOIN(f, &b, .new_id = "b");
    pass(f, 2 * DELAY);
    reload(f, &options);
    sync_as(f, &b, "b", 1, NULL, 0);
    assign_as(f, &a, "a");
    assert_string_equal(b.assignment, "p:b");
}

/* group.max.size has become lower meanwhile. */
static void too_large_group_becomes_smaller(void **state)
{
    struct classic_options lower = options;
    struct fixture *f = *state;
    struct asked a, b;

    two_members(f);
    lower.size_max = 1;
    reload(f, &lower);
    assert_int_equal(beat(f, "a", 1), ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(JOIN(f, &b, .id = "b").err, ERR_AGAIN);
    assert_int_equal(JOIN(f, &a, .id = "a").err, ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(b.generation, 2); /* at once: nobody else is to come */
    assert_int_equal(classic_member_count(f->g), 1);
}

/* Members of a consumer group that is classic again know the epochs that it told them, and lose
 * nothing before they have joined. */
static void epochs_count_until_members_join(void **state)
{
    struct fixture *f = *state;
    struct classic_protocol range = {STR_LIT("range"), {(const uint8_t *)"x", 1}, NULL};
    struct classic_member members[2] = {{.id = STR_LIT("a"), .epoch = 5},
                                        {.id = STR_LIT("b"), .epoch = 6}};
    struct asked a, b;

    for (int i = 0; i < 2; i++) {
        members[i].instance_id = members[i].client_id = members[i].client_host = STR_NULL;
        members[i].session_timeout_ms = SESSION;
        members[i].rebalance_timeout_ms = REBAL;
        members[i].protocols = &range;
        members[i].protocol_count = 1;
    }
    classic_free(f->g);
    f->g = classic_resume(&options, 8, members, 2, false, f->now_ns, &f->out);
    carry_out(f);
    for (int elsewhere = 0; elsewhere < 2; elsewhere++) {
        assert_int_equal(commit(f, "a", 5), ERR_NONE);
        assert_int_equal(commit(f, "a", 6), ERR_ILLEGAL_GENERATION);
        assert_int_equal(beat(f, "b", 6), ERR_REBALANCE_IN_PROGRESS);
        reload(f, &options);
    }
    JOIN(f, &a, .id = "a");
    assert_int_equal(commit(f, "a", 5), ERR_NONE);
    JOIN(f, &b, .id = "b");
    assert_int_equal(b.generation, 9);
    assert_int_equal(beat(f, "b", 6), ERR_ILLEGAL_GENERATION);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(first_rebalance_waits_for_more),
        T(id_is_promised_first),
        T(newcomer_begins_a_generation),
        T(late_members_are_left_behind),
        T(protocol_must_be_shared),
        T(many_protocols_are_no_burden),
        T(group_has_a_size),
        T(assignments_are_of_one_generation),
        T(joining_again_without_news),
        T(static_member_takes_its_place_again),
        T(static_member_may_wait_again),
        T(operator_removes_by_instance),
        T(silent_member_is_gone),
        T(waiting_is_living),
        T(last_one_leaves_an_empty_group),
        T(newcomer_among_nobody),
        T(who_joined_must_sync),
        T(commits_are_the_generations_own),
        T(subscriptions_are_read_once),
        T(new_coordinator_goes_on),
        T(new_coordinator_between_join_and_sync),
        T(too_large_group_becomes_smaller),
        T(epochs_count_until_members_join),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
