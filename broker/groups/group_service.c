#include "broker/groups/group_service.h"

#include "broker/groups/coordinator.h"
#include "broker/groups/topic_search.h"

static void on_create(struct worker *w)
{
    w->coordinator = coordinator_new(w);
    w->searcher = topic_searcher_new(w);
}

static void on_start(struct worker *w)
{
    coordinator_start(w->coordinator);
}

static void on_close(struct worker *w)
{
    coordinator_close(w->coordinator);
}

static bool is_quiet(const struct worker *w)
{
    return topic_searcher_is_idle(w->searcher) && coordinator_is_quiet(w->coordinator);
}

static void on_destroy(struct worker *w)
{
    coordinator_free(w->coordinator);
    topic_searcher_free(w->searcher);
}

const struct worker_service group_service = {
    .create = on_create,
    .start = on_start,
    .close = on_close,
    .is_quiet = is_quiet,
    .destroy = on_destroy,
};
