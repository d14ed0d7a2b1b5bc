#include "raft-meta/groups/assignor.h"

#include <stdlib.h>
#include <string.h>

struct str assignor_name(enum assignor a)
{
    return a == ASSIGNOR_RANGE ? STR_LIT("range") : STR_LIT("uniform");
}

bool assignor_find(struct str name, enum assignor *out)
{
    static const char *const classes[] = {
        "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
        "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
    };

    for (int a = ASSIGNOR_UNIFORM; a <= ASSIGNOR_RANGE; a++) {
        if (str_eq(name, assignor_name((enum assignor)a)) || str_eq_lit(name, classes[a])) {
            *out = (enum assignor)a;
            return true;
        }
    }
    return false;
}

/* ---- range ---- */

/* Static members come first: their names last, and so does what they read. */
static int by_name(const void *a, const void *b)
{
    const struct assignor_member *x = *(struct assignor_member *const *)a;
    const struct assignor_member *y = *(struct assignor_member *const *)b;
    bool x_static = !str_is_null(x->instance_id), y_static = !str_is_null(y->instance_id);

    if (x_static != y_static)
        return x_static ? -1 : 1;
    return x_static ? str_cmp(x->instance_id, y->instance_id) : str_cmp(x->id, y->id);
}

/* How far the partitions of a topic are given out. */
struct range {
    int32_t subscribers, quota, extra, next;
};

static void assign_ranges(const struct assignor_topic *topics, int32_t topic_count,
                          struct assignor_member *const *members, int32_t member_count)
{
    struct range *ranges = xcalloc((size_t)topic_count + 1, sizeof *ranges);

    for (int32_t m = 0; m < member_count; m++) {
        for (int32_t i = 0; i < members[m]->topic_count; i++)
            ranges[members[m]->topics[i]].subscribers++;
    }
    for (int32_t t = 0; t < topic_count; t++) {
        if (ranges[t].subscribers == 0)
            continue;
        ranges[t].quota = topics[t].partition_count / ranges[t].subscribers;
        ranges[t].extra = topics[t].partition_count % ranges[t].subscribers;
    }
    for (int32_t m = 0; m < member_count; m++) {
        for (int32_t i = 0; i < members[m]->topic_count; i++) {
            struct range *r = &ranges[members[m]->topics[i]];
            int32_t count = r->quota + (r->extra > 0 ? 1 : 0);

            r->extra -= r->extra > 0 ? 1 : 0;
            for (; count > 0; count--)
                partition_set_add(
                    &members[m]->target,
                    &(struct topic_partition){topics[members[m]->topics[i]].id, r->next++});
        }
    }
    free(ranges);
}

/* ---- uniform ---- */

/* One partition while it is given out. */
struct piece {
    int32_t topic, partition;
    int32_t owner; /* -1: nobody yet */
};

struct uniform {
    const struct assignor_topic *topics;
    int32_t topic_count;
    struct assignor_member *const *members;
    int32_t member_count;
    struct piece *pieces; /* topic by topic */
    int32_t piece_count;
    int32_t *first;       /* of a topic, in `pieces` */
    int32_t *load;        /* of a member */
    int32_t *subscribers; /* of all topics, one after the other; of topic t from starts[t] on */
    int32_t *starts;
};

static int by_id(const void *a, const void *b)
{
    return uuid_cmp(&((const struct assignor_topic *)a)->id,
                    &((const struct assignor_topic *)b)->id);
}

static void list_subscribers(struct uniform *u)
{
    int32_t total = 0, *filled = xcalloc((size_t)u->topic_count + 1, sizeof *filled);

    for (int32_t m = 0; m < u->member_count; m++) {
        for (int32_t i = 0; i < u->members[m]->topic_count; i++, total++)
            u->starts[u->members[m]->topics[i] + 1]++;
    }
    for (int32_t t = 0; t < u->topic_count; t++)
        u->starts[t + 1] += u->starts[t];
    u->subscribers = xcalloc((size_t)total + 1, sizeof *u->subscribers);
    for (int32_t m = 0; m < u->member_count; m++) {
        for (int32_t i = 0; i < u->members[m]->topic_count; i++) {
            int32_t t = u->members[m]->topics[i];

            u->subscribers[u->starts[t] + filled[t]++] = m;
        }
    }
    free(filled);
}

static void list_pieces(struct uniform *u)
{
    int32_t count = 0;

    for (int32_t t = 0; t < u->topic_count; t++)
        count += u->starts[t + 1] > u->starts[t] ? u->topics[t].partition_count : 0;
    u->pieces = xcalloc((size_t)count + 1, sizeof *u->pieces);
    for (int32_t t = 0; t < u->topic_count; t++) {
        u->first[t] = u->piece_count;
        for (int32_t p = 0; u->starts[t + 1] > u->starts[t] && p < u->topics[t].partition_count;
             p++)
            u->pieces[u->piece_count++] = (struct piece){t, p, -1};
    }
}

static bool reads(const struct assignor_member *m, int32_t topic)
{
    int32_t low = 0, high = m->topic_count;

    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (m->topics[middle] == topic)
            return true;
        if (m->topics[middle] < topic)
            low = middle + 1;
        else
            high = middle;
    }
    return false;
}

static bool all_read_the_same(const struct uniform *u)
{
    const struct assignor_member *first = u->members[0];

    for (int32_t m = 1; m < u->member_count; m++) {
        if (u->members[m]->topic_count != first->topic_count ||
            memcmp(u->members[m]->topics, first->topics,
                   (size_t)first->topic_count * sizeof *first->topics) != 0)
            return false;
    }
    return true;
}

/* What a member had, and may have still, it keeps for now; where all read the same, no more than
 * its share: so nothing moves but what somebody has too much of. */
static void keep(struct uniform *u)
{
    bool shared = u->member_count > 0 && all_read_the_same(u);
    int32_t share = shared ? u->piece_count / u->member_count : INT32_MAX;
    int32_t larger_shares = shared ? u->piece_count % u->member_count : 0;

    for (int32_t m = 0; m < u->member_count; m++) {
        const struct partition_set *before = u->members[m]->before;

        for (int32_t i = 0; before != NULL && i < before->n; i++) {
            struct assignor_topic key = {.id = before->v[i].topic};
            const struct assignor_topic *t =
                bsearch(&key, u->topics, (size_t)u->topic_count, sizeof *u->topics, by_id);
            int32_t topic = t != NULL ? (int32_t)(t - u->topics) : -1;
            struct piece *p;

            if (t == NULL || before->v[i].partition >= t->partition_count ||
                !reads(u->members[m], topic))
                continue;
            p = &u->pieces[u->first[topic] + before->v[i].partition];
            if (p->owner >= 0 || u->load[m] > share || (u->load[m] == share && larger_shares == 0))
                continue;
            larger_shares -= u->load[m] == share ? 1 : 0;
            p->owner = m;
            u->load[m]++;
        }
    }
}

/* How far the search for the least loaded subscriber of a topic has come. No subscriber has less
 * than `load`, and those before `at` have more. That stays true while partitions go to the member
 * that was found, so the next search goes on from there. */
struct search {
    int32_t topic; /* -1: none yet */
    int32_t at, load;
};

/* The first of the topic's subscribers with the fewest partitions. */
static int32_t least_loaded(const struct uniform *u, int32_t topic, struct search *s)
{
    int32_t end = u->starts[topic + 1];

    while (s->topic == topic && s->at < end) {
        if (u->load[u->subscribers[s->at]] == s->load)
            return u->subscribers[s->at];
        s->at++;
    }
    *s = (struct search){topic, u->starts[topic], INT32_MAX};
    for (int32_t i = u->starts[topic]; i < end; i++) {
        if (u->load[u->subscribers[i]] < s->load)
            *s = (struct search){topic, i, u->load[u->subscribers[i]]};
    }
    return u->subscribers[s->at];
}

static void give(struct uniform *u, struct piece *p, int32_t member)
{
    if (p->owner >= 0)
        u->load[p->owner]--;
    p->owner = member;
    u->load[member]++;
}

/* Partitions go from who has two more than somebody else who could read them, until nobody has;
 * each step makes the loads more equal, so it ends. */
static void balance(struct uniform *u)
{
    for (bool moved = true; moved;) {
        struct search search = {.topic = -1};
        int32_t lowest = u->load[0];

        moved = false;
        for (int32_t m = 1; m < u->member_count; m++)
            lowest = MIN(lowest, u->load[m]);
        for (int32_t i = 0; i < u->piece_count; i++) {
            struct piece *p = &u->pieces[i];
            int32_t to;

            if (u->load[p->owner] - lowest < 2)
                continue;
            to = least_loaded(u, p->topic, &search);
            if (u->load[p->owner] - u->load[to] < 2)
                continue;
            give(u, p, to);
            moved = true;
        }
    }
}

static void assign_uniform(const struct assignor_topic *topics, int32_t topic_count,
                           struct assignor_member *const *members, int32_t member_count)
{
    struct uniform u = {
        .topics = topics,
        .topic_count = topic_count,
        .members = members,
        .member_count = member_count,
        .first = xcalloc((size_t)topic_count + 1, sizeof *u.first),
        .load = xcalloc((size_t)member_count + 1, sizeof *u.load),
        .starts = xcalloc((size_t)topic_count + 2, sizeof *u.starts),
    };
    struct search search = {.topic = -1};

    list_subscribers(&u);
    list_pieces(&u);
    keep(&u);
    for (int32_t i = 0; i < u.piece_count; i++) {
        if (u.pieces[i].owner < 0)
            give(&u, &u.pieces[i], least_loaded(&u, u.pieces[i].topic, &search));
    }
    balance(&u);
    for (int32_t i = 0; i < u.piece_count; i++)
        partition_set_add(
            &members[u.pieces[i].owner]->target,
            &(struct topic_partition){topics[u.pieces[i].topic].id, u.pieces[i].partition});
    free(u.first);
    free(u.load);
    free(u.starts);
    free(u.subscribers);
    free(u.pieces);
}

void assignor_assign(enum assignor a, const struct assignor_topic *topics, int32_t topic_count,
                     struct assignor_member *members, int32_t member_count)
{
    struct assignor_member **sorted = xcalloc((size_t)member_count + 1, sizeof *sorted);

    for (int32_t m = 0; m < member_count; m++)
        sorted[m] = &members[m];
    if (member_count > 0)
        qsort(sorted, (size_t)member_count, sizeof *sorted, by_name);
    if (a == ASSIGNOR_RANGE)
        assign_ranges(topics, topic_count, sorted, member_count);
    else
        assign_uniform(topics, topic_count, sorted, member_count);
    for (int32_t m = 0; m < member_count; m++)
        partition_set_end(&members[m].target);
    free(sorted);
}
