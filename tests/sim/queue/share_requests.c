/* tests/sim/queue/share_requests.c -- a member's ShareFetch and ShareAcknowledge requests. */
#include "tests/sim/queue/share_member.h"

#define CLOSE_EPOCH   (-1)
#define POISON_ONE_IN 41 /* such a record is always released, until it reaches the limit */
#define MAX_WAIT_MS   200
/* A network partition may hold a request for this long after its sender has given up. */
#define LATE_NS SIM_S(20)

/* Both requests have the same batches, in different types. */
struct acks {
    struct share_acknowledge_request_acknowledgement_batch *v;
    int32_t n;
};

/* The memory lasts until the member's next request. */
static void *allocate(struct share_member *m, int count, size_t size)
{
    void *p = arena_alloc(&m->fetches->clients->arena, (size_t)(count + 1) * size);

    CHECK(p != NULL);
    return p;
}

/* ---- sessions ---- */

static bool begin_request(struct share_member *m, int node)
{
    struct client *c = m->fetches->clients;

    arena_reset(&c->arena);
    if (!client_connect_node(c, node)) {
        share_member_disconnect(m, node);
        return false;
    }
    c->versions[API_SHARE_FETCH] = c->versions[API_SHARE_ACKNOWLEDGE] = m->is_old ? 1 : 2;
    EACH_MEMBER_PARTITION (p, m)
        if (p->leader == node)
            p->exchange = share_exchange_begin(p->partition, m->number, node);
    return true;
}

/* Returns NULL if there is no response. */
static void *call(struct share_member *m, int16_t api_key, const void *request)
{
    void *response = NULL;

    return client_call(m->fetches->clients, api_key, request, SIM_S(3), &response) == ERR_NONE
               ? response
               : NULL;
}

/* Returns false if the session is over. */
static bool end_request(struct share_member *m, int node, int code)
{
    if (code != ERR_NONE) {
        sim_trace(m->queue->sim, "queue: member %d: the session on m%d ends with %d", m->number,
                  node, code);
        if (code == ERR_INVALID_REQUEST)
            sim_violation(m->queue->sim, "P9", "m%d calls a whole request of member %d invalid",
                          node, m->number);
        if (code != NO_RESPONSE)
            client_check_error(m->fetches->clients, API_SHARE_FETCH, (int16_t)code);
        share_member_disconnect(m, node);
        return false;
    }
    m->session_epochs[node]++;
    EACH_MEMBER_PARTITION (p, m)
        if (p->leader == node)
            share_exchange_end(&p->exchange);
    return true;
}

/* ---- acknowledgements ---- */

static void decide(struct share_member *m, struct held_record *h, bool renews)
{
    int percent = site_client_below(m->fetches, 100);

    if (h->fate == NULL)
        h->type = ACK_GAP;
    else if (m->queue->is_draining)
        h->type = ACK_ACCEPT;
    else if (sim_now(m->queue->sim) < h->busy_until_ns)
        h->type = ACK_RENEW;
    else if (h->record % POISON_ONE_IN == 0 || percent < 12)
        h->type = ACK_RELEASE;
    else
        h->type = percent < 20 ? ACK_REJECT : ACK_ACCEPT;
    h->is_sent = h->type != ACK_RENEW || (renews && h->record % 2 == 0);
}

/* A batch has one type for all its offsets, or one for each. */
static void add_ack(struct acks *a, int64_t offset, int8_t *type)
{
    if (a->n == 0 || a->v[a->n - 1].last_offset != offset - 1) {
        a->v[a->n++] = (struct share_acknowledge_request_acknowledgement_batch){
            .first_offset = offset, .last_offset = offset, .acknowledge_types = {type, 1}};
        return;
    }

    struct share_acknowledge_request_acknowledgement_batch *b = &a->v[a->n - 1];

    b->last_offset = offset;
    if (b->acknowledge_types.n > 1 || b->acknowledge_types.v[0] != *type)
        b->acknowledge_types.n = (int32_t)(offset - b->first_offset + 1);
}

static struct acks make_acks(struct share_member *m, struct member_partition *p, bool renews)
{
    struct acks a = {allocate(m, p->held_count, sizeof *a.v), 0};
    int8_t *types = allocate(m, p->held_count, sizeof *types);

    for (int i = 0; i < p->held_count; i++) {
        struct held_record *h = &p->held[i];

        decide(m, h, renews);
        if (!h->is_sent)
            continue;
        sim_trace(m->queue->sim, "queue: member %d: %s-%d: sends type %d for %lld", m->number,
                  p->partition->topic->name, p->partition->index, (int)h->type,
                  (long long)h->offset);
        types[i] = (int8_t)h->type;
        add_ack(&a, h->offset, &types[i]);
        if (h->fate != NULL) {
            h->held_until_ns = share_held_until_ns(&p->exchange, h->fate);
            h->delivery = share_last_delivery(h->fate);
            share_on_ack_sent(h->fate, m->number, h->type);
        }
    }
    return a;
}

static void check_refusal(const struct share_member *m, const struct member_partition *p, int code)
{
    for (const struct held_record *h = p->held; h < p->held + p->held_count; h++)
        if (h->is_sent && (sim_now(m->queue->sim) >= h->held_until_ns ||
                           !share_lock_is_undisturbed(&p->exchange, &h->delivery)))
            return;
    sim_violation(
        m->queue->sim, "SH5", "%s-%d: member %d acknowledges records that it holds, and gets %s",
        p->partition->topic->name, p->partition->index, m->number, err_name((enum err)code));
}

static void take_ack_result(struct share_member *m, struct member_partition *p, int16_t code)
{
    static const char *const names[] = {"gap reported", "accepted", "released", "rejected",
                                        "renewed"};
    int kept = 0;

    sim_trace(m->queue->sim, "queue: member %d: %s-%d: acknowledgements: error %d, m%d epoch %d",
              m->number, p->partition->topic->name, p->partition->index, code, p->leader,
              p->exchange.term.leader_epoch);
    client_check_error(m->fetches->clients, API_SHARE_FETCH, code);
    if (code == ERR_INVALID_RECORD_STATE || code == ERR_INVALID_REQUEST) {
        check_refusal(m, p, code);
        queue_count(m->queue, "lock lost");
    }
    for (struct held_record *h = p->held; h < p->held + p->held_count; h++) {
        bool is_confirmed = h->is_sent && code == ERR_NONE;

        if (is_confirmed)
            queue_count(m->queue, names[h->type]);
        if (is_confirmed && h->fate != NULL)
            share_on_ack_confirmed(&p->exchange, h->fate, h->type);
        h->is_sent = false;
        if (h->type == ACK_RENEW)
            p->held[kept++] = *h;
    }
    p->held_count = kept;
}

static bool awaits_result(const struct member_partition *p)
{
    for (int i = 0; i < p->held_count; i++)
        if (p->held[i].is_sent)
            return true;
    return false;
}

static void check_all_answered(struct share_member *m)
{
    EACH_MEMBER_PARTITION (p, m)
        if (awaits_result(p))
            sim_violation(m->queue->sim, "P9",
                          "%s-%d: the response ignores the acknowledgements of member %d",
                          p->partition->topic->name, p->partition->index, m->number);
}

/* ---- ShareAcknowledge ---- */

static struct share_acknowledge_request acknowledge_request(struct share_member *m, int node)
{
    struct share_acknowledge_request q = {.group_id = STR_LIT(QUEUE_GROUP),
                                          .member_id = str_from(m->id),
                                          .share_session_epoch = m->session_epochs[node]};

    q.topics.v = allocate(m, SITE_TOPICS, sizeof *q.topics.v);
    return q;
}

static void add_to_acknowledge(struct share_member *m, struct share_acknowledge_request *q,
                               const struct member_partition *p, struct acks a)
{
    struct share_acknowledge_request_acknowledge_topic *t = q->topics.v + q->topics.n;

    if (q->topics.n > 0 && uuid_eq(&t[-1].topic_id, &p->topic_id))
        t--;
    else
        q->topics.v[q->topics.n++] = (struct share_acknowledge_request_acknowledge_topic){
            .topic_id = p->topic_id,
            .partitions.v = allocate(m, SITE_PARTITIONS_MAX, sizeof *t->partitions.v)};
    t->partitions.v[t->partitions.n++] = (struct share_acknowledge_request_acknowledge_partition){
        .partition_index = p->partition->index, .acknowledgement_batches = {a.v, a.n}};
}

void share_send_acknowledge(struct share_member *m, int node, bool closes)
{
    if (!begin_request(m, node))
        return;

    struct share_acknowledge_request q = acknowledge_request(m, node);

    q.is_renew_ack = !m->is_old && !closes && site_client_chance(m->fetches, 0.5);
    if (closes)
        q.share_session_epoch = CLOSE_EPOCH;
    EACH_MEMBER_PARTITION (p, m) {
        if (p->leader != node)
            continue;

        struct acks a = make_acks(m, p, q.is_renew_ack);

        if (a.n > 0)
            add_to_acknowledge(m, &q, p, a);
        if (closes)
            share_member_give_up_locks(m, p);
    }

    const struct share_acknowledge_response *r = call(m, API_SHARE_ACKNOWLEDGE, &q);

    if (!end_request(m, node, r != NULL ? r->error_code : NO_RESPONSE))
        return;
    for (int32_t i = 0; i < r->responses.n; i++) {
        const struct share_acknowledge_response_share_acknowledge_topic_response *t =
            &r->responses.v[i];

        for (int32_t k = 0; k < t->partitions.n; k++) {
            struct member_partition *p =
                share_member_find(m, &t->topic_id, t->partitions.v[k].partition_index);

            if (p != NULL && awaits_result(p))
                take_ack_result(m, p, t->partitions.v[k].error_code);
        }
    }
    check_all_answered(m);
    if (closes)
        share_member_disconnect(m, node);
}

enum mistake { FOREIGN_OFFSET, OVERLAP, UNKNOWN_TYPE, WRONG_EPOCH, MISTAKE_COUNT };

/* The first batch accepts a held record, and the history does not hear of that. So if the node
 * applies it, the record counts as skipped, or its holder is refused later. */
void share_send_bad_acknowledge(struct share_member *m, struct member_partition *p)
{
    enum mistake mistake = (enum mistake)site_client_below(m->fetches, MISTAKE_COUNT);
    int8_t types[] = {ACK_ACCEPT, mistake == UNKNOWN_TYPE ? 9 : ACK_ACCEPT};
    int64_t held = p->held[0].offset, other = mistake == OVERLAP ? held : held + 100000;
    struct share_acknowledge_request_acknowledgement_batch batches[] = {
        {.first_offset = held, .last_offset = held, .acknowledge_types = {&types[0], 1}},
        {.first_offset = other, .last_offset = other, .acknowledge_types = {&types[1], 1}}};
    int node = p->leader;

    if (!begin_request(m, node))
        return;

    struct share_acknowledge_request q = acknowledge_request(m, node);

    add_to_acknowledge(m, &q, p, (struct acks){batches, mistake == WRONG_EPOCH ? 1 : 2});
    if (mistake == WRONG_EPOCH)
        q.share_session_epoch += 100000;

    const struct share_acknowledge_response *r = call(m, API_SHARE_ACKNOWLEDGE, &q);

    if (!end_request(m, node, r != NULL ? r->error_code : NO_RESPONSE))
        return;
    if (mistake == WRONG_EPOCH || r->responses.n != 1 ||
        r->responses.v[0].partitions.v[0].error_code == ERR_NONE)
        sim_violation(m->queue->sim, "P9", "m%d does not refuse a bad acknowledgement of kind %d",
                      node, (int)mistake);
    queue_count(m->queue, "bad acknowledgement refused");
}

/* ---- ShareFetch ---- */

static void add_to_fetch(struct share_member *m, struct share_fetch_request *q,
                         const struct member_partition *p, struct acks a)
{
    struct share_fetch_request_acknowledgement_batch *batches = allocate(m, a.n, sizeof *batches);
    struct share_fetch_request_fetch_topic *t = q->topics.v + q->topics.n;

    for (int32_t i = 0; i < a.n; i++)
        batches[i] = (struct share_fetch_request_acknowledgement_batch){
            a.v[i].first_offset, a.v[i].last_offset, a.v[i].acknowledge_types, NULL};
    if (q->topics.n > 0 && uuid_eq(&t[-1].topic_id, &p->topic_id))
        t--;
    else
        q->topics.v[q->topics.n++] = (struct share_fetch_request_fetch_topic){
            .topic_id = p->topic_id,
            .partitions.v = allocate(m, SITE_PARTITIONS_MAX, sizeof *t->partitions.v)};
    t->partitions.v[t->partitions.n++] = (struct share_fetch_request_fetch_partition){
        .partition_index = p->partition->index, .acknowledgement_batches = {batches, a.n}};
}

/* The request names only the partitions that are new to the session or have acknowledgements. */
static void add_partitions(struct share_member *m, struct share_fetch_request *q, int node)
{
    q->topics.v = allocate(m, SITE_TOPICS, sizeof *q->topics.v);
    q->forgotten_topics_data.v =
        allocate(m, ARRAY_COUNT(m->partitions), sizeof *q->forgotten_topics_data.v);
    EACH_MEMBER_PARTITION (p, m) {
        bool is_in_session = (p->sessions & 1u << node) != 0;

        if (p->leader == node && (p->is_assigned || p->held_count > 0)) {
            struct acks a = make_acks(m, p, q->is_renew_ack);

            if (a.n > 0 || !is_in_session)
                add_to_fetch(m, q, p, a);
            p->sessions |= 1u << node;
        } else if (is_in_session) {
            q->forgotten_topics_data.v[q->forgotten_topics_data.n++] =
                (struct share_fetch_request_forgotten_topic){
                    .topic_id = p->topic_id, .partitions = {&p->partition->index, 1}};
            p->sessions &= ~(1u << node);
        }
    }
}

/* If its locks expired during long polls of other nodes, a member would get single records (SH7),
 * and the drain would measure the member instead of the brokers. */
static bool may_long_poll(struct share_member *m, int node)
{
    EACH_MEMBER_PARTITION (p, m)
        if (m->queue->is_draining && p->held_count > 0 && p->leader != node)
            return false;
    return true;
}

static struct share_fetch_request fetch_request(struct share_member *m, int node)
{
    struct site_client *a = m->fetches;
    struct share_fetch_request q = {.group_id = STR_LIT(QUEUE_GROUP),
                                    .member_id = str_from(m->id),
                                    .share_session_epoch = m->session_epochs[node],
                                    .share_acquire_mode = m->limits_records ? 1 : 0};

    q.is_renew_ack = !m->is_old && q.share_session_epoch > 0 && share_member_misbehaves(m, 0.05);
    if (!q.is_renew_ack) {
        q.max_wait_ms = site_client_chance(a, 0.3) || !may_long_poll(m, node) ? 0 : MAX_WAIT_MS;
        q.min_bytes = 1;
        q.max_bytes = site_client_chance(a, 0.2) ? 200 : 1 << 20;
        q.max_records = 1 + site_client_below(a, site_client_chance(a, 0.4) ? 3 : 60);
        q.batch_size = 1 + site_client_below(a, q.max_records);
    }
    add_partitions(m, &q, node);
    return q;
}

/* Returns the number of acquired offsets. */
static int64_t take_partition(struct share_member *m, int node, const struct uuid *topic_id,
                              const struct share_fetch_response_partition_data *d)
{
    struct member_partition *p = share_member_find(m, topic_id, d->partition_index);
    int64_t count = 0;

    if (p == NULL || (p->sessions & 1u << node) == 0)
        sim_violation(m->queue->sim, "P9",
                      "m%d answers member %d for a partition outside its session", node, m->number);
    if (awaits_result(p))
        take_ack_result(m, p, d->acknowledge_error_code);
    client_check_error(m->fetches->clients, API_SHARE_FETCH, d->error_code);
    if (d->error_code != ERR_NONE) {
        sim_trace(m->queue->sim, "queue: member %d: %s-%d: error %d from m%d", m->number,
                  p->partition->topic->name, d->partition_index, d->error_code, node);
        share_member_drop_records(m, p);
        p->leader = 0;
        return 0;
    }
    share_take_delivery(m, p, d);
    for (int32_t i = 0; i < d->acquired_records.n; i++)
        count += d->acquired_records.v[i].last_offset - d->acquired_records.v[i].first_offset + 1;
    return count;
}

/* The connection closes while the fetch waits, or while its response is on the way. */
static void abandon_fetch(struct share_member *m, const struct share_fetch_request *q)
{
    queue_count(m->queue, "fetch abandoned");
    if (client_send(m->fetches->clients, API_SHARE_FETCH, q, 0) == ERR_NONE)
        fiber_sleep(m->queue->sim, SIM_US(site_client_below(m->fetches, 5000)));
}

static void note_lost_fetch(struct share_member *m, int node, const struct process *server)
{
    bool may_run_late = server != NULL && process_alive(server);

    EACH_MEMBER_PARTITION (p, m)
        if ((p->sessions & 1u << node) != 0)
            share_on_lost_fetch(&p->exchange,
                                sim_now(m->queue->sim) + (may_run_late ? LATE_NS : 0));
}

void share_send_fetch(struct share_member *m, int node)
{
    if (!begin_request(m, node))
        return;

    const struct process *server = machine_process(site_machine(m->queue->w, 0, node));
    struct share_fetch_request q = fetch_request(m, node);
    const struct share_fetch_response *r = NULL;
    int64_t count = 0;

    if (share_member_misbehaves(m, 0.005))
        abandon_fetch(m, &q);
    else
        r = call(m, API_SHARE_FETCH, &q);
    if (r == NULL)
        note_lost_fetch(m, node, server);
    if (!end_request(m, node, r != NULL ? r->error_code : NO_RESPONSE))
        return;
    for (int32_t i = 0; i < r->responses.n; i++)
        for (int32_t k = 0; k < r->responses.v[i].partitions.n; k++)
            count += take_partition(m, node, &r->responses.v[i].topic_id,
                                    &r->responses.v[i].partitions.v[k]);
    check_all_answered(m);
    if ((m->limits_records || q.is_renew_ack) && count > q.max_records)
        sim_violation(m->queue->sim, "delivery",
                      "member %d asked for at most %d records, and got %lld", m->number,
                      q.max_records, (long long)count);
}
