#include "raft-meta/groups/group_share_survey.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/groups/group_share_internal.h"
#include "raft-meta/image/share_table.h"

int32_t group_share_heartbeat_interval_max_ms(const struct group_share *g, int32_t lock_ms)
{
    return group_share_member_count(g) > 1 ? MAX(lock_ms / 4, 1) : INT32_MAX;
}

bool group_share_survey_is_due(const struct group_share *g, uint64_t now_ns)
{
    return now_ns >= g->survey_due_ns ||
           (g->epoch == g->assignment_epoch && g->topics_hash != g->surveyed_hash);
}

/* Returns whether a survey could change an assignment. */
static bool list_partitions(const struct group_share *g, struct partition_set *out)
{
    int32_t fewest = INT32_MAX;

    list_for_each (n, &g->entries) {
        const struct group_share_entry *e = group_share_entry_at(n);
        struct partition_set own = partition_set_without(&e->member.assigned, &e->lent);

        for (int32_t k = 0; k < own.n; k++)
            partition_set_add(out, &own.v[k]);
        fewest = MIN(fewest, own.n);
        partition_set_clear(&own);
    }
    partition_set_end(out);
    return fewest < out->n;
}

static struct partition_set without_start(const struct partition_set *all, struct str id,
                                          const struct image *i)
{
    struct partition_set out = {0};

    for (int32_t k = 0; k < all->n; k++)
        if (share_table_find(image_shares(i), id, &all->v[k]) == NULL && !MUTANT(394))
            partition_set_add(&out, &all->v[k]);
    return out;
}

bool group_share_begin_survey(struct group_share *g, struct str id, const struct image *i,
                              int32_t lock_ms, uint64_t now_ns, struct group_share_survey *out)
{
    *out = (struct group_share_survey){.began_ns = now_ns, .lock_ms = lock_ms};

    bool may_lend = list_partitions(g, &out->asked);
    struct partition_set unstarted = without_start(&out->asked, id, i);

    g->is_starting = unstarted.n > 0;
    if (!may_lend)
        partition_set_move(&out->asked, &unstarted);
    partition_set_clear(&unstarted);
    if (g->epoch == g->assignment_epoch)
        g->surveyed_hash = g->topics_hash;
    if (out->asked.n == 0) {
        group_share_survey_clear(out);
        g->survey_due_ns = now_ns + group_share_survey_interval_ns(lock_ms);
        return false;
    }
    g->survey_began_ns = now_ns;
    g->survey_due_ns = UINT64_MAX;
    return true;
}

bool group_share_is_starting(const struct group_share *g)
{
    return g->is_starting;
}

/* The idle members take the waiting partitions in turn, so many each. */
struct turns {
    int32_t size;
    int64_t next;
};

static bool is_idle(const struct group_share_entry *e, const struct group_share_survey *s)
{
    return !partition_set_meets(&e->member.assigned, &s->busy);
}

static struct turns begin_turns(const struct group_share *g, const struct group_share_survey *s)
{
    int32_t idle = 0;

    list_for_each (n, &g->entries)
        idle += is_idle(group_share_entry_at(n), s);
    return (struct turns){.size = MAX(s->waiting.n / MAX(idle, 1) + 1, GROUP_SHARE_LOAN_SIZE)};
}

/* The member's earlier loans have no backlog, so they end if the new ones need their place. */
static void take_turn(struct group_share_entry *e, const struct group_share_survey *s,
                      const struct image *i, struct turns *t)
{
    struct partition_set waiting = partition_set_copy(&s->waiting);
    struct partition_set taken = {0};

    group_share_trim(&e->member, &waiting, i);
    for (int32_t k = 0; k < MIN(t->size, waiting.n); k++)
        partition_set_add(&taken, &waiting.v[t->next++ % waiting.n]);
    if (taken.n == 0 || taken.n + e->lent.n <= t->size)
        for (int32_t k = 0; k < e->lent.n; k++)
            partition_set_add(&taken, &e->lent.v[k]);
    partition_set_end(&taken);
    group_share_trim(&e->member, &taken, i);
    partition_set_move(&e->lent, &taken);
    partition_set_clear(&waiting);
}

/* Returns whether the member's assignment has changed. */
static bool lend(struct group_share_entry *e, const struct group_share_survey *s,
                 const struct image *i, struct turns *t, uint64_t now_ns)
{
    struct partition_set *assigned = &e->member.assigned;
    struct partition_set own = partition_set_without(assigned, &e->lent);

    if (is_idle(e, s) && !MUTANT(393))
        take_turn(e, s, i, t);
    if (partition_set_meets(&e->lent, &s->busy))
        e->lent_until_ns = after_ms(now_ns, s->lock_ms);
    else if (now_ns >= e->lent_until_ns)
        partition_set_clear(&e->lent);

    struct partition_set next = partition_set_either(&own, &e->lent);
    bool is_changed = !partition_set_eq(assigned, &next);

    partition_set_move(assigned, &next);
    partition_set_clear(&own);
    e->is_changed |= is_changed;
    return is_changed;
}

bool group_share_end_survey(struct group_share *g, const struct group_share_survey *s,
                            const struct image *i, uint64_t now_ns)
{
    struct turns turns = begin_turns(g, s);
    bool is_changed = false;

    if (s->began_ns != g->survey_began_ns)
        return false;
    g->is_starting = false;
    g->survey_due_ns = s->began_ns + group_share_survey_interval_ns(s->lock_ms);
    list_for_each (n, &g->entries)
        is_changed |= lend(group_share_entry_at(n), s, i, &turns, now_ns);
    /* If new assignments are due anyway, their epoch carries the loans. */
    if (is_changed && g->epoch == g->assignment_epoch) {
        group_share_begin_epoch(g);
        g->assignment_epoch = g->epoch;
    }
    g->is_changed |= is_changed;
    return is_changed;
}

void group_share_survey_clear(struct group_share_survey *s)
{
    partition_set_clear(&s->asked);
    partition_set_clear(&s->waiting);
    partition_set_clear(&s->busy);
}
