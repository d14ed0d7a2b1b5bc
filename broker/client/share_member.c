#include "broker/client/share_member.h"

#include <openssl/rand.h>

#include "broker/os/clock.h"
#include "protocol/base/check.h"

/* Only a heartbeat brings a new assignment, so they are more frequent than the group demands. */
#define HEARTBEAT_MS_MAX 1000
#define UNASSIGNED_MS    100
#define EPOCH_LEAVE      (-1)

void share_member_init(struct share_member *m, struct str group)
{
    struct uuid id;

    *m = (struct share_member){.group = group};
    CHECK(RAND_bytes(id.b, sizeof id.b) == 1);
    uuid_format(&id, m->id);
    for (size_t i = 0; i < ARRAY_COUNT(m->responses); i++)
        arena_init(&m->responses[i], ADMIN_ARENA_BYTES_MAX);
}

void share_member_deinit(struct share_member *m)
{
    for (size_t i = 0; i < ARRAY_COUNT(m->responses); i++)
        arena_deinit(&m->responses[i]);
}

static const struct share_group_heartbeat_response *heartbeat(struct admin *a,
                                                              struct share_member *m)
{
    const struct share_group_heartbeat_request q = {.group_id = m->group,
                                                    .member_id = str_from(m->id),
                                                    .member_epoch = m->epoch,
                                                    .rack_id = STR_NULL,
                                                    .subscribed_topic_names = m->topics};
    struct arena *outer = a->arena;

    a->arena = &m->responses[m->reused];
    arena_reset(a->arena);

    const struct share_group_heartbeat_response *r =
        admin_ask(a, TO_GROUP(m->group), API_SHARE_GROUP_HEARTBEAT, &q);

    a->arena = outer;
    return r;
}

static bool was_removed(int16_t error_code)
{
    return error_code == ERR_UNKNOWN_MEMBER_ID || error_code == ERR_FENCED_MEMBER_EPOCH ||
           error_code == ERR_GROUP_ID_NOT_FOUND;
}

bool share_member_keep(struct admin *a, struct share_member *m)
{
    if (clock_now_ms() < m->due_ms || (m->epoch == 0 && m->topics.n == 0))
        return true;

    const struct share_group_heartbeat_response *r = heartbeat(a, m);

    if (r == NULL)
        return false;
    if (m->epoch > 0 && was_removed(r->error_code)) {
        m->epoch = 0;
        m->assignment = NULL;
        m->has_new_assignment = true;
        return true;
    }
    if (r->error_code != 0) {
        admin_refused(a, r->error_code, r->error_message, "join share group %.*s",
                      STR_ARG(m->group));
        return false;
    }
    if (r->assignment != NULL) {
        /* A heartbeat that names its topics may get the same assignment again. */
        m->has_new_assignment |= m->epoch != r->member_epoch || m->assignment == NULL;
        m->assignment = r->assignment;
        m->reused = 1 - m->reused;
    }
    m->epoch = r->member_epoch;
    m->due_ms = clock_now_ms() + (m->assignment != NULL && m->assignment->topic_partitions.n > 0
                                      ? MIN(r->heartbeat_interval_ms, HEARTBEAT_MS_MAX)
                                      : UNASSIGNED_MS);
    return true;
}

bool share_member_has(const struct share_member *m, const struct listed_partition *p)
{
    for (int32_t i = 0; m->assignment != NULL && i < m->assignment->topic_partitions.n; i++) {
        const struct share_group_heartbeat_response_topic_partitions *t =
            &m->assignment->topic_partitions.v[i];

        if (!uuid_eq(&t->topic_id, &p->topic_id))
            continue;
        for (int32_t k = 0; k < t->partitions.n; k++)
            if (t->partitions.v[k] == p->index)
                return true;
    }
    return false;
}

void share_member_leave(struct admin *a, struct share_member *m)
{
    if (m->epoch <= 0)
        return;
    m->epoch = EPOCH_LEAVE;
    m->topics = (struct str_array){NULL, -1};
    (void)heartbeat(a, m);
}
