/* tests/support/c/route_fixture.h -- the routes of the schema registry on a state machine of their
 * own, without a node. */
#ifndef FLUXMQ_TESTS_ROUTE_FIXTURE_H
#define FLUXMQ_TESTS_ROUTE_FIXTURE_H

#include <stdlib.h>

#include "broker/registry/route.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/image_edit.h"

struct routes {
    struct image *image;
    struct schema_cache *cache;
    const struct authorizer *authorizer;
    struct principal *principal;
    struct registry_call call; /* the last one */
    struct route route;
};

UNUSED static void routes_init(struct routes *f, struct env *env)
{
    *f = (struct routes){.image = image_new(),
                         .cache = schema_cache_new(env, SCHEMA_CACHE_BYTES),
                         .principal = principal_new(STR_LIT("alice"), "127.0.0.1")};
    image_set_cluster_id(f->image, STR_LIT("cluster"));
    image_put_feature(f->image, STR_LIT("fluxmq.version"), SCHEMAS_LEVEL);
    buffer_init(&f->call.response, REGISTRY_RESPONSE_BYTES_MAX);
}

UNUSED static void routes_deinit(struct routes *f)
{
    route_release(&f->route);
    buffer_deinit(&f->call.response);
    principal_unref(f->principal);
    schema_cache_free(f->cache);
    image_unref(f->image);
}

/* Runs the call once. A change is left in `f->route`. */
UNUSED static enum route_result routes_run(struct routes *f, enum route_effort effort,
                                           enum registry_method method, struct str target,
                                           struct str body)
{
    route_release(&f->route);
    f->call.method = method;
    f->call.target = target;
    f->call.body = body;
    f->call.principal = f->principal;
    f->route = (struct route){.call = &f->call,
                              .image = f->image,
                              .cache = f->cache,
                              .authorizer = f->authorizer,
                              .effort = effort};
    route_run(&f->route);
    return f->route.result;
}

/* The caller frees the outcome. */
UNUSED static MetaOutcome *routes_apply(struct routes *f, MetaChangeSubject *change)
{
    struct fsm_step *s = fsm_begin(f->image, image_index(f->image) + 1);
    MetaCommand command = META_COMMAND__INIT;

    command.body_case = META_COMMAND__BODY_CHANGE_SUBJECT;
    command.change_subject = change;

    MetaOutcome *outcome = fsm_apply(s, &command);

    (void)fsm_finish(s);
    image_unref(f->image);
    f->image = image_ref(fsm_step_image(s));
    fsm_step_free(s);
    return outcome;
}

/* Runs the call to its end, and returns the response. */
UNUSED static const char *routes_call(struct routes *f, enum registry_method method,
                                      struct str target, struct str body)
{
    if (routes_run(f, ROUTE_LIGHT, method, target, body) == ROUTE_TOO_HEAVY)
        CHECK(routes_run(f, ROUTE_HEAVY, method, target, body) != ROUTE_TOO_HEAVY);
    if (f->route.result == ROUTE_CHANGE) {
        MetaOutcome *outcome = routes_apply(f, f->route.change);

        CHECK(route_finish(&f->route, outcome)); /* nothing else has changed the image */
        meta_outcome__free_unpacked(outcome, NULL);
    }
    return buffer_str(&f->call.response).ptr;
}

#endif
