#include "broker/client/spread.h"

#include "broker/client/router.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "protocol/wire/own_tags.h"

#define REQUEST_MS 5000
#define TOTAL_MS   10000 /* no further broker is asked after this time */

enum confirmation { CONFIRMED, UNCONFIRMED, UNSUPPORTED };

static enum confirmation ask(struct admin *a, struct admin_route to)
{
    struct describe_cluster_request q;

    codec_init(&describe_cluster_request_desc, &q);
    admin_need_memory(own_tag_add(a->arena, &q.unknown_tags, OWN_TAG_CATCH_UP, "", 0));

    struct admin_retry retry = admin_retry_begin(a);
    const struct describe_cluster_response *r;

    while ((r = admin_ask(a, to, API_DESCRIBE_CLUSTER, &q)) == NULL) {
        if (to.kind != ROUTE_NODE || !admin_is_refused_by(a, to.number))
            return UNCONFIRMED;
        if (a->has_changed_own_login) /* then the refusal shows the change */
            return CONFIRMED;
        if (!admin_retry(&retry)) /* the broker may not know a new user yet */
            return UNCONFIRMED;
    }

    const struct bytes *tag = own_tag_find(r->unknown_tags, OWN_TAG_CATCH_UP);

    if (tag == NULL)
        return UNSUPPORTED;
    return tag->len == 1 && tag->ptr[0] == 1 ? CONFIRMED : UNCONFIRMED;
}

static bool is_listed(const struct metadata_response *m, int32_t node)
{
    for (int32_t k = 0; k < m->brokers.n; k++)
        if (m->brokers.v[k].node_id == node)
            return true;
    return false;
}

/* A broker that has been fenced meanwhile serves no partition until it has caught up. */
static void warn_of_live(struct admin *a, struct int32_array nodes)
{
    const struct metadata_response *m = admin_metadata(a, NULL, 0);
    struct str list = STR_EMPTY;

    for (int32_t k = 0; k < nodes.n; k++) {
        if (m == NULL || is_listed(m, nodes.v[k]))
            list = admin_printf(a, "%.*s%s%d", STR_ARG(list), list.len > 0 ? ", " : "", nodes.v[k]);
    }
    if (list.len > 0)
        admin_warn(a, "warning: the change is stored, but these brokers may not act on it yet: %s",
                   list.ptr);
}

static void await_brokers(struct admin *a, bool warns)
{
    const int64_t deadline_ms = clock_now_ms() + TOTAL_MS;

    a->timeout_ms = a->response_ms = MIN(a->timeout_ms, (int64_t)REQUEST_MS);
    a->checks_view = false;
    if (!admin_supports(a, API_DESCRIBE_CLUSTER))
        return;

    const struct metadata_response *m = admin_metadata(a, NULL, 0);

    if (m == NULL || m->brokers.n == 0 || ask(a, TO_ANY_NODE) == UNSUPPORTED)
        return;

    struct int32_array late = {admin_alloc(a, (size_t)m->brokers.n, sizeof *late.v), 0};

    for (int32_t k = 0; k < m->brokers.n; k++) {
        if (clock_now_ms() >= deadline_ms || interrupt_is_pending() ||
            ask(a, TO_NODE(m->brokers.v[k].node_id)) == UNCONFIRMED)
            late.v[late.n++] = m->brokers.v[k].node_id;
    }
    if (late.n > 0 && warns)
        warn_of_live(a, late);
}

void spread_await(struct admin *a, int exit_code)
{
    const struct errmsg why = a->why;
    const int16_t error_code = a->error_code;
    const int failure = a->failure;
    /* A refused command may have changed some of the things that it names. */
    bool may_be_partial = exit_code == EXIT_FINDING && !a->is_stale &&
                          error_code != ERR_REQUEST_TIMED_OUT && error_code != ERR_NOT_CONTROLLER;

    if (!a->has_sent_change || a->only_reads || (exit_code != EXIT_OK && !may_be_partial))
        return;
    await_brokers(a, exit_code == EXIT_OK);
    a->why = why;
    a->error_code = error_code;
    a->failure = failure;
}
