#include "broker/handlers/cluster/metadata_hold.h"

#include "broker/context/node_context.h"
#include "broker/network/worker.h"

#define LOOK_NS 10000000u

struct hold {
    int32_t leader;
    uint64_t deadline_ns;
    void (*send)(struct request *r);
};

/* The connection is lost, and the image does not show yet that the node is gone. */
static bool is_suspect(const struct request *r, const struct image *i, int32_t node_id,
                       uint64_t now_ns)
{
    const struct broker_image *b;

    if (!lost_links_has(&r->home->lost_links, node_id, now_ns))
        return false;
    b = image_broker(i, node_id);
    return b != NULL && !b->fenced && !b->in_controlled_shutdown && !b->controller_only;
}

static int32_t any_suspect(const struct request *r, const struct image *i, uint64_t now_ns)
{
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        if (is_suspect(r, i, b->id, now_ns))
            return b->id;
    }
    return -1;
}

struct search {
    uint64_t now_ns;
    int32_t any;    /* some suspect broker */
    int64_t budget; /* partitions that may still be looked at in this turn of the worker */
};

/* A response that is too large to search is assumed to name a suspect leader. */
static int32_t suspect_of_topic(const struct request *r, const struct image *i,
                                const struct topic_image *t, struct search *s)
{
    s->budget -= t != NULL ? t->partition_count : 1;
    if (s->budget < 0)
        return s->any;
    for (int32_t p = 0; t != NULL && p < t->partition_count; p++) {
        int32_t leader = topic_partition(t, p)->leader;

        if (is_suspect(r, i, leader, s->now_ns))
            return leader;
    }
    return -1;
}

/* A suspect leader that the response would name, or -1. */
static int32_t suspect_leader(const struct request *r, bool all_topics, uint64_t now_ns)
{
    const struct metadata_request *in = r->body;
    const struct metadata_response *out = r->response;
    const struct image *i = request_image(r);
    struct search s = {now_ns, any_suspect(r, i, now_ns), WORKER_TURN_ITEMS};
    int32_t leader = -1;

    if (s.any < 0)
        return -1;
    for (const struct topic_image *t = all_topics ? image_topic_next(i, STR_NULL) : NULL;
         t != NULL && leader < 0; t = image_topic_next(i, t->name))
        leader = suspect_of_topic(r, i, t, &s);
    for (int32_t k = 0; k < in->topics.n && leader < 0; k++) {
        const struct metadata_request_metadata_request_topic *named = &in->topics.v[k];
        const struct topic_image *t = str_is_null(named->name)
                                          ? image_topic_by_id(i, &named->topic_id)
                                          : image_topic(i, named->name);

        /* A delay must not reveal a topic that the client may not describe. */
        leader = suspect_of_topic(r, i, out->topics.v[k].error_code == 0 ? t : NULL, &s);
    }
    return leader;
}

static void look(struct request *r)
{
    const struct hold *h = r->handler_state;
    uint64_t now_ns = request_now_ns(r);

    if (r->conn != NULL && now_ns < h->deadline_ns &&
        is_suspect(r, request_image(r), h->leader, now_ns))
        request_park(r, MIN(now_ns + LOOK_NS, h->deadline_ns), look);
    else
        h->send(r);
}

void metadata_hold(struct request *r, bool all_topics, void (*send)(struct request *r))
{
    uint64_t now_ns = request_now_ns(r);
    int32_t leader =
        lost_links_any(&r->home->lost_links, now_ns) ? suspect_leader(r, all_topics, now_ns) : -1;
    struct hold *h = leader >= 0 ? arena_alloc(&r->arena, sizeof *h) : NULL;

    if (h == NULL) {
        send(r);
        return;
    }
    *h = (struct hold){.leader = leader, .deadline_ns = now_ns + LOST_LINK_NS, .send = send};
    r->handler_state = h;
    look(r);
}
