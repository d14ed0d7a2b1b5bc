/* broker/commands/link/link_check_records.c -- the checks of sizes, message formats and
 * transactions. */
#include "broker/commands/link/link_check_internal.h"

#include "broker/os/clock.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/records/record_batch.h"

#define AMOUNT_MAX             (INT64_MAX >> 22) /* of one partition, so that no sum overflows */
#define MAGIC_POSITION         16                /* in all message formats */
#define SAMPLE_BYTES           16384
#define SAMPLE_BYTES_LARGE     (1 << 20)
#define SAMPLES_PER_REQUEST    1000
#define SAMPLE_REQUESTS_MAX    50 /* to one broker */
#define SAMPLE_RESPONSE_BYTES  (16 << 20)
#define PARTITIONS_PER_REQUEST 2000
#define DISK_WARNING_PERCENT   80

static int64_t add_amount(int64_t sum, int64_t amount)
{
    return sum < 0 || amount < 0 ? -1 : MIN(sum + MIN(amount, AMOUNT_MAX), INT64_MAX >> 12);
}

/* ---- sizes ---- */

static const struct describe_log_dirs_response *log_dirs(struct admin *a, int32_t broker,
                                                         bool with_topics)
{
    const struct describe_log_dirs_request q = {.topics.n = with_topics ? -1 : 0};
    const struct describe_log_dirs_response *r =
        admin_ask(a, TO_NODE(broker), API_DESCRIBE_LOG_DIRS, &q);

    if (r == NULL || (r->error_code == 0 && r->results.n > 0))
        return r;
    /* Before version 3, a refusal is an empty response. */
    admin_refused(a, r->error_code != 0 ? r->error_code : (int16_t)ERR_CLUSTER_AUTHORIZATION_FAILED,
                  STR_NULL, "describe the log directories");
    return NULL;
}

/* A partition's size is that of its largest replica. */
static void take_sizes(const struct link_check *c,
                       const struct describe_log_dirs_response_describe_log_dirs_result *dir,
                       int64_t *sizes)
{
    for (int32_t i = 0; i < dir->topics.n; i++) {
        const struct checked_topic *t = link_check_topic(c, dir->topics.v[i].name);

        for (int32_t k = 0; t != NULL && k < dir->topics.v[i].partitions.n; k++) {
            int32_t p = dir->topics.v[i].partitions.v[k].partition_index;

            if (p >= 0 && p < t->listed->partitions.n)
                sizes[t->first + p] =
                    MAX(sizes[t->first + p], dir->topics.v[i].partitions.v[k].partition_size);
        }
    }
}

static void measure(struct link_check *c, const int64_t *starts, const int64_t *ends)
{
    int64_t *sizes = admin_alloc(c->here, (size_t)c->partitions.n, sizeof *sizes);

    memset(sizes, -1, (size_t)c->partitions.n * sizeof *sizes);
    for (int32_t b = 0; b < c->theirs->brokers.n; b++) {
        const struct describe_log_dirs_response *r =
            log_dirs(c->source, c->theirs->brokers.v[b].node_id, true);

        if (r == NULL)
            link_check_skip(c, c->source, "the topics' sizes");
        for (int32_t i = 0; r != NULL && i < r->results.n; i++)
            take_sizes(c, &r->results.v[i], sizes);
    }
    for (struct checked_topic *t = c->topics; t < c->topics + c->topic_count; t++) {
        t->bytes = t->offsets = 0;
        for (int32_t p = t->first; p < t->first + t->listed->partitions.n; p++) {
            bool is_known = starts != NULL && ends != NULL && starts[p] >= 0 && ends[p] >= 0;

            t->bytes = add_amount(t->bytes, sizes[p]);
            t->offsets =
                add_amount(t->offsets, is_known ? MAX(ends[p] - starts[p], (int64_t)0) : -1);
        }
        c->bytes = MIN(c->bytes + MAX(t->bytes, (int64_t)0), INT64_MAX >> 12);
    }
}

/* Directories with the same total size and about the same free space share a file system. */
static int64_t usable_bytes(const struct describe_log_dirs_response *r)
{
    int64_t sum = 0;

    for (int32_t i = 0; i < r->results.n; i++) {
        const struct describe_log_dirs_response_describe_log_dirs_result *dir = &r->results.v[i];
        bool is_new = dir->usable_bytes > 0;

        for (int32_t k = 0; k < i && is_new; k++)
            is_new = r->results.v[k].total_bytes != dir->total_bytes ||
                     r->results.v[k].usable_bytes >> 24 != dir->usable_bytes >> 24;
        sum += is_new ? dir->usable_bytes : 0;
    }
    return sum;
}

static void check_disk_space(struct link_check *c)
{
    int64_t usable = 0, replicas = MAX(c->replicas, (int64_t)1), needed = c->bytes * replicas;
    char texts[2][UNITS_TEXT_SIZE];

    for (int32_t b = 0; b < c->ours->brokers.n; b++) {
        const struct describe_log_dirs_response *r =
            log_dirs(c->here, c->ours->brokers.v[b].node_id, false);

        if (r == NULL) {
            link_check_skip(c, c->here, "disk space");
            return;
        }
        usable += usable_bytes(r);
    }
    if (needed > usable / 100 * DISK_WARNING_PERCENT)
        link_check_add(c, needed > usable ? CHECK_BLOCKING : CHECK_WARNING, "disk_space", STR_NULL,
                       "With a replication factor of %lld, the mirrors need %s, and this cluster "
                       "has %s free. Add disks or brokers, or mirror fewer topics.",
                       (long long)replicas, units_format_bytes(needed, texts[0]),
                       units_format_bytes(usable, texts[1]));
}

/* ---- message formats ---- */

/* The oldest batch of a topic's first partition that has records. */
struct sample {
    const struct checked_topic *topic;
    const struct listed_partition *partition;
    int64_t offset;
    int attempts;
    bool is_read;
};

static int32_t ask_for_samples(struct link_check *c, int32_t broker, struct sample *all,
                               int32_t count, struct sample **asked, struct fetch_request *q)
{
    int32_t n = 0;

    for (struct sample *s = all; s < all + count && n < SAMPLES_PER_REQUEST; s++)
        if (!s->is_read && s->attempts >= 0 && s->partition->leader == broker)
            asked[n++] = s;
    codec_init(&fetch_request_desc, q);
    q->max_bytes = SAMPLE_RESPONSE_BYTES;
    (void)ADMIN_ARRAY(c->source, q->topics, n, fetch_request_fetch_topic);
    for (int32_t i = 0; i < n; i++) {
        struct fetch_request_fetch_partition *p =
            ADMIN_ARRAY(c->source, q->topics.v[i].partitions, 1, fetch_request_fetch_partition);

        q->topics.v[i].topic_id = asked[i]->topic->listed->topic_id;
        p->partition = asked[i]->partition->index;
        p->fetch_offset = asked[i]->offset;
        p->partition_max_bytes = asked[i]->attempts++ == 0 ? SAMPLE_BYTES : SAMPLE_BYTES_LARGE;
    }
    return n;
}

/* A broker returns no records for a batch that is larger than what was asked for, unless it is the
 * first one of the response. Such a sample is asked for again. */
static void take_sample(struct link_check *c,
                        const struct fetch_response_fetchable_topic_response *t,
                        struct sample **asked, int32_t count)
{
    for (int32_t i = 0; i < count && t->partitions.n > 0; i++) {
        const struct fetch_response_partition_data *p = &t->partitions.v[0];
        struct sample *s = asked[i];

        if (!uuid_eq(&s->topic->listed->topic_id, &t->topic_id))
            continue;
        s->is_read = p->error_code == 0 && p->records.len > MAGIC_POSITION;
        s->attempts = p->error_code != 0 ? -1 : s->attempts;
        if (s->is_read && p->records.ptr[MAGIC_POSITION] < RECORD_BATCH_MAGIC)
            link_check_add(
                c, CHECK_BLOCKING, "message_format", s->topic->listed->name,
                "These topics begin with records in a format from before Kafka 0.11, "
                "which stops a mirror. Delete those records at the source, or copy these "
                "topics with a client.");
        return;
    }
}

static void sample_broker(struct link_check *c, int32_t broker, struct sample *all, int32_t count)
{
    struct sample **asked = admin_alloc(c->here, SAMPLES_PER_REQUEST, sizeof(struct sample *));
    struct arena scratch;
    struct fetch_request q;

    arena_init(&scratch, ADMIN_ARENA_BYTES_MAX);
    c->source->arena = &scratch;
    for (int request = 0; request < SAMPLE_REQUESTS_MAX; request++) {
        arena_reset(&scratch);

        int32_t n = ask_for_samples(c, broker, all, count, asked, &q);
        const struct fetch_response *r =
            n > 0 ? admin_ask(c->source, TO_NODE(broker), API_FETCH, &q) : NULL;

        if (r == NULL || r->error_code != 0)
            break;
        for (int32_t i = 0; i < r->responses.n && i < n; i++)
            take_sample(c, &r->responses.v[i], asked, n);
    }
    c->source->arena = c->here->arena;
    arena_deinit(&scratch);
}

static void check_formats(struct link_check *c, const int64_t *starts, const int64_t *ends)
{
    struct sample *all = admin_alloc(c->here, (size_t)c->topic_count, sizeof *all);
    int32_t count = 0;

    for (const struct checked_topic *t = c->topics; t < c->topics + c->topic_count; t++) {
        int32_t p = t->first, end = t->first + t->listed->partitions.n;

        while (p < end && starts[p] >= 0 && ends[p] >= 0 && starts[p] >= ends[p])
            p++;
        if (p < end && t->is_readable)
            all[count++] =
                (struct sample){t, &c->partitions.v[p], starts[p], starts[p] < 0 ? -1 : 0, false};
    }
    for (int32_t b = 0; b < c->theirs->brokers.n; b++)
        sample_broker(c, c->theirs->brokers.v[b].node_id, all, count);
    for (const struct sample *s = all; s < all + count; s++)
        if (!s->is_read)
            link_check_add(c, CHECK_WARNING, "not_checked", s->topic->listed->name,
                           "The oldest batch of these topics could not be read, so their message "
                           "format is unknown.");
}

/* ---- transactions ---- */

static const char *producer_key(int64_t id, char out[24])
{
    (void)snprintf(out, 24, "%lld", (long long)id);
    return out;
}

/* Returns the ids of the producers whose transaction a coordinator has yet to end. */
static json_t *list_transactions(struct link_check *c)
{
    json_t *running = json_object();
    struct list_transactions_request q;
    char key[24];

    codec_init(&list_transactions_request_desc, &q);
    for (int32_t b = 0; b < c->theirs->brokers.n; b++) {
        const struct list_transactions_response *r =
            admin_call(c->source, TO_NODE(c->theirs->brokers.v[b].node_id), API_LIST_TRANSACTIONS,
                       &q, "list the transactions");

        if (r == NULL)
            link_check_skip(c, c->source, "transactional ids");
        for (int32_t i = 0; r != NULL && i < r->transaction_states.n; i++) {
            const struct list_transactions_response_transaction_state *s =
                &r->transaction_states.v[i];

            link_check_add(
                c, CHECK_NOTE, "transactional_ids", s->transactional_id,
                "A link copies no transactional ids. Let these producers end their "
                "transactions before a promotion, and restart them against this cluster.");
            if (words_have("Ongoing PrepareCommit PrepareAbort PrepareEpochFence",
                           s->transaction_state))
                json_object_set_new(running, producer_key(s->producer_id, key), json_true());
        }
    }
    return running;
}

static void judge_producers(struct link_check *c, const json_t *running,
                            const struct describe_producers_response_topic_response *t)
{
    const int64_t limit_ms = clock_unix_ms() - MAX(c->transaction_ms_max, (int64_t)0);
    char key[24];

    for (int32_t i = 0; i < t->partitions.n; i++) {
        const struct describe_producers_response_partition_response *p = &t->partitions.v[i];
        struct str name = admin_printf(c->here, "%.*s-%d", STR_ARG(t->name), p->partition_index);
        bool hangs = false;

        for (int32_t k = 0; k < p->active_producers.n; k++) {
            const struct describe_producers_response_producer_state *s = &p->active_producers.v[k];

            hangs |= s->current_txn_start_offset >= 0 && s->last_timestamp < limit_ms &&
                     json_object_get(running, producer_key(s->producer_id, key)) == NULL;
        }
        if (hangs)
            link_check_add(
                c, CHECK_BLOCKING, "hanging_transaction", name,
                "These partitions have a transaction that seems to hang, which holds back "
                "the group offsets and every promotion. Find and abort it at the source "
                "with kafka-transactions.sh.");
        if (p->error_code != 0)
            link_check_add(c, CHECK_WARNING, "not_checked", name,
                           "These partitions were not checked for hanging transactions (%s).",
                           err_name((enum err)p->error_code));
    }
}

/* Puts the broker's partitions of the topics from `*at` on into one request. */
static void ask_for_producers(struct link_check *c, int32_t broker, int32_t *at,
                              struct describe_producers_request *q)
{
    int32_t total = 0;

    (void)ADMIN_ARRAY(c->source, q->topics, PARTITIONS_PER_REQUEST,
                      describe_producers_request_topic_request);
    for (q->topics.n = 0; *at < c->topic_count && total < PARTITIONS_PER_REQUEST; ++*at) {
        const struct checked_topic *t = &c->topics[*at];
        struct int32_array led = {
            admin_alloc(c->here, (size_t)t->listed->partitions.n, sizeof(int32_t)), 0};

        for (int32_t p = 0; t->is_readable && p < t->listed->partitions.n; p++)
            if (c->partitions.v[t->first + p].leader == broker)
                led.v[led.n++] = p;
        if (led.n > 0)
            q->topics.v[q->topics.n++] = (struct describe_producers_request_topic_request){
                .name = t->listed->name, .partition_indexes = led};
        total += led.n;
    }
}

static void check_transactions(struct link_check *c)
{
    json_t *running = list_transactions(c);

    for (int32_t b = 0; b < c->theirs->brokers.n; b++) {
        int32_t broker = c->theirs->brokers.v[b].node_id;

        for (int32_t at = 0; at < c->topic_count;) {
            struct describe_producers_request q = {0};

            ask_for_producers(c, broker, &at, &q);
            if (q.topics.n == 0)
                break;

            const struct describe_producers_response *r =
                admin_ask(c->source, TO_NODE(broker), API_DESCRIBE_PRODUCERS, &q);

            if (r == NULL) {
                link_check_skip(c, c->source, "hanging transactions");
                break;
            }
            for (int32_t i = 0; i < r->topics.n; i++)
                judge_producers(c, running, &r->topics.v[i]);
        }
    }
    json_decref(running);
}

void link_check_records(struct link_check *c)
{
    if (c->topic_count == 0)
        return;

    const int64_t *starts =
        partitions_list_offsets(c->source, &c->partitions, TIMESTAMP_EARLIEST, 0);
    const int64_t *ends = partitions_list_offsets(c->source, &c->partitions, TIMESTAMP_LATEST, 0);

    if (starts == NULL || ends == NULL)
        link_check_skip(c, c->source, "offsets and message formats");
    else if (c->fetches_by_id)
        check_formats(c, starts, ends);
    measure(c, starts, ends);
    check_disk_space(c);
    check_transactions(c);
}
