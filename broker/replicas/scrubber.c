#include "broker/replicas/scrubber.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/context/node_context.h"
#include "broker/replicas/follower_token.h"
#include "broker/network/peer_link.h"
#include "broker/replicas/log_question.h"
#include "protocol/base/mutant.h"
#include "replication/scrub.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_damage.h"

#define SECOND_NS         1000000000ull
#define PIECE_BYTES_MIN   ((int64_t)64 << 10) /* also what a look costs at least */
#define PIECE_BYTES_MAX   ((int64_t)1 << 20)
#define TASKS_MAX         64
#define SUSPECT_BYTES_MAX ((size_t)16 << 20)
#define FIRST_ROUND_NS    (60 * SECOND_NS) /* replicas that were away are back in sync by then */
#define DOUBT_NS          SECOND_NS
#define LATER_NS          (5 * SECOND_NS)
#define LOOK_AT_LEAST_NS  (60 * SECOND_NS) /* the configuration may have changed */
#define ANSWER_NS         (60 * SECOND_NS) /* the leader has a budget too */
#define CONNECT_NS        (2 * SECOND_NS)
#define ANSWER_BYTES_MAX  ((size_t)64 << 10)
#define CHOOSE_MAX        200 /* partitions looked at in one turn */
#define DIFFERENCES_MAX   100
#define RATE_MIN          ((int64_t)1 << 20) /* these three are for a rate that is not configured */
#define RATE_MAX          ((int64_t)64 << 20)
#define WEEK_SECONDS      ((int64_t)7 * 24 * 3600)
#define MEASURE_NS        (600 * SECOND_NS)
#define CLIENT_ID         "fluxmq-scrub"

/* A replica that differed. */
struct difference {
    bool present;
    bool is_damage; /* of the only replica in sync, which has stayed online */
    struct uuid topic_id;
    int32_t partition, leader; /* from whose replica, */
    int32_t leader_epoch;      /* when it was compared last */
    char text[SCRUB_FINDING_SIZE], labels[512];
};

enum scrubber_state {
    WAITING, /* until wait_ns, for the next step */
    SUMMING,
    CONNECTING,
    ASKING, /* until wait_ns, for the answer */
    ENDED,
};

/* The partition that is being compared, as it was when its piece was summed up. */
struct compared {
    char topic[250];
    struct uuid topic_id;
    int32_t partition, leader, leader_epoch;
    struct uuid token; /* of this node's registration */
    char host[256];    /* of the leader's inter-broker listener */
    int port;
    bool is_alone; /* in the ISR, so damage must not take it offline */
};

struct suspect {
    atomic_bool is_taken;
    struct message message;
    struct uuid topic_id;
    int32_t partition;
    struct sum_task task;
};

struct scrubber {
    struct node *home;
    struct loop *loop;
    struct loop_timer timer;
    struct message start, end, *ended;
    struct loop *ended_loop;
    /* sums */
    struct list tasks;
    int task_count;
    struct sum_task *running;
    struct suspect suspect;
    uint64_t spent_ns;            /* when the last one ended */
    int64_t spent_bytes;          /* that it cost */
    _Atomic int64_t stored_bytes; /* of all logs, when a sum last measured them */
    uint64_t measure_ns;          /* when one does so again; only the running sum uses this */
    /* the round */
    enum scrubber_state state;
    uint64_t wait_ns, round_ns;
    char topic[250]; /* the cursor: the partition looked at last */
    int32_t partition;
    int64_t visited;
    bool busy;    /* `at` is being compared */
    bool has_led; /* so a part of it was only checked */
    bool differs; /* so the rest of it is only checked */
    struct compared at;
    struct scrub scrub;
    int64_t end_offset; /* its first high watermark, or steady writes would keep the round here */
    struct sum_task own;
    struct peer_link link;
    int32_t correlation_id;
    struct mutex lock;
    struct difference differences[DIFFERENCES_MAX] GUARDED_BY(lock);
    struct counter bytes, partitions, found;
};

static void drive(struct scrubber *s);

static uint64_t now_ns(const struct scrubber *s)
{
    return env_now_ns(s->home->env);
}

static int64_t setting(const struct scrubber *s, const char *key)
{
    struct image *i = image_slot_acquire(&s->home->images);
    int64_t value = config_number(s->home->config, i, key);

    image_unref(i);
    return value;
}

static int64_t bytes_per_second(const struct scrubber *s)
{
    int64_t rate = setting(s, "replica.scrub.bytes.per.second");

    return rate >= 0 ? rate : MIN(MAX(s->stored_bytes / WEEK_SECONDS, RATE_MIN), RATE_MAX);
}

static void wait_until(struct scrubber *s, uint64_t at_ns)
{
    s->state = WAITING;
    s->wait_ns = at_ns;
}

/* ---- sums: one at a time, within the budget ---- */

static void add_size(void *ctx, struct replica *r)
{
    *(int64_t *)ctx += log_size_bytes(replica_log(r));
}

/* On the pool, because it visits every replica. */
static void measure_logs(struct scrubber *s)
{
    int64_t bytes = 0;

    if (now_ns(s) < s->measure_ns)
        return;
    replica_manager_each(s->home->replicas, add_size, &bytes);
    s->stored_bytes = bytes;
    s->measure_ns = now_ns(s) + MEASURE_NS;
}

static void work_sum(struct job *j)
{
    struct sum_task *t = CONTAINER_OF(j, struct sum_task, job);

    measure_logs(t->scrubber);
    t->err =
        (t->only_inspects ? log_inspect : log_sum)(t->log, t->from, t->limit, t->bytes, &t->sum);
}

static void on_summed(struct job *j)
{
    struct sum_task *t = CONTAINER_OF(j, struct sum_task, job);
    struct scrubber *s = t->scrubber;

    s->running = NULL;
    s->spent_ns = now_ns(s);
    s->spent_bytes = MAX(t->sum.bytes, PIECE_BYTES_MIN);
    counter_add(&s->bytes, (uint64_t)t->sum.bytes);
    t->done(t);
    if (s->state == ENDED)
        loop_post(s->ended_loop, s->ended);
    drive(s);
}

/* When the next one may begin; UINT64_MAX: never. */
static uint64_t budget_ns(const struct scrubber *s)
{
    int64_t rate = bytes_per_second(s);

    if (rate == 0)
        return UINT64_MAX;
    return s->spent_ns + (uint64_t)((double)s->spent_bytes / (double)rate * 1e9);
}

static void refuse_tasks(struct scrubber *s)
{
    struct list_node *n;

    while ((n = list_pop_front(&s->tasks)) != NULL) {
        struct sum_task *t = list_entry(n, struct sum_task, node);

        t->err = ERR_THROTTLING_QUOTA_EXCEEDED;
        t->done(t);
    }
    s->task_count = 0;
}

static void run_tasks(struct scrubber *s)
{
    uint64_t due_ns = budget_ns(s);

    if (due_ns == UINT64_MAX)
        refuse_tasks(s);
    if (s->running != NULL || s->task_count == 0 || now_ns(s) < due_ns)
        return;
    s->running = list_entry(list_pop_front(&s->tasks), struct sum_task, node);
    s->task_count--;
    s->running->job = (struct job){.work = work_sum, .done = on_summed, .report_to = s->loop};
    env_pool_submit_to(s->home->env, log_dir_pool_set(log_directory(s->running->log)), JOB_LONG,
                       &s->running->job);
}

static void on_task(struct message *m)
{
    struct sum_task *t = CONTAINER_OF(m, struct sum_task, message);
    struct scrubber *s = t->scrubber;

    if (s->state == ENDED || s->task_count >= TASKS_MAX) {
        t->err = ERR_THROTTLING_QUOTA_EXCEEDED;
        t->done(t);
        return;
    }
    list_push_back(&s->tasks, &t->node);
    s->task_count++;
    drive(s);
}

void scrubber_sum(struct scrubber *s, struct sum_task *t)
{
    t->scrubber = s;
    t->sum = (struct log_sum){.batches = 0};
    t->message.run = on_task;
    loop_post(s->loop, &t->message);
}

/* ---- what was found ---- */

/* Under another leader, or this node's own lead, nothing has been compared yet: the replica that
 * differed may have been made anew. */
static bool still_holds(const struct difference *d, const struct image *i)
{
    const struct topic_image *t = d->present ? image_topic_by_id(i, &d->topic_id) : NULL;
    const struct partition_image *p = t != NULL ? topic_partition(t, d->partition) : NULL;

    return p != NULL && p->leader == d->leader && p->leader_epoch == d->leader_epoch;
}

/* The present one of a replica, or NULL. */
static struct difference *find_difference(struct scrubber *s, const struct uuid *topic_id,
                                          int32_t partition) REQUIRES(s->lock)
{
    for (int i = 0; i < DIFFERENCES_MAX; i++) {
        struct difference *d = &s->differences[i];

        if (d->present && d->partition == partition && uuid_eq(&d->topic_id, topic_id))
            return d;
    }
    return NULL;
}

/* A place for another one; NULL: there are too many. */
static struct difference *find_place(struct scrubber *s, const struct image *image)
    REQUIRES(s->lock)
{
    for (int i = 0; i < DIFFERENCES_MAX; i++) {
        if (!still_holds(&s->differences[i], image))
            return &s->differences[i];
    }
    return NULL;
}

static void write_findings(struct scrubber *s, bool is_damage, struct metric_lines *out)
{
    struct image *image = image_slot_acquire(&s->home->images);

    mutex_lock(&s->lock);
    for (int i = 0; i < DIFFERENCES_MAX; i++) {
        if (still_holds(&s->differences[i], image) && s->differences[i].is_damage == is_damage)
            metric_line(out, 1, "%s", s->differences[i].labels);
    }
    mutex_unlock(&s->lock);
    image_unref(image);
}

static void write_differences(void *ctx, struct metric_lines *out)
{
    write_findings(ctx, false, out);
}

static void write_damage(void *ctx, struct metric_lines *out)
{
    write_findings(ctx, true, out);
}

static struct difference finding_at(const struct compared *at)
{
    return (struct difference){.present = true,
                               .topic_id = at->topic_id,
                               .partition = at->partition,
                               .leader = at->leader,
                               .leader_epoch = at->leader_epoch};
}

static void describe(const struct compared *at, const struct log_sum *own,
                     const struct log_sum *theirs, struct difference *out)
{
    *out = finding_at(at);
    (void)snprintf(out->text, sizeof out->text,
                   "differs from the leader's replica on node %d in offsets %" PRId64 " to %" PRId64
                   ": CRC %u here, %u on the leader%s",
                   at->leader, own->from, own->to - 1, own->first_crc, theirs->first_crc,
                   own->first_crc == theirs->first_crc
                       ? "; the CRCs match, but an offset or leader epoch differs"
                       : "");
    (void)snprintf(out->labels, sizeof out->labels,
                   "topic=\"%s\",partition=\"%d\",from=\"%" PRId64 "\",to=\"%" PRId64
                   "\",leader=\"%d\",crc=\"%u\",leader_crc=\"%u\"",
                   at->topic, at->partition, own->from, own->to - 1, at->leader, own->first_crc,
                   theirs->first_crc);
}

/* Told once while it lasts. */
static void report(struct scrubber *s, const struct difference *found)
{
    struct image *image = image_slot_acquire(&s->home->images);

    mutex_lock(&s->lock);

    struct difference *d = find_difference(s, &found->topic_id, found->partition);
    bool known = d != NULL && strcmp(d->text, found->text) == 0;

    if (d == NULL)
        d = find_place(s, image);
    if (d != NULL)
        *d = *found;
    mutex_unlock(&s->lock);
    image_unref(image);
    if (known)
        return;
    counter_add(&s->found, !found->is_damage);
    log_error(s->home->logger, "scrub", "%s-%d: %s (see docs/operate/troubleshooting.md)",
              s->at.topic, s->at.partition, found->text);
}

static void report_difference(struct scrubber *s, const struct log_sum *own,
                              const struct log_sum *theirs)
{
    struct difference found;

    describe(&s->at, own, theirs, &found);
    report(s, &found);
}

/* If the leader has changed meanwhile, a truncation may have disturbed the read. */
static void report_damage(struct scrubber *s, const struct sum_task *t)
{
    struct image *image = image_slot_acquire(&s->home->images);
    struct difference found = finding_at(&s->at);

    found.is_damage = true;
    (void)snprintf(found.text, sizeof found.text,
                   "%s near offset %" PRId64 ", and no other replica is in sync. It stays online "
                   "until a reader reaches that place. Check the disk",
                   t->err == ERR_IO ? "cannot be read" : "is damaged", MAX(t->from, t->sum.to));
    (void)snprintf(found.labels, sizeof found.labels, "topic=\"%s\",partition=\"%d\"", s->at.topic,
                   s->at.partition);
    if (still_holds(&found, image))
        report(s, &found);
    image_unref(image);
}

bool scrubber_finding(struct scrubber *s, const struct log_identity *id,
                      char out[SCRUB_FINDING_SIZE])
{
    struct image *image = image_slot_acquire(&s->home->images);

    mutex_lock(&s->lock);

    const struct difference *d = find_difference(s, &id->topic_id, id->partition);
    bool found = d != NULL && still_holds(d, image);

    if (found)
        memcpy(out, d->text, sizeof d->text);
    mutex_unlock(&s->lock);
    image_unref(image);
    return found;
}

static void forget_difference(struct scrubber *s)
{
    mutex_lock(&s->lock);

    struct difference *d = find_difference(s, &s->at.topic_id, s->at.partition);

    if (d != NULL)
        d->present = false;
    mutex_unlock(&s->lock);
}

/* ---- which partition ---- */

static bool in_isr(const struct partition_image *p, int32_t node_id)
{
    for (int i = 0; i < p->isr_count; i++)
        if (p->isr[i] == node_id)
            return true;
    return false;
}

/* Whether this node has the partition in sync, and who leads it. */
static bool is_compared(const struct scrubber *s, const struct image *i,
                        const struct topic_image *t, int32_t partition, struct compared *out)
{
    const struct partition_image *p = t != NULL ? topic_partition(t, partition) : NULL;
    int32_t node_id = s->home->config->node_id;
    const struct broker_image *me = image_broker(i, node_id);
    const struct broker_image *leader = p != NULL ? image_broker(i, p->leader) : NULL;
    const struct endpoint_image *at = leader != NULL ? node_peer_endpoint(s->home, leader) : NULL;

    if (at == NULL || me == NULL || !in_isr(p, node_id) || p->leader_recovery == LEADER_RECOVERING)
        return false;
    *out =
        (struct compared){.topic_id = t->id,
                          .partition = partition,
                          .leader = p->leader,
                          .leader_epoch = p->leader_epoch,
                          .token = follower_token(image_feature(i, "fluxmq.version"), me, leader),
                          .port = at->port,
                          .is_alone = p->isr_count < 2};
    (void)snprintf(out->topic, sizeof out->topic, "%.*s", STR_ARG(t->name));
    (void)snprintf(out->host, sizeof out->host, "%.*s", STR_ARG(at->host));
    return true;
}

/* The cursor goes on, around the end; NULL: there is no topic. */
static const struct topic_image *next_partition(struct scrubber *s, const struct image *i)
{
    const struct topic_image *t = image_topic(i, str_from(s->topic));

    if (t != NULL && ++s->partition < t->partition_count)
        return t;
    t = image_topic_next(i, s->topic[0] != '\0' ? str_from(s->topic) : STR_NULL);
    if (t == NULL)
        t = image_topic_next(i, STR_NULL);
    s->partition = 0;
    (void)snprintf(s->topic, sizeof s->topic, "%.*s", t != NULL ? t->name.len : 0,
                   t != NULL ? t->name.ptr : "");
    return t;
}

static void begin_anywhere(struct scrubber *s)
{
    struct image *i = image_slot_acquire(&s->home->images);
    uint64_t count = (uint64_t)MAX(image_partition_count(i), (int64_t)1);

    for (uint64_t n = env_random_u64(s->home->env) % count; n > 0; n--)
        (void)next_partition(s, i);
    image_unref(i);
}

static uint64_t interval_ns(const struct scrubber *s)
{
    return MAX(ns_of_ms(setting(s, "replica.scrub.interval.ms")), SECOND_NS);
}

static void end_round(struct scrubber *s)
{
    uint64_t next_ns = s->round_ns + interval_ns(s);

    peer_link_hang_up(&s->link);
    if (now_ns(s) < next_ns) {
        wait_until(s, MIN(next_ns, now_ns(s) + LOOK_AT_LEAST_NS));
        return;
    }
    s->visited = 0;
    s->round_ns = now_ns(s);
}

/* Sets s->busy when there is one. */
static void choose(struct scrubber *s)
{
    struct image *i = image_slot_acquire(&s->home->images);
    bool over = false;

    for (int n = 0; n < CHOOSE_MAX && !s->busy && !over; n++) {
        over = s->visited++ >= image_partition_count(i);
        if (!over) {
            const struct topic_image *t = next_partition(s, i); /* moves s->partition */

            s->busy = is_compared(s, i, t, s->partition, &s->at);
        }
    }
    image_unref(i);
    if (over)
        end_round(s);
}

/* ---- out of turn ---- */

static void on_suspect_summed(struct sum_task *t)
{
    log_unref(t->log);
    atomic_store(&t->scrubber->suspect.is_taken, false);
}

static void on_suspect(struct message *m)
{
    struct scrubber *s = CONTAINER_OF(m, struct scrubber, suspect.message);
    struct suspect *x = &s->suspect;
    struct image *i = image_slot_acquire(&s->home->images);
    struct replica *r = NULL;
    struct replica_view v;
    struct compared at;

    if (s->state != ENDED &&
        is_compared(s, i, image_topic_by_id(i, &x->topic_id), x->partition, &at) && !at.is_alone)
        r = replica_manager_find(s->home->replicas, &x->topic_id, x->partition);
    image_unref(i);
    if (r == NULL) {
        atomic_store(&x->is_taken, false);
        return;
    }
    replica_look(r, &v);
    x->task.log = log_ref(replica_log(r));
    x->task.from = MAX(x->task.from, v.log_start_offset);
    x->task.limit = v.high_watermark;
    replica_unref(r);
    on_task(&x->task.message);
}

void scrubber_suspect(struct scrubber *s, const struct log_identity *id, int64_t offset,
                      size_t bytes)
{
    struct suspect *x = &s->suspect;

    if (atomic_exchange(&x->is_taken, true))
        return;
    x->topic_id = id->topic_id;
    x->partition = id->partition;
    x->task = (struct sum_task){.from = offset,
                                .bytes = (int64_t)MIN(bytes, SUSPECT_BYTES_MAX),
                                .done = on_suspect_summed,
                                .scrubber = s};
    x->message.run = on_suspect;
    loop_post(s->loop, &x->message);
}

/* ---- one piece ---- */

/* `whole`: all of it was compared, and is the same. */
static void leave_partition(struct scrubber *s, bool whole)
{
    if (whole) {
        forget_difference(s);
        counter_add(&s->partitions, 1);
    }
    s->busy = false;
    wait_until(s, now_ns(s));
}

static void judge(struct scrubber *s, const struct scrub_answer *theirs)
{
    switch (scrub_judge(&s->scrub, &s->own.sum, theirs)) {
    case SCRUB_ON:
        wait_until(s, now_ns(s));
        break;
    case SCRUB_DOUBT:
        wait_until(s, now_ns(s) + DOUBT_NS);
        break;
    case SCRUB_LATER:
        wait_until(s, now_ns(s) + LATER_NS);
        break;
    case SCRUB_GIVE_UP:
        leave_partition(s, false);
        break;
    case SCRUB_DIFFERS:
        report_difference(s, &s->own.sum, &theirs->sum);
        s->differs = true;
        wait_until(s, now_ns(s));
        break;
    }
}

static void no_answer(struct scrubber *s)
{
    judge(s, &(struct scrub_answer){.err = ERR_BROKER_NOT_AVAILABLE});
}

static void send_question(struct scrubber *s)
{
    const struct peer_sum_question question = {.token = s->at.token,
                                               .topic_id = s->at.topic_id,
                                               .from = s->own.sum.from,
                                               .to = s->own.sum.to,
                                               .bytes = s->own.sum.bytes};

    log_question_encode(&(struct log_question){.client_id = CLIENT_ID,
                                               .topic = s->at.topic,
                                               .correlation_id = ++s->correlation_id,
                                               .node_id = s->home->config->node_id,
                                               .partition = s->at.partition,
                                               .leader_epoch = s->at.leader_epoch,
                                               .tag = OWN_TAG_SUM,
                                               .desc = &peer_sum_question_desc,
                                               .message = &question},
                        &s->link.out);
    s->state = ASKING;
    s->wait_ns = now_ns(s) + ANSWER_NS;
    peer_link_send(&s->link);
}

static void ask(struct scrubber *s)
{
    if (s->link.stream != NULL && s->link.peer == s->at.leader) {
        send_question(s);
        return;
    }
    peer_link_hang_up(&s->link);
    s->state = CONNECTING;
    peer_link_dial(&s->link, s->at.leader, s->at.host, s->at.port);
}

static void on_link(void *ctx, bool up)
{
    struct scrubber *s = ctx;

    if (up && s->state == CONNECTING)
        send_question(s);
    else if (!up && (s->state == CONNECTING || s->state == ASKING))
        no_answer(s);
}

static void on_turn(void *ctx)
{
    drive(ctx);
}

static void take_answer(struct scrubber *s, struct arena *a,
                        const struct offset_for_leader_epoch_response_epoch_end_offset *in)
{
    struct scrub_answer answer = {.err = in->error_code};
    struct peer_sum sum;

    if (!own_tag_get(a, in->unknown_tags, OWN_TAG_SUM, &peer_sum_desc, &sum) &&
        answer.err == ERR_NONE)
        answer.err = ERR_UNSUPPORTED_VERSION; /* it does not know the question */
    answer.log_start_offset = sum.log_start_offset;
    answer.sum = (struct log_sum){.from = sum.from,
                                  .to = sum.to,
                                  .bytes = sum.bytes,
                                  .batches = sum.batches,
                                  .sum = sum.sum,
                                  .first_crc = sum.first_crc};
    judge(s, &answer);
}

static enum err on_frame(void *ctx, const uint8_t *frame, size_t size)
{
    struct scrubber *s = ctx;
    struct offset_for_leader_epoch_response_epoch_end_offset answer;
    struct arena a;

    if (s->state != ASKING)
        return ERR_MALFORMED;
    arena_init(&a, ANSWER_BYTES_MAX);

    enum err e = log_question_decode(frame, size, s->correlation_id, &a, &answer);

    if (e == ERR_NONE)
        take_answer(s, &a, &answer);
    arena_deinit(&a);
    return e;
}

static bool leads(const struct scrubber *s)
{
    return s->at.leader == s->home->config->node_id;
}

/* The sum has failed, or has reached the end of the log. */
static void on_last_sum(struct scrubber *s, const struct sum_task *t)
{
    if (t->err == ERR_CORRUPT || t->err == ERR_IO)
        report_damage(s, t);
    else if (t->err == ERR_NONE && leads(s))
        forget_difference(s);
    leave_partition(s, t->err == ERR_NONE && !s->has_led && !s->differs);
}

static void on_own_sum(struct sum_task *t)
{
    struct scrubber *s = t->scrubber;
    struct log *log = t->log;

    if (s->state == ENDED)
        ;
    else if (t->err == ERR_AGAIN || t->err == ERR_THROTTLING_QUOTA_EXCEEDED)
        wait_until(s, now_ns(s) + LATER_NS);
    else if (t->err != ERR_NONE || t->sum.batches == 0)
        on_last_sum(s, t);
    else if (scrub_skips(&s->scrub, &t->sum,
                         leads(s) || s->differs ? t->sum.to : log_touched_offset(log)))
        wait_until(s, now_ns(s));
    else
        ask(s);
    log_unref(log);
}

static void begin_piece(struct scrubber *s)
{
    struct image *i = image_slot_acquire(&s->home->images);
    struct uuid topic_id = s->at.topic_id;
    bool compared = is_compared(s, i, image_topic_by_id(i, &topic_id), s->at.partition, &s->at);
    struct replica *r =
        compared ? replica_manager_find(s->home->replicas, &topic_id, s->at.partition) : NULL;
    struct replica_view v;

    image_unref(i);
    if (r == NULL) {
        leave_partition(s, false);
        return;
    }
    replica_look(r, &v);
    s->has_led = s->has_led || leads(s);
    if (s->scrub.piece_bytes == 0) {
        s->end_offset = v.high_watermark;
        scrub_begin(&s->scrub, v.log_start_offset,
                    MIN(MAX(bytes_per_second(s), PIECE_BYTES_MIN), PIECE_BYTES_MAX));
    }
    s->scrub.offset = MAX(s->scrub.offset, v.log_start_offset);
    s->own.log = log_ref(replica_log(r));
    s->own.from = s->scrub.offset;
    s->own.limit = MIN(v.high_watermark, s->end_offset);
    s->own.bytes = s->scrub.look_bytes;
    s->own.only_inspects = s->at.is_alone && !MUTANT(483);
    s->own.done = on_own_sum;
    s->state = SUMMING;
    replica_unref(r);
    scrubber_sum(s, &s->own);
}

static void step(struct scrubber *s)
{
    if (bytes_per_second(s) == 0) {
        peer_link_hang_up(&s->link);
        wait_until(s, now_ns(s) + LOOK_AT_LEAST_NS);
        return;
    }
    if (!s->busy) {
        wait_until(s, now_ns(s));
        s->scrub = (struct scrub){.piece_bytes = 0};
        s->has_led = s->differs = false;
        choose(s);
    }
    if (s->busy)
        begin_piece(s);
}

/* ---- the loop ---- */

static void drive(struct scrubber *s)
{
    uint64_t next_ns = UINT64_MAX;

    if (s->state == ENDED)
        return;
    run_tasks(s);
    if (s->state == ASKING && now_ns(s) >= s->wait_ns) {
        peer_link_hang_up(&s->link);
        no_answer(s);
    }
    if (s->state == WAITING && now_ns(s) >= s->wait_ns)
        step(s);
    if (s->state == WAITING || s->state == ASKING)
        next_ns = s->wait_ns;
    if (s->running == NULL && s->task_count > 0)
        next_ns = MIN(next_ns, MIN(budget_ns(s), now_ns(s) + LOOK_AT_LEAST_NS));
    if (next_ns == UINT64_MAX)
        loop_timer_stop(&s->timer);
    else
        loop_timer_set(&s->timer, next_ns);
}

static void on_timer(struct loop_timer *t)
{
    drive(CONTAINER_OF(t, struct scrubber, timer));
}

static void on_start(struct message *m)
{
    struct scrubber *s = CONTAINER_OF(m, struct scrubber, start);

    if (s->state == ENDED)
        return;
    begin_anywhere(s);
    wait_until(s, now_ns(s) + MIN(FIRST_ROUND_NS, interval_ns(s)));
    s->round_ns = s->wait_ns;
    drive(s);
}

void scrubber_start(struct scrubber *s)
{
    loop_post(s->loop, &s->start);
}

/* ---- life ---- */

/* What is on the pool ends first; see on_summed(). */
static void on_end(struct message *m)
{
    struct scrubber *s = CONTAINER_OF(m, struct scrubber, end);

    s->state = ENDED;
    loop_timer_stop(&s->timer);
    peer_link_hang_up(&s->link);
    refuse_tasks(s);
    if (s->running == NULL)
        loop_post(s->ended_loop, s->ended);
}

void scrubber_end(struct scrubber *s, struct loop *loop, struct message *m)
{
    s->ended_loop = loop;
    s->ended = m;
    loop_post(s->loop, &s->end);
}

struct scrubber *scrubber_new(struct node *n, struct loop *loop)
{
    struct scrubber *s = xcalloc(1, sizeof *s);

    s->home = n;
    s->loop = loop;
    s->start.run = on_start;
    s->end.run = on_end;
    s->wait_ns = UINT64_MAX; /* only what others ask for, until the node has joined */
    list_init(&s->tasks);
    mutex_init(&s->lock, n->env);
    loop_timer_init(&s->timer, loop, on_timer);
    peer_link_init(&s->link, &(struct peer_link_options){
                                 .env = n->env,
                                 .logger = n->logger,
                                 .loop = loop,
                                 .part = "scrub",
                                 .answer_bytes_max = ANSWER_BYTES_MAX,
                                 .connect_timeout_ns = CONNECT_NS,
                                 .reserved_port = n->config->reserved_port,
                                 .layer = n->inter_broker_layer,
                                 .login = n->sasl_login,
                                 .on_change = on_link,
                                 .on_frame = on_frame,
                                 .on_turn = on_turn,
                                 .ctx = s,
                             });
    metrics_add(n->metrics, METRIC_COUNTER, "fluxmq_replica_scrub_bytes_total", "",
                "Bytes that this node has read to compare replicas", &s->bytes);
    metrics_add(n->metrics, METRIC_COUNTER, "fluxmq_replica_scrub_partitions_total", "",
                "Comparisons in which a replica on this node matched its leader", &s->partitions);
    metrics_add(n->metrics, METRIC_COUNTER, "fluxmq_replica_scrub_differences_total", "",
                "Comparisons in which a replica on this node differed from its leader", &s->found);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_replica_differs",
                       "1 for each replica on this node that differs from its leader; the labels "
                       "give the offsets and checksums",
                       write_differences, s);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_replica_damaged",
                       "1 for each replica on this node that is damaged and stays online, because "
                       "no other replica is in sync",
                       write_damage, s);
    return s;
}

void scrubber_free(struct scrubber *s)
{
    if (s == NULL)
        return;
    mutex_deinit(&s->lock);
    free(s);
}
