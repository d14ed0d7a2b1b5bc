#include "broker/client/share_reader.h"

#define FETCH_BYTES_MAX   (16 << 20)
#define MODE_RECORD_LIMIT 1 /* KIP-1206 */
#define RENEW_VERSION     2 /* KIP-1222 */
#define EPOCH_CLOSE       (-1)

enum ack_type { ACK_ACCEPT = 1, ACK_RELEASE = 2, ACK_RENEW = 4 };

/* If a whole request fails, its epoch may or may not have counted, so a new session is needed. */
static void advance_epoch(struct share_reader *s, bool has_succeeded)
{
    s->epoch = has_succeeded ? s->epoch % INT32_MAX + 1 : 0;
}

/* ---- fetching ---- */

static void add_partitions(struct admin *a, const struct partition_list *l, int32_t leader,
                           struct share_fetch_request *q)
{
    struct share_fetch_request_fetch_partition *next = admin_alloc(a, (size_t)l->n, sizeof *next);
    struct share_fetch_request_fetch_topic *t = NULL;

    q->topics.v = admin_alloc(a, (size_t)l->n, sizeof *t);
    for (int32_t i = 0; i < l->n; i++) {
        if (l->v[i].leader != leader)
            continue;
        if (t == NULL || !uuid_eq(&t->topic_id, &l->v[i].topic_id)) {
            t = &q->topics.v[q->topics.n++];
            t->topic_id = l->v[i].topic_id;
            t->partitions.v = next;
        }
        (next++)->partition_index = l->v[i].index;
        t->partitions.n++;
    }
}

/* The ranges must ascend, because a single offset says how much of them is written. */
static bool has_valid_ranges(const struct share_fetch_response_partition_data *p)
{
    int64_t previous = -1;

    for (int32_t i = 0; i < p->acquired_records.n; i++) {
        const struct share_fetch_response_acquired_records *r = &p->acquired_records.v[i];

        if (r->first_offset <= previous || r->last_offset < r->first_offset ||
            r->last_offset == INT64_MAX)
            return false;
        previous = r->last_offset;
    }
    return true;
}

static void take_topic(const struct partition_list *l,
                       struct share_fetch_response_share_fetchable_topic_response *t,
                       struct delivery *out)
{
    int32_t named = 0;

    while (named < l->n && !uuid_eq(&l->v[named].topic_id, &t->topic_id))
        named++;
    for (int32_t i = 0; named < l->n && i < t->partitions.n && out->n < l->n; i++) {
        struct share_fetch_response_partition_data *p = &t->partitions.v[i];
        int32_t at = partitions_find(l, l->v[named].topic, p->partition_index);

        if (!has_valid_ranges(p))
            p->error_code = ERR_CORRUPT_MESSAGE;
        if (p->error_code != 0)
            p->acquired_records.n = 0;
        if (at >= 0 && (p->error_code != 0 || p->acquired_records.n > 0))
            out->v[out->n++] = (struct delivered_partition){.partition = &l->v[at], .data = p};
    }
}

bool share_reader_fetch(struct admin *a, struct share_reader *s, const struct partition_list *l,
                        int32_t records_max, int32_t wait_ms, struct delivery *out)
{
    struct share_fetch_request q = {.group_id = s->member->group,
                                    .member_id = str_from(s->member->id),
                                    .share_session_epoch = s->epoch,
                                    .max_wait_ms = wait_ms,
                                    .min_bytes = 1,
                                    .max_bytes = FETCH_BYTES_MAX,
                                    .max_records = records_max,
                                    .batch_size = records_max,
                                    .share_acquire_mode = MODE_RECORD_LIMIT};

    if (s->epoch == 0)
        add_partitions(a, l, s->node, &q);

    const struct share_fetch_response *r = admin_ask(a, TO_NODE(s->node), API_SHARE_FETCH, &q);

    advance_epoch(s, r != NULL && r->error_code == 0);
    if (r == NULL)
        return false;
    if (r->error_code != 0) {
        admin_refused(a, r->error_code, r->error_message, "read from node %d", s->node);
        return false;
    }
    *out = (struct delivery){.v = admin_alloc(a, (size_t)l->n, sizeof *out->v),
                             .lock_ms = r->acquisition_lock_timeout_ms};
    for (int32_t i = 0; i < r->responses.n; i++)
        take_topic(l, &r->responses.v[i], out);
    return true;
}

/* ---- acknowledging ---- */

/* The part of an acquired range that an acknowledgement of this type covers. It may be empty. */
static struct share_acknowledge_request_acknowledgement_batch batch_of(
    const struct delivered_partition *p, int32_t range, enum ack_type type)
{
    const struct share_fetch_response_acquired_records *r = &p->data->acquired_records.v[range];

    return (struct share_acknowledge_request_acknowledgement_batch){
        .first_offset = MAX(r->first_offset, p->accepted_end),
        .last_offset =
            type == ACK_ACCEPT ? MIN(r->last_offset, p->written_end - 1) : r->last_offset};
}

static struct share_acknowledge_request_acknowledge_partition batches_of(
    struct admin *a, const struct delivered_partition *p, enum ack_type type)
{
    struct share_acknowledge_request_acknowledgement_batch *v =
        admin_alloc(a, (size_t)p->data->acquired_records.n, sizeof *v);
    int8_t *types = admin_alloc(a, 1, sizeof *types);
    int32_t count = 0;

    *types = (int8_t)type;
    for (int32_t i = 0; i < p->data->acquired_records.n; i++) {
        v[count] = batch_of(p, i, type);
        v[count].acknowledge_types.v = types;
        v[count].acknowledge_types.n = 1;
        count += v[count].first_offset <= v[count].last_offset;
    }
    return (struct share_acknowledge_request_acknowledge_partition){
        .partition_index = p->partition->index, .acknowledgement_batches = {v, count}};
}

/* Returns NULL if there is nothing to acknowledge, or if the whole request has failed. */
static const struct share_acknowledge_response *acknowledge(struct admin *a, struct share_reader *s,
                                                            const struct delivery *d,
                                                            enum ack_type type)
{
    struct share_acknowledge_request_acknowledge_partition *next =
        admin_alloc(a, (size_t)d->n, sizeof *next);
    struct share_acknowledge_request_acknowledge_topic *t = NULL;
    struct share_acknowledge_request q = {.group_id = s->member->group,
                                          .member_id = str_from(s->member->id),
                                          .share_session_epoch = s->epoch,
                                          .is_renew_ack = type == ACK_RENEW,
                                          .topics.v = admin_alloc(a, (size_t)d->n, sizeof *t)};

    for (int32_t i = 0; i < d->n; i++) {
        *next = batches_of(a, &d->v[i], type);
        if (next->acknowledgement_batches.n == 0)
            continue;
        if (t == NULL || !uuid_eq(&t->topic_id, &d->v[i].partition->topic_id)) {
            t = &q.topics.v[q.topics.n++];
            t->topic_id = d->v[i].partition->topic_id;
            t->partitions.v = next;
        }
        next++;
        t->partitions.n++;
    }
    if (t != NULL && s->epoch == 0)
        admin_fail(a, EXIT_FINDING, "the share session with node %d was lost", s->node);
    if (t == NULL || s->epoch == 0)
        return NULL;

    const struct share_acknowledge_response *r =
        admin_ask(a, TO_NODE(s->node), API_SHARE_ACKNOWLEDGE, &q);

    advance_epoch(s, r != NULL && r->error_code == 0);
    if (r == NULL || r->error_code == 0)
        return r;
    admin_refused(a, r->error_code, r->error_message, "acknowledge records at node %d", s->node);
    return NULL;
}

static bool is_confirmed(struct admin *a, const struct share_acknowledge_response *r,
                         const struct listed_partition *p)
{
    struct share_acknowledge_response_partition_data found = {
        .error_code = ERR_UNKNOWN_SERVER_ERROR,
        .error_message = STR_LIT("the response lacks the partition")};

    for (int32_t t = 0; t < r->responses.n; t++)
        for (int32_t i = 0; i < r->responses.v[t].partitions.n; i++)
            if (r->responses.v[t].partitions.v[i].partition_index == p->index &&
                uuid_eq(&r->responses.v[t].topic_id, &p->topic_id))
                found = r->responses.v[t].partitions.v[i];
    if (found.error_code == ERR_INVALID_RECORD_STATE)
        found.error_message = STR_LIT("their locks have expired, or the leader has changed");
    if (found.error_code != 0)
        admin_refused(a, found.error_code, found.error_message, "accept records of %.*s-%d",
                      STR_ARG(p->topic), p->index);
    return found.error_code == 0;
}

int64_t share_reader_accept(struct admin *a, struct share_reader *s, struct delivery *d)
{
    const struct share_acknowledge_response *r = acknowledge(a, s, d, ACK_ACCEPT);
    int64_t unconfirmed = 0;

    for (struct delivered_partition *p = d->v; p < d->v + d->n; p++) {
        if (p->written_count > 0 && (r == NULL || !is_confirmed(a, r, p->partition)))
            unconfirmed += p->written_count;
        p->written_count = 0;
        p->accepted_end = p->written_end;
    }
    return unconfirmed;
}

void share_reader_renew(struct admin *a, struct share_reader *s, const struct delivery *d)
{
    if (admin_version(a, s->node, API_SHARE_ACKNOWLEDGE) >= RENEW_VERSION)
        (void)acknowledge(a, s, d, ACK_RENEW);
}

void share_reader_release(struct admin *a, struct share_reader *s, const struct delivery *d)
{
    (void)acknowledge(a, s, d, ACK_RELEASE);
}

void share_reader_close(struct admin *a, struct share_reader *s)
{
    const struct share_acknowledge_request q = {.group_id = s->member->group,
                                                .member_id = str_from(s->member->id),
                                                .share_session_epoch = EPOCH_CLOSE};

    if (s->epoch > 0 && admin_reaches(a, s->node))
        (void)admin_ask(a, TO_NODE(s->node), API_SHARE_ACKNOWLEDGE, &q);
    s->epoch = 0;
}
