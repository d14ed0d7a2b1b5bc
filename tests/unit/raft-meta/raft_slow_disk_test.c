/* The real libraft behind its guard, as voter 1 of three, on a disk whose syncs take 300 ms. */
#include "raft-meta/libraft/raft_io_guard.h"

#include <stddef.h>
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <stdlib.h>

#define ADDRESS "2@x"
#define SYNC_MS 300

struct fixture {
    struct raft raft;
    struct raft_fsm fsm;
    struct raft_io inner;
    struct guard *guard;
    raft_time now;
    struct raft_io_append *append;
    raft_io_append_cb append_cb;
    struct raft_io_async_work *work; /* NULL: no term or vote is being stored */
    bool is_stalled;
    bool are_others_stalled;
    int sent_count;
    struct raft_message sent; /* the last one */
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
};

static int disk_init(struct raft_io *io, raft_id id, const char *address)
{
    (void)io;
    (void)id;
    (void)address;
    return 0;
}

static int disk_load(struct raft_io *io, raft_term *term, raft_id *voted_for,
                     struct raft_snapshot **snapshot, raft_index *start,
                     struct raft_entry *entries[], size_t *count)
{
    (void)io;
    *term = 3;
    *voted_for = 0;
    *snapshot = NULL;
    *start = 1;
    *entries = NULL;
    *count = 0;
    return 0;
}

static int disk_start(struct raft_io *io, unsigned msecs, raft_io_tick_cb tick,
                      raft_io_recv_cb recv)
{
    struct fixture *f = io->impl;

    (void)msecs;
    f->tick = tick;
    f->recv = recv;
    return 0;
}

/* Stores a term or a vote. */
static int disk_sync(struct raft_io *io, unsigned long long value)
{
    (void)value;
    ((struct fixture *)io->impl)->now += SYNC_MS;
    return 0;
}

static int disk_async_work(struct raft_io *io, struct raft_io_async_work *work,
                           raft_io_async_work_cb cb)
{
    struct fixture *f = io->impl;

    assert_null(f->work);
    work->cb = cb;
    f->work = work;
    return 0;
}

static void store_votes(struct fixture *f)
{
    for (struct raft_io_async_work *work; !f->is_stalled && (work = f->work) != NULL;) {
        f->work = NULL;
        work->cb(work, work->work(work));
    }
}

static int disk_append(struct raft_io *io, struct raft_io_append *request,
                       const struct raft_entry entries[], unsigned count, raft_io_append_cb cb)
{
    struct fixture *f = io->impl;

    (void)entries;
    (void)count;
    f->append = request;
    f->append_cb = cb;
    return 0;
}

static void disk_close(struct raft_io *io, raft_io_close_cb cb)
{
    cb(io);
}

static raft_time disk_time(struct raft_io *io)
{
    return ((struct fixture *)io->impl)->now;
}

static int shortest(struct raft_io *io, int min, int max)
{
    (void)io;
    (void)max;
    return min;
}

static int send_nowhere(void *ctx, const struct raft_message *m)
{
    struct fixture *f = ctx;

    f->sent = *m;
    f->sent_count++;
    return 0;
}

static void on_leading(void *ctx)
{
    (void)ctx;
}

static bool may_hand_over(void *ctx, uint64_t age_ms)
{
    (void)age_ms;
    return !((struct fixture *)ctx)->are_others_stalled;
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->fsm.version = 1;
    f->inner = (struct raft_io){.version = 2,
                                .impl = f,
                                .init = disk_init,
                                .load = disk_load,
                                .start = disk_start,
                                .set_term = disk_sync,
                                .set_vote = disk_sync,
                                .async_work = disk_async_work,
                                .append = disk_append,
                                .close = disk_close,
                                .time = disk_time,
                                .random = shortest};
    f->guard = guard_new(&(struct guard_options){.inner = &f->inner,
                                                 .raft = &f->raft,
                                                 .on_leading = on_leading,
                                                 .may_hand_over = may_hand_over,
                                                 .send = send_nowhere,
                                                 .ctx = f});
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    raft_close(&f->raft, NULL);
    guard_free(f->guard);
    free(f);
    return 0;
}

/* Moves the clock in ticks. Voter 2 responds to each with `stored` as the end of its log. */
static void pass_time(struct fixture *f, raft_time ms, raft_index stored)
{
    for (raft_time end = f->now + ms; f->now < end;) {
        struct raft_message m = {
            .type = RAFT_IO_APPEND_ENTRIES_RESULT,
            .server_id = 2,
            .server_address = ADDRESS,
            .append_entries_result = {.term = f->raft.current_term, .last_log_index = stored}};

        f->now += 50;
        if (f->raft.state == RAFT_LEADER)
            f->recv(&f->inner, &m);
        f->tick(&f->inner);
        store_votes(f);
    }
}

static void start(struct fixture *f)
{
    assert_int_equal(raft_init(&f->raft, guard_io(f->guard), &f->fsm, 1, "own"), 0);
    raft_set_election_timeout(&f->raft, 500);
    assert_int_equal(raft_configuration_add(&f->raft.configuration, 1, "own", RAFT_VOTER), 0);
    assert_int_equal(raft_configuration_add(&f->raft.configuration, 2, ADDRESS, RAFT_VOTER), 0);
    assert_int_equal(raft_configuration_add(&f->raft.configuration, 3, "3@x", RAFT_VOTER), 0);
    assert_int_equal(raft_start(&f->raft), 0);
}

/* Voter 1 of three becomes a candidate in term 4. */
static void campaign(struct fixture *f)
{
    start(f);
    pass_time(f, 500, 0);
    assert_int_equal(f->raft.current_term, 4);
}

/* Voter 1 of three wins term 4, although the vote of voter 2 takes as long as its own. */
static void win_on_slow_disks(struct fixture *f)
{
    struct raft_message vote = {
        .type = RAFT_IO_REQUEST_VOTE_RESULT,
        .server_id = 2,
        .server_address = ADDRESS,
        .request_vote_result = {.term = 4, .vote_granted = true, .pre_vote = raft_tribool_false}};

    campaign(f);
    pass_time(f, 2 * (raft_time)SYNC_MS, 0);
    f->recv(&f->inner, &vote);
    assert_int_equal(f->raft.state, RAFT_LEADER);
    pass_time(f, SYNC_MS, 0);
    f->append_cb(f->append, 0);
    pass_time(f, 50, 1);
    assert_true(guard_leads(f->guard));
}

/* G31: the timeout covers the syncs of a vote, and returns to its setting with the first commit. */
static void slow_votes_elect_a_leader(void **state)
{
    struct fixture *f = *state;

    win_on_slow_disks(f);
    assert_int_equal(f->raft.current_term, 4);
    assert_int_equal(f->raft.election_timeout, 500);
}

/* [H14 b] A leader hands over only when another voter's disk is faster than its own. */
static void leader_stays_while_all_disks_are_slow(void **state)
{
    struct fixture *f = *state;
    struct raft_barrier entry = {0};

    win_on_slow_disks(f);
    assert_int_equal(raft_barrier(&f->raft, &entry, NULL), 0);
    pass_time(f, 5000, 1);
    assert_int_equal(guard_counts(f->guard)->transfers + guard_counts(f->guard)->silences, 0);
    pass_time(f, 5 * SYNC_MS + 50, 2); /* what a handover takes on these disks */
    assert_int_equal(guard_counts(f->guard)->transfers, 1);
    assert_int_equal(guard_counts(f->guard)->silences, 1);
    f->append_cb(f->append, 0);
    assert_int_equal(f->raft.commit_index, 2);
}

/* [H14 b] A sync that takes four times as long as usual still ends before a handover would. */
static void leader_outlasts_one_long_sync(void **state)
{
    struct fixture *f = *state;
    struct raft_barrier entry = {0};

    win_on_slow_disks(f);
    assert_int_equal(raft_barrier(&f->raft, &entry, NULL), 0);
    pass_time(f, SYNC_MS, 1);
    pass_time(f, 3 * (raft_time)SYNC_MS, 2);
    f->append_cb(f->append, 0);
    assert_int_equal(guard_counts(f->guard)->transfers + guard_counts(f->guard)->silences, 0);
    assert_int_equal(f->raft.commit_index, 2);
}

/* [H14 b] If another voter's disk is fast, the leader hands over after two election timeouts. */
static void leader_yields_to_a_fast_disk(void **state)
{
    struct fixture *f = *state;
    struct raft_barrier entry = {0};

    win_on_slow_disks(f);
    assert_int_equal(raft_barrier(&f->raft, &entry, NULL), 0);
    pass_time(f, 1000, 2);
    assert_int_equal(guard_counts(f->guard)->transfers, 1);
    f->append_cb(f->append, 0);
}

/* [H14 b] Voter 2 stored the entry just before all disks stalled, so no election could end. */
static void leader_stays_until_another_disk_works(void **state)
{
    struct fixture *f = *state;
    struct raft_barrier entry = {0};

    win_on_slow_disks(f);
    assert_int_equal(raft_barrier(&f->raft, &entry, NULL), 0);
    f->are_others_stalled = true;
    pass_time(f, 5000, 2);

    uint64_t attempts = guard_counts(f->guard)->transfers + guard_counts(f->guard)->silences;

    f->are_others_stalled = false;
    pass_time(f, 50, 2);
    f->append_cb(f->append, 0);
    assert_int_equal(attempts, 0);
    assert_int_equal(guard_counts(f->guard)->transfers, 1);
}

/* [H14 b] A late response does not make disks count as slow that were fast before the stall. */
static void stall_of_a_fast_disk_ends_early(void **state)
{
    struct fixture *f = *state;
    struct raft_barrier fast = {0}, stalled = {0};

    win_on_slow_disks(f);
    assert_int_equal(raft_barrier(&f->raft, &fast, NULL), 0);
    f->append_cb(f->append, 0);
    assert_int_equal(raft_barrier(&f->raft, &stalled, NULL), 0);
    pass_time(f, 5000, 2);
    pass_time(f, 600, 3);
    assert_int_equal(guard_counts(f->guard)->transfers, 1);
    f->append_cb(f->append, 0);
}

static int longest(struct raft_io *io, int min, int max)
{
    (void)io;
    (void)min;
    return max - 1;
}

static void rival_campaigns(struct fixture *f, raft_id id, raft_index last_index)
{
    struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE,
                             .server_id = id,
                             .server_address = ADDRESS,
                             .request_vote = {.term = f->raft.current_term,
                                              .candidate_id = id,
                                              .last_log_index = last_index,
                                              .last_log_term = last_index > 0 ? 3 : 0}};

    f->recv(&f->inner, &m);
}

/* [H15] It does so although it has drawn the shortest timeout and comes before a second rival. */
static void candidate_yields_to_a_newer_log(void **state)
{
    struct fixture *f = *state;

    campaign(f);
    rival_campaigns(f, 2, 7);
    rival_campaigns(f, 3, 0);
    pass_time(f, 2 * (raft_time)f->raft.election_timeout - 50, 0);
    assert_int_equal(f->raft.current_term, 4);
    pass_time(f, 50, 0);
    assert_int_equal(f->raft.current_term, 5);
}

/* [H15] The rival's timeout may be twice as long, so that both have campaigned together again. */
static void second_tie_changes_the_wait(void **state)
{
    struct fixture *f = *state;

    candidate_yields_to_a_newer_log(state);
    rival_campaigns(f, 2, 7);
    pass_time(f, 3 * (raft_time)f->raft.election_timeout - 50, 0);
    assert_int_equal(f->raft.current_term, 5);
    pass_time(f, 50, 0);
    assert_int_equal(f->raft.current_term, 6);
}

/* [H15] It does so although it has drawn the longest timeout. */
static void lowest_id_campaigns_first_after_a_tie(void **state)
{
    struct fixture *f = *state;

    campaign(f);
    f->inner.random = longest;
    pass_time(f, f->raft.election_timeout, 0);
    assert_int_equal(f->raft.current_term, 5);
    rival_campaigns(f, 2, 0);
    pass_time(f, f->raft.election_timeout, 0);
    assert_int_equal(f->raft.current_term, 6);
}

/* G34 */
static void candidate_is_silent_until_its_vote_is_stored(void **state)
{
    struct fixture *f = *state;

    f->is_stalled = true;
    campaign(f);
    pass_time(f, 10000, 0);
    assert_int_equal(f->raft.current_term, 4);
    assert_int_equal(f->sent_count, 0);
    assert_int_equal(guard_disk_wait_ms(f->guard), 10000);
    f->is_stalled = false;
    store_votes(f);
    assert_int_equal(f->sent_count, 2);
    assert_int_equal(f->sent.type, RAFT_IO_REQUEST_VOTE);
    pass_time(f, f->raft.election_timeout - 50, 0);
    assert_int_equal(f->raft.current_term, 4);
}

static void leader_sends(struct fixture *f, raft_term term, unsigned entries)
{
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES,
                             .server_id = 2,
                             .server_address = ADDRESS,
                             .append_entries = {.term = term, .n_entries = entries}};

    if (entries > 0) {
        void *bytes = raft_calloc(1, 8);

        m.append_entries.entries = raft_malloc(sizeof *m.append_entries.entries);
        m.append_entries.entries[0] = (struct raft_entry){
            .term = term, .type = RAFT_BARRIER, .buf = {bytes, 8}, .batch = bytes};
    }
    f->recv(&f->inner, &m);
}

/* G34 */
static void follower_stores_the_term_before_its_entries(void **state)
{
    struct fixture *f = *state;

    start(f);
    for (int i = 0; i < 1000; i++)
        leader_sends(f, 4, 1);
    assert_int_equal(guard_leader(f->guard), 2);
    assert_null(f->append);
    assert_int_equal(f->sent_count, 0);
    store_votes(f);
    assert_int_equal(f->sent_count, 1);
    leader_sends(f, 4, 1);
    assert_non_null(f->append);
    f->append_cb(f->append, 0);
}

/* G33. Failed elections have raised the timeout far above four times the setting. */
static void follower_of_a_silent_leader_votes(void **state)
{
    struct fixture *f = *state;

    campaign(f);
    for (int tick = 0; f->raft.election_timeout < 8000; tick++) {
        assert_true(tick < 10000);
        rival_campaigns(f, 2, 7);
        pass_time(f, 50, 0);
    }
    leader_sends(f, f->raft.current_term, 0);
    pass_time(f, 2000, 0);
    assert_int_equal(f->raft.state, RAFT_FOLLOWER);

    struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE,
                             .server_id = 3,
                             .server_address = ADDRESS,
                             .request_vote = {.term = f->raft.current_term + 1, .candidate_id = 3}};

    f->recv(&f->inner, &m);
    store_votes(f);
    assert_true(f->sent.request_vote_result.vote_granted);
}

/* G35 */
static void loser_begins_no_term_without_pre_votes(void **state)
{
    struct fixture *f = *state;

    campaign(f);
    raft_set_pre_vote(&f->raft, true);
    pass_time(f, 10000, 0);
    assert_int_equal(f->raft.current_term, 4);
    assert_true(f->sent.request_vote.pre_vote);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(slow_votes_elect_a_leader, setup, teardown),
        cmocka_unit_test_setup_teardown(candidate_yields_to_a_newer_log, setup, teardown),
        cmocka_unit_test_setup_teardown(second_tie_changes_the_wait, setup, teardown),
        cmocka_unit_test_setup_teardown(lowest_id_campaigns_first_after_a_tie, setup, teardown),
        cmocka_unit_test_setup_teardown(leader_outlasts_one_long_sync, setup, teardown),
        cmocka_unit_test_setup_teardown(leader_yields_to_a_fast_disk, setup, teardown),
        cmocka_unit_test_setup_teardown(leader_stays_until_another_disk_works, setup, teardown),
        cmocka_unit_test_setup_teardown(stall_of_a_fast_disk_ends_early, setup, teardown),
        cmocka_unit_test_setup_teardown(leader_stays_while_all_disks_are_slow, setup, teardown),
        cmocka_unit_test_setup_teardown(candidate_is_silent_until_its_vote_is_stored, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(follower_stores_the_term_before_its_entries, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(follower_of_a_silent_leader_votes, setup, teardown),
        cmocka_unit_test_setup_teardown(loser_begins_no_term_without_pre_votes, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
