#include "broker/handlers/cluster/catch_up.h"

#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/network/worker.h"
#include "protocol/base/elapsed.h"
#include "protocol/wire/own_tags.h"

#define QUORUM_MS 4000

struct catch_up {
    struct barrier_wait barrier;
    struct request *request;
    uint8_t has_caught_up;
};

static void on_barrier(struct barrier_wait *w)
{
    struct catch_up *c = CONTAINER_OF(w, struct catch_up, barrier);
    struct request *r = c->request;
    struct describe_cluster_response *out = r->response;

    c->has_caught_up = w->err == ERR_NONE;
    if (!own_tag_add(&r->arena, &out->unknown_tags, OWN_TAG_CATCH_UP, &c->has_caught_up, 1))
        request_overflow(r);
    else if (c->has_caught_up)
        admin_send_when_followed(r);
    else
        request_send(r);
}

void catch_up_and_send(struct request *r)
{
    struct catch_up *c = arena_alloc(&r->arena, sizeof *c);

    if (c == NULL) {
        request_overflow(r);
        return;
    }
    c->request = r;
    c->barrier = (struct barrier_wait){.deadline_ns = after_ms(request_now_ns(r), QUORUM_MS),
                                       .loop = r->worker->loop,
                                       .done = on_barrier};
    raft_node_barrier(r->home->raft, &c->barrier);
}
