#include "tests/sim/checkers/oracle_group.h"

#include <stdlib.h>

#include "tests/sim/checkers/excuses.h"

/* One commit; its offset is its place in the list, from 1 on. Or one deletion. */
struct commit {
    int group, topic; /* topic -1: all that the group has */
    int32_t partition;
    uint64_t began_ns, ended_ns; /* UINT64_MAX: it has no answer */
    bool refused, deletes;
    bool is_late; /* it must be refused (GR4) */
    int32_t generation;
    /* Of a transaction, where `ended_ns` says since when it is known to be committed: */
    uint64_t stored_ns;      /* when it was acknowledged as pending; UINT64_MAX: it was not */
    enum group_pending when; /* and when else it may be stored */
    int64_t passed_for;      /* the older offset that a stable OffsetFetch returned; 0: none did */
};

struct ownership {
    int group, topic;
    int32_t generation, partition;
    int member, life;
};

struct holding {
    int group, topic;
    int32_t partition;
    int member; /* 0: nobody */
};

#define MEMBERS_MAX 256

struct told {
    int32_t generation;
    uint64_t at_ns;
};

struct group_oracle {
    struct sim *sim;
    bool forgets; /* groups without offsets */
    struct commit *commits;
    size_t commit_count, commit_capacity;
    struct ownership *owned;
    size_t owned_count, owned_capacity;
    struct holding *held;
    size_t held_count, held_capacity;
    uint64_t alive_until_ns[MEMBERS_MAX];
    struct told newest[GROUPS_MAX];  /* the greatest generation, and when it was told first */
    struct told before[GROUPS_MAX];  /* and the one before */
    uint64_t kept_ns[GROUPS_MAX];    /* since when it is not forgotten */
    int32_t kept_from[GROUPS_MAX];   /* the first generation that was asked for since */
    int deletions_open[GROUPS_MAX];  /* each may yet be carried out */
    int erasures_open[GROUPS_MAX];   /* the same, with those of single offsets */
    uint64_t deleted_ns[GROUPS_MAX]; /* when the last one was over */
};

struct group_oracle *group_oracle_new(struct sim *s, bool forgets)
{
    struct group_oracle *o = xcalloc(1, sizeof *o);

    o->sim = s;
    o->forgets = forgets;
    for (int i = 0; i < GROUPS_MAX && forgets; i++) {
        o->kept_ns[i] = UINT64_MAX;
        o->kept_from[i] = INT32_MAX;
    }
    return o;
}

/* What was asked for then may be of the group that was deleted. */
static bool may_be_former(const struct group_oracle *o, int group, uint64_t asked_ns)
{
    return o->deletions_open[group] > 0 || asked_ns <= o->deleted_ns[group];
}

/* The greatest generation that was told before `asked_ns`, but for one at most. */
static const struct told *told_before(const struct group_oracle *o, int group, uint64_t asked_ns)
{
    return o->newest[group].at_ns < asked_ns ? &o->newest[group] : &o->before[group];
}

void group_oracle_generation(struct group_oracle *o, int group, int32_t generation,
                             uint64_t asked_ns)
{
    struct told *newest = &o->newest[group], *before = &o->before[group];
    const struct told *least = told_before(o, group, asked_ns);

    if (excused(o->sim, EXCUSE_GROUP_FORGOTTEN,
                asked_ns < o->kept_ns[group] || may_be_former(o, group, asked_ns)))
        return;
    o->kept_from[group] = MIN(o->kept_from[group], generation);
    if (least->at_ns < asked_ns && least->generation > 0)
        sim_checked(o->sim, "GR2");
    if (least->at_ns < asked_ns && generation < least->generation)
        sim_violation(o->sim, "GR2", "group %d: generation %d is told after generation %d", group,
                      generation, least->generation);
    if (generation <= newest->generation)
        return;
    *before = *newest;
    *newest = (struct told){generation, sim_now(o->sim)};
}

void group_oracle_owned(struct group_oracle *o, int group, int32_t generation, uint64_t joined_ns,
                        int topic, int32_t partition, int member, int life)
{
    if (excused(o->sim, EXCUSE_GROUP_FORGOTTEN,
                generation < o->kept_from[group] || may_be_former(o, group, joined_ns)))
        return;
    for (size_t i = o->owned_count; i-- > 0;) {
        const struct ownership *w = &o->owned[i];

        if (w->group != group || w->generation != generation || w->topic != topic ||
            w->partition != partition)
            continue;
        sim_checked(o->sim, "GR1");
        if (w->member != member || w->life != life)
            sim_violation(o->sim, "GR1",
                          "group %d, generation %d: partition %d of topic %d belongs to c%d (life "
                          "%d) and to c%d (life %d)",
                          group, generation, partition, topic, w->member, w->life, member, life);
        return;
    }
    if (o->owned_count == o->owned_capacity) {
        o->owned_capacity = 2 * o->owned_capacity + 64;
        o->owned = xrealloc(o->owned, o->owned_capacity * sizeof *o->owned);
    }
    o->owned[o->owned_count++] =
        (struct ownership){group, topic, generation, partition, member, life};
}

static struct holding *holding_of(struct group_oracle *o, int group, int topic, int32_t partition)
{
    for (size_t i = 0; i < o->held_count; i++) {
        struct holding *h = &o->held[i];

        if (h->group == group && h->topic == topic && h->partition == partition)
            return h;
    }
    if (o->held_count == o->held_capacity) {
        o->held_capacity = 2 * o->held_capacity + 32;
        o->held = xrealloc(o->held, o->held_capacity * sizeof *o->held);
    }
    o->held[o->held_count] =
        (struct holding){.group = group, .topic = topic, .partition = partition};
    return &o->held[o->held_count++];
}

void group_oracle_alive(struct group_oracle *o, int member, uint64_t until_ns)
{
    CHECK(member >= 0 && member < MEMBERS_MAX);
    o->alive_until_ns[member] = until_ns;
}

void group_oracle_holds(struct group_oracle *o, int group, int topic, int32_t partition, int member)
{
    struct holding *h = holding_of(o, group, topic, partition);

    if (h->member != 0 && h->member != member)
        sim_checked(o->sim, "GR1");
    if (h->member != 0 && h->member != member &&
        !excused(o->sim, EXCUSE_SESSION_OVER, sim_now(o->sim) >= o->alive_until_ns[h->member]))
        sim_violation(
            o->sim, "GR1",
            "group %d: partition %d of topic %d is given to c%d, and c%d has it for %llu "
            "ms more",
            group, partition, topic, member, h->member,
            (unsigned long long)((o->alive_until_ns[h->member] - sim_now(o->sim)) / 1000000));
    h->member = member;
}

void group_oracle_gave_up(struct group_oracle *o, int group, int topic, int32_t partition,
                          int member)
{
    struct holding *h = holding_of(o, group, topic, partition);

    if (h->member == member)
        h->member = 0;
}

static struct commit *begin(struct group_oracle *o, int group, int topic, int32_t partition)
{
    if (o->commit_count == o->commit_capacity) {
        o->commit_capacity = 2 * o->commit_capacity + 256;
        o->commits = xrealloc(o->commits, o->commit_capacity * sizeof *o->commits);
    }
    o->commits[o->commit_count++] = (struct commit){.group = group,
                                                    .topic = topic,
                                                    .partition = partition,
                                                    .began_ns = sim_now(o->sim),
                                                    .ended_ns = UINT64_MAX,
                                                    .stored_ns = UINT64_MAX};
    return &o->commits[o->commit_count - 1];
}

int64_t group_oracle_committing(struct group_oracle *o, int group, int topic, int32_t partition,
                                int member, int32_t generation)
{
    const struct told *told = told_before(o, group, sim_now(o->sim));
    int holder = holding_of(o, group, topic, partition)->member;
    struct commit *c = begin(o, group, topic, partition);

    c->generation = generation;
    c->is_late =
        member != 0 && (generation < told->generation || (holder != 0 && holder != member));
    return (int64_t)o->commit_count;
}

static void check_not_late(struct group_oracle *o, int64_t offset, enum group_outcome outcome)
{
    const struct commit *c = &o->commits[offset - 1];
    bool is_late = c->is_late && !excused(o->sim, EXCUSE_GROUP_FORGOTTEN,
                                          may_be_former(o, c->group, c->began_ns));

    if (is_late)
        sim_checked(o->sim, "GR4");
    if (is_late && outcome == GROUP_COMMITTED)
        sim_violation(
            o->sim, "GR4",
            "group %d: offset %lld of partition %d of topic %d is committed, though others "
            "had been told of a later generation or owner before it was sent",
            c->group, (long long)offset, c->partition, c->topic);
}

void group_oracle_committed(struct group_oracle *o, int64_t offset, enum group_outcome outcome)
{
    struct commit *c = &o->commits[offset - 1];

    c->refused = outcome == GROUP_REFUSED;
    check_not_late(o, offset, outcome);
    if (outcome != GROUP_COMMITTED)
        return;
    c->ended_ns = sim_now(o->sim);
    if (o->erasures_open[c->group] == 0)
        o->kept_ns[c->group] = MIN(o->kept_ns[c->group], c->ended_ns);
}

void group_oracle_pending_stored(struct group_oracle *o, int64_t offset, enum group_pending when)
{
    check_not_late(o, offset, GROUP_COMMITTED);
    o->commits[offset - 1].stored_ns = sim_now(o->sim);
    o->commits[offset - 1].when = when;
}

static void check_not_passed(struct group_oracle *o, const struct commit *c)
{
    if (c->ended_ns != UINT64_MAX && c->passed_for != 0)
        sim_violation(o->sim, "P7",
                      "group %d: a transaction has committed offset %zu of partition %d of topic "
                      "%d, but OffsetFetch had returned the older offset %lld as stable",
                      c->group, (size_t)(c - o->commits) + 1, c->partition, c->topic,
                      (long long)c->passed_for);
}

void group_oracle_pending_committed(struct group_oracle *o, int64_t offset)
{
    struct commit *c = &o->commits[offset - 1];

    if (c->stored_ns == UINT64_MAX)
        return;
    c->ended_ns = sim_now(o->sim);
    check_not_passed(o, c);
}

/* From when on the commit cannot be stored any more. */
static uint64_t last_stored_ns(const struct commit *c)
{
    if (c->when == PENDING_ANY_TIME)
        return UINT64_MAX;
    return c->when == PENDING_ONCE ? MIN(c->stored_ns, c->ended_ns) : c->ended_ns;
}

/* Its next generation is its first again. */
static void begin_anew(struct group_oracle *o, int group)
{
    size_t kept = 0;

    o->newest[group] = o->before[group] = (struct told){0, 0};
    for (size_t i = 0; i < o->owned_count; i++)
        if (o->owned[i].group != group)
            o->owned[kept++] = o->owned[i];
    o->owned_count = kept;
}

/* Its last offset may go, and the group with it as soon as it has no members. */
static void erase(struct group_oracle *o, int group)
{
    if (!o->forgets)
        return;
    o->kept_ns[group] = UINT64_MAX;
    o->kept_from[group] = INT32_MAX;
    begin_anew(o, group);
}

int64_t group_oracle_deleting(struct group_oracle *o, int group, int topic, int32_t partition)
{
    o->deletions_open[group] += topic < 0;
    o->erasures_open[group]++;
    erase(o, group);
    begin(o, group, topic, partition)->deletes = true;
    return (int64_t)o->commit_count;
}

void group_oracle_deleted(struct group_oracle *o, int64_t number, enum group_outcome outcome)
{
    struct commit *c = &o->commits[number - 1];

    c->refused = outcome == GROUP_REFUSED;
    if (outcome == GROUP_COMMITTED)
        c->ended_ns = sim_now(o->sim);
    if (outcome == GROUP_UNKNOWN)
        return;
    o->erasures_open[c->group]--;
    if (outcome == GROUP_COMMITTED)
        erase(o, c->group);
    if (c->topic >= 0)
        return;
    o->deletions_open[c->group]--;
    if (outcome == GROUP_REFUSED)
        return;
    o->deleted_ns[c->group] = sim_now(o->sim);
    begin_anew(o, c->group);
}

static bool concerns(const struct commit *c, int group, int topic, int32_t partition)
{
    return c->group == group && (c->topic < 0 || (c->topic == topic && c->partition == partition));
}

/* The latest to begin of those that were acknowledged before `asked_ns`. */
static const struct commit *last_known(const struct group_oracle *o, int group, int topic,
                                       int32_t partition, uint64_t asked_ns)
{
    for (size_t i = o->commit_count; i-- > 0;) {
        const struct commit *c = &o->commits[i];

        if (concerns(c, group, topic, partition) && c->ended_ns < asked_ns)
            return c;
    }
    return NULL;
}

/* Since `known` began it may have been. */
static bool may_be_deleted(const struct group_oracle *o, const struct commit *known, int topic,
                           int32_t partition)
{
    for (size_t i = o->commit_count; i-- > 0;) {
        const struct commit *c = &o->commits[i];

        if (c->deletes && !c->refused && concerns(c, known->group, topic, partition) &&
            c->ended_ns >= known->began_ns)
            return true;
    }
    return false;
}

void group_oracle_fetched(struct group_oracle *o, int group, int topic, int32_t partition,
                          uint64_t asked_ns, int64_t offset)
{
    const struct commit *known = last_known(o, group, topic, partition, asked_ns), *found;

    if (known != NULL)
        sim_checked(o->sim, "P6");
    if (offset < 0) {
        if (known != NULL && !may_be_deleted(o, known, topic, partition))
            sim_violation(o->sim, "P6",
                          "group %d: partition %d of topic %d has no offset, but %zu was committed",
                          group, partition, topic, (size_t)(known - o->commits) + 1);
        return;
    }
    if (offset == 0 || offset > (int64_t)o->commit_count)
        sim_violation(o->sim, "P6", "group %d: offset %lld, which nobody has committed", group,
                      (long long)offset);
    found = &o->commits[offset - 1];
    if (found->group != group || found->topic != topic || found->partition != partition ||
        found->refused)
        sim_violation(o->sim, "P6", "group %d: partition %d of topic %d has offset %lld, which %s",
                      group, partition, topic, (long long)offset,
                      found->refused ? "was refused" : "was committed elsewhere");
    if (known != NULL && last_stored_ns(found) < known->began_ns)
        sim_violation(o->sim, "P6",
                      "group %d: partition %d of topic %d has offset %lld again, but %zu was "
                      "%s after it",
                      group, partition, topic, (long long)offset, (size_t)(known - o->commits) + 1,
                      known->deletes ? "a deletion" : "committed");
}

void group_oracle_fetched_stable(struct group_oracle *o, int group, int topic, int32_t partition,
                                 uint64_t asked_ns, int64_t offset)
{
    int32_t generation = told_before(o, group, asked_ns)->generation;

    for (size_t i = offset < 0 ? 0 : (size_t)offset; i < o->commit_count; i++) {
        struct commit *c = &o->commits[i];
        bool is_overtaken = c->generation > 0 && c->generation < generation &&
                            c->began_ns < asked_ns && !may_be_former(o, group, c->began_ns);
        bool is_plain = c->ended_ns != UINT64_MAX && c->stored_ns == UINT64_MAX;

        if (c->deletes || is_plain || !concerns(c, group, topic, partition) ||
            (c->stored_ns >= asked_ns && !is_overtaken) || may_be_deleted(o, c, topic, partition) ||
            (offset > 0 && last_stored_ns(&o->commits[offset - 1]) >= c->began_ns))
            continue;
        sim_checked(o->sim, "P7");
        c->passed_for = offset;
        check_not_passed(o, c);
    }
}
