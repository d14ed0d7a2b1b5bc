#include "broker/handlers/share/share_offsets.h"

#include "broker/context/node_context.h"
#include "broker/handlers/groups/group.h"
#include "broker/network/authorize.h"
#include "broker/network/worker.h"
#include "raft-meta/fsm/feature_levels.h"

struct catching_up {
    struct barrier_wait barrier;
    struct request *request;
    void (*next)(struct request *r, enum err e);
};

int32_t share_offsets_timeout_ms(const struct request *r)
{
    return (int32_t)config_number(r->home->config, request_image(r), "offsets.commit.timeout.ms");
}

static void on_barrier(struct barrier_wait *w)
{
    struct catching_up *c = CONTAINER_OF(w, struct catching_up, barrier);

    c->next(c->request, w->err == ERR_NONE ? ERR_NONE : ERR_COORDINATOR_NOT_AVAILABLE);
}

void share_offsets_catch_up(struct request *r, void (*next)(struct request *r, enum err e))
{
    struct catching_up *c = arena_alloc(&r->arena, sizeof *c);

    if (c == NULL) {
        request_overflow(r);
        return;
    }
    *c = (struct catching_up){
        .barrier = {.loop = r->worker->loop,
                    .done = on_barrier,
                    .deadline_ns = request_now_ns(r) + ns_of_ms(share_offsets_timeout_ms(r))},
        .request = r,
        .next = next,
    };
    raft_node_barrier(r->home->raft, &c->barrier);
}

enum err share_offsets_check_group(const struct request *r, const struct image *i, struct str group)
{
    if (image_feature(i, "fluxmq.version") < SHARE_GROUPS_LEVEL)
        return ERR_UNSUPPORTED_VERSION;
    if (!group_id_is_valid(group))
        return ERR_INVALID_GROUP_ID;
    return group_check_coordinator(r, i, group);
}

struct str share_offsets_message(enum err e)
{
    switch (e) {
    case ERR_UNSUPPORTED_VERSION:
        return STR_LIT("Share groups need fluxmq.version 17. Run `fluxmq feature upgrade`.");
    case ERR_GROUP_AUTHORIZATION_FAILED:
    case ERR_TOPIC_AUTHORIZATION_FAILED:
        return authorize_message(e);
    case ERR_UNKNOWN_TOPIC_OR_PARTITION:
        return STR_LIT("The topic or the partition does not exist.");
    case ERR_LEADER_NOT_AVAILABLE:
        return STR_LIT("The partition has no leader, or its leader has not responded.");
    case ERR_FENCED_STATE_EPOCH:
        return STR_LIT("The offset was reset or deleted during this request. Try again.");
    default:
        return STR_NULL;
    }
}
