/* One consumer group of KIP-848: members that follow what they are told never share a partition,
 * and in the end each reads its part. */
#include "tests/support/c/meta_fixture.h"

#include <stdio.h>

#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_consumer.h"
#include "tests/support/c/test_env.h"

#define MS      ((uint64_t)1000000)
#define CLIENTS 6

/* A consumer as it sees itself. */
struct client {
    char id[16], instance[16]; /* "": a dynamic member */
    int32_t epoch;             /* -1: it is no member */
    struct partition_set owned;
    struct partition_set told; /* what it is to have */
    bool reads_b;              /* topic "b", too */
    const char *regex;         /* NULL: it subscribes by name */
    bool said;                 /* all of it, since it joined */
};

struct fixture {
    struct meta *meta;
    struct group_consumer *g;
    struct group_table stored;
    uint64_t now_ns;
    struct client clients[CLIENTS];
    int ids;
};

static const struct consumer_options options = {
    .size_max = CLIENTS, .session_timeout_ms = 45000, .seed = 3};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->meta = meta_new(3);
    f->g = consumer_new(&options);
    f->now_ns = 1000 * MS;
    group_table_init(&f->stored);
    assert_int_equal(meta_do(f->meta, create_topic("a", 7, 1)), ERR_NONE);
    assert_int_equal(meta_do(f->meta, create_topic("b", 5, 1)), ERR_NONE);
    for (int i = 0; i < CLIENTS; i++)
        f->clients[i].epoch = -1;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < CLIENTS; i++) {
        partition_set_clear(&f->clients[i].owned);
        partition_set_clear(&f->clients[i].told);
    }
    consumer_free(f->g);
    group_table_drop(&f->stored);
    meta_free(f->meta);
    free(f);
    return 0;
}

static struct bytes bytes_of(const ProtobufCBinaryData *b)
{
    return (struct bytes){b->data, (int32_t)b->len};
}

static void store(struct fixture *f)
{
    struct group_changes c;

    group_changes_init(&c);
    consumer_store(f->g, (int64_t)(f->now_ns / MS), &c);
    for (size_t i = 0; i < c.change.n_removed; i++)
        group_table_remove_record(&f->stored, STR_LIT("g"), bytes_of(&c.change.removed[i]));
    for (size_t i = 0; i < c.change.n_records; i++)
        group_table_put_record(&f->stored, STR_LIT("g"), bytes_of(&c.change.records[i]->key),
                               bytes_of(&c.change.records[i]->value));
    group_changes_deinit(&c);
}

static void check_owners(const struct fixture *f)
{
    for (int a = 0; a < CLIENTS; a++) {
        for (int b = a + 1; b < CLIENTS; b++)
            assert_false(partition_set_meets(&f->clients[a].owned, &f->clients[b].owned));
    }
}

static enum err look(struct fixture *f, struct str regex, struct topic_pattern *out)
{
    struct test_env t;
    struct errmsg why;
    enum err e;

    test_env_init(&t);
    *out = (struct topic_pattern){.text = regex};
    e = topic_pattern_look(out, f->meta->image, &t.env, &why);
    test_env_deinit(&t);
    return e;
}

static enum err beat_as(struct fixture *f, struct client *c, int32_t epoch)
{
    struct str topics[2] = {STR_LIT("a"), STR_LIT("b")};
    struct consumer_answer out;
    bool all = epoch == 0 || !c->said;
    struct topic_pattern pattern = {.topic_count = 0};
    struct consumer_heartbeat h = {
        .member_id = str_from(c->id),
        .instance_id = c->instance[0] != '\0' ? str_from(c->instance) : STR_NULL,
        .epoch = epoch,
        .client_id = str_from(c->id),
        .client_host = str_from(c->id),
        .rack = STR_NULL,
        .assignor = STR_NULL,
        .pattern = all && c->regex != NULL ? &pattern : NULL,
        .rebalance_timeout_ms = all ? 60000 : -1,
        .topics = topics,
        .topic_count = all && c->regex == NULL ? 1 + c->reads_b : -1,
        .owned = &c->owned,
    };
    enum err e;

    if (all && c->regex != NULL)
        assert_int_equal(look(f, str_from(c->regex), &pattern), ERR_NONE);
    e = consumer_on_heartbeat(f->g, &h, f->meta->image, f->now_ns, &out);
    topic_pattern_clear(&pattern);

    if (out.store)
        store(f);
    if (e != ERR_NONE || epoch < 0)
        return e;
    c->epoch = out.member->epoch;
    c->said = true;
    if (out.assignment) {
        partition_set_clear(&c->told);
        c->told = partition_set_copy(&out.member->assigned);
    }
    return e;
}

static enum err beat(struct fixture *f, int i)
{
    return beat_as(f, &f->clients[i], f->clients[i].epoch);
}

/* It gives up what it is not to have, and reads all it is to have. */
static void obey(struct fixture *f, int i)
{
    struct client *c = &f->clients[i];

    partition_set_clear(&c->owned);
    c->owned = partition_set_copy(&c->told);
    check_owners(f);
}

static void join(struct fixture *f, int i)
{
    struct client *c = &f->clients[i];

    (void)snprintf(c->id, sizeof c->id, "m%d", f->ids++);
    partition_set_clear(&c->owned);
    partition_set_clear(&c->told);
    c->said = false;
    assert_int_equal(beat_as(f, c, 0), ERR_NONE);
    obey(f, i);
}

static void leave(struct fixture *f, int i, int32_t epoch)
{
    struct client *c = &f->clients[i];

    assert_int_equal(beat_as(f, c, epoch), ERR_NONE);
    partition_set_clear(&c->owned);
    partition_set_clear(&c->told);
    c->epoch = -1;
}

static bool somebody_is_away(const struct fixture *f)
{
    for (const struct consumer_member *m = consumer_member_next(f->g, NULL); m != NULL;
         m = consumer_member_next(f->g, m)) {
        if (m->epoch == CONSUMER_EPOCH_AWAY)
            return true;
    }
    return false;
}

static void settle(struct fixture *f)
{
    for (int round = 0; round < 10; round++) {
        for (int i = 0; i < CLIENTS; i++) {
            if (f->clients[i].epoch < 0)
                continue;
            assert_int_equal(beat(f, i), ERR_NONE);
            obey(f, i);
        }
    }
    assert_true(consumer_member_count(f->g) == 0 || somebody_is_away(f) ||
                consumer_group_state(f->g) == CONSUMER_STABLE);
}

/* Everything is read, by nobody much more than by another who could. */
static void check_shares(const struct fixture *f)
{
    int32_t total = 0, least = INT32_MAX, most = 0;
    int members = 0, read_b = 0;

    for (int i = 0; i < CLIENTS; i++) {
        if (f->clients[i].epoch < 0)
            continue;
        members++;
        read_b += f->clients[i].reads_b;
        total += f->clients[i].owned.n;
        least = MIN(least, f->clients[i].owned.n);
        most = MAX(most, f->clients[i].owned.n);
    }
    if (members == 0)
        return;
    assert_int_equal(total, 7 + (read_b > 0 ? 5 : 0));
    if (read_b == members || read_b == 0)
        assert_true(most - least <= 1);
}

static void members_share_topics(void **state)
{
    struct fixture *f = *state;

    join(f, 0);
    assert_int_equal(f->clients[0].epoch, 2);
    assert_int_equal(f->clients[0].owned.n, 7);
    join(f, 1);
    assert_int_equal(f->clients[1].owned.n, 0); /* the other has to give up first */
    assert_int_equal(beat(f, 0), ERR_NONE);
    assert_int_equal(f->clients[0].told.n, 4);
    assert_int_equal(beat(f, 1), ERR_NONE);
    assert_int_equal(f->clients[1].told.n, 0);
    obey(f, 0);
    assert_int_equal(beat(f, 0), ERR_NONE); /* says so */
    assert_int_equal(beat(f, 1), ERR_NONE);
    assert_int_equal(f->clients[1].told.n, 3);
    assert_int_equal(f->clients[0].epoch, 3);
    assert_int_equal(f->clients[1].epoch, 3);
}

static void epochs_fence(void **state)
{
    struct fixture *f = *state;
    struct client *c = &f->clients[0];

    join(f, 0);
    join(f, 1);
    settle(f);
    assert_int_equal(beat_as(f, c, c->epoch + 1), ERR_FENCED_MEMBER_EPOCH);
    assert_int_equal(consumer_check_member(f->g, str_from(c->id), STR_NULL, c->epoch - 1),
                     ERR_STALE_MEMBER_EPOCH);
    assert_int_equal(consumer_check_member(f->g, str_from(c->id), STR_NULL, c->epoch), ERR_NONE);
    /* The answer with the new epoch was lost: the old one is taken once more. */
    assert_int_equal(beat_as(f, c, c->epoch - 1), ERR_NONE);
    /* Fenced, it has given up everything, and begins anew. */
    partition_set_clear(&c->owned);
    assert_int_equal(beat_as(f, c, 0), ERR_NONE);
    settle(f);
    check_shares(f);
}

/* A consumer that closes leaves first, and commits then. */
static void who_has_left_may_commit(void **state)
{
    struct fixture *f = *state;
    struct str id;

    join(f, 0);
    id = str_from(f->clients[0].id);
    assert_int_equal(consumer_check_member(f->g, id, STR_NULL, -1), ERR_STALE_MEMBER_EPOCH);
    leave(f, 0, CONSUMER_EPOCH_LEAVE);
    assert_int_equal(consumer_check_member(f->g, id, STR_NULL, -1), ERR_NONE);
}

static void silent_member_is_gone(void **state)
{
    struct fixture *f = *state;

    join(f, 0);
    join(f, 1);
    settle(f);
    f->now_ns += 44000 * MS;
    assert_int_equal(beat(f, 0), ERR_NONE);
    f->now_ns += 2000 * MS;
    assert_true(consumer_on_time(f->g, f->now_ns));
    store(f);
    assert_int_equal(beat(f, 1), ERR_UNKNOWN_MEMBER_ID);
    partition_set_clear(&f->clients[1].owned);
    f->clients[1].epoch = -1;
    settle(f);
    assert_int_equal(f->clients[0].owned.n, 7);
}

/* Who does not give up in time what others wait for is out. */
static void revocation_has_a_limit(void **state)
{
    struct fixture *f = *state;

    join(f, 0);
    join(f, 1);
    for (int i = 0; i < 7; i++) {
        (void)beat(f, 0); /* alive, and holds on */
        (void)beat(f, 1);
        f->now_ns += 10000 * MS;
        (void)consumer_on_time(f->g, f->now_ns);
    }
    assert_int_equal(beat(f, 0), ERR_UNKNOWN_MEMBER_ID);
}

static void static_member_comes_back(void **state)
{
    struct fixture *f = *state;
    struct partition_set before;

    (void)snprintf(f->clients[0].instance, sizeof f->clients[0].instance, "one");
    join(f, 0);
    join(f, 1);
    settle(f);
    before = partition_set_copy(&f->clients[0].owned);
    leave(f, 0, CONSUMER_EPOCH_AWAY);
    settle(f);
    assert_int_equal(f->clients[1].owned.n, 3); /* nobody takes its part */
    join(f, 0);
    settle(f);
    assert_true(partition_set_eq(&f->clients[0].owned, &before));
    partition_set_clear(&before);
    /* It may be another process, elsewhere. */
    for (const struct consumer_member *m = consumer_member_next(f->g, NULL); m != NULL;
         m = consumer_member_next(f->g, m)) {
        assert_true(str_eq(m->client_id, m->id));
        assert_true(str_eq(m->client_host, m->id));
    }
    (void)snprintf(f->clients[2].instance, sizeof f->clients[2].instance, "one");
    (void)snprintf(f->clients[2].id, sizeof f->clients[2].id, "other");
    assert_int_equal(beat_as(f, &f->clients[2], 0), ERR_UNRELEASED_INSTANCE_ID);
}

static void operator_removes_members(void **state)
{
    struct fixture *f = *state;

    (void)snprintf(f->clients[0].instance, sizeof f->clients[0].instance, "one");
    join(f, 0);
    join(f, 1);
    assert_int_equal(consumer_on_classic_leave(f->g, STR_EMPTY, STR_LIT("one")), ERR_NONE);
    assert_int_equal(consumer_on_classic_leave(f->g, str_from(f->clients[1].id), STR_NULL),
                     ERR_NONE);
    assert_int_equal(consumer_member_count(f->g), 0);
}

static void topics_come_and_go(void **state)
{
    struct fixture *f = *state;

    f->clients[0].reads_b = f->clients[1].reads_b = true;
    join(f, 0);
    join(f, 1);
    settle(f);
    assert_int_equal(meta_do(f->meta, delete_topic("b")), ERR_NONE);
    settle(f);
    assert_int_equal(f->clients[0].owned.n + f->clients[1].owned.n, 7);
    assert_int_equal(meta_do(f->meta, create_topic("b", 9, 1)), ERR_NONE);
    assert_int_equal(meta_do(f->meta, create_partitions("a", 8)), ERR_NONE);
    settle(f);
    assert_int_equal(f->clients[0].owned.n + f->clients[1].owned.n, 17);
}

static void go_on_elsewhere(struct fixture *f)
{
    store(f);
    consumer_free(f->g);
    assert_int_equal(
        consumer_load(&options, group_table_find(&f->stored, STR_LIT("g")), f->now_ns, &f->g),
        ERR_NONE);
}

static void regex_finds_new_topics(void **state)
{
    struct fixture *f = *state;
    struct topic_pattern found;
    struct str text;
    int32_t epoch;

    f->clients[0].regex = "b|b-[0-9]+";
    join(f, 0);
    join(f, 1); /* reads "a" */
    settle(f);
    assert_int_equal(f->clients[0].owned.n, 5);
    assert_int_equal(f->clients[1].owned.n, 7);
    assert_true(consumer_subscribes(f->g, STR_LIT("b")));
    assert_false(consumer_stale_pattern(f->g, f->meta->image, &text));
    assert_int_equal(meta_do(f->meta, create_topic("b-2", 3, 1)), ERR_NONE);
    assert_int_equal(meta_do(f->meta, create_topic("b-2-not", 3, 1)), ERR_NONE);
    assert_true(consumer_stale_pattern(f->g, f->meta->image, &text));
    assert_true(str_eq_lit(text, "b|b-[0-9]+"));
    assert_int_equal(look(f, text, &found), ERR_NONE);
    assert_true(consumer_on_topics(f->g, &found, f->meta->image, f->now_ns));
    topic_pattern_clear(&found);
    assert_false(consumer_stale_pattern(f->g, f->meta->image, &text));
    settle(f);
    assert_int_equal(f->clients[0].owned.n, 8);
    /* Another coordinator changes nothing, though it has to look again. */
    epoch = consumer_epoch(f->g);
    go_on_elsewhere(f);
    settle(f);
    assert_int_equal(consumer_epoch(f->g), epoch);
    assert_int_equal(f->clients[0].owned.n, 8);
    assert_true(consumer_stale_pattern(f->g, f->meta->image, &text));
    leave(f, 0, CONSUMER_EPOCH_LEAVE);
    settle(f);
    assert_false(consumer_stale_pattern(f->g, f->meta->image, &text));
    f->clients[0].regex = NULL;
}

/* What it is to read came with an answer that was lost. */
static void who_says_all_is_told_all(void **state)
{
    static const char *const regexes[] = {NULL, "a"};
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(regexes); i++) {
        f->clients[0].regex = regexes[i];
        join(f, 0);
        partition_set_clear(&f->clients[0].told);
        f->clients[0].said = false;
        assert_int_equal(beat(f, 0), ERR_NONE);
        assert_int_equal(f->clients[0].told.n, 7);
        leave(f, 0, CONSUMER_EPOCH_LEAVE);
    }
}

/* [H22] Whoever says all of it again to another coordinator changes nothing. */
static void saying_the_same_changes_nothing(void **state)
{
    struct fixture *f = *state;
    int32_t epoch;

    f->clients[0].regex = ""; /* as librdkafka says that it has none */
    join(f, 0);
    join(f, 1);
    settle(f);
    epoch = consumer_epoch(f->g);
    go_on_elsewhere(f);
    f->clients[0].said = f->clients[1].said = false;
    settle(f);
    assert_int_equal(consumer_epoch(f->g), epoch);
    f->clients[0].regex = NULL;
}

static void hostile_regexes_are_refused(void **state)
{
    static const char *const refused[] = {"a(", "((a{100}){100}){100}", "(a)\\1", "[z-a]"};
    struct fixture *f = *state;
    struct topic_pattern found;

    for (size_t i = 0; i < ARRAY_COUNT(refused); i++)
        assert_int_equal(look(f, str_from(refused[i]), &found), ERR_INVALID_REGULAR_EXPRESSION);
    assert_int_equal(look(f, STR_LIT("((a|aa)+)+"), &found), ERR_NONE);
    assert_int_equal(found.topic_count, 1);
    topic_pattern_clear(&found);
}

/* ---- members of the classic protocol ---- */

/* Of "b" and "a", in that order. */
static enum err join_classic(struct fixture *f, const char *id, const char *protocol)
{
    static const uint8_t subscription[] = {0,   0, 0, 0,   0,    2,    0,    1,
                                           'b', 0, 1, 'a', 0xff, 0xff, 0xff, 0xff};
    struct classic_protocol p = {str_from(protocol), {subscription, sizeof subscription}, NULL};
    struct classic_join j = {.member_id = str_from(id),
                             .instance_id = STR_NULL,
                             .client_id = STR_LIT("c"),
                             .client_host = STR_LIT("/h"),
                             .protocol_type = STR_LIT("consumer"),
                             .session_timeout_ms = 45000,
                             .rebalance_timeout_ms = 60000,
                             .protocols = &p,
                             .protocol_count = 1};
    struct consumer_answer out;

    return consumer_on_join(f->g, &j, f->meta->image, f->now_ns, &out);
}

/* Else each would call the other back for ever. */
static void joining_again_begins_no_epoch(void **state)
{
    struct fixture *f = *state;
    int32_t epochs[2];

    for (int i = 0; i < 2; i++) {
        assert_int_equal(join_classic(f, "x", "range"), ERR_NONE);
        assert_int_equal(join_classic(f, "y", "range"), ERR_NONE);
        epochs[i] = consumer_epoch(f->g);
    }
    assert_int_equal(epochs[0], epochs[1]);
}

static void classic_members_share_a_protocol(void **state)
{
    struct fixture *f = *state;

    join(f, 0); /* has none, and does not count */
    assert_int_equal(join_classic(f, "x", "range"), ERR_NONE);
    assert_int_equal(join_classic(f, "y", "other"), ERR_INCONSISTENT_GROUP_PROTOCOL);
    assert_int_equal(join_classic(f, "y", "range"), ERR_NONE);
}

static void assignments_keep_their_interval(void **state)
{
    struct fixture *f = *state;

    consumer_set_assignment_interval(f->g, 1000);
    join(f, 0); /* the first assignment does not wait */
    assert_int_equal(f->clients[0].owned.n, 7);
    f->now_ns += 999 * MS;
    join(f, 1);
    join(f, 2);
    assert_int_equal(beat(f, 0), ERR_NONE);
    assert_int_equal(f->clients[0].told.n, 7);
    assert_int_equal(f->clients[2].epoch, 2);
    assert_int_equal(consumer_epoch(f->g), 4);
    assert_int_equal(consumer_group_state(f->g), CONSUMER_ASSIGNING);

    f->now_ns += MS;
    assert_int_equal(beat(f, 0), ERR_NONE);
    assert_int_equal(f->clients[0].told.n, 3);
    assert_int_equal(consumer_target_epoch(f->g), 4);
    settle(f);
    check_shares(f);

    for (int i = 0; i < 3; i++)
        leave(f, i, CONSUMER_EPOCH_LEAVE);
    join(f, 0); /* nor does the first one after the group was empty */
    assert_int_equal(f->clients[0].owned.n, 7);
}

static void unsubscribing_does_not_wait_for_the_interval(void **state)
{
    struct fixture *f = *state;
    struct client *c = &f->clients[0];

    consumer_set_assignment_interval(f->g, 1000);
    c->reads_b = true;
    join(f, 0);
    assert_int_equal(c->owned.n, 12);
    c->reads_b = c->said = false;
    assert_int_equal(beat(f, 0), ERR_NONE);
    assert_int_equal(c->told.n, 7);
    assert_int_equal(c->epoch, 2);
}

/* Such a member makes targets only by joining, so it must be asked to join when they are due. */
static void classic_member_joins_again_after_the_interval(void **state)
{
    struct fixture *f = *state;

    consumer_set_assignment_interval(f->g, 1000);
    join(f, 0);
    assert_int_equal(join_classic(f, "x", "range"), ERR_NONE);
    assert_int_equal(consumer_on_classic_heartbeat(f->g, STR_LIT("x"), STR_NULL, 2, f->now_ns),
                     ERR_NONE);
    f->now_ns += 1000 * MS;
    assert_int_equal(consumer_on_classic_heartbeat(f->g, STR_LIT("x"), STR_NULL, 2, f->now_ns),
                     ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(join_classic(f, "x", "range"), ERR_NONE);
    assert_int_equal(consumer_target_epoch(f->g), 3);
}

/* The group counts its settled members. This looks at each of them instead. */
static void check_state(const struct fixture *f)
{
    bool settled =
        consumer_member_count(f->g) > 0 && consumer_epoch(f->g) == consumer_target_epoch(f->g);

    for (const struct consumer_member *m = consumer_member_next(f->g, NULL); m != NULL;
         m = consumer_member_next(f->g, m)) {
        assert_true(m->epoch <= consumer_target_epoch(f->g));
        settled = settled && m->state == MEMBER_STABLE && m->epoch == consumer_target_epoch(f->g);
    }
    assert_int_equal(consumer_group_state(f->g) == CONSUMER_STABLE, settled);
}

/* [H22] At any moment another coordinator may go on. */
static void run_history(struct fixture *f, int32_t interval_ms)
{
    uint64_t x = 88172645463325252ull;

    for (int step = 0; step < 20000; step++) {
        int i;

        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        i = (int)(x % CLIENTS);
        consumer_set_assignment_interval(f->g, interval_ms);
        switch ((x >> 8) % 40) {
        case 0:
            if (f->clients[i].epoch >= 0)
                leave(f, i, CONSUMER_EPOCH_LEAVE);
            break;
        case 1:
        case 2:
            if (f->clients[i].epoch >= 0)
                break;
            f->clients[i].reads_b = (x >> 20) % 2 == 0;
            join(f, i);
            break;
        case 3:
            consumer_free(f->g);
            f->g = NULL;
            if (group_table_find(&f->stored, STR_LIT("g")) == NULL)
                f->g = consumer_new(&options);
            else
                assert_int_equal(consumer_load(&options, group_table_find(&f->stored, STR_LIT("g")),
                                               f->now_ns, &f->g),
                                 ERR_NONE);
            /* The first time it says all. */
            group_table_remove(&f->stored, STR_LIT("g"));
            store(f);
            break;
        case 4:
            for (int k = 0; k < CLIENTS; k++) { /* each says what it subscribes to by now */
                if (f->clients[k].epoch >= 0)
                    assert_int_equal(beat(f, k), ERR_NONE);
            }
            f->now_ns += (uint64_t)interval_ms * MS;
            settle(f);
            check_shares(f);
            break;
        case 5:
            f->clients[i].reads_b = !f->clients[i].reads_b;
            f->clients[i].said = false;
            break;
        case 6:
            if (consumer_on_log_loss(f->g))
                store(f);
            break;
        default:
            if (f->clients[i].epoch < 0)
                break;
            assert_int_equal(beat(f, i), ERR_NONE);
            if ((x >> 20) % 3 != 0)
                obey(f, i);
            break;
        }
        f->now_ns += MS;
        check_state(f);
    }
}

static int64_t stored_state_ms(const struct fixture *f)
{
    struct group_summary s;

    assert_true(group_stored_summary(group_table_find(&f->stored, STR_LIT("g")), &s));
    return s.state_ms;
}

static void a_loss_recalls_all_partitions(void **state)
{
    struct fixture *f = *state;

    join(f, 0);
    f->now_ns += 1000 * MS;
    join(f, 1);
    (void)snprintf(f->clients[2].instance, sizeof f->clients[2].instance, "away");
    join(f, 2);
    settle(f);
    leave(f, 2, CONSUMER_EPOCH_AWAY);
    assert_int_equal(stored_state_ms(f), 1000); /* Member 0 has kept partitions since then. */

    assert_true(consumer_on_log_loss(f->g));
    store(f);
    assert_false(consumer_on_log_loss(f->g));
    for (int round = 0; round < 3; round++) { /* Member 1 still works on what it has read. */
        assert_int_equal(beat(f, 0), ERR_NONE);
        obey(f, 0);
        assert_int_equal(beat(f, 1), ERR_NONE);
        assert_int_equal(f->clients[0].owned.n + f->clients[1].told.n, 0);
    }
    assert_int_equal(stored_state_ms(f), 1000);
    obey(f, 1);
    settle(f);
    assert_int_equal(stored_state_ms(f), 2000);
    join(f, 2);
    settle(f);
    check_shares(f);
}

static void any_history_keeps_one_owner(void **state)
{
    run_history(*state, 0);
}

static void any_history_with_an_interval_keeps_one_owner(void **state)
{
    run_history(*state, 30);
}

/* ---- assignors ---- */

static void range_shares_out_alike(void **state)
{
    struct assignor_topic topics[2] = {{{{1}}, 3}, {{{2}}, 3}};
    int32_t both[2] = {0, 1};
    struct assignor_member m[2] = {
        {.id = STR_LIT("z"), .instance_id = STR_LIT("i"), .topics = both, .topic_count = 2},
        {.id = STR_LIT("a"), .instance_id = STR_NULL, .topics = both, .topic_count = 2},
    };

    (void)state;
    assignor_assign(ASSIGNOR_RANGE, topics, 2, m, 2);
    assert_int_equal(m[0].target.n, 4); /* static members first */
    assert_int_equal(m[1].target.n, 2);
    assert_int_equal(m[1].target.v[0].partition, 2);
    assert_int_equal(m[1].target.v[1].partition, 2);
    partition_set_clear(&m[0].target);
    partition_set_clear(&m[1].target);
}

/* Consumers start one after the other, and stop so. Nothing moves but the part of who comes or
 * goes. */
static void uniform_moves_little(void **state)
{
    enum { MEMBERS = 50, PARTITIONS = 1000 };
    struct assignor_topic topics[2] = {{{{1}}, 700}, {{{2}}, PARTITIONS - 700}};
    int32_t both[2] = {0, 1};
    struct partition_set had[MEMBERS] = {{0}};
    char ids[MEMBERS][8];

    (void)state;
    for (int i = 0; i < MEMBERS; i++)
        (void)snprintf(ids[i], sizeof ids[i], "m%02d", i * 7 % MEMBERS);
    for (int step = 1; step < 2 * MEMBERS; step++) {
        int first = MAX(step - MEMBERS, 0), count = MIN(step, MEMBERS) - first;
        int32_t moved = PARTITIONS;
        struct assignor_member m[MEMBERS];

        for (int i = 0; i < count; i++)
            m[i] = (struct assignor_member){.id = str_from(ids[first + i]),
                                            .instance_id = STR_NULL,
                                            .topics = both,
                                            .topic_count = 2,
                                            .before = &had[first + i]};
        assignor_assign(ASSIGNOR_UNIFORM, topics, 2, m, count);
        for (int i = 0; i < count; i++) {
            struct partition_set kept = partition_set_both(&had[first + i], &m[i].target);

            moved -= kept.n;
            partition_set_clear(&kept);
            assert_in_range(m[i].target.n, PARTITIONS / count, (PARTITIONS - 1) / count + 1);
            partition_set_move(&had[first + i], &m[i].target);
        }
        assert_int_equal(moved, first == 0 ? PARTITIONS / count : had[first - 1].n);
        if (first > 0)
            partition_set_clear(&had[first - 1]);
    }
    partition_set_clear(&had[MEMBERS - 1]);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(members_share_topics),
        T(epochs_fence),
        T(who_has_left_may_commit),
        T(silent_member_is_gone),
        T(revocation_has_a_limit),
        T(static_member_comes_back),
        T(operator_removes_members),
        T(topics_come_and_go),
        T(regex_finds_new_topics),
        T(who_says_all_is_told_all),
        T(saying_the_same_changes_nothing),
        T(hostile_regexes_are_refused),
        T(joining_again_begins_no_epoch),
        T(classic_members_share_a_protocol),
        T(assignments_keep_their_interval),
        T(unsubscribing_does_not_wait_for_the_interval),
        T(classic_member_joins_again_after_the_interval),
        T(a_loss_recalls_all_partitions),
        T(any_history_keeps_one_owner),
        T(any_history_with_an_interval_keeps_one_owner),
        cmocka_unit_test(range_shares_out_alike),
        cmocka_unit_test(uniform_moves_little),
    };
#undef T

    return cmocka_run_group_tests(tests, NULL, NULL);
}
