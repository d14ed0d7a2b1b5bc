#include "broker/network/client_quota.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/peer_listener.h"
#include "broker/network/authenticator.h"
#include "broker/network/conn.h"
#include "broker/network/dispatch.h"
#include "broker/network/request.h"
#include "broker/network/worker.h"
#include "broker/security/principal.h"
#include "broker/security/quota_buckets.h"
#include "protocol/base/elapsed.h"
#include "protocol/wire/own_tags.h"

#define NS_PER_MS 1000000u
/* Half of the 30 s for which most clients wait for a response. */
#define HOLD_NS_MAX UINT64_C(15000000000)

struct client_quotas {
    int references;
    struct principal *principal;
    uint64_t client_id_hash;
    bool applies;                                     /* at least one bucket is set */
    struct quota_bucket *buckets[QUOTA_CLIENT_TYPES]; /* NULL: no quota of that type */
    struct quota_rate rates[QUOTA_CLIENT_TYPES];
    uint64_t sample_ns;
};

/* ---- finding the quotas ---- */

static struct client_quotas *client_quotas_new(const struct request *r, uint64_t client_id_hash)
{
    struct client_quotas *q = xcalloc(1, sizeof *q);
    const struct config *c = r->home->config;
    struct str client_id = str_is_null(r->client_id) ? STR_EMPTY : r->client_id;
    struct quota found[QUOTA_CLIENT_TYPES];

    q->references = 1;
    q->principal = principal_ref(r->principal);
    q->client_id_hash = client_id_hash;
    q->sample_ns = ns_of_ms(config_number(c, NULL, "quota.window.size.seconds") * 1000);
    quota_of_client(request_image(r), r->principal->user, client_id, found);
    for (int i = 0; i < QUOTA_CLIENT_TYPES; i++) {
        if (found[i].limit == 0)
            continue;
        q->applies = true;
        q->rates[i] = quota_rate_of(c, i == QUOTA_MUTATION ? request_image(r) : NULL,
                                    (enum quota_type)i, found[i].limit);
        q->buckets[i] = quota_bucket_acquire(r->home->quota_buckets, (enum quota_type)i,
                                             found[i].by_user ? r->principal->user : STR_NULL,
                                             found[i].by_client_id ? client_id : STR_NULL);
    }
    return q;
}

void client_quotas_unref(struct client_quotas *q)
{
    if (q == NULL || --q->references > 0)
        return;
    for (int i = 0; i < QUOTA_CLIENT_TYPES; i++)
        if (q->buckets[i] != NULL)
            quota_bucket_release(q->buckets[i]);
    principal_unref(q->principal);
    free(q);
}

static struct client_quotas *look_up(const struct request *r, struct quota_cache *cache)
{
    const struct image *image = request_image(r);
    uint64_t index = image_configs_index(image);
    bool is_current = index == cache->configs_index && index != 0;
    struct client_quotas *old = cache->quotas;

    if (is_current && old == NULL)
        return NULL;

    uint64_t hash = r->client_id.len > 0
                        ? hash_bytes(r->worker->seed, r->client_id.ptr, (size_t)r->client_id.len)
                        : 0;

    if (is_current && old->principal == r->principal && old->client_id_hash == hash)
        return old;
    cache->configs_index = index;
    cache->quotas = quota_exists_any(image) ? client_quotas_new(r, hash) : NULL;
    client_quotas_unref(old);
    return cache->quotas;
}

static bool claims_to_follow(const struct request *r, int32_t replica_id)
{
    return replica_id >= 0 &&
           peer_listener_admits(r->listener, image_broker(worker_image(r->worker), replica_id));
}

/* broker/handlers/cluster/share_calls.h closes the connection if the claim is false. */
static bool claims_share_call(const struct request *r)
{
    const struct describe_cluster_request *in = r->body;
    const struct bytes *tag = own_tag_find(in->unknown_tags, OWN_TAG_SHARE);

    return tag != NULL && tag->len >= (int32_t)sizeof(int32_t) &&
           claims_to_follow(r, (int32_t)load_be32(tag->ptr));
}

/* A client that only claims to be a follower gets no records, so it gains no bandwidth by it. */
static bool is_exempt(const struct request *r)
{
    const struct fetch_request *fetch = r->body;
    const struct offset_for_leader_epoch_request *epochs = r->body;

    switch (r->api->key) {
    case API_FETCH:
        return claims_to_follow(r, r->version >= 15 ? fetch->replica_state.replica_id
                                                    : fetch->replica_id);
    case API_OFFSET_FOR_LEADER_EPOCH:
        return r->version >= 3 && claims_to_follow(r, epochs->replica_id);
    case API_DESCRIBE_CLUSTER:
        return claims_share_call(r);
    case API_API_VERSIONS: /* before their logins, all clients would share ANONYMOUS's quota */
        return authenticator_is_pending(conn_authenticator(r->conn));
    case API_SASL_HANDSHAKE:
    case API_SASL_AUTHENTICATE:
        return r->listener->sasl != NULL;
    default:
        return false;
    }
}

/* ---- charging ---- */

static void throttle(struct request *r, uint64_t wait_ns, uint64_t now_ns)
{
    if (wait_ns == 0)
        return;
    r->throttled_until_ns = MAX(r->throttled_until_ns, now_ns + wait_ns);
    if (r->conn != NULL)
        conn_mute(r->conn, r->throttled_until_ns);
}

static uint64_t charge(const struct client_quotas *q, enum quota_type type, double amount,
                       uint64_t now_ns)
{
    if (q->buckets[type] == NULL)
        return 0;
    return quota_bucket_charge(q->buckets[type], &q->rates[type], amount, now_ns);
}

/* One response holds about one sample's worth of the quota, which keeps throttle times short.
 * A new connection of a client in debt gets no records, or reconnecting would end a throttle. */
static bool begin_fetch(struct request *r, struct quota_cache *cache)
{
    struct fetch_request *in = r->body;
    uint64_t now_ns = request_now_ns(r);
    uint64_t wait_ns = cache->has_fetched ? 0 : charge(r->quotas, QUOTA_FETCH, 0, now_ns);

    cache->has_fetched = true;
    if (wait_ns == 0) {
        in->max_bytes = (int32_t)MIN((double)in->max_bytes, r->quotas->rates[QUOTA_FETCH].initial);
        return true;
    }

    struct fetch_response *out = request_response(r);

    if (in->session_epoch >
        0) /* the session has not seen this request, so the client starts anew */
        out->error_code = ERR_FETCH_SESSION_ID_NOT_FOUND;
    throttle(r, wait_ns, now_ns);
    request_send(r);
    return false;
}

/* The same rules, but the request is always served, because it may carry acknowledgements. */
static void begin_share_fetch(struct request *r, struct quota_cache *cache)
{
    struct share_fetch_request *in = r->body;
    double sample_bytes = MAX(r->quotas->rates[QUOTA_FETCH].initial, 1.0);

    if (!cache->has_fetched && charge(r->quotas, QUOTA_FETCH, 0, request_now_ns(r)) > 0)
        in->max_records = 0;
    in->max_bytes = (int32_t)MIN((double)in->max_bytes, sample_bytes);
    cache->has_fetched = true;
}

/* ---- the first requests of a connection ---- */

static void close_unserved(struct request *r)
{
    r->held_ns = request_now_ns(r) - r->started_ns;
    request_finish_silent(r, true);
}

/* Every client retries after a closed connection, and no later request of the connection overtakes
 * this one. The pause keeps the retries rare. */
static void turn_away(struct request *r, uint64_t until_ns)
{
    struct refusal why;

    dispatch_explain(&why,
                     "the client has reconnected while it is far above its quota; keep the "
                     "connection open, or raise the quota",
                     r->api, r->version, r->client_id);
    conn_log_refusal(r->conn, &why);
    conn_mute(r->conn, until_ns);
    r->close_after = true;
    request_park(r, until_ns, close_unserved);
    if (request_is_produce(r))
        request_appended(r); /* gives the records' memory back */
}

static void end_hold(struct request *r)
{
    if (r->conn == NULL) {
        close_unserved(r);
        return;
    }
    r->held_ns = request_now_ns(r) - r->started_ns;
    r->started_ns += r->held_ns;
    dispatch_serve(r);
}

/* The wait leaves the client half of its timeout. Records wait only while the worker has memory to
 * spare, or they would hold up other clients. */
static uint64_t produce_hold_max_ns(const struct request *r)
{
    const struct produce_request *in = r->body;

    if (r->frame_bytes >= WORKER_SCRATCH_BYTES &&
        r->worker->inflight_bytes > r->worker->inflight_bytes_max / 2)
        return 0;
    return in->acks == 0 || in->timeout_ms <= 0 ? HOLD_NS_MAX
                                                : MIN(ns_of_ms(in->timeout_ms) / 2, HOLD_NS_MAX);
}

/* A Produce is charged before it is served, because the next one can start meanwhile. Returns false
 * if the request is turned away. */
static bool begin_produce(struct request *r, struct quota_cache *cache, uint64_t *hold_ns)
{
    const struct client_quotas *q = r->quotas;
    uint64_t now_ns = r->started_ns, hold_max_ns = produce_hold_max_ns(r);
    double bytes = (double)r->frame_bytes;

    if (cache->has_produced && !cache->cannot_be_muted) {
        throttle(r, charge(q, QUOTA_PRODUCE, bytes, now_ns), now_ns);
        return true;
    }
    cache->has_produced = true;
    *hold_ns = quota_bucket_enter(q->buckets[QUOTA_PRODUCE], &q->rates[QUOTA_PRODUCE], bytes,
                                  hold_max_ns, now_ns);
    if (*hold_ns > hold_max_ns) {
        turn_away(r, now_ns + MIN(*hold_ns, HOLD_NS_MAX));
        return false;
    }
    throttle(r, charge(q, QUOTA_PRODUCE, 0, now_ns), now_ns);
    return true;
}

/* These versions do not know THROTTLING_QUOTA_EXCEEDED (KIP-599). */
static bool is_mutation_without_refusal(const struct request *r)
{
    return (r->api->key == API_CREATE_TOPICS && r->version < 6) ||
           (r->api->key == API_DELETE_TOPICS && r->version < 5) ||
           (r->api->key == API_CREATE_PARTITIONS && r->version < 3);
}

/* It looks at the debt again after each wait, because other connections may have waited too. */
static void await_mutation_credit(struct request *r)
{
    uint64_t now_ns = request_now_ns(r), deadline_ns = r->started_ns + HOLD_NS_MAX;
    uint64_t wait_ns = charge(r->quotas, QUOTA_MUTATION, 0, now_ns);

    if (wait_ns == 0 || r->conn == NULL)
        end_hold(r);
    else if (now_ns + wait_ns > deadline_ns)
        turn_away(r, deadline_ns);
    else
        request_park(r, now_ns + wait_ns, await_mutation_credit);
}

static uint64_t request_time_debt_ns(const struct client_quotas *q, uint64_t now_ns)
{
    /* As in Kafka, one slow request does not stop a client for longer than a sample. */
    return MIN(charge(q, QUOTA_REQUEST, 0, now_ns), q->sample_ns);
}

bool client_quota_begin(struct request *r, struct quota_cache *cache)
{
    struct client_quotas *q = look_up(r, cache);
    uint64_t hold_ns = 0;

    if (q == NULL || !q->applies || is_exempt(r))
        return true;
    q->references++;
    r->quotas = q;
    if (r->api->key == API_FETCH && q->buckets[QUOTA_FETCH] != NULL && !begin_fetch(r, cache))
        return false;
    if (r->api->key == API_SHARE_FETCH && q->buckets[QUOTA_FETCH] != NULL)
        begin_share_fetch(r, cache);
    if (r->api->key == API_PRODUCE && q->buckets[QUOTA_PRODUCE] != NULL &&
        !begin_produce(r, cache, &hold_ns))
        return false;
    /* ApiVersions is cheap, and its response mutes the connection. */
    if (!cache->has_worked && r->api->key != API_API_VERSIONS)
        hold_ns = MAX(hold_ns, request_time_debt_ns(q, r->started_ns));
    cache->has_worked = true;
    if (!cache->has_mutated && is_mutation_without_refusal(r)) {
        cache->has_mutated = true;
        if (charge(q, QUOTA_MUTATION, 0, r->started_ns) > 0) {
            await_mutation_credit(r);
            return false;
        }
    }
    if (hold_ns > 0)
        request_park(r, r->started_ns + hold_ns, end_hold);
    return hold_ns == 0;
}

/* ---- request time and mutations ---- */

static void run_timed(struct request *r, void (*step)(struct request *r))
{
    struct client_quotas *q = r->quotas;
    struct env *env = r->home->env;
    uint64_t began_ns = env_now_ns(env);

    step(r);

    uint64_t now_ns = env_now_ns(env);

    (void)charge(q, QUOTA_REQUEST, (double)elapsed_ns(now_ns, began_ns), now_ns);
}

static bool is_timed(const struct request *r)
{
    return r->quotas != NULL && r->quotas->buckets[QUOTA_REQUEST] != NULL;
}

void client_quota_run(struct request *r, void (*step)(struct request *r))
{
    struct client_quotas *q = r->quotas;

    if (!is_timed(r)) {
        step(r);
        return;
    }
    q->references++;
    run_timed(r, step);
    client_quotas_unref(q);
}

void client_quota_resume(struct request *r, uint64_t job_ns, void (*step)(struct request *r))
{
    if (is_timed(r))
        (void)charge(r->quotas, QUOTA_REQUEST, (double)job_ns, env_now_ns(r->home->env));
    client_quota_run(r, step);
}

void client_quota_charge_time(struct request *r, uint64_t took_ns)
{
    if (is_timed(r))
        (void)charge(r->quotas, QUOTA_REQUEST, (double)took_ns, env_now_ns(r->home->env));
}

void client_quota_run_on_pool(struct request *r, void (*work)(struct request *r))
{
    if (is_timed(r))
        run_timed(r, work);
    else
        work(r);
}

bool client_quota_admit_partitions(struct request *r, int64_t count, bool may_refuse)
{
    const struct client_quotas *q = r->quotas;

    if (q == NULL || q->buckets[QUOTA_MUTATION] == NULL || count <= 0)
        return true;

    uint64_t now_ns = request_now_ns(r);
    uint64_t wait_ns = may_refuse
                           ? quota_bucket_admit(q->buckets[QUOTA_MUTATION],
                                                &q->rates[QUOTA_MUTATION], (double)count, now_ns)
                           : charge(q, QUOTA_MUTATION, (double)count, now_ns);

    throttle(r, wait_ns, now_ns);
    return !may_refuse || wait_ns == 0;
}

bool client_quota_admit_unthrottled(struct request *r, int64_t count)
{
    const struct client_quotas *q = r->quotas;

    return q == NULL || q->buckets[QUOTA_MUTATION] == NULL ||
           quota_bucket_admit(q->buckets[QUOTA_MUTATION], &q->rates[QUOTA_MUTATION], (double)count,
                              request_now_ns(r)) == 0;
}

void client_quota_refund_partitions(struct request *r, int64_t count)
{
    if (r->quotas != NULL && count > 0)
        (void)charge(r->quotas, QUOTA_MUTATION, -(double)count, request_now_ns(r));
}

/* ---- the response ---- */

/* As in Kafka, the whole response counts, so a client that polls without a pause is throttled too.
 * A share consumer pays for a whole batch, even if only one of its records was acquired. */
static double response_bytes(const struct request *r)
{
    size_t size = codec_size(r->api->response, r->version, r->response);

    return size != SIZE_MAX ? (double)size : 0;
}

void client_quota_settle(struct request *r)
{
    const struct client_quotas *q = r->quotas;
    uint64_t now_ns = request_now_ns(r);

    if ((r->api->key == API_FETCH || r->api->key == API_SHARE_FETCH) &&
        q->buckets[QUOTA_FETCH] != NULL)
        throttle(r, charge(q, QUOTA_FETCH, response_bytes(r), now_ns), now_ns);
    throttle(r, request_time_debt_ns(q, now_ns), now_ns);
    if (r->throttled_until_ns > now_ns)
        r->throttle_ms = (int32_t)MIN((r->throttled_until_ns - now_ns + NS_PER_MS - 1) / NS_PER_MS,
                                      (uint64_t)INT32_MAX);
}

void client_quota_stamp(struct request *r)
{
    const struct codec_struct *d = r->api->response;

    for (int i = 0; i < d->field_count; i++) {
        const struct codec_field *f = &d->fields[i];

        if (strcmp(f->name, "throttleTimeMs") == 0 && r->version >= f->version_min)
            memcpy((char *)r->response + f->offset, &r->throttle_ms, sizeof r->throttle_ms);
    }
}
