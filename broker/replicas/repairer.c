#include "broker/replicas/repairer.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/peer_link.h"
#include "broker/replicas/follower_token.h"
#include "broker/replicas/log_question.h"
#include "broker/replicas/repair_rules.h"
#include "broker/replicas/transitions.h"
#include "protocol/base/elapsed.h"
#include "storage/dir/log_dir_reopen.h"

#define POLL_MS         100
#define RETRY_MS        2000
#define ANSWER_MS       60000
#define CONNECT_MS      2000
#define REOPEN_MS       60000 /* after this time, the order counts as failed */
#define CALM_MS         3600000
#define FRAME_BYTES_MAX (LOG_PIECE_BYTES_MAX + ((size_t)64 << 10))

enum stage { SCANNING, SEARCHING, CHECKING, REOPENING, WHOLE };

/* A replica that has been damaged. It is remembered until it has been whole for CALM_MS. */
struct repair {
    struct list_node node;
    struct log *log; /* a reference */
    enum stage stage;
    uint64_t due_ns, began_ns, reopened_ns;
    int reopen_count;
    bool has_found;      /* a scan of this log has found damage */
    bool is_unexplained; /* the log before it was reopened although no scan had */
    bool has_warned;
    bool is_waiting;  /* for an obstacle, and nothing was tried since */
    bool is_last_try; /* the next obstacle ends the repair of a damaged tail */
    struct log_scan scan;
    struct log_place damage; /* the last that was found */
    /* Each replica is asked for the damaged batch, and then for the one before it. */
    int attempt;
    struct repair_search search;
    int32_t peer; /* that is asked */
    int64_t checked_offset;
};

struct repairer {
    struct node *home;
    struct loop *loop, *ended_loop;
    struct loop_timer timer;
    struct message wake, end, *ended;
    atomic_bool is_woken, has_news;
    bool is_ended;
    struct list repairs;
    struct repair *working, *asking; /* at most one of them is set */
    /* The job. With a piece it patches, and otherwise it scans. */
    struct job job;
    uint8_t *piece;
    size_t piece_size;
    enum err result;
    struct errmsg why;
    uint64_t scanned_ns, scanned_bytes; /* of the last scan's job */
    /* The question. */
    struct peer_link link;
    struct peer_piece_question question;
    int32_t correlation_id;
    uint64_t answer_due_ns;
    struct counter patches, truncations;
};

static uint64_t now_ns(const struct repairer *r)
{
    return env_now_ns(r->home->env);
}

static void put_off(const struct repairer *r, struct repair *x, int64_t ms)
{
    x->due_ns = after_ms(now_ns(r), ms);
}

static void go_on(struct repairer *r)
{
    if (!r->is_ended && r->working == NULL && r->asking == NULL)
        loop_timer_set(&r->timer, now_ns(r));
}

/* ---- the stages of one repair ---- */

/* If a disk keeps damaging a log, the pauses between its repairs grow to about an hour. */
static void begin_scan(struct repairer *r, struct repair *x)
{
    x->stage = SCANNING;
    x->scan = log_scan_begin(x->log);
    x->damage = LOG_PLACE_FIRST;
    x->has_found = x->has_warned = x->is_last_try = false;
    x->began_ns = now_ns(r);
    x->due_ns = after_ms(x->reopened_ns, (int64_t)POLL_MS << MIN(x->reopen_count, 15));
}

static void begin_search(struct repair *x, bool has_place)
{
    x->stage = SEARCHING;
    x->attempt = 0;
    x->search = (struct repair_search){.has_place = has_place};
}

static int64_t waited_ms_of(const struct repairer *r, const struct repair *x)
{
    return (int64_t)(elapsed_ns(now_ns(r), x->began_ns) / 1000000);
}

/* Each search makes the other replicas read a segment, so the pauses grow to a minute. */
static void wait_for(struct repairer *r, struct repair *x, const char *obstacle)
{
    const struct log_identity *id = log_identity(x->log);
    int64_t waited_ms = waited_ms_of(r, x);

    if (!x->has_warned)
        log_warn(r->home->logger, "repair",
                 "%s-%d cannot be repaired yet, and this node keeps trying: %s (see "
                 "docs/operate/troubleshooting.md)",
                 id->topic, id->partition, obstacle);
    x->has_warned = x->is_waiting = true;
    if (x->stage != SCANNING)
        begin_search(x, x->search.has_place);
    if (!x->is_last_try)
        put_off(r, x, MIN(MAX(waited_ms / 8, (int64_t)RETRY_MS), (int64_t)ANSWER_MS));
}

static struct log_place truncation_place(const struct repair *x)
{
    if (!x->search.has_place)
        return LOG_PLACE_FIRST;
    return x->scan.doubts_previous ? x->scan.previous : x->scan.at;
}

static void reopen(struct repairer *r, struct repair *x, bool truncates)
{
    struct image *i = image_slot_acquire(&r->home->images);
    const struct partition_image *p = repair_rules_partition(r->home, i, log_identity(x->log));
    const struct log_reopening how = {
        .high_watermark = replica_manager_high_watermark(r->home->replicas, x->log),
        .truncates = truncates,
        .end = truncation_place(x),
        .may_be_last_copy = p == NULL || repair_rules_may_be_last_copy(p)};

    image_unref(i);
    x->stage = REOPENING;
    x->is_waiting = false;
    x->reopened_ns = now_ns(r);
    x->reopen_count++;
    x->is_unexplained = !truncates && !x->has_found;
    transitions_reopen(r->home->transitions, x->log, &how);
}

/* S18. A crash must not keep a partition offline, so this does not depend on another replica. */
static void give_up_tail(struct repairer *r, struct repair *x)
{
    const struct log_identity *id = log_identity(x->log);

    log_warn(r->home->logger, "repair",
             "%s-%d: the damaged tail of the log cannot be patched, so this replica is truncated "
             "at the damage. Check the disk",
             id->topic, id->partition);
    counter_add(&r->truncations, 1);
    reopen(r, x, false);
}

static void truncate_log(struct repairer *r, struct repair *x)
{
    const struct log_identity *id = log_identity(x->log);

    log_warn(r->home->logger, "repair",
             "%s-%d: no other replica has supplied the damaged bytes, and the log on node %d is "
             "intact, so this replica is "
             "truncated to offset %" PRId64
             ". Its old files stay as a salvage entry. Check the disk",
             id->topic, id->partition, x->peer, truncation_place(x).offset);
    counter_add(&r->truncations, 1);
    reopen(r, x, true);
}

/* ---- jobs ---- */

static const struct log_place *patch_place(const struct repair *x)
{
    return x->attempt % 2 == 0 ? &x->scan.at : &x->scan.previous;
}

static void work(struct job *j)
{
    struct repairer *r = CONTAINER_OF(j, struct repairer, job);
    struct repair *x = r->working;

    r->result = r->piece != NULL
                    ? log_patch(x->log, patch_place(x), r->piece, r->piece_size, &r->why)
                    : log_scan_some(x->log, &x->scan, &r->why);
}

/* If a patch has not got the scan any further, the search goes on with the next attempt. */
static void on_damage(struct repair *x)
{
    const struct log_place *at = &x->scan.at;

    x->has_found = true;
    x->stage = SEARCHING;
    if (at->segment > x->damage.segment ||
        (at->segment == x->damage.segment && at->position > x->damage.position)) {
        x->damage = *at;
        begin_search(x, true);
    }
}

static void on_scanned(struct repairer *r, struct repair *x)
{
    r->scanned_ns = now_ns(r);
    r->scanned_bytes = x->scan.read_bytes;
    if (r->result == ERR_CORRUPT)
        on_damage(x);
    else if (r->result == ERR_NONE && !x->has_found && x->is_unexplained)
        begin_search(x, false);
    else if (r->result == ERR_NONE)
        reopen(r, x, false);
    else if (r->result != ERR_AGAIN)
        wait_for(r, x, r->why.text);
}

static void on_patched(struct repairer *r, struct repair *x)
{
    const struct log_identity *id = log_identity(x->log);

    if (r->result != ERR_NONE && r->result != ERR_NOT_FOUND) {
        wait_for(r, x, r->why.text);
        return;
    }
    if (r->result == ERR_NONE) {
        log_warn(r->home->logger, "repair",
                 "%s-%d: the damaged bytes near offset %" PRId64 " in %020" PRId64
                 ".log were replaced with those of node %d. Check the disk",
                 id->topic, id->partition, x->scan.at.offset, patch_place(x)->segment, x->peer);
        counter_add(&r->patches, 1);
        x->scan.at = x->scan.previous;
        x->stage = SCANNING;
    }
    x->attempt++;
}

static void finish_end(struct repairer *r);

static void on_worked(struct job *j)
{
    struct repairer *r = CONTAINER_OF(j, struct repairer, job);
    struct repair *x = r->working;
    bool has_patched = r->piece != NULL;

    r->working = NULL;
    free(r->piece);
    r->piece = NULL;
    if (r->is_ended) {
        finish_end(r);
        return;
    }
    (has_patched ? on_patched : on_scanned)(r, x);
    go_on(r);
}

static void submit(struct repairer *r, struct repair *x)
{
    x->is_waiting = false;
    r->working = x;
    r->job = (struct job){.work = work, .done = on_worked, .report_to = r->loop};
    env_pool_submit_to(r->home->env, log_dir_pool_set(log_directory(x->log)), JOB_LONG, &r->job);
}

/* ---- questions ---- */

static void on_checked(struct repairer *r, struct repair *x, const struct peer_piece *answer)
{
    if (answer == NULL || (answer->next_offset >= 0 && answer->next_offset <= x->checked_offset))
        wait_for(r, x, "no other replica has the damaged bytes or an intact log");
    else
        x->checked_offset = answer->next_offset;
}

/* `answer` is NULL if the other node has failed. */
static void on_answer(struct repairer *r, const struct peer_piece *answer)
{
    struct repair *x = r->asking;

    r->asking = NULL;
    loop_timer_stop(&r->timer);
    if (x->stage == CHECKING) {
        on_checked(r, x, answer);
    } else if (answer == NULL) {
        x->search.has_silent = true;
        x->attempt += 2 - x->attempt % 2;
    } else if (answer->batches.len <= 0) {
        x->attempt++;
    } else {
        r->piece_size = (size_t)answer->batches.len;
        r->piece = memcpy(xmalloc(r->piece_size), answer->batches.ptr, r->piece_size);
        submit(r, x);
    }
    go_on(r);
}

static enum err on_frame(void *ctx, const uint8_t *frame, size_t size)
{
    struct repairer *r = ctx;
    struct offset_for_leader_epoch_response_epoch_end_offset in;
    struct peer_piece piece;
    struct arena a;

    if (r->asking == NULL)
        return ERR_MALFORMED;
    arena_init(&a, FRAME_BYTES_MAX);

    enum err e = log_question_decode(frame, size, r->correlation_id, &a, &in);

    if (e == ERR_NONE)
        on_answer(r, in.error_code == 0 && own_tag_get(&a, in.unknown_tags, OWN_TAG_PIECE,
                                                       &peer_piece_desc, &piece)
                         ? &piece
                         : NULL);
    arena_deinit(&a);
    return e;
}

static void send_question(struct repairer *r)
{
    const struct log_identity *id = log_identity(r->asking->log);

    log_question_encode(&(struct log_question){.client_id = "fluxmq-repair",
                                               .topic = id->topic,
                                               .correlation_id = ++r->correlation_id,
                                               .node_id = r->home->config->node_id,
                                               .partition = id->partition,
                                               .leader_epoch = -1,
                                               .tag = OWN_TAG_PIECE,
                                               .desc = &peer_piece_question_desc,
                                               .message = &r->question},
                        &r->link.out);
    peer_link_send(&r->link);
}

static void on_link(void *ctx, bool is_up)
{
    struct repairer *r = ctx;

    if (r->asking != NULL && is_up)
        send_question(r);
    else if (r->asking != NULL)
        on_answer(r, NULL);
}

static void on_turn(void *ctx)
{
    go_on(ctx);
}

static bool is_unfenced(const struct image *i, int32_t node)
{
    return image_broker(i, node) != NULL && !image_broker(i, node)->fenced;
}

static void ask(struct repairer *r, struct repair *x, const struct image *i, int64_t offset)
{
    const struct broker_image *me = image_broker(i, r->home->config->node_id);
    const struct broker_image *peer = image_broker(i, x->peer);
    const struct endpoint_image *at =
        is_unfenced(i, x->peer) ? node_peer_endpoint(r->home, peer) : NULL;
    char host[256];

    x->is_waiting = false;
    r->asking = x;
    if (at == NULL) {
        on_answer(r, NULL);
        return;
    }
    r->question = (struct peer_piece_question){
        .token = follower_token(image_feature(i, "fluxmq.version"), me, peer),
        .topic_id = log_identity(x->log)->topic_id,
        .offset = offset,
        .only_checks = x->stage == CHECKING};
    r->answer_due_ns = after_ms(now_ns(r), ANSWER_MS);
    loop_timer_set(&r->timer, after_ms(now_ns(r), RETRY_MS));
    if (r->link.stream != NULL && r->link.peer == x->peer) {
        send_question(r);
        return;
    }
    (void)snprintf(host, sizeof host, "%.*s", STR_ARG(at->host));
    peer_link_hang_up(&r->link);
    peer_link_dial(&r->link, x->peer, host, at->port);
}

/* A node that has died silently must not hold up the repairs. */
static void watch_question(struct repairer *r, const struct image *i)
{
    if (now_ns(r) < r->answer_due_ns && is_unfenced(i, r->asking->peer)) {
        loop_timer_set(&r->timer, after_ms(now_ns(r), RETRY_MS));
        return;
    }
    peer_link_hang_up(&r->link);
    on_answer(r, NULL);
}

/* ---- one step ---- */

static int32_t witness_of(struct repairer *r, struct repair *x, const struct image *i,
                          const struct partition_image *p)
{
    x->search.waited_ms = waited_ms_of(r, x);
    return repair_rules_witness(r->home, i, p, &x->search);
}

/* A long pause is taken in parts, because the rate or the ISR may change. */
static void scan(struct repairer *r, struct repair *x, const struct image *i,
                 const struct partition_image *p)
{
    uint64_t due_ns = r->scanned_ns + repair_rules_pause_ns(r->home, i, p, r->scanned_bytes);
    uint64_t now = now_ns(r);

    if (due_ns <= now)
        submit(r, x);
    else
        x->due_ns = MIN(due_ns, after_ms(now, RETRY_MS));
}

static void search(struct repairer *r, struct repair *x, const struct image *i,
                   const struct partition_image *p)
{
    if (x->search.has_place && x->attempt / 2 < p->replica_count) {
        x->peer = p->replicas[x->attempt / 2];
        if (x->peer == r->home->config->node_id)
            x->attempt++;
        else
            ask(r, x, i, x->attempt % 2 == 0 ? x->scan.claimed_offset : x->scan.previous.offset);
        return;
    }
    if (log_has_damaged_tail(x->log) && !x->search.has_silent) {
        give_up_tail(r, x);
        return;
    }
    x->peer = witness_of(r, x, i, p);
    x->checked_offset = truncation_place(x).offset;
    if (x->peer >= 0)
        x->stage = CHECKING;
    else
        wait_for(
            r, x,
            "no other replica has supplied the damaged bytes, and the partition has no leader");
}

/* RR3 */
static void check(struct repairer *r, struct repair *x, const struct image *i,
                  const struct partition_image *p)
{
    if (witness_of(r, x, i, p) != x->peer)
        begin_search(x, x->search.has_place);
    else if (x->checked_offset >= 0)
        ask(r, x, i, x->checked_offset);
    else if (log_has_damaged_tail(x->log))
        give_up_tail(r, x);
    else
        truncate_log(r, x);
}

static void forget(struct repair *x)
{
    list_remove(&x->node);
    log_unref(x->log);
    free(x);
}

/* Returns false while the partition has no replica here. */
static bool follow_replica(struct repairer *r, struct repair *x)
{
    const struct log_identity *id = log_identity(x->log);
    struct replica *now = replica_manager_find(r->home->replicas, &id->topic_id, id->partition);

    if (now == NULL)
        return false;
    if (replica_log(now) != x->log) {
        log_unref(x->log);
        x->log = log_ref(replica_log(now));
        x->stage = WHOLE;
    }
    replica_unref(now);
    return true;
}

static void step_undamaged(struct repairer *r, struct repair *x, bool is_listed)
{
    x->stage = WHOLE;
    put_off(r, x, CALM_MS / 60); /* its reference must not keep a deleted log's files open */
    if (is_listed && log_offline_reason(x->log) == NULL) {
        atomic_store(&r->has_news, true);
        put_off(r, x, POLL_MS);
    } else if (after_ms(x->reopened_ns, CALM_MS) <= now_ns(r)) {
        forget(x);
    }
}

/* The wait for a silent replica ends between two searches, and so does that for a failing scan. */
static bool has_waited_enough(const struct repairer *r, const struct repair *x)
{
    return log_has_damaged_tail(x->log) && x->is_waiting &&
           repair_rules_gives_up_tail(r->home, waited_ms_of(r, x));
}

/* A replica may have returned during the last pause, so all are asked once more. */
static void begin_last_try(struct repair *x)
{
    x->is_last_try = true;
    x->is_waiting = false;
}

static bool must_give_up_tail(const struct repairer *r, const struct repair *x,
                              const struct image *i, const struct partition_image *p)
{
    return log_has_damaged_tail(x->log) &&
           (!repair_rules_apply(r->home, i, p) || (x->is_waiting && x->is_last_try));
}

static void step(struct repairer *r, struct repair *x, const struct image *i)
{
    const struct partition_image *p = repair_rules_partition(r->home, i, log_identity(x->log));
    bool is_listed = repair_rules_is_listed(r->home, i, log_identity(x->log));

    if (p == NULL)
        forget(x);
    else if (!follow_replica(r, x) ||
             (x->stage == REOPENING && now_ns(r) < after_ms(x->reopened_ns, REOPEN_MS)))
        put_off(r, x, POLL_MS);
    else if (!log_is_damaged(x->log))
        step_undamaged(r, x, is_listed);
    else if (is_listed && must_give_up_tail(r, x, i, p))
        give_up_tail(r, x);
    else if (!is_listed || !repair_rules_apply(r->home, i, p))
        put_off(r, x, RETRY_MS);
    else if (has_waited_enough(r, x))
        begin_last_try(x);
    else if (x->stage == SCANNING)
        scan(r, x, i, p);
    else if (x->stage == SEARCHING)
        search(r, x, i, p);
    else if (x->stage == CHECKING)
        check(r, x, i, p);
    else
        begin_scan(r, x);
}

/* Steps the repairs that are due, until one of them has begun a job or a question. */
static void take_turns(struct repairer *r, const struct image *i)
{
    uint64_t next_ns = UINT64_MAX;

    list_for_each_safe (n, &r->repairs) {
        struct repair *x = list_entry(n, struct repair, node);

        if (x->due_ns <= now_ns(r))
            step(r, x, i);
        x = r->working != NULL ? r->working : r->asking;
        if (x != NULL) {
            list_remove(&x->node);
            list_push_back(&r->repairs, &x->node);
            return;
        }
    }
    list_for_each (n, &r->repairs)
        next_ns = MIN(next_ns, list_entry(n, struct repair, node)->due_ns);
    if (next_ns > now_ns(r))
        peer_link_hang_up(&r->link);
    if (next_ns != UINT64_MAX)
        loop_timer_set(&r->timer, next_ns);
}

static void on_timer(struct loop_timer *t)
{
    struct repairer *r = CONTAINER_OF(t, struct repairer, timer);
    struct image *i = image_slot_acquire(&r->home->images);

    if (r->asking != NULL)
        watch_question(r, i);
    else if (r->working == NULL)
        take_turns(r, i);
    image_unref(i);
}

/* ---- finding damaged replicas ---- */

static bool is_damaged(UNUSED void *ctx, struct replica *replica)
{
    return log_is_damaged(replica_log(replica));
}

static void add_if_new(void *ctx, struct replica *replica)
{
    struct repairer *r = ctx;
    const struct log_identity *id = log_identity(replica_log(replica));

    list_for_each (n, &r->repairs) {
        const struct log_identity *known = log_identity(list_entry(n, struct repair, node)->log);

        if (known->partition == id->partition && uuid_eq(&known->topic_id, &id->topic_id))
            return;
    }

    struct repair *x = xcalloc(1, sizeof *x);

    x->log = log_ref(replica_log(replica));
    x->stage = WHOLE;
    list_push_back(&r->repairs, &x->node);
}

static void on_wake(struct message *m)
{
    struct repairer *r = CONTAINER_OF(m, struct repairer, wake);

    if (r->is_ended)
        return;
    atomic_store(&r->is_woken, false);
    replica_manager_each_if(r->home->replicas, is_damaged, add_if_new, r);
    list_for_each (n, &r->repairs) {
        struct repair *x = list_entry(n, struct repair, node);

        if (x->stage == WHOLE)
            x->due_ns = 0;
    }
    go_on(r);
}

void repairer_wake(struct repairer *r)
{
    if (r != NULL && !atomic_exchange(&r->is_woken, true))
        loop_post(r->loop, &r->wake);
}

bool repairer_take_news(struct repairer *r)
{
    return r != NULL && atomic_exchange(&r->has_news, false);
}

/* ---- life ---- */

static void finish_end(struct repairer *r)
{
    list_for_each_safe (n, &r->repairs)
        forget(list_entry(n, struct repair, node));
    loop_post(r->ended_loop, r->ended);
}

static void on_end(struct message *m)
{
    struct repairer *r = CONTAINER_OF(m, struct repairer, end);

    r->is_ended = true;
    atomic_store(&r->is_woken, true);
    loop_timer_stop(&r->timer);
    peer_link_hang_up(&r->link);
    if (r->working == NULL)
        finish_end(r);
}

void repairer_end(struct repairer *r, struct loop *loop, struct message *m)
{
    r->ended_loop = loop;
    r->ended = m;
    loop_post(r->loop, &r->end);
}

struct repairer *repairer_new(struct node *n, struct loop *loop)
{
    struct repairer *r = xcalloc(1, sizeof *r);

    r->home = n;
    r->loop = loop;
    r->wake.run = on_wake;
    r->end.run = on_end;
    list_init(&r->repairs);
    loop_timer_init(&r->timer, loop, on_timer);
    peer_link_init(&r->link, &(struct peer_link_options){.env = n->env,
                                                         .logger = n->logger,
                                                         .loop = loop,
                                                         .part = "repair",
                                                         .answer_bytes_max = FRAME_BYTES_MAX,
                                                         .connect_timeout_ns = ns_of_ms(CONNECT_MS),
                                                         .reserved_port = n->config->reserved_port,
                                                         .layer = n->inter_broker_layer,
                                                         .login = n->sasl_login,
                                                         .on_change = on_link,
                                                         .on_frame = on_frame,
                                                         .on_turn = on_turn,
                                                         .ctx = r});
    metrics_add(n->metrics, METRIC_COUNTER, "fluxmq_replica_repair_patches_total", "",
                "Damaged places in this node's logs that got the bytes of another replica",
                &r->patches);
    metrics_add(n->metrics, METRIC_COUNTER, "fluxmq_replica_repair_truncations_total", "",
                "Truncations that this node has begun because a damaged log could not be patched",
                &r->truncations);
    return r;
}

void repairer_free(struct repairer *r)
{
    free(r);
}
