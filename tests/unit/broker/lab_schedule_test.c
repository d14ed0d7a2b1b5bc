/* The lab's schedule, with an application that exists only as its progress. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "broker/lab/schedule.h"

#define BIT(kind) (1U << (kind))

/* How the application behaves. It writes at once unless it has a sink, and heeds each trap at the
 * next request of that API. */
struct habits {
    int64_t start_ms, commit_ms, deadline_ms;
    int64_t backoff_ms; /* after each fault, it does nothing for this long */
    int64_t records;
    bool parks_partition; /* after an error that fails a batch */
    int64_t hiccup_ms;    /* once, after two seconds, a commit is this late */
};

struct round {
    char order[200]; /* a letter for each fault */
    unsigned kinds;
    int32_t missing, left_out; /* important steps, and mild ones */
    int32_t fatal_errors;
    int64_t unfed_at_last_fault, unfed, largest_write, shortest_gap_ms, ended_ms;
    const char *reason; /* of the first important step that is missing */
};

static struct schedule s;

static void work(const struct habits *h, struct traffic_progress *p, int64_t now_ms,
                 bool *has_input)
{
    memset(p->has_used, true, sizeof p->has_used);
    p->has_acks_all = true;
    p->polled_ms = now_ms;
    if (*has_input)
        p->fetched_ms = p->produced_ms = now_ms;
    *has_input = !s.options.is_fed;
    if (p->fetched_ms > p->committed_ms && now_ms % h->commit_ms == 0 &&
        (now_ms < 2000 || now_ms >= 2000 + h->hiccup_ms)) {
        p->commit_gap_ms = h->commit_ms;
        p->committed_ms = now_ms;
    }
}

static void count_steps(struct round *r)
{
    for (const struct schedule_step *step = s.steps; step < s.steps + s.step_count; step++) {
        assert_true(step->is_tried || step->reason != NULL); /* LB9 */
        if (!step->is_tried && schedule_needs(step) && r->missing++ == 0 && step->reason != NULL)
            r->reason = step->reason;
        r->left_out += !step->is_tried && !schedule_needs(step);
    }
}

static struct round play(struct schedule_options o, struct habits h)
{
    struct traffic_progress p = {0};
    struct pace pace = {.expects_output = true};
    struct schedule_view v = {.deadline_ms = h.deadline_ms > 0 ? h.deadline_ms : 180000,
                              .progress = &p,
                              .pace = &pace,
                              .unfed = h.records > 0 ? h.records : 2000 * o.is_fed};
    struct round r = {.shortest_gap_ms = INT64_MAX, .reason = ""};
    struct fault armed = {0};
    int64_t fault_ms = 0;
    bool has_input = !o.is_fed;

    h.commit_ms = MAX(h.commit_ms, (int64_t)100);
    o.nodes = 3;
    o.has_defaults = o.has_command = true;
    o.output = o.has_verdict ? "out" : NULL;
    schedule_init(&s, &o, 1);
    for (v.now_ms = 100; v.now_ms < v.deadline_ms && r.ended_ms == 0; v.now_ms += 100) {
        v.is_starting = v.now_ms <= h.start_ms;
        if (!v.is_starting && (fault_ms == 0 || v.now_ms > fault_ms + h.backoff_ms))
            work(&h, &p, v.now_ms, &has_input);

        bool aims_at_commit = armed.api != NULL && armed.api->key == API_END_TXN;

        if (v.trap == TRAP_ARMED && (aims_at_commit ? p.committed_ms : p.produced_ms) == v.now_ms) {
            v.trap = TRAP_GONE;
            r.order[strlen(r.order)] = (char)('a' + armed.kind);
            r.kinds |= BIT(armed.kind);
            r.fatal_errors += armed.fails_batch;
            r.unfed_at_last_fault = v.unfed;
            if (fault_ms != 0)
                r.shortest_gap_ms = MIN(r.shortest_gap_ms, v.now_ms - fault_ms);
            fault_ms = v.now_ms;
        }
        v.is_behind = h.parks_partition && r.fatal_errors > 0 && schedule_awaits_commits(&s);
        pace_observe(&pace, &p, v.is_starting, fault_ms, v.now_ms);

        struct schedule_order order = schedule_next(&s, &v);
        int64_t count = v.unfed > 0 ? schedule_feed(&s, &v) : 0;

        v.unfed -= count;
        has_input |= count > 0;
        r.largest_write = v.unfed > 0 ? MAX(r.largest_write, count) : r.largest_write;
        r.ended_ms = s.state == SCHEDULE_OVER ? v.now_ms : 0;
        if (order.action != SCHEDULE_WAIT)
            v.trap = order.action == SCHEDULE_ARM ? TRAP_ARMED : TRAP_GONE;
        armed = order.action == SCHEDULE_ARM ? order.fault : armed;
        assert_true(o.has_verdict || armed.error == ERR_NONE);
    }
    schedule_end(&s, &v, "ended");
    count_steps(&r);
    r.unfed = v.unfed;
    return r;
}

static struct round verdict_round(int64_t seed, struct habits h)
{
    return play((struct schedule_options){seed, .has_verdict = true, .is_fed = true}, h);
}

static void the_seed_decides_and_a_slow_start_does_not(UNUSED void **state)
{
    struct round quick = verdict_round(1, (struct habits){0});
    struct round slow = verdict_round(1, (struct habits){.start_ms = 20000});
    struct round other = verdict_round(2, (struct habits){0});

    assert_string_equal(quick.order, slow.order);
    assert_string_not_equal(quick.order, other.order);
}

static void a_round_has_every_fault_and_input_for_each(UNUSED void **state)
{
    struct round r = verdict_round(3, (struct habits){0});

    assert_int_equal(r.kinds, BIT(FAULT_HEAL) - 1 - BIT(FAULT_BAD_INPUT));
    assert_int_equal(r.missing + r.left_out, 0);
    assert_int_equal(r.fatal_errors, 4);
    assert_int_equal(r.order[strlen(r.order) - 1], 'a' + FAULT_PAUSE_APP);
    assert_in_range(r.largest_write, 32, 500); /* a burst has each key twice */
    assert_in_range(r.unfed_at_last_fault, 1, 1999);
    assert_int_equal(r.unfed, 0);
}

static void rare_commits_get_their_faults_if_there_is_time(UNUSED void **state)
{
    struct round ample =
        verdict_round(4, (struct habits){.commit_ms = 30000, .deadline_ms = 3600000});
    struct round brief = verdict_round(4, (struct habits){.commit_ms = 30000});

    assert_int_equal(ample.missing + ample.left_out, 0);
    assert_true(brief.missing > 0);
    assert_non_null(strstr(brief.reason, "--deadline"));
}

static void the_mild_steps_give_way_first(UNUSED void **state)
{
    struct round whole = verdict_round(5, (struct habits){.backoff_ms = 3000});
    struct round r =
        verdict_round(5, (struct habits){.backoff_ms = 3000, .deadline_ms = whole.ended_ms});

    assert_int_equal(r.missing, 0);
    assert_true(r.left_out > 0);
}

static void one_late_commit_costs_no_important_step(UNUSED void **state)
{
    assert_int_equal(verdict_round(5, (struct habits){.hiccup_ms = 100000}).missing, 0);
}

static void no_restart_hides_a_stalled_partition(UNUSED void **state)
{
    struct round r = verdict_round(5, (struct habits){.parks_partition = true});

    assert_int_equal(r.order[strlen(r.order) - 1], 'a' + FAULT_ERROR);
    assert_non_null(strstr(r.reason, "stalled in one of its partitions"));
}

static void too_little_input_is_named(UNUSED void **state)
{
    struct round r = verdict_round(6, (struct habits){.records = 5});

    assert_true(r.missing > 0 && r.ended_ms > 0);
    assert_non_null(strstr(r.reason, "more records"));
}

static void a_client_recovers_whatever_its_backoff_is(UNUSED void **state)
{
    struct habits h = {.backoff_ms = 40000, .deadline_ms = 3600000};

    assert_int_equal(verdict_round(7, h).missing, 0);
    assert_true(play((struct schedule_options){.seed = 7}, h).shortest_gap_ms >= 50000);
}

static void a_skipped_fault_leaves_the_others_in_their_order(UNUSED void **state)
{
    struct fault skipped[] = {{.kind = FAULT_PAUSE_APP}};
    struct round all = verdict_round(8, (struct habits){0});
    struct round r = play((struct schedule_options){8, .skipped = skipped, .skipped_count = 1,
                                                    .has_verdict = true, .is_fed = true},
                          (struct habits){0});

    all.order[strlen(all.order) - 1] = '\0';
    assert_string_equal(r.order, all.order);
    assert_true(r.missing == 0 && r.left_out == 1);
}

static void a_suite_gets_only_what_clients_ride_out(UNUSED void **state)
{
    unsigned harsh = BIT(FAULT_REBALANCE) | BIT(FAULT_FENCE_PRODUCER) | BIT(FAULT_KILL_APP) |
                     BIT(FAULT_STOP_APP) | BIT(FAULT_PAUSE_APP) | BIT(FAULT_ABORTED_INPUT) |
                     BIT(FAULT_BAD_INPUT);

    assert_int_equal(play((struct schedule_options){.seed = 4}, (struct habits){0}).kinds,
                     BIT(FAULT_HEAL) - 1 - harsh);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_seed_decides_and_a_slow_start_does_not),
        cmocka_unit_test(a_round_has_every_fault_and_input_for_each),
        cmocka_unit_test(rare_commits_get_their_faults_if_there_is_time),
        cmocka_unit_test(the_mild_steps_give_way_first),
        cmocka_unit_test(one_late_commit_costs_no_important_step),
        cmocka_unit_test(no_restart_hides_a_stalled_partition),
        cmocka_unit_test(too_little_input_is_named),
        cmocka_unit_test(a_client_recovers_whatever_its_backoff_is),
        cmocka_unit_test(a_skipped_fault_leaves_the_others_in_their_order),
        cmocka_unit_test(a_suite_gets_only_what_clients_ride_out),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
