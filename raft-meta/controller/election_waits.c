#include "raft-meta/controller/election_waits.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/fsm_internal.h"

struct election_wait {
    struct uuid topic;
    int32_t partition;
    int32_t leader_epoch; /* if it has changed, the partition may have had a leader meanwhile */
    uint64_t since_ns;
};

static int by_partition(const void *x, const void *y)
{
    const struct election_wait *a = x, *b = y;
    int order = memcmp(a->topic.b, b->topic.b, sizeof a->topic.b);

    return order != 0 ? order : (a->partition > b->partition) - (a->partition < b->partition);
}

static const struct election_wait *find(const struct election_waits *w, const struct topic_image *t,
                                        int32_t partition)
{
    const struct election_wait key = {.topic = t->id, .partition = partition};
    const struct election_wait *found =
        w->count > 0 ? bsearch(&key, w->v, w->count, sizeof key, by_partition) : NULL;

    if (found == NULL || found->leader_epoch != topic_partition(t, partition)->leader_epoch)
        return NULL;
    return found;
}

void election_waits_update(struct election_waits *w, const struct image *i, uint64_t now_ns)
{
    size_t most = (size_t)image_lost_partition_count(i), count = 0;

    w->now_ns = now_ns;
    if (most == 0) {
        election_waits_clear(w);
        return;
    }

    struct election_wait *v = xcalloc(most, sizeof *v);

    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        for (int32_t k = 0; k < t->partition_count && count < most; k++) {
            const struct partition_image *p = topic_partition(t, k);

            if (!partition_is_lost(p) || !partition_has_live_replica(i, p))
                continue;

            const struct election_wait *old = find(w, t, k);

            v[count++] =
                old != NULL ? *old : (struct election_wait){t->id, k, p->leader_epoch, now_ns};
        }
    }
    qsort(v, count, sizeof *v, by_partition);
    free(w->v);
    w->v = v;
    w->count = count;
}

bool election_wait_is_over(const struct election_waits *w, const struct topic_image *t,
                           int32_t partition)
{
    const struct election_wait *found = find(w, t, partition);

    return (found != NULL ? elapsed_ns(w->now_ns, found->since_ns) : 0) >= w->wait_ns;
}

void election_waits_clear(struct election_waits *w)
{
    free(w->v);
    w->v = NULL;
    w->count = 0;
}
