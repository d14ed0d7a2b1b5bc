#include "tests/sim/streams/streams_oracle.h"

#include "tests/sim/checkers/excuses.h"

struct known_map {
    int32_t epoch;
    struct endpoint_map map;
};

struct streams_oracle {
    struct streams *streams;
    struct sim *sim;
    uint64_t kept_ns; /* since when the group cannot be forgotten */
    struct known_map *maps;
    size_t map_count;
};

struct streams_oracle *streams_oracle_new(struct streams *s, bool may_expire)
{
    struct streams_oracle *o = xcalloc(1, sizeof *o);

    o->streams = s;
    o->sim = s->sim;
    o->kept_ns = may_expire ? UINT64_MAX : 0;
    return o;
}

/* ---- tasks ---- */

static bool has_lease(const struct streams_oracle *o, const struct member_view *m)
{
    return sim_now(o->sim) < m->lease_ns;
}

static unsigned long long lease_left_ms(const struct streams_oracle *o, const struct member_view *m)
{
    return (m->lease_ns - sim_now(o->sim)) / SIM_MS(1);
}

static const char *role_of(const struct member_view *m, uint32_t tasks)
{
    return (m->held.active & 1u << __builtin_ctz(tasks)) != 0 ? "an active task" : "a standby";
}

static void check_pair(struct streams_oracle *o, const struct member_view *m,
                       const struct member_view *other)
{
    uint32_t both = m->held.active & other->held.active;

    sim_checked(o->sim, "ST1");
    if (both != 0)
        sim_violation(o->sim, "ST1",
                      "the task %d_%d is given to %s, and %s has it for %llu ms more",
                      TASK_ARG(both), m->id, other->id, lease_left_ms(o, other));
    if (m->process != other->process)
        return;
    both = (m->held.active | m->held.standby) & (other->held.active | other->held.standby);
    sim_checked(o->sim, "ST2");
    if (both != 0)
        sim_violation(o->sim, "ST2",
                      "process %d: %s gets %d_%d as %s, and %s has it as %s for %llu ms more",
                      m->process, m->id, TASK_ARG(both), role_of(m, both), other->id,
                      role_of(other, both), lease_left_ms(o, other));
}

void streams_oracle_assigned(struct streams_oracle *o, const struct member_view *m,
                             struct tasks assigned)
{
    uint32_t twice = assigned.active & assigned.standby;

    if (twice != 0)
        sim_violation(o->sim, "ST2", "%s gets %d_%d both as an active task and as a standby", m->id,
                      TASK_ARG(twice));
}

void streams_oracle_holds(struct streams_oracle *o, const struct member_view *m)
{
    const struct streams *s = o->streams;

    for (int i = 0; i < s->member_count && has_lease(o, m); i++)
        if (&s->members[i] != m && has_lease(o, &s->members[i]))
            check_pair(o, m, &s->members[i]);
        else if (&s->members[i] != m)
            (void)excused(o->sim, EXCUSE_SESSION_OVER,
                          (m->held.active & s->members[i].held.active) != 0);
}

bool streams_oracle_is_superseded(const struct streams_oracle *o, const struct member_view *m,
                                  uint32_t task)
{
    const struct streams *s = o->streams;

    for (int i = 0; i < s->member_count; i++)
        if (&s->members[i] != m && has_lease(o, &s->members[i]) &&
            (s->members[i].held.active & task) != 0)
            return true;
    return false;
}

/* ---- endpoints ---- */

void streams_oracle_committed(struct streams_oracle *o)
{
    o->kept_ns = MIN(o->kept_ns, sim_now(o->sim));
}

int endpoint_map_difference(const struct endpoint_map *a, const struct endpoint_map *b)
{
    for (int i = 0; i < STREAMS_ENDPOINTS; i++)
        if (((a->listed ^ b->listed) & 1u << i) != 0 || !tasks_eq(a->tasks[i], b->tasks[i]))
            return i;
    return -1;
}

/* A member asks for a map only by its epoch. If an epoch stood for two maps, a member that has the
 * first would never get the second. */
void streams_oracle_map(struct streams_oracle *o, const struct member_view *m,
                        int32_t endpoint_epoch, uint64_t sent_ns)
{
    if (endpoint_epoch == NO_ENDPOINT_EPOCH ||
        excused(o->sim, EXCUSE_GROUP_FORGOTTEN, sent_ns < o->kept_ns))
        return;
    for (size_t i = o->map_count; i-- > 0;) {
        const struct endpoint_map *known = &o->maps[i].map;

        if (o->maps[i].epoch != endpoint_epoch)
            continue;

        int at = endpoint_map_difference(known, &m->map);

        sim_checked(o->sim, "ST3");
        if (at >= 0)
            sim_violation(o->sim, "ST3",
                          "the endpoint epoch %d stands for two maps: endpoint %d had the active "
                          "tasks %x and the standbys %x, and %s sees %x and %x (endpoints: %x, %x)",
                          endpoint_epoch, at, known->tasks[at].active, known->tasks[at].standby,
                          m->id, m->map.tasks[at].active, m->map.tasks[at].standby, known->listed,
                          m->map.listed);
        return;
    }
    o->maps = xrealloc(o->maps, (o->map_count + 1) * sizeof *o->maps);
    o->maps[o->map_count++] = (struct known_map){endpoint_epoch, m->map};
}
