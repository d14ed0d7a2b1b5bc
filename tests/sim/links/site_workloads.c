/* tests/sim/links/site_workloads.c -- the clients of a run with two sites. */
#include <stdlib.h>

#include "tests/sim/links/mirror_history.h"

#define CLIENTS_MAX 12

struct worker_start {
    struct site_client *client;
    bool (*step)(struct site_client *a); /* false: it has failed */
    uint64_t pause_ns;
};

static void pause_about(struct site_client *a, uint64_t ns)
{
    fiber_sleep(a->w->sim, ns / 4 + (uint64_t)site_client_below(a, (int64_t)ns / 1000) * 1500);
}

/* Draws a partition of one of the topics in the mask. The batch has no topic if none is usable. */
static struct site_batch draw_batch(struct site_client *a, unsigned topics)
{
    struct site_batch b = {.count = 1 + site_client_below(a, 3)};

    for (int i = 0; i < 100 && b.topic == NULL; i++) {
        struct site_topic *t = &a->w->topics[site_client_below(a, SITE_TOPICS)];

        if ((topics & 1u << t->number) != 0 && t->is_used &&
            site_partition_count(a->w, a->site, t) > 0)
            b.topic = t;
    }
    if (b.topic != NULL)
        b.partition = site_client_below(a, site_partition_count(a->w, a->site, b.topic));
    return b;
}

static bool write_to(struct site_client *a, unsigned topics)
{
    struct site_batch b = draw_batch(a, topics);

    return b.topic == NULL || site_produce(a, &b) == ERR_NONE;
}

/* ---- the clients that move with the topics ---- */

bool site_step_write(struct site_client *a)
{
    return write_to(a, site_client_chance(a, 0.25) ? 1u << EVENTS : ~(1u << OUTPUT));
}

bool site_step_transact(struct site_client *a)
{
    if (!a->w->topics[ORDERS].is_used)
        return true;
    site_begin_transaction(a);
    for (int i = site_client_below(a, 3); i >= 0; i--) {
        if (!write_to(a, 1u << ORDERS | 1u << KEYED))
            return false;
        pause_about(a, SIM_MS(120));
    }
    if (site_client_chance(a, 0.02)) { /* the transaction times out */
        fiber_sleep(a->w->sim, SIM_S(5));
        return false;
    }
    return site_end_transaction(a, site_client_chance(a, 0.6)) == ERR_NONE;
}

/* It writes one output for each input from its committed offset on, and then commits. */
static bool step_process(struct site_client *a)
{
    struct sites *w = a->w;
    struct site_topic *in = &w->topics[EVENTS];
    int32_t partition = site_client_below(a, site_partition_count(w, a->site, in));
    struct site_partition *p = &in->partitions[partition];
    struct site_batch b = {.topic = &w->topics[OUTPUT], .partition = partition % 2};
    struct committed_offset o = {.offset = 0};
    int term = w->term;

    (void)site_committed(w, a->site, APPLICATION_GROUP, partition, &o);
    if (a->site == w->source)
        o.offset = MAX(o.offset, p->committed); /* the image may be older */
    while (b.count < SITE_BATCH_MAX && history_record_at(&p->known[a->site], o.offset) != 0)
        b.inputs[b.count++] = history_record_at(&p->known[a->site], o.offset++);
    if (b.count == 0 || !in->is_used || !b.topic->is_used)
        return true;
    if (a->transactional_id != NULL)
        site_begin_transaction(a);
    if (site_produce(a, &b) != ERR_NONE ||
        site_commit(a, APPLICATION_GROUP, partition, o.offset, "") != ERR_NONE ||
        (a->transactional_id != NULL && site_end_transaction(a, true) != ERR_NONE))
        return false;
    if (a->site == w->source && term == w->term)
        p->committed = o.offset;
    return true;
}

static bool step_trim(struct site_client *a)
{
    struct site_batch b = draw_batch(a, 1u << TRIMMED);

    if (b.topic == NULL)
        return true;

    struct site_partition *p = &b.topic->partitions[b.partition];
    int64_t offset = MAX(p->known[a->site].end - site_client_below(a, 12), 0);

    p->start_bound = MAX(p->start_bound, offset);
    if (site_delete_records(a, b.topic, b.partition, offset) != ERR_NONE)
        return true;
    p->deleted_below[a->site] = MAX(p->deleted_below[a->site], offset);
    sites_count(a->w, "records deleted");
    return true;
}

static void run_writer(void *arg)
{
    const struct worker_start *s = arg;
    struct site_client *a = s->client;
    struct sites *w = a->w;

    while (!w->is_ending) {
        pause_about(a, s->pause_ns);
        if (w->writing == NO_SITE)
            continue;

        uint64_t began = sim_now(w->sim);

        a->site = w->writing;
        w->busy++;
        if (site_prepare_producer(a) && s->step(a))
            w->steps_ns[a->writer] = began;
        else
            a->producers[a->site].needs_bump = true;
        w->busy--;
    }
}

void site_start_writer(struct site_client *a, bool (*step)(struct site_client *a), int pause_ms)
{
    struct worker_start *s = xmalloc(sizeof *s);

    CHECK(a->w->writer_count < (int)ARRAY_COUNT(a->w->steps_ns));
    a->writer = a->w->writer_count++;
    *s = (struct worker_start){a, step, SIM_MS(pause_ms)};
    (void)fiber_spawn(a->w->run->driver, "client", run_writer, s);
}

/* ---- the clients that choose their own site ---- */

/* It leaves gaps in which the source looks quiet, and writes at once when the mirror is sealed. */
static bool step_forgotten(struct site_client *a)
{
    struct sites *w = a->w;

    w->forgotten = fiber_current(w->sim);
    (void)fiber_sleep_until(w->sim, sim_now(w->sim) + SIM_MS(site_client_below(a, 12000)));
    if (!w->has_forgotten || w->is_ending)
        return true;
    a->site = w->forgotten_site;
    fiber_sleep(w->sim, SIM_MS(site_client_below(a, 40)));
    if (site_prepare_producer(a) && write_to(a, 1u << EVENTS))
        sites_count(w, "forgotten producer wrote");
    return true;
}

/* Y4. A Produce may succeed once the mirror is promoted, and history_produced() judges that. */
static bool step_stray(struct site_client *a)
{
    struct sites *w = a->w;
    int term = w->term, kind = site_client_below(a, 8), code;

    a->site = 1 - w->source;

    struct site_batch b = draw_batch(a, kind < 2 ? 1u << TRIMMED : ~(1u << KEYED));

    if (b.topic == NULL || b.topic->is_reversing || b.topic->is_promoted ||
        !site_prepare_producer(a))
        return true;
    if (kind >= 2 || b.topic->is_moving)
        return site_produce(a, &b) == ERR_NONE;
    code = kind == 0 ? site_delete_records(a, b.topic, b.partition, 0)
                     : site_create_partitions(a, b.topic, SITE_PARTITIONS_MAX);
    if (code == ERR_NONE && term == w->term && !b.topic->is_moving)
        sim_violation(w->sim, "Y4", "the mirror %s has accepted %s", b.topic->name,
                      kind == 0 ? "DeleteRecords" : "CreatePartitions");
    return true;
}

/* Y8: one instance of the group has moved to the mirror, and another still commits at the source.
 */
static bool step_commit(struct site_client *a)
{
    struct sites *w = a->w;
    struct site_topic *t = &w->topics[EVENTS];
    bool is_local = site_client_chance(a, 0.05) && !t->is_reversing;
    int term = w->term;

    a->site = is_local ? 1 - w->source : w->source;

    int32_t partition = site_client_below(a, site_partition_count(w, a->site, t));
    struct site_partition *p = &t->partitions[partition];
    struct client *c = &a->clients[a->site];

    if (site_commit(a, MOVED_GROUP, partition, p->known[a->site].end,
                    is_local ? "local" : "source") != ERR_NONE)
        return false;

    struct image *i = machine_image(site_machine(w, a->site, c->link->node));

    if (i != NULL && is_local && term == w->term)
        p->local_index = image_index(i);
    if (i != NULL)
        image_unref(i);
    return true;
}

static bool step_read(struct site_client *a)
{
    struct log_copy copy = {0};

    a->site = site_client_chance(a, 0.7) ? 1 - a->w->source : a->w->source;

    struct site_batch b = draw_batch(a, ~0u);

    if (b.topic != NULL)
        (void)history_read(a, b.topic, b.partition, site_client_chance(a, 0.5), &copy);
    free(copy.v);
    return true;
}

static void run_other(void *arg)
{
    const struct worker_start *s = arg;

    while (!s->client->w->is_ending) {
        (void)s->step(s->client);
        pause_about(s->client, s->pause_ns);
    }
}

/* ---- the start ---- */

struct crew {
    struct sites *w;
    struct site_client *producers[CLIENTS_MAX];
    int producer_count;
    struct worker_start *starts;
    void (*runs[CLIENTS_MAX])(void *arg);
    int count;
};

static struct site_client *add(struct crew *c, void (*run)(void *arg),
                               bool (*step)(struct site_client *a), int pause_ms)
{
    struct site_client *a = site_client_new(c->w);

    CHECK(c->count < CLIENTS_MAX);
    if (run == run_writer)
        a->writer = c->w->writer_count++;
    if (step != step_read && step != step_commit)
        c->producers[c->producer_count++] = a;
    c->runs[c->count] = run;
    c->starts[c->count++] = (struct worker_start){a, step, SIM_MS(pause_ms)};
    return a;
}

/* Each producer takes an id from both sites before the link moves new ids up. On site 1, a producer
 * gets its own id of site 0 or that of its neighbour (Y6). */
static void take_producer_ids(struct crew *c)
{
    int shift = sim_chance(c->w->sim, DICE_CLIENTS, 0.5);
    uint64_t since = sim_now(c->w->sim);

    for (int site = 0; site < 2; site++) {
        for (int i = 0; i < c->producer_count; i++) {
            struct site_client *a = c->producers[(i + site * shift) % c->producer_count];

            a->site = site;
            while (site_init_producer(a) != ERR_NONE)
                sites_wait(c->w, since, "H48o", "site %d gives out no producer id", site);
        }
    }
    for (int i = 0; i < c->producer_count; i++)
        for (int k = 0; k < c->producer_count; k++)
            if (c->producers[i]->producers[0].id == c->producers[k]->producers[1].id)
                sites_count(c->w, "producer ids collide");
}

void site_workloads_begin(struct sites *w)
{
    struct crew c = {.w = w, .starts = xcalloc(CLIENTS_MAX, sizeof *c.starts)};

    if (sites_have(w, WITH_WRITERS))
        (void)add(&c, run_writer, site_step_write, 120);
    if (sites_have(w, WITH_STRAY))
        (void)add(&c, run_other, step_stray, 250);
    if (sites_have(w, WITH_WRITERS))
        (void)add(&c, run_writer, site_step_write, 1500);
    for (int i = 0; i < 2 && sites_have(w, WITH_TRANSACTIONS); i++) {
        struct site_client *a = add(&c, run_writer, site_step_transact, 500);

        a->transactional_id = i == 0 ? "older" : "newer";
        a->is_v2 = i == 1;
    }
    if (sites_have(w, WITH_APPLICATION)) {
        struct site_client *a = add(&c, run_writer, step_process, 250);

        a->is_v2 = site_client_chance(a, 0.5);
        a->transactional_id = a->is_v2 ? "application" : NULL;
    }
    if (sites_have(w, WITH_TRIMMING))
        (void)add(&c, run_writer, step_trim, 3000);
    if (sites_have(w, WITH_FORGOTTEN))
        (void)add(&c, run_other, step_forgotten, 10);
    if (sites_have(w, WITH_LOCAL_COMMITS))
        (void)add(&c, run_other, step_commit, 400);
    (void)add(&c, run_other, step_read, 250);
    take_producer_ids(&c);
    for (int i = 0; i < c.count; i++)
        (void)fiber_spawn(w->run->driver, "client", c.runs[i], &c.starts[i]);
}
