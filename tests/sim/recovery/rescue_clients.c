#include "tests/sim/recovery/rescue_clients.h"

#include <stdlib.h>

#include "tests/sim/links/mirror_history.h"
#include "tests/sim/recovery/last_copy.h"
#include "tests/sim/recovery/unique_ids.h"
#include "tests/sim/workloads/group_readers.h"
#include "tests/sim/workloads/workload_schemas.h"

static void on_producer_id(struct site_client *a)
{
    const struct site_producer *p = &a->producers[HOME];

    if (a->site == HOME)
        unique_ids_check_producer(rescue_of(a)->ids, a->transactional_id, p->id, p->epoch);
}

static bool step_lasting_producer(struct site_client *a)
{
    return (a->producers[HOME].id >= 0 || site_init_producer(a) == ERR_NONE) && site_step_write(a);
}

static bool step_new_producer(struct site_client *a)
{
    return site_init_producer(a) == ERR_NONE && site_step_write(a);
}

/* It writes to both sites, and a site refuses that while its topic is a mirror. */
static bool step_linked_topic(struct site_client *a)
{
    struct site_batch b = {.topic = &a->w->topics[OUTPUT], .count = 1 + site_client_below(a, 3)};

    if (site_partition_count(a->w, HOME, b.topic) == 0 || site_client_chance(a, 0.6))
        a->site = PARTNER;
    if (a->producers[a->site].id < 0 && site_init_producer(a) != ERR_NONE)
        return false;
    return site_prepare_producer(a) && site_produce(a, &b) == ERR_NONE;
}

static bool step_register_schema(struct site_client *a)
{
    struct rescue *r = rescue_of(a);
    struct shape shape = {.variant = site_client_below(a, 1000000)};
    struct schema_call call = {.kind = CALL_REGISTER, .asked.shape = shape_number(&shape)};

    if (!r->has_schemas)
        return true;
    /* The second context is rare, so that many backups lack it. */
    call.key = str_from(site_client_chance(a, 0.8) ? ":.:a" : ":.c:a");
    call.node = 1 + site_client_below(a, site_node_count(a->w, HOME));
    registry_client_call(&a->clients[HOME], &call);
    if (call.status == 200)
        unique_ids_check_schema(r->ids, subject_key_context(call.key), call.got.id,
                                call.asked.shape);
    return call.status == 200;
}

void rescue_clients_begin(struct rescue *r)
{
    static const struct site_observer observer = {last_copy_on_acknowledged, on_producer_id};
    struct sites *w = &r->w;

    w->observer = &observer;
    site_start_writer(site_client_new(w), step_lasting_producer, 100);
    site_start_writer(site_client_new(w), step_new_producer, 500);
    for (int i = 0; i < 2 && rescue_has(r, RESCUE_TRANSACTIONS); i++) {
        struct site_client *a = site_client_new(w);

        a->transactional_id = i == 0 ? "older" : "newer";
        a->is_v2 = i == 1;
        a->producers[HOME].needs_bump = true;
        site_start_writer(a, site_step_transact, 500);
    }
    if (rescue_has(r, RESCUE_LINK))
        site_start_writer(site_client_new(w), step_linked_topic, 300);
    if (rescue_has(r, RESCUE_SCHEMAS))
        site_start_writer(site_client_new(w), step_register_schema, 700);
    if (rescue_has(r, RESCUE_GROUPS) && !rescue_has(r, RESCUE_LEVEL_13))
        w->run->readers = group_readers_begin(w);
}

void rescue_clients_await_steps(struct rescue *r)
{
    uint64_t since = sim_now(r->w.sim);

    for (int i = 0; i < r->w.writer_count; i++)
        while (r->w.steps_ns[i] < since)
            sites_wait(&r->w, since, "rescue", "client %d completes no step", i);
}

void rescue_clients_end(struct rescue *r)
{
    struct sites *w = &r->w;
    struct log_copy copy = {0};
    uint64_t since = sim_now(w->sim);

    w->is_ending = true;
    w->writing = NO_SITE;
    while (w->busy > 0)
        fiber_sleep(w->sim, SIM_MS(50));
    EACH_PARTITION (t, p, w, HOME)
        while (!history_read(r->admin, t, p, true, &copy) || copy.end < copy.high_watermark)
            sites_wait(w, since, "hanging", "the last stable offset of %s-%d stays at %lld",
                       t->name, p, (long long)copy.end);
    free(copy.v);
    if (w->run->readers == NULL)
        return;
    EACH_PARTITION (t, p, w, HOME)
        group_readers_drain(w->run->readers, t, p);
    group_readers_end(w->run->readers);
}
