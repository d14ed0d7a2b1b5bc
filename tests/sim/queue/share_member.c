#include "tests/sim/queue/share_member.h"

#define LEAVE_EPOCH (-1)

bool share_member_misbehaves(struct share_member *m, double probability)
{
    return queue_has(m->queue, QUEUE_UNRULY) && !m->queue->is_draining &&
           site_client_chance(m->fetches, probability);
}

struct member_partition *share_member_find(struct share_member *m, const struct uuid *topic_id,
                                           int32_t index)
{
    EACH_MEMBER_PARTITION (p, m)
        if (p->partition->index == index && uuid_eq(&p->topic_id, topic_id))
            return p;
    return NULL;
}

void share_member_give_up_locks(const struct share_member *m, const struct member_partition *p)
{
    for (int i = 0; i < p->held_count; i++)
        if (p->held[i].fate != NULL)
            share_on_ack_sent(p->held[i].fate, m->number, ACK_RELEASE);
}

void share_member_drop_records(struct share_member *m, struct member_partition *p)
{
    share_member_give_up_locks(m, p);
    p->held_count = 0;
}

void share_member_disconnect(struct share_member *m, int node)
{
    EACH_MEMBER_PARTITION (p, m) {
        p->sessions &= ~(1u << node);
        if (p->leader == node) {
            share_member_drop_records(m, p);
            p->leader = 0;
        }
    }
    m->session_epochs[node] = 0;
    client_turn_to(m->fetches->clients, node);
    client_close(m->fetches->clients);
}

/* ---- the group ---- */

static void take_assignment(struct share_member *m,
                            const struct share_group_heartbeat_response_assignment *a)
{
    EACH_MEMBER_PARTITION (p, m)
        p->is_assigned = false;
    for (int32_t i = 0; i < a->topic_partitions.n; i++) {
        const struct share_group_heartbeat_response_topic_partitions *t = &a->topic_partitions.v[i];

        for (int32_t k = 0; k < t->partitions.n; k++) {
            struct member_partition *p = share_member_find(m, &t->topic_id, t->partitions.v[k]);

            if (p != NULL)
                p->is_assigned = true;
            else
                m->must_restart = true;
        }
    }
}

static void take_heartbeat(struct share_member *m, const struct share_group_heartbeat_response *r)
{
    sim_trace(m->queue->sim, "queue: member %d: heartbeat: error %d, epoch %d", m->number,
              r->error_code, r->member_epoch);
    client_check_error(m->heartbeats->clients, API_SHARE_GROUP_HEARTBEAT, r->error_code);
    if (r->error_code == ERR_UNSUPPORTED_VERSION)
        queue_count(m->queue, "refused before the upgrade");
    if (r->error_code == ERR_UNKNOWN_MEMBER_ID || r->error_code == ERR_FENCED_MEMBER_EPOCH ||
        r->error_code == ERR_GROUP_ID_NOT_FOUND)
        m->epoch = 0;
    if (r->error_code != ERR_NONE)
        return;
    m->epoch = r->member_epoch;
    m->heartbeat_due_ns = sim_now(m->queue->sim) + SIM_MS(r->heartbeat_interval_ms);
    if (r->assignment != NULL)
        take_assignment(m, r->assignment);
}

static void send_heartbeat(struct share_member *m)
{
    struct share_group_heartbeat_request request = {.group_id = STR_LIT(QUEUE_GROUP),
                                                    .member_id = str_from(m->id),
                                                    .member_epoch = m->epoch,
                                                    .rack_id = STR_NULL};
    const struct share_group_heartbeat_response *r;
    struct str names[SITE_TOPICS];
    int32_t count = 0;

    for (int i = 0; i < SITE_TOPICS; i++)
        if (queue_consumes(&m->queue->w->topics[i]))
            names[count++] = str_from(m->queue->w->topics[i].name);
    /* As in Kafka's clients, the request after a failure has all fields. */
    request.subscribed_topic_names =
        (struct str_array){names, m->epoch == 0 || m->has_failed ? count : -1};
    r = site_call(m->heartbeats, site_coordinator(m->heartbeats, QUEUE_GROUP),
                  API_SHARE_GROUP_HEARTBEAT, &request);
    m->heartbeat_due_ns = sim_now(m->queue->sim) + SIM_MS(300);
    m->has_failed = r == NULL || r->error_code != ERR_NONE;
    if (r != NULL)
        take_heartbeat(m, r);
}

static void leave(struct share_member *m)
{
    bool crashes = share_member_misbehaves(m, 0.3);

    for (int node = 1; node <= site_node_count(m->queue->w, 0); node++) {
        if (m->session_epochs[node] > 0 && !crashes)
            share_send_acknowledge(m, node, true);
        share_member_disconnect(m, node);
    }
    m->epoch = LEAVE_EPOCH;
    if (!crashes)
        send_heartbeat(m);
    m->epoch = 0;
    EACH_MEMBER_PARTITION (p, m)
        p->is_assigned = false;
}

/* ---- the work ---- */

/* A member is slow to notice a new leader, so that former leaders get requests too. */
static struct member_partition *draw_partition(struct share_member *m)
{
    bool refreshes = site_client_chance(m->fetches, 0.05);
    struct member_partition *drawn = NULL;
    int seen = 0;

    EACH_MEMBER_PARTITION (p, m) {
        if (!p->is_assigned && p->held_count == 0)
            continue;

        int leader = site_leader(m->fetches, p->partition->topic, p->partition->index);

        if (leader != p->leader && (p->leader == 0 || refreshes)) {
            share_member_drop_records(m, p);
            p->leader = leader;
        }
        if (p->leader != 0 && site_client_below(m->fetches, ++seen) == 0)
            drawn = p;
    }
    return drawn;
}

static void work_on(struct share_member *m, struct member_partition *p)
{
    if (p->held_count > 0 && share_member_misbehaves(m, 0.02)) {
        queue_count(m->queue, "disconnected with records");
        share_member_disconnect(m, p->leader);
    } else if (p->held_count > 0 && share_member_misbehaves(m, 0.08)) {
        share_send_bad_acknowledge(m, p);
    } else if (p->held_count > 0 && site_client_chance(m->fetches, 0.4)) {
        share_send_acknowledge(m, p->leader, share_member_misbehaves(m, 0.05));
    } else {
        share_send_fetch(m, p->leader);
    }
}

static bool may_work(const struct share_member *m)
{
    return m->queue->pauses == 0 && queue_is_configured(m->queue);
}

static void run_instance(struct share_member *m, int instance)
{
    struct queue *q = m->queue;

    snprintf(m->id, sizeof m->id, "member-%d-%d", m->number, instance);
    m->is_old = site_client_chance(m->fetches, 0.2);
    m->limits_records = !m->is_old && site_client_chance(m->fetches, 0.5);
    m->must_restart = false;
    EACH_MEMBER_PARTITION (p, m)
        p->topic_id = p->partition->topic->id[0];
    q->members_in++;
    while (may_work(m) && !m->must_restart && !share_member_misbehaves(m, 0.005)) {
        struct member_partition *p = draw_partition(m);

        if (sim_now(q->sim) >= m->heartbeat_due_ns)
            send_heartbeat(m);
        else if (p != NULL)
            work_on(m, p);
        fiber_sleep(q->sim, SIM_MS(site_client_below(m->fetches, q->is_draining ? 40 : 120)));
    }
    leave(m);
    q->members_in--;
}

static void run_member(void *arg)
{
    struct share_member *m = arg;

    for (int instance = 0;; fiber_sleep(m->queue->sim, SIM_MS(100)))
        if (may_work(m))
            run_instance(m, instance++);
}

static void move_client(struct site_client *a, struct process *p)
{
    client_deinit(a->clients);
    client_init(a->clients, a->w->run, p, CLIENT_NEWEST);
}

void share_member_begin(struct queue *q, int number)
{
    struct share_member *m = xcalloc(1, sizeof *m);
    struct process *process = q->run->driver;

    m->queue = q;
    m->number = number;
    m->heartbeats = site_client_new(q->w);
    m->fetches = site_client_new(q->w);
    for (size_t i = 0; i < ARRAY_COUNT(m->partitions); i++)
        m->partitions[i].partition = &q->partitions[i];
    /* In an ordinary run, the faults of the clients' network hit it, and H48e applies. */
    if (q->run->faults != NULL) {
        process = process_new(q->sim, q->run->next_client++, "share consumer");
        move_client(m->heartbeats, process);
        move_client(m->fetches, process);
    }
    (void)fiber_spawn(process, "member", run_member, m);
}
