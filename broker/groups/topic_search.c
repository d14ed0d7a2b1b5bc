#include "broker/groups/topic_search.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "broker/security/authorizer.h"

struct topic_searcher {
    struct worker *worker;
    struct list searches; /* the first one runs */
    /* What was found last; the search that runs uses it alone. */
    struct topic_pattern last;
    char *last_text;
};

static void forget_last(struct topic_searcher *r)
{
    topic_pattern_clear(&r->last);
    free(r->last_text);
    r->last_text = NULL;
}

static void keep_last(struct topic_searcher *r, const struct topic_pattern *p)
{
    char *at;

    forget_last(r);
    at = r->last_text = xmalloc((size_t)p->text.len + 1);
    r->last.text = str_put(&at, p->text);
    topic_pattern_copy(&r->last, p);
}

static void match(struct topic_search *s)
{
    struct topic_searcher *r = s->searcher;

    if (r->last_text != NULL && str_eq(r->last.text, s->pattern.text) &&
        r->last.topics_index == image_topics_index(s->image)) {
        topic_pattern_copy(&s->pattern, &r->last);
        s->err = ERR_NONE;
        return;
    }
    s->err = topic_pattern_look(&s->pattern, s->image, r->worker->node->env, &s->why);
    if (s->err == ERR_NONE)
        keep_last(r, &s->pattern);
}

static bool may_describe(void *ctx, struct str topic)
{
    const struct topic_search *s = ctx;

    return (authorizer_operations(s->searcher->worker->options.authorizer, image_acls(s->image),
                                  s->viewer, ACL_TOPIC, topic) &
            ACL_BIT(ACL_DESCRIBE)) != 0;
}

static void on_pool(struct job *j)
{
    struct topic_search *s = CONTAINER_OF(j, struct topic_search, job);

    match(s);
    if (s->err == ERR_NONE && s->searcher->worker->options.authorizer != NULL)
        topic_pattern_filter(&s->pattern, may_describe, s);
}

static void on_found(struct job *j);

static void run_next(struct topic_searcher *r)
{
    struct topic_search *s;

    if (list_empty(&r->searches))
        return;
    s = list_entry(list_first(&r->searches), struct topic_search, node);
    s->image = image_ref(worker_image(r->worker));
    s->job = (struct job){.work = on_pool, .report_to = r->worker->loop, .done = on_found};
    env_pool_submit(r->worker->node->env, JOB_REQUEST, &s->job);
}

static void on_found(struct job *j)
{
    struct topic_search *s = CONTAINER_OF(j, struct topic_search, job);
    struct topic_searcher *r = s->searcher;

    list_remove(&s->node);
    image_unref(s->image);
    run_next(r);
    s->done(s);
}

void topic_search_start(struct topic_searcher *r, struct topic_search *s)
{
    bool is_first = list_empty(&r->searches);

    s->searcher = r;
    list_push_back(&r->searches, &s->node);
    if (is_first)
        run_next(r);
}

struct topic_searcher *topic_searcher_new(struct worker *w)
{
    struct topic_searcher *r = xcalloc(1, sizeof *r);

    r->worker = w;
    list_init(&r->searches);
    return r;
}

void topic_searcher_free(struct topic_searcher *r)
{
    if (r != NULL)
        forget_last(r);
    free(r);
}

bool topic_searcher_is_idle(const struct topic_searcher *r)
{
    return list_empty(&r->searches);
}
