#include "tests/sim/workloads/group_readers.h"

#include <inttypes.h>

#include "raft-meta/fsm/feature_levels.h"
#include "tests/sim/workloads/group_calls.h"

#define LOOK_NS       SIM_MS(50)
#define AUDIT_NS      SIM_MS(400)
#define RETRY_NS      SIM_S(15)
#define STALL_MS      12000 /* far less than LATE_COMMIT_MS */
#define FETCHES_MAX   3     /* of one partition in one poll */
#define PARTITIONS    (3 * SITE_PARTITIONS_MAX)
#define TRANSACTIONAL (SKIPS_GROUPS - 1)

struct cursor {
    struct group_place at;
    struct uuid topic_id; /* a recovery may replace the topic */
    bool has_begun;       /* the consumer has fetched the committed offset */
    bool has_moved;       /* since its last commit */
    struct position position;
    int32_t validated_in; /* a leader epoch */
    int64_t last_loss;    /* before the consumer began here */
};

struct reader {
    struct group_readers *all;
    struct site_client *client;
    int group;
    bool uses_epochs;
    struct cursor cursors[PARTITIONS];
};

struct group_readers {
    struct sites *w;
    struct site_client *auditor, *drainer;
    struct reader readers[SKIPS_GROUPS];
    bool is_draining; /* no consumer stalls, aborts or stays away */
    bool is_ending;
    int running;
};

static const enum site_topic_number topics[] = {EVENTS, ORDERS, RISKY};

static struct group_place place_at(const struct sites *w, int group, int index)
{
    return (struct group_place){group, &w->topics[topics[index / SITE_PARTITIONS_MAX]],
                                index % SITE_PARTITIONS_MAX};
}

/* The result is valid until the fiber waits. */
static const struct partition_image *image_of(const struct sites *w, const struct group_place *at)
{
    return site_partition_image(w, 0, at->topic, at->partition);
}

static bool has_level(const struct sites *w)
{
    return image_feature(w->sites[0].image, "fluxmq.version") >= LOG_LOSS_LEVEL;
}

static void trace(const struct reader *r, const struct cursor *c, const char *what, int code)
{
    sim_trace(r->all->w->sim, "groups: %s: %s-%d: %s %" PRId64 " of epoch %d: error %d",
              skips_group_name(r->group), c->at.topic->name, c->at.partition, what,
              c->position.offset, c->position.epoch, code);
}

/* ---- reading ---- */

static bool is_usable(const struct reader *r, const struct cursor *c)
{
    const struct partition_image *p = image_of(r->all->w, &c->at);

    return c->has_begun && p != NULL && uuid_eq(&c->topic_id, &c->at.topic->id[0]) &&
           (c->position.epoch >= 0 || c->last_loss == skips_last_loss(p));
}

static void begin(struct reader *r, struct cursor *c, const struct partition_image *p)
{
    *c = (struct cursor){.at = c->at,
                         .topic_id = c->at.topic->id[0],
                         .validated_in = -1,
                         .last_loss = skips_last_loss(p)};

    int code = group_fetch_offset(r->client, &c->at, &c->position);

    c->has_begun = code == ERR_NONE;
    if (!r->uses_epochs || c->position.offset < 0)
        c->position.epoch = -1;
    trace(r, c, "begins at", code);
}

static void reset(struct reader *r, struct cursor *c, struct source from)
{
    int64_t start_offset = -1;

    if (group_list_start(r->client, &c->at, from, &start_offset) != ERR_NONE)
        return;
    c->position = (struct position){start_offset, -1};
    skips_on_reset(&c->at, start_offset);
    trace(r, c, "is reset to", ERR_NONE);
}

static void validate(struct reader *r, struct cursor *c, struct source from)
{
    struct position end = {-1, -1};

    if (group_find_epoch_end(r->client, &c->at, from, c->position.epoch, &end) != ERR_NONE)
        return;
    c->validated_in = from.leader_epoch;
    if (end.epoch >= 0 && end.offset >= c->position.offset)
        return;
    c->position = end.epoch >= 0 && end.offset >= 0 ? end : (struct position){-1, -1};
    c->has_moved = true;
    sim_count(r->all->w->sim, "groups: truncation detected");
    trace(r, c, "is truncated to", ERR_NONE);
}

static void give(void *arg, const struct group_place *at, int64_t offset, uint32_t record)
{
    (void)arg;
    skips_on_record(at, offset, record);
}

static void fetch(struct reader *r, struct cursor *c, struct source from)
{
    int64_t before = c->position.offset;
    int32_t max_bytes = !r->all->is_draining && site_client_chance(r->client, 0.2) ? 300 : 1 << 20;
    int code = group_fetch(r->client, &c->at, from, max_bytes, &c->position,
                           (struct record_taker){give, NULL});

    if (!r->uses_epochs)
        c->position.epoch = -1;
    if (code == ERR_OFFSET_OUT_OF_RANGE)
        c->position = (struct position){-1, -1};
    if (c->position.offset == before)
        return;
    c->has_moved = true;
    c->validated_in = from.leader_epoch;
    trace(r, c, "has read to", code);
}

static void take_step(struct reader *r, struct cursor *c)
{
    const struct partition_image *p = image_of(r->all->w, &c->at);

    if (p == NULL || p->leader < 0)
        return;

    struct source from = {p->leader, r->uses_epochs ? p->leader_epoch : -1};

    if (!is_usable(r, c))
        begin(r, c, p);
    else if (c->position.offset < 0)
        reset(r, c, from);
    else if (c->position.epoch >= 0 && c->validated_in != from.leader_epoch)
        validate(r, c, from);
    else if (c->position.epoch >= 0 || p->leader_recovery != LEADER_RECOVERING)
        fetch(r, c, from);
}

/* A response has one segment at most, and some runs have a segment for each batch. */
static void poll_partition(struct reader *r, struct cursor *c)
{
    for (int i = 0; i < FETCHES_MAX || r->all->is_draining; i++) {
        int64_t before = c->position.offset;

        take_step(r, c);
        if (c->position.offset <= before)
            return;
    }
}

/* ---- waiting ---- */

static int64_t sum_of_losses(const struct reader *r)
{
    int64_t sum = 0;

    for (const struct cursor *c = r->cursors; c < r->cursors + PARTITIONS; c++) {
        const struct partition_image *p = image_of(r->all->w, &c->at);

        sum += p != NULL ? skips_last_loss(p) + 1 : 0;
    }
    return sum;
}

/* With this probability, the consumer does nothing for a while. A loss shortens the wait, but
 * leaves the writers time to use the lost offsets again. */
static bool stalls(struct reader *r, double probability)
{
    struct sim *s = r->all->w->sim;
    uint64_t until_ns = sim_now(s) + SIM_MS(site_client_below(r->client, STALL_MS));
    uint64_t after_loss_ns = SIM_MS(site_client_below(r->client, 3000));
    int64_t losses = sum_of_losses(r);

    if (!site_client_chance(r->client, probability))
        return false;
    while (sim_now(s) < until_ns && !r->all->is_draining) {
        fiber_sleep(s, LOOK_NS);
        if (sum_of_losses(r) != losses)
            until_ns = MIN(until_ns, sim_now(s) + after_loss_ns);
    }
    return true;
}

static bool retries(struct reader *r, int code, uint64_t since_ns)
{
    struct sim *s = r->all->w->sim;

    if (sim_now(s) > since_ns + RETRY_NS ||
        (code != NO_RESPONSE && code != ERR_NOT_COORDINATOR &&
         code != ERR_COORDINATOR_NOT_AVAILABLE && code != ERR_COORDINATOR_LOAD_IN_PROGRESS &&
         code != ERR_CONCURRENT_TRANSACTIONS))
        return false;
    fiber_sleep(s, SIM_MS(200));
    return true;
}

/* ---- committing ---- */

static bool commit_partition(struct reader *r, struct cursor *c, int *count)
{
    uint64_t since = sim_now(r->all->w->sim);
    char metadata[SKIPS_METADATA_SIZE] = "";
    int code = ERR_NONE;

    if (c->position.epoch < 0)
        skips_label_commit(&c->at, c->last_loss, metadata);
    do {
        if (!is_usable(r, c) || !c->has_moved || c->position.offset < 0)
            return code == ERR_NONE;
        code = group_commit_position(r->client, &c->at, c->position, metadata);
        trace(r, c, "commits", code);
    } while (retries(r, code, since));
    c->has_moved = false;
    ++*count;
    return code == ERR_NONE;
}

static bool end_transaction(struct reader *r)
{
    int64_t losses = sum_of_losses(r);

    (void)stalls(r, 0.15);

    bool commits = r->all->is_draining || site_client_chance(r->client, 0.9);
    uint64_t since = sim_now(r->all->w->sim);
    int code;

    do {
        code = group_end_transaction(r->client, commits);
    } while (retries(r, code, since));
    sim_trace(r->all->w->sim, "groups: a transaction ends, commit %d: error %d", commits, code);
    if (commits && code == ERR_NONE && sum_of_losses(r) != losses)
        sim_count(r->all->w->sim, "groups: transaction committed across a loss");
    return commits && code == ERR_NONE;
}

/* Returns false if the consumer must start again. */
static bool commit(struct reader *r)
{
    int count = 0;

    for (struct cursor *c = r->cursors; c < r->cursors + PARTITIONS; c++)
        if (!commit_partition(r, c, &count))
            return false;
    return r->group != TRANSACTIONAL || count == 0 || end_transaction(r);
}

/* ---- a consumer ---- */

static void run_consumer(struct reader *r)
{
    static const double with_epochs[SKIPS_GROUPS] = {1, 0, 0.5, 0.7};
    struct group_readers *g = r->all;

    r->uses_epochs = site_client_chance(r->client, with_epochs[r->group]);
    for (struct cursor *c = r->cursors; c < r->cursors + PARTITIONS; c++)
        c->has_begun = false;
    while (!g->is_ending && !site_client_chance(r->client, g->is_draining ? 0.1 : 0.04)) {
        for (struct cursor *c = r->cursors; c < r->cursors + PARTITIONS; c++)
            poll_partition(r, c);

        bool is_late = stalls(r, 0.04);

        if (((is_late || site_client_chance(r->client, 0.5)) && !commit(r)) ||
            (is_late && site_client_chance(r->client, 0.5)))
            return;
        fiber_sleep(g->w->sim, SIM_MS(50 + site_client_below(r->client, 250)));
    }
}

/* InitProducerId aborts the transaction that the last consumer has left open. */
static void run_group(void *arg)
{
    struct reader *r = arg;
    struct group_readers *g = r->all;

    for (;; fiber_sleep(g->w->sim, SIM_MS(200))) {
        if (has_level(g->w) && r->group == TRANSACTIONAL &&
            group_init_producer(r->client) != ERR_NONE)
            continue;
        if (g->is_ending)
            break;
        if (has_level(g->w))
            run_consumer(r);
        (void)stalls(r, 0.4);
    }
    g->running--;
}

/* ---- the checks ---- */

static int64_t committed_offset(const struct sites *w, const struct group_place *at)
{
    const struct group_image *g =
        group_table_find(image_groups(w->sites[0].image), str_from(skips_group_name(at->group)));
    struct topic_partition place = {at->topic->id[0], at->partition};
    struct committed_offset o;

    return g != NULL && group_image_offset(g, &place, &o) ? o.offset : -1;
}

static void check_record(void *arg, const struct group_place *at, int64_t offset, uint32_t record)
{
    const int64_t *committed = arg;

    for (struct group_place p = {0, at->topic, at->partition}; p.group < SKIPS_GROUPS; p.group++)
        skips_check(&p, committed[p.group], offset, record);
}

/* Checks the log against the offsets that one image has in the same leader epoch. It returns
 * whether it has read the whole log, and has found every group at its end. */
static bool audit(struct site_client *a, struct group_place at)
{
    const struct partition_image *p = image_of(a->w, &at);
    int64_t committed[SKIPS_GROUPS], lowest = INT64_MAX, start_offset = -1, before;

    if (p == NULL || p->leader < 0 || p->leader_recovery == LEADER_RECOVERING)
        return false;

    struct source from = {p->leader, p->leader_epoch};

    for (struct group_place k = {0, at.topic, at.partition}; k.group < SKIPS_GROUPS; k.group++) {
        committed[k.group] = committed_offset(a->w, &k);
        lowest = MIN(lowest, committed[k.group]);
    }
    if (group_list_start(a, &at, from, &start_offset) != ERR_NONE)
        return false;

    struct position next = {start_offset, -1};

    do {
        before = next.offset;
        if (group_fetch(a, &at, from, 1 << 20, &next,
                        (struct record_taker){check_record, committed}) != ERR_NONE)
            return false;
    } while (next.offset > before);
    return MAX(lowest, start_offset) >= next.offset;
}

/* A later rewind or reset can make up for a skip, so a check at the end alone would miss most. */
static void run_audits(void *arg)
{
    struct group_readers *g = arg;

    for (int i = 0; !g->is_ending; i = (i + 1) % PARTITIONS) {
        (void)audit(g->auditor, place_at(g->w, 0, i));
        fiber_sleep(g->w->sim, AUDIT_NS);
    }
}

struct group_readers *group_readers_begin(struct sites *w)
{
    struct group_readers *g = xcalloc(1, sizeof *g);

    g->w = w;
    g->auditor = site_client_new(w);
    g->drainer = site_client_new(w);
    skips_begin(w);
    sim_count(w->sim, GROUP_READERS_RUN);
    for (; g->running < SKIPS_GROUPS; g->running++) {
        struct reader *r = &g->readers[g->running];

        *r = (struct reader){.all = g, .client = site_client_new(w), .group = g->running};
        r->client->is_v2 = true;
        r->client->transactional_id = r->group == TRANSACTIONAL ? "reader" : NULL;
        for (int i = 0; i < PARTITIONS; i++)
            r->cursors[i].at = place_at(w, r->group, i);
        (void)fiber_spawn(w->run->driver, "consumer", run_group, r);
    }
    (void)fiber_spawn(w->run->driver, "auditor of groups", run_audits, g);
    return g;
}

void group_readers_drain(struct group_readers *g, const struct site_topic *t, int32_t partition)
{
    uint64_t since = sim_now(g->w->sim);

    g->is_draining = true;
    for (size_t i = 0; i < ARRAY_COUNT(topics) && has_level(g->w); i++)
        while (t->number == topics[i] && !audit(g->drainer, (struct group_place){0, t, partition}))
            sites_wait(g->w, since, "no-skip", "a group does not reach the end of %s-%d", t->name,
                       partition);
}

void group_readers_end(struct group_readers *g)
{
    uint64_t since = sim_now(g->w->sim);

    g->is_draining = g->is_ending = true;
    while (g->running > 0)
        sites_wait(g->w, since, "H48o", "the consumers of the groups do not end");
}
