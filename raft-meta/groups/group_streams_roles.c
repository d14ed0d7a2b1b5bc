/* raft-meta/groups/group_streams_roles.c -- a task that is active in one place and a standby in
 * another.
 *
 * If a member's task only changes its role, the member is told so in one assignment. The client
 * then keeps the task's stores open. Otherwise it would close them, and an in-memory store would
 * have to be restored from its changelog.
 */
#include "raft-meta/groups/group_streams_internal.h"

#include "protocol/base/mutant.h"

/* The same task in the other role, in the member's process. */
static struct topic_partition counterpart_of(const struct member *m,
                                             const struct topic_partition *key)
{
    enum task_role other_role = task_role_of(key) == TASK_ACTIVE ? TASK_STANDBY : TASK_ACTIVE;

    return task_key(task_of(key), other_role, m->pub.streams->process);
}

/* ST2. A member's own holding does not block it, because its step releases that. */
bool group_streams_is_blocked(const struct group_consumer *g, const struct member *m,
                              const struct topic_partition *key)
{
    struct topic_partition other = counterpart_of(m, key);
    const struct holding *h = consumer_find_holding(g, &other);

    return h != NULL && h->holder != m &&
           h->holder->pub.streams->process == m->pub.streams->process && !MUTANT(312);
}

void group_streams_adjust_step(const struct member *m, struct partition_set *keep,
                               struct partition_set *revoke)
{
    int32_t revoked = 0;

    for (int32_t k = 0; k < revoke->n; k++) {
        struct topic_partition key = revoke->v[k];
        struct topic_partition other = counterpart_of(m, &key);
        bool is_active = task_role_of(&key) == TASK_ACTIVE;
        bool changes_role = partition_set_has(&m->pub.target, &other);

        /* The member has the standby from when it gives up the active task, or until it gets it. */
        if (changes_role)
            partition_set_add(keep, is_active ? &other : &key);
        if (is_active || !changes_role)
            revoke->v[revoked++] = key;
    }
    revoke->n = revoked;
    partition_set_end(keep);
}

void group_streams_finish_promotions(struct group_consumer *g, struct member *m)
{
    struct partition_set standbys = tasks_in_role(&m->pub.assigned, TASK_STANDBY);
    struct partition_set promoted = {.v = NULL};

    for (int32_t k = 0; k < standbys.n; k++) {
        struct topic_partition active = counterpart_of(m, &standbys.v[k]);

        if (partition_set_has(&m->pub.assigned, &active))
            partition_set_add(&promoted, &standbys.v[k]);
    }
    if (promoted.n == 0)
        return;

    struct partition_set rest = partition_set_without(&m->pub.assigned, &promoted);

    partition_set_move(&m->pub.assigned, &rest);
    consumer_release(g, &promoted);
    partition_set_clear(&promoted);
}

bool group_streams_count_promotions(const struct member *m, struct partition_set *owned)
{
    bool has_missed = false;

    for (int32_t k = 0; k < owned->n; k++) {
        struct topic_partition active = counterpart_of(m, &owned->v[k]);

        if (task_role_of(&active) != TASK_ACTIVE ||
            partition_set_has(&m->pub.assigned, &owned->v[k]) ||
            !(partition_set_has(&m->pub.assigned, &active) ||
              partition_set_has(&m->pub.revoking, &active)))
            continue;
        owned->v[k] = active;
        has_missed = true;
    }
    if (has_missed)
        partition_set_end(owned);
    return has_missed;
}
