#include "raft-meta/groups/share_assignor.h"

#include <stdlib.h>

/* A member's progress. The pools come in the order of their topic ids. */
struct reader {
    struct assignor_member *member;
    int32_t topic_at;  /* the next entry of member->topics */
    int32_t before_at; /* the next entry of member->before */
    int32_t load;      /* how many partitions it has from this pool */
    int32_t last;      /* the index of the partition that it got last */
};

struct pool {
    struct partition_set partitions;
    int32_t *vacancies; /* for each partition, how many more members it needs */
    struct reader **readers;
    int32_t reader_count;
    int32_t quota;  /* every reader gets this many partitions */
    int32_t extras; /* this many readers have yet to get one more */
};

static int by_partition(const void *a, const void *b)
{
    return topic_partition_cmp(a, b);
}

static void give(struct pool *p, struct reader *r, int32_t index)
{
    partition_set_add(&r->member->target, &p->partitions.v[index]);
    p->vacancies[index]--;
    r->last = index;
    if (++r->load > p->quota)
        p->extras--;
}

static void keep_previous(struct pool *p, struct reader *r, int32_t load_max)
{
    const struct partition_set *before = r->member->before;
    const struct partition_set *all = &p->partitions;

    while (r->load < load_max && r->before_at < before->n &&
           topic_partition_cmp(&before->v[r->before_at], &all->v[all->n - 1]) <= 0) {
        const struct topic_partition *found = bsearch(&before->v[r->before_at++], all->v,
                                                      (size_t)all->n, sizeof *all->v, by_partition);

        if (found != NULL && p->vacancies[found - all->v] > 0)
            give(p, r, (int32_t)(found - all->v));
    }
}

/* No reader gets a partition twice: if partitions have several members, the quota is 1. The readers
 * take turns, so that the partitions of each topic are spread over them. */
static void fill_quotas(struct pool *p)
{
    int32_t index = 0;

    for (int32_t load = 0; load < p->quota; load++) {
        for (int32_t k = 0; k < p->reader_count; k++) {
            if (p->readers[k]->load > load)
                continue;
            while (p->vacancies[index] == 0)
                index++;
            give(p, p->readers[k], index);
        }
    }
}

/* The search ends, because more readers are at the quota than the partition has members. `turn`
 * goes on from pool to pool, so that the extra partitions do not all go to the same members. */
static void fill_extras(struct pool *p, int32_t *turn)
{
    for (int32_t index = 0; index < p->partitions.n; index++) {
        while (p->vacancies[index] > 0) {
            *turn = (*turn + 1) % p->reader_count;

            struct reader *r = p->readers[*turn];

            if (r->load == p->quota && r->last != index)
                give(p, r, index);
        }
    }
    CHECK(p->extras == 0);
}

static void assign_pool(const struct assignor_topic *topics, int32_t topic_count,
                        struct reader **readers, int32_t reader_count, int32_t *turn)
{
    struct pool p = {.readers = readers, .reader_count = reader_count};

    for (int32_t t = 0; t < topic_count; t++) {
        for (int32_t k = 0; k < topics[t].partition_count; k++)
            partition_set_add(&p.partitions, &(struct topic_partition){topics[t].id, k});
    }
    CHECK(p.partitions.n > 0 && reader_count > 0);

    int32_t sharing = (reader_count + p.partitions.n - 1) / p.partitions.n;

    p.quota = sharing * p.partitions.n / reader_count;
    p.extras = sharing * p.partitions.n % reader_count;
    p.vacancies = xcalloc((size_t)p.partitions.n, sizeof *p.vacancies);
    for (int32_t k = 0; k < p.partitions.n; k++)
        p.vacancies[k] = sharing;
    for (int32_t k = 0; k < reader_count; k++) {
        readers[k]->load = 0;
        keep_previous(&p, readers[k], p.quota);
    }
    for (int32_t k = 0; k < reader_count && p.extras > 0; k++)
        keep_previous(&p, readers[k], p.quota + 1);
    fill_quotas(&p);
    fill_extras(&p, turn);
    free(p.vacancies);
    partition_set_clear(&p.partitions);
}

/* Call it for one topic after the other. It returns the number of subscribers. */
static int32_t find_subscribers(struct reader *all, int32_t count, int32_t topic,
                                struct reader **out)
{
    int32_t found = 0;

    for (struct reader *r = all; r < all + count; r++) {
        if (r->topic_at < r->member->topic_count && r->member->topics[r->topic_at] == topic) {
            r->topic_at++;
            out[found++] = r;
        }
    }
    return found;
}

void share_assignor_assign(const struct assignor_topic *topics, int32_t topic_count,
                           struct assignor_member *members, int32_t member_count)
{
    struct reader *all = xcalloc((size_t)member_count + 1, sizeof *all);
    struct reader **readers = xcalloc((size_t)member_count + 1, sizeof(void *));
    int32_t pool_topics = topic_count;
    int32_t turn = 0;

    for (int32_t m = 0; m < member_count; m++) {
        all[m].member = &members[m];
        if (members[m].topic_count > 0 && members[m].topic_count < topic_count)
            pool_topics = 1;
    }
    for (int32_t t = 0; t < topic_count; t += pool_topics)
        assign_pool(&topics[t], pool_topics, readers,
                    find_subscribers(all, member_count, t, readers), &turn);
    for (int32_t m = 0; m < member_count; m++)
        partition_set_end(&members[m].target);
    free(readers);
    free(all);
}
