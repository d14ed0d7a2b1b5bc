#include "broker/security/quota_buckets.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config.h"
#include "broker/config/config_controller.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "protocol/base/utf8.h"

/* Of a longer name, a bucket keeps only this much for its metrics. */
#define NAME_BYTES_MAX 128
/* A throttle time must fit the protocol's 32 bits of milliseconds. */
#define THROTTLE_NS_MAX ((double)INT32_MAX * 1e6)
/* A bucket that keeps throttling renews its place in `shown` only this often. */
#define SHOW_INTERVAL_NS UINT64_C(1000000000)

struct quota_bucket {
    /* The seeded hash of the type and the whole names is the bucket's identity. */
    struct hmap_node node;
    struct list_node idle_node;  /* in all->idle while references is 0 */
    struct list_node shown_node; /* in all->shown once it has throttled a client */
    struct quota_buckets *all;
    enum quota_type type;
    int references;
    struct mutex lock; /* for all that follows; it is taken before all->lock */
    bool is_new;
    double credit;
    double per_second; /* the rate at which it was saved */
    uint64_t updated_ns;
    uint64_t entered_ns;   /* when the latest first request of a connection starts (QB4) */
    double entered_amount; /* what that request was charged */
    uint64_t next_show_ns;
    struct counter throttled_count;
    struct str user, client;
    char text[];
};

struct quota_buckets {
    struct env *env;
    struct mutex lock; /* for the map, the lists and the buckets' references */
    struct hmap by_identity;
    struct list idle, shown;
    int idle_count, shown_count;
    struct counter throttled[QUOTA_TYPES];
};

/* A new client starts with the credit of one sample, so its rate is close to the quota from the
 * first second on. Mutations and connections come in bursts, and start with the whole window as in
 * Kafka. */
struct quota_rate quota_rate_of(const struct config *c, const struct image *i, enum quota_type type,
                                double limit)
{
    bool is_mutation = type == QUOTA_MUTATION;
    bool starts_full = is_mutation || type == QUOTA_CONNECTION;
    double samples = (double)config_controller_number(
        c, i, is_mutation ? "controller.quota.window.num" : "quota.window.num");
    double seconds = (double)config_controller_number(
        c, i, is_mutation ? "controller.quota.window.size.seconds" : "quota.window.size.seconds");
    double per_second = type == QUOTA_REQUEST ? limit / 100 * 1e9 : limit;
    double capacity = per_second * seconds * (is_mutation ? samples : MAX(samples - 1, 1));

    return (struct quota_rate){.per_second = per_second,
                               .initial = starts_full ? capacity : per_second * seconds,
                               .capacity = capacity,
                               .debt_max = type == QUOTA_REQUEST ? capacity : 0};
}

struct quota_buckets *quota_buckets_new(struct env *env)
{
    struct quota_buckets *all = xcalloc(1, sizeof *all);

    all->env = env;
    mutex_init(&all->lock, env);
    hmap_init(&all->by_identity, env_random_u64(env));
    list_init(&all->idle);
    list_init(&all->shown);
    return all;
}

static void bucket_free(struct quota_bucket *b)
{
    mutex_deinit(&b->lock);
    free(b);
}

void quota_buckets_free(struct quota_buckets *all)
{
    struct hmap_node *n;

    while ((n = hmap_pop(&all->by_identity)) != NULL)
        bucket_free(CONTAINER_OF(n, struct quota_bucket, node));
    hmap_deinit(&all->by_identity);
    mutex_deinit(&all->lock);
    free(all);
}

static uint64_t hash_name(uint64_t seed, struct str name)
{
    return str_is_null(name) ? hash_bytes(~seed, "", 0)
                             : hash_bytes(seed, name.ptr, (size_t)name.len);
}

/* A name that is too long ends in a part of the identity, so that series stay distinct. */
static struct str put_name(char **at, struct str name, uint64_t identity)
{
    if (name.len <= NAME_BYTES_MAX)
        return str_put(at, name);

    struct str kept = str_put(at, utf8_prefix(name, NAME_BYTES_MAX - 12));
    char suffix[12];

    (void)snprintf(suffix, sizeof suffix, "...%08x", (unsigned)identity);
    kept.len += str_put(at, str_from(suffix)).len;
    return kept;
}

struct quota_bucket *quota_bucket_acquire(struct quota_buckets *all, enum quota_type type,
                                          struct str user, struct str client)
{
    uint64_t identity = hash_name(hash_name(all->by_identity.seed + type, user), client);
    struct quota_bucket *b;

    mutex_lock(&all->lock);

    struct hmap_node *n = hmap_first_with_hash(&all->by_identity, identity);

    if (n != NULL) {
        b = CONTAINER_OF(n, struct quota_bucket, node);
        if (b->references == 0) {
            list_remove(&b->idle_node);
            all->idle_count--;
        }
    } else {
        b = xcalloc(1, sizeof *b + (size_t)MIN(MAX(user.len, 0), NAME_BYTES_MAX) +
                           (size_t)MIN(MAX(client.len, 0), NAME_BYTES_MAX) + 2);

        char *at = b->text;

        b->all = all;
        b->type = type;
        mutex_init(&b->lock, all->env);
        b->is_new = true;
        b->user = put_name(&at, user, identity);
        b->client = put_name(&at, client, identity);
        hmap_insert(&all->by_identity, &b->node, identity);
    }
    b->references++;
    mutex_unlock(&all->lock);
    return b;
}

static void forget_oldest(struct quota_buckets *all)
{
    struct quota_bucket *b = list_entry(list_pop_front(&all->idle), struct quota_bucket, idle_node);

    all->idle_count--;
    if (list_linked(&b->shown_node)) {
        list_remove(&b->shown_node);
        all->shown_count--;
    }
    hmap_remove(&all->by_identity, &b->node);
    bucket_free(b);
}

void quota_bucket_release(struct quota_bucket *b)
{
    struct quota_buckets *all = b->all;

    mutex_lock(&all->lock);
    if (--b->references == 0) {
        list_push_back(&all->idle, &b->idle_node);      /* QB2 */
        if (++all->idle_count > QUOTA_IDLE_BUCKETS_MAX) /* QB3 */
            forget_oldest(all);
    }
    mutex_unlock(&all->lock);
}

static void refill(struct quota_bucket *b, const struct quota_rate *rate, uint64_t now_ns)
{
    if (b->is_new)
        b->credit = rate->initial;
    else if (now_ns > b->updated_ns) /* another worker may have read the clock later */
        b->credit += rate->per_second * ((double)(now_ns - b->updated_ns) / 1e9);
    /* What was saved under a higher quota would delay the effect of a lower one. */
    b->credit = MIN(b->credit, rate->per_second < b->per_second ? rate->initial : rate->capacity);
    b->per_second = rate->per_second;
    b->updated_ns = MAX(b->updated_ns, now_ns);
    b->is_new = false;
}

static uint64_t debt_ns(const struct quota_bucket *b, const struct quota_rate *rate)
{
    if (b->credit >= 0)
        return 0;
    return (uint64_t)MIN(-b->credit / rate->per_second * 1e9, THROTTLE_NS_MAX) + 1;
}

static void count_throttle(struct quota_bucket *b) REQUIRES(b->lock)
{
    struct quota_buckets *all = b->all;

    counter_add(&b->throttled_count, 1);
    (void)atomic_fetch_add_explicit(&all->throttled[b->type].value, 1, memory_order_relaxed);
    if (b->updated_ns < b->next_show_ns)
        return;
    b->next_show_ns = b->updated_ns + SHOW_INTERVAL_NS;
    mutex_lock(&all->lock);
    if (list_linked(&b->shown_node))
        list_remove(&b->shown_node);
    else if (all->shown_count == QUOTA_SERIES_MAX)
        (void)list_pop_front(&all->shown);
    else
        all->shown_count++;
    list_push_back(&all->shown, &b->shown_node);
    mutex_unlock(&all->lock);
}

uint64_t quota_bucket_charge(struct quota_bucket *b, const struct quota_rate *rate, double amount,
                             uint64_t now_ns)
{
    mutex_lock(&b->lock);
    refill(b, rate, now_ns);
    b->credit -= amount;
    if (rate->debt_max > 0)
        b->credit = MAX(b->credit, -rate->debt_max);

    uint64_t wait_ns = debt_ns(b, rate);

    if (wait_ns > 0 && amount > 0)
        count_throttle(b);
    mutex_unlock(&b->lock);
    return wait_ns;
}

uint64_t quota_bucket_admit(struct quota_bucket *b, const struct quota_rate *rate, double amount,
                            uint64_t now_ns)
{
    mutex_lock(&b->lock);
    refill(b, rate, now_ns);

    uint64_t wait_ns = debt_ns(b, rate);

    if (wait_ns > 0)
        count_throttle(b);
    else
        b->credit -= amount;
    mutex_unlock(&b->lock);
    return wait_ns;
}

/* The pause is computed from today's rate, so that a raised quota counts at once. */
static uint64_t next_entry_ns(const struct quota_bucket *b, const struct quota_rate *rate)
{
    return b->entered_ns +
           (uint64_t)MIN(2 * b->entered_amount / rate->per_second * 1e9, THROTTLE_NS_MAX);
}

uint64_t quota_bucket_enter(struct quota_bucket *b, const struct quota_rate *rate, double amount,
                            uint64_t wait_max_ns, uint64_t now_ns)
{
    mutex_lock(&b->lock);
    refill(b, rate, now_ns);

    uint64_t wait_ns = MIN(debt_ns(b, rate), elapsed_ns(next_entry_ns(b, rate), now_ns));

    if (wait_ns <= wait_max_ns) {
        b->credit -= amount;
        b->entered_ns = now_ns + wait_ns;
        b->entered_amount = amount;
    }
    if (b->credit < 0)
        count_throttle(b);
    mutex_unlock(&b->lock);
    return wait_ns;
}

static void write_clients(void *ctx, struct metric_lines *out)
{
    struct quota_buckets *all = ctx;
    char user[2 * METRIC_LABEL_MAX + 1], client[2 * METRIC_LABEL_MAX + 1];

    mutex_lock(&all->lock);
    list_for_each (n, &all->shown) {
        const struct quota_bucket *b = list_entry(n, struct quota_bucket, shown_node);

        /* "*" would be a valid name, so a label of its own says which parts count. */
        metric_line(out, (double)counter_get(&b->throttled_count),
                    "quota=\"%s\",by=\"%s\",user=\"%s\",client=\"%s\"", quota_keys[b->type],
                    b->type == QUOTA_CONNECTION ? "ip"
                    : str_is_null(b->client)    ? "user"
                    : str_is_null(b->user)      ? "client-id"
                                                : "user,client-id",
                    metric_label(str_is_null(b->user) ? STR_EMPTY : b->user, user),
                    metric_label(str_is_null(b->client) ? STR_EMPTY : b->client, client));
    }
    mutex_unlock(&all->lock);
}

void quota_buckets_register_metrics(struct quota_buckets *all, struct metrics *m)
{
    for (int type = 0; type < QUOTA_TYPES; type++) {
        char labels[64];

        (void)snprintf(labels, sizeof labels, "quota=\"%s\"", quota_keys[type]);
        metrics_add(m, METRIC_COUNTER, "fluxmq_quota_throttled_total", labels,
                    "Requests and connections that exceeded a client quota.",
                    &all->throttled[type]);
    }
    metrics_add_family(m, METRIC_COUNTER, "fluxmq_quota_client_throttled_total",
                       "Requests and connections that exceeded a client quota, for the 1,000 "
                       "clients that were throttled last.",
                       write_clients, all);
}
