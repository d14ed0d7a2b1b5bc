/* Compares a share partition, under random operations, with a model that has one state for each
 * offset. The first argument is the number of seeds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/share/share_pace.h"
#include "broker/share/share_partition.h"
#include "protocol/base/env.h"

#define OFFSETS      200
#define MEMBERS      3
#define STEPS        600
#define READ_BATCHES 6
#define ACK_OFFSETS  6

enum state { NEW, AVAILABLE, HELD, RELEASED, REJECTED, EXHAUSTED, FINISHED };

struct offset_state {
    enum state state;
    int member, count;
    uint64_t due_ns;
    int write;           /* the first write that has this state */
    bool is_dead_letter; /* in the write that is under way */
};

struct model {
    struct offset_state at[OFFSETS];
};

struct saved {
    struct model model;
    struct share_state state;
    struct share_range *ranges;
    uint64_t version;
};

struct world {
    uint64_t seed, random, now_ns;
    struct share_partition p;
    struct share_holder members[MEMBERS];
    struct model model;
    int batch_of[OFFSETS];                             /* the first offset of its batch */
    enum { DATA, MARKER, COMPACTED } content[OFFSETS]; /* by the first offset of a batch */
    int log_start, writes_begun, writes_done;
    bool writes_dead_letters;
    struct saved writing, stored;
    struct share_counts counts;
};

#define EXPECT(w, condition) expect(w, condition, #condition)

static void expect(const struct world *w, bool holds, const char *what)
{
    if (!holds)
        fail_msg("seed %llu: %s", (unsigned long long)w->seed, what);
}

static int below(struct world *w, int n)
{
    w->random = w->random * 6364136223846793005U + 1442695040888963407U;
    return (int)((w->random >> 33) % (uint64_t)n);
}

/* ---- the model ---- */

static int first_in(const struct world *w, enum state from, enum state to)
{
    int o = 0;

    while (o < OFFSETS && (w->model.at[o].state < from || w->model.at[o].state > to))
        o++;
    return o;
}

static bool holds(const struct world *w, int member, int64_t o)
{
    return o < OFFSETS && w->model.at[o].state == HELD && w->model.at[o].member == member;
}

static int held_by(const struct world *w, int member)
{
    int count = 0;

    for (int o = 0; o < OFFSETS; o++)
        count += holds(w, member, o);
    return count;
}

static int free_locks(const struct world *w)
{
    int left = w->p.settings.record_locks_max;

    for (int o = 0; o < OFFSETS; o++)
        left -= w->model.at[o].state != NEW && w->model.at[o].state != HELD &&
                w->model.at[o].state != FINISHED;
    for (int m = 0; m < MEMBERS; m++)
        left -= MIN(held_by(w, m), w->p.settings.record_locks_max / MEMBERS);
    return left;
}

static void fail_delivery(struct world *w, struct offset_state *r, bool is_rejected)
{
    const struct share_settings *s = &w->p.settings;

    r->write = w->writes_begun + 1;
    if (is_rejected || r->count >= s->delivery_count_limit) {
        w->counts.archived++;
        r->state = is_rejected ? REJECTED : EXHAUSTED;
        if (!s->has_dead_letter_topic)
            r->state = FINISHED;
    } else {
        r->state = RELEASED;
        r->due_ns = after_ms(
            w->now_ns, MIN(s->retry_backoff_ms * (1 << r->count) / 2, s->retry_backoff_max_ms));
    }
}

/* ---- operations ---- */

static void read_log(struct world *w, struct share_acquisition *a)
{
    int o = w->batch_of[a->read_offset];

    for (int n = 1 + below(w, READ_BATCHES); n > 0 && o < OFFSETS; n--) {
        int first = o;

        while (o < OFFSETS && w->batch_of[o] == first)
            o++;
        if (w->content[first] != COMPACTED)
            a->batches[a->batch_count++] =
                (struct share_batch){first, o - 1, w->content[first] == MARKER, false};
    }
    a->read_end = o;
}

static void take_ranges(struct world *w, int member, const struct share_acquisition *a, int wanted)
{
    bool is_sent[OFFSETS] = {0};
    int count = 0, room = free_locks(w), limit = w->p.settings.delivery_count_limit;

    for (int i = 0; i < a->range_count; i++) {
        for (int64_t o = a->ranges[i].first_offset; o <= a->ranges[i].last_offset; o++) {
            struct offset_state *r = &w->model.at[o];
            bool is_rounding = !a->is_record_limit && is_sent[w->batch_of[o]];

            EXPECT(w, r->state <= AVAILABLE && w->content[w->batch_of[o]] == DATA);
            EXPECT(w, is_rounding || (count < wanted && (r->state != NEW || room > 0)));
            EXPECT(w, a->ranges[i].delivery_count == r->count + 1);
            EXPECT(w, limit == 2 || r->count + 1 < limit || a->record_count == 1);
            room -= r->state == NEW;
            count++;
            is_sent[w->batch_of[o]] = true;
            *r = (struct offset_state){.state = HELD,
                                       .member = member,
                                       .count = r->count + 1,
                                       .due_ns =
                                           after_ms(w->now_ns, w->p.settings.lock_duration_ms)};
        }
    }
    EXPECT(w, count == a->record_count);
    for (int i = 0; i < a->batch_count; i++)
        EXPECT(w, a->batches[i].is_acquired == is_sent[a->batches[i].first_offset]);
}

static void fetch(struct world *w)
{
    struct share_batch batches[READ_BATCHES];
    struct share_acquired ranges[8];
    struct share_pace pace = {.since_ns = 1, .restarted_ns = UINT64_MAX};
    struct share_acquisition a = {.batches = batches, .ranges = ranges, .pace = &pace};
    int member = below(w, MEMBERS), next = first_in(w, NEW, AVAILABLE);
    int allowance = w->p.settings.record_locks_max / MEMBERS - held_by(w, member);

    if (next == OFFSETS || (w->model.at[next].state == NEW && free_locks(w) <= 0))
        next = -1;
    EXPECT(w, share_partition_next_offset(&w->p, OFFSETS) == next);
    /* Another worker can overtake a read, so it may begin anywhere. */
    a.read_offset = next < 0 || below(w, 5) == 0 ? below(w, OFFSETS) : next;
    a.records_max = 1 + below(w, 15);
    a.is_record_limit = below(w, 2) == 0;
    a.range_capacity = 1 + below(w, ARRAY_COUNT(ranges));
    if (below(w, 4) == 0)
        pace.paced = 1 + below(w, 15);
    read_log(w, &a);
    share_partition_acquire(&w->p, &w->members[member], &a, w->now_ns);
    EXPECT(w, a.record_count <= share_pace_limit(&pace)); /* SH7 */
    take_ranges(w, member, &a, MIN(a.records_max, allowance));
    for (int64_t o = a.read_offset; o < a.read_end; o++)
        if (w->content[w->batch_of[o]] != DATA && w->model.at[o].state <= AVAILABLE &&
            (o == 0 || w->model.at[o - 1].state != NEW))
            w->model.at[o].state = FINISHED;
    if (a.read_offset == next && allowance > 0)
        EXPECT(w, w->model.at[next].state > AVAILABLE);
}

/* Mostly it names records that the member holds. */
static struct share_ack choose_ack(struct world *w, int member, int64_t from, int8_t *types)
{
    struct share_ack a = {.first_offset = from, .types = types};
    bool is_careful = below(w, 8) > 0;

    while (is_careful && a.first_offset < OFFSETS &&
           (!holds(w, member, a.first_offset) || below(w, 3) == 0))
        a.first_offset++;
    a.last_offset = a.first_offset;
    for (int n = below(w, ACK_OFFSETS); n > 0; n--)
        a.last_offset += !is_careful || holds(w, member, a.last_offset + 1);
    a.type_count = below(w, 2) == 0 ? 1 : (int32_t)(a.last_offset - a.first_offset + 1);
    for (int k = 0; k < ACK_OFFSETS; k++)
        types[k] = (int8_t)below(w, SHARE_ACK_TYPES);
    return a;
}

static void apply_ack(struct world *w, const struct share_ack *a, int64_t start, enum err result)
{
    for (int64_t o = MAX(a->first_offset, start); o <= a->last_offset; o++) {
        struct offset_state *r = &w->model.at[o];
        int8_t type = a->types[a->type_count == 1 ? 0 : o - a->first_offset];

        EXPECT(w, type == SHARE_ACK_RENEW || result == ERR_AGAIN);
        w->counts.acknowledged[type]++;
        if (type == SHARE_ACK_RENEW)
            r->due_ns = after_ms(w->now_ns, w->p.settings.lock_duration_ms);
        else if (type == SHARE_ACK_RELEASE || type == SHARE_ACK_REJECT)
            fail_delivery(w, r, type == SHARE_ACK_REJECT);
        else
            r->state = FINISHED;
    }
}

static void acknowledge(struct world *w)
{
    int8_t types[2][ACK_OFFSETS];
    struct share_ack acks[2];
    int member = below(w, MEMBERS), count = 1 + below(w, 2);
    int64_t start = first_in(w, NEW, EXHAUSTED), from = MAX(start - 2, (int64_t)0);
    bool is_valid = true;

    for (int i = 0; i < count; i++) {
        acks[i] = choose_ack(w, member, from, types[i]);
        from = acks[i].last_offset + 1;
        for (int64_t o = acks[i].first_offset; o < from; o++)
            is_valid &= o < start || holds(w, member, o);
    }

    enum err e = share_partition_acknowledge(&w->p, &w->members[member], acks, count, w->now_ns);

    EXPECT(w, is_valid == (e == ERR_NONE || e == ERR_AGAIN));
    for (int i = 0; is_valid && i < count; i++)
        apply_ack(w, &acks[i], start, e);
}

static void pass_time(struct world *w)
{
    w->now_ns += ns_of_ms(below(w, 10));
    share_partition_advance(&w->p, w->now_ns);
    for (struct offset_state *r = w->model.at; r < w->model.at + OFFSETS; r++) {
        if (r->state == HELD && r->due_ns <= w->now_ns) {
            w->counts.expired++;
            fail_delivery(w, r, false);
        } else if (r->state == RELEASED && r->due_ns <= w->now_ns && r->write <= w->writes_done) {
            r->state = AVAILABLE;
        }
    }
}

/* Begins a write, or completes the one that is under way. */
static void write_state(struct world *w)
{
    if (w->writes_begun == w->writes_done) {
        w->writes_begun++;
        w->writing.model = w->model;
        w->writing.version = w->p.version;
        w->writing.ranges = share_partition_snapshot(&w->p, &w->writing.state);
        EXPECT(w, share_state_is_valid(&w->writing.state));
        return;
    }
    w->writes_done++;
    share_partition_on_durable(&w->p, w->writing.version);
    free(w->stored.ranges);
    w->stored = w->writing;
    w->writing.ranges = NULL;
}

static void write_dead_letters(struct world *w)
{
    struct dead_letter_range ranges[3];
    int count = 0;

    if (w->writes_dead_letters)
        share_partition_finish_dead_letters(&w->p);
    else
        count = share_partition_begin_dead_letters(&w->p, ranges, ARRAY_COUNT(ranges));
    w->writes_dead_letters = count > 0;
    for (int o = 0; o < OFFSETS; o++)
        if (w->model.at[o].is_dead_letter)
            w->model.at[o] = (struct offset_state){.state = FINISHED};
    for (int i = 0; i < count; i++) {
        for (int64_t o = ranges[i].first_offset; o <= ranges[i].last_offset; o++) {
            struct offset_state *r = &w->model.at[o];

            EXPECT(w, r->state == (ranges[i].cause == DEAD_LETTER_REJECTED ? REJECTED : EXHAUSTED));
            EXPECT(w, r->write <= w->writes_done && r->count == ranges[i].delivery_count);
            r->is_dead_letter = true;
        }
    }
}

static void close_session(struct world *w)
{
    int member = below(w, MEMBERS);

    share_partition_release(&w->p, &w->members[member], w->now_ns);
    for (int o = 0; o < OFFSETS; o++)
        if (holds(w, member, o))
            fail_delivery(w, &w->model.at[o], false);
}

static void delete_records(struct world *w)
{
    w->log_start = MIN(w->log_start + below(w, 25), OFFSETS);
    share_partition_on_log_start(&w->p, w->log_start);
    for (int o = 0; o < w->log_start; o++) {
        if (w->model.at[o].state > AVAILABLE && w->model.at[o].state != RELEASED)
            continue;
        w->counts.lost++;
        w->model.at[o].state = FINISHED;
    }
}

static void compact(struct world *w)
{
    w->content[w->batch_of[below(w, OFFSETS)]] = COMPACTED;
}

static void fail_over(struct world *w)
{
    int valid_end = below(w, 2 * OFFSETS);

    free(w->writing.ranges);
    w->writing.ranges = NULL;
    w->writes_done = w->writes_begun;
    w->writes_dead_letters = false;
    share_partition_restore(&w->p, &w->stored.state, valid_end);
    for (int o = 0; o < OFFSETS; o++) {
        struct offset_state r = o < valid_end ? w->stored.model.at[o] : (struct offset_state){0};

        w->model.at[o] = (struct offset_state){
            .state = r.state == HELD || r.state == RELEASED ? AVAILABLE : r.state,
            .count = r.count - (r.state == HELD)};
    }
}

static void change_settings(struct world *w)
{
    struct share_settings *s = &w->p.settings;

    s->lock_duration_ms = 10 + below(w, 50);
    s->delivery_count_limit = 2 + below(w, 5);
    s->record_locks_max = MEMBERS + below(w, 50);
    s->retry_backoff_ms = 4 * below(w, 2);
    s->retry_backoff_max_ms = 20;
    s->has_dead_letter_topic = below(w, 2) == 0;
    s->may_renew = true;
}

/* ---- the comparison ---- */

static void compare(const struct world *w)
{
    static const enum state states[] = {[SPAN_AVAILABLE] = AVAILABLE,
                                        [SPAN_HELD] = HELD,
                                        [SPAN_RELEASED] = RELEASED,
                                        [SPAN_REJECTED] = REJECTED,
                                        [SPAN_EXHAUSTED] = EXHAUSTED};
    int at = 0, lag = 0;

    for (int o = 0; o < OFFSETS; o++) {
        const struct offset_state *r = &w->model.at[o];

        lag += r->state != FINISHED;
        if (at == w->p.spans.count || w->p.spans.v[at].first > o) {
            EXPECT(w, r->state == (o < w->p.end_offset ? FINISHED : NEW));
            continue;
        }

        const struct share_span *s = &w->p.spans.v[at];

        EXPECT(w, r->state == states[s->state] && r->count == s->delivery_count);
        EXPECT(w, s->holder == (r->state == HELD ? &w->members[r->member] : NULL));
        at += s->last == o;
    }
    for (int m = 0; m < MEMBERS; m++)
        EXPECT(w, w->members[m].held == held_by(w, m));
    EXPECT(w, w->p.summary.start_offset == first_in(w, NEW, EXHAUSTED));
    EXPECT(w, share_partition_lag(&w->p, OFFSETS) == lag);
    assert_memory_equal(&w->p.counts, &w->counts, sizeof w->counts);
}

static void run_seed(uint64_t seed)
{
    static void (*const common[])(struct world *) = {
        fetch, fetch, acknowledge, acknowledge, pass_time, write_state, write_dead_letters};
    static void (*const rare[])(struct world *) = {close_session, delete_records, compact,
                                                   fail_over, change_settings};
    struct world *w = xcalloc(1, sizeof *w);

    w->seed = w->random = seed;
    share_partition_init(&w->p);
    change_settings(w);
    for (int m = 0; m < MEMBERS; m++)
        share_partition_join(&w->p, &w->members[m]);
    for (int o = 1; o < OFFSETS; o++) {
        w->batch_of[o] = below(w, 4) == 0 ? o : w->batch_of[o - 1];
        w->content[o] = below(w, 6) == 0 ? MARKER : DATA;
    }
    for (int step = 0; step < STEPS; step++) {
        if (below(w, 15) == 0)
            rare[below(w, ARRAY_COUNT(rare))](w);
        else
            common[below(w, ARRAY_COUNT(common))](w);
        compare(w);
    }
    share_partition_clear(&w->p);
    free(w->writing.ranges);
    free(w->stored.ranges);
    free(w);
}

static void spans_agree_with_one_state_for_each_offset(void **state)
{
    const uint64_t *seeds = *state;

    for (uint64_t seed = 1; seed <= *seeds; seed++)
        run_seed(seed);
}

int main(int argc, char **argv)
{
    uint64_t seeds = argc > 1 ? strtoull(argv[1], NULL, 10) : 100;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(spans_agree_with_one_state_for_each_offset, &seeds),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
