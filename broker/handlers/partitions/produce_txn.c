#include "broker/handlers/partitions/produce_txn.h"

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/txn/txn_enrol.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"

/* An enrolment that the client has heard of normally reaches this node within that time. Only then
 * is a barrier taken, which costs a Raft entry. */
#define POLL_NS            1000000u
#define POLLS_MAX          3
#define BARRIER_TIMEOUT_NS 5000000000u

#define NOT_ADDED "Partition was not added to the transaction"

static bool enrols(const struct request *r)
{
    return r->version >= 12; /* KIP-890, part 2 */
}

static const struct txn_image *find_txn(const struct request *r, const struct txn_table *t)
{
    const struct produce_request *in = r->body;

    return txn_table_find(t, in->transactional_id);
}

static enum err check(const struct txn_image *x, int64_t producer_id, int16_t producer_epoch,
                      const struct topic_partition *p)
{
    /* After the highest epoch, the bump has changed the producer id. */
    if (x != NULL && x->previous_producer_id == producer_id && x->previous_epoch == producer_epoch)
        return ERR_PRODUCER_FENCED;
    if (x == NULL || x->producer_id != producer_id)
        return ERR_INVALID_PRODUCER_ID_MAPPING;
    if (x->producer_epoch != producer_epoch)
        return ERR_PRODUCER_FENCED;
    return x->state == TXN_ONGOING && txn_has_partition(x, p) ? ERR_NONE
                                                              : ERR_TRANSACTION_ABORTABLE;
}

static enum err client_error(const struct request *r, enum err e, struct str *message)
{
    if (e == ERR_PRODUCER_FENCED)
        return ERR_INVALID_PRODUCER_EPOCH; /* KIP-588 */
    if (e == ERR_INVALID_PRODUCER_ID_MAPPING || e == ERR_CONCURRENT_TRANSACTIONS)
        return e;
    if (e == ERR_POLICY_VIOLATION) {
        *message = STR_LIT("The transaction would have too many partitions. Abort it, and write to "
                           "fewer partitions in one transaction.");
        return ERR_TRANSACTION_ABORTABLE;
    }
    if (e == ERR_TRANSACTION_ABORTABLE) {
        *message = STR_LIT(NOT_ADDED);
        return r->version >= 11 ? e : ERR_INVALID_TXN_STATE;
    }
    /* As in Kafka: every producer retries this error. */
    *message = STR_LIT("The metadata quorum did not confirm the transaction in time. Try again.");
    return ERR_NOT_ENOUGH_REPLICAS;
}

enum err produce_txn_verify(struct request *r, struct replica *replica,
                            const struct record_batch *b, struct replica_txn *out,
                            struct str *message)
{
    struct produce_txn *s = produce_txn_of(r);
    const struct image *i = request_image(r);
    const struct txn_image *x = find_txn(r, image_txns(i));
    struct topic_partition p = topic_partition_of(replica);
    enum err e = check(x, b->producer_id, b->producer_epoch, &p);

    if (e == ERR_NONE) {
        s->verified_in = i;
        *out = (struct replica_txn){
            .due = marker_source_of(i, &p), .serial = x->serial, .bumps_epoch = enrols(r)};
        return ERR_NONE;
    }
    /* Epochs only grow, so no newer image can admit a lower one. */
    if (e == ERR_PRODUCER_FENCED &&
        (b->producer_epoch < x->producer_epoch || b->producer_id != x->producer_id))
        return client_error(r, e, message);
    if (!s->caught_up)
        return ERR_AGAIN;
    if (image_feature(i, "fluxmq.version") < TRANSACTIONS_LEVEL) {
        *message = STR_LIT(NOT_ADDED);
        return ERR_INVALID_TXN_STATE;
    }
    return client_error(r, s->err != ERR_NONE ? s->err : e, message);
}

/* ---- catching up ---- */

bool produce_txn_begin(struct request *r, const struct record_batch *b, int32_t capacity)
{
    struct produce_txn *s = produce_txn_of(r);

    s->request = r;
    s->producer_id = b->producer_id;
    s->producer_epoch = b->producer_epoch;
    s->missing = arena_array(&r->arena, (size_t)capacity, sizeof *s->missing);
    return s->missing != NULL;
}

static bool is_missing(struct request *r, const struct topic_partition *p)
{
    const struct produce_txn *s = produce_txn_of(r);
    const struct txn_image *x = find_txn(r, image_txns(request_image(r)));

    return check(x, s->producer_id, s->producer_epoch, p) != ERR_NONE;
}

void produce_txn_add(struct request *r, struct replica *replica, const struct record_batch *b)
{
    struct produce_txn *s = produce_txn_of(r);
    struct topic_partition p = topic_partition_of(replica);

    if (b->producer_id == s->producer_id && b->producer_epoch == s->producer_epoch &&
        is_missing(r, &p))
        s->missing[s->missing_count++] = p;
}

static void on_caught_up(struct request *r, enum err e)
{
    struct produce_txn *s = produce_txn_of(r);

    s->caught_up = true;
    s->err = e;
    s->resume(r);
}

static bool must_enrol(struct request *r)
{
    const struct produce_request *in = r->body;

    return enrols(r) && produce_txn_of(r)->missing_count > 0 && in->transactional_id.len != 0 &&
           image_feature(request_image(r), "fluxmq.version") >= TRANSACTIONS_LEVEL;
}

static void on_barrier(struct barrier_wait *w)
{
    struct produce_txn *s = CONTAINER_OF(w, struct produce_txn, barrier);

    /* The barrier may have brought the level. */
    if (w->err == ERR_NONE && must_enrol(s->request) && !MUTANT(750))
        produce_txn_catch_up(s->request, s->resume);
    else
        on_caught_up(s->request, w->err == ERR_NONE ? ERR_NONE : ERR_COORDINATOR_NOT_AVAILABLE);
}

static void await_image(struct request *r)
{
    struct produce_txn *s = produce_txn_of(r);

    while (s->missing_count > 0 && !is_missing(r, &s->missing[s->missing_count - 1]))
        s->missing_count--;
    if (s->missing_count == 0) {
        on_caught_up(r, ERR_NONE);
    } else if (r->conn == NULL) {
        on_caught_up(r, ERR_COORDINATOR_NOT_AVAILABLE);
    } else if (s->polls++ < POLLS_MAX) {
        request_park(r, request_now_ns(r) + POLL_NS, await_image);
    } else {
        s->barrier = (struct barrier_wait){.deadline_ns = request_now_ns(r) + BARRIER_TIMEOUT_NS,
                                           .loop = r->worker->loop,
                                           .done = on_barrier};
        raft_node_barrier(r->home->raft, &s->barrier);
    }
}

void produce_txn_catch_up(struct request *r, void (*resume)(struct request *r))
{
    const struct produce_request *in = r->body;
    struct produce_txn *s = produce_txn_of(r);
    const struct txn_producer producer = {in->transactional_id, s->producer_id, s->producer_epoch};

    s->resume = resume;
    if (!must_enrol(r))
        await_image(r);
    else if (!txn_enrol_partitions(r, &producer, s->missing, s->missing_count, on_caught_up))
        request_overflow(r);
}
