#include "broker/client/timeline_reader.h"

#include <stdlib.h>

#include "broker/client/endpoint.h"
#include "broker/os/clock.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/wire/own_tags.h"

#define RESPONSE_BYTES_MAX ((size_t)16 << 20)
#define PAGES_MAX          1024 /* of one node in one round; a full journal has about 30 */
#define RETRY_MS           1000
/* An attempt on a silent node delays all others, and a refused login goes into the node's log. */
#define SLOW_RETRY_MS 10000

struct endpoint {
    struct node_address address;
    struct connection *connection; /* NULL: not connected */
    int32_t advertiser, responder; /* -1: unknown */
    bool is_bootstrap;
    bool is_listed, was_tried; /* in the current round */
    bool has_read;             /* the responder's cursor comes from this connection */
    int64_t retry_ms, skew_ms, stale_ms;
    struct timeline_error result; /* of the last attempt, which may be TIMELINE_OK */
};

struct timeline_reader {
    struct timeline_query query;
    struct timeline *timeline;
    struct timeline_nodes nodes;
    struct endpoint endpoints[TIMELINE_NODES_MAX];
    int endpoint_count;
    char cluster_id[128]; /* of the first node that responded */
    bool knows_members;   /* a node has responded in the current round */
    bool has_reported;
    int64_t noted_stale_ms;
    struct arena arena; /* of one request and its response */
};

static bool is_cancelled(const struct timeline_reader *r)
{
    return r->query.is_cancelled != NULL && r->query.is_cancelled();
}

/* Returns NULL if there are too many. */
static struct endpoint *get_endpoint(struct timeline_reader *r, struct str host, int port)
{
    struct endpoint wanted = {
        .address.port = port,
        .advertiser = -1,
        .responder = -1,
        .result = {.state = TIMELINE_UNREACHABLE, .why = {"it was not asked"}}};

    (void)snprintf(wanted.address.host, sizeof wanted.address.host, "%.*s", STR_ARG(host));
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        if (e->address.port == port && strcmp(e->address.host, wanted.address.host) == 0)
            return e;
    if (r->endpoint_count == TIMELINE_NODES_MAX) {
        r->nodes.overflowed = true;
        return NULL;
    }
    r->endpoints[r->endpoint_count] = wanted;
    return &r->endpoints[r->endpoint_count++];
}

struct timeline_reader *timeline_reader_new(const struct timeline_query *query)
{
    struct timeline_reader *r = xcalloc(1, sizeof *r);

    r->query = *query;
    r->query.since_ms = timeline_clamp_ms(query->since_ms);
    r->query.topic = query->topic.len > 0 ? query->topic : STR_EMPTY;
    r->timeline = timeline_new(query->limit);
    arena_init(&r->arena, RESPONSE_BYTES_MAX);
    for (int i = 0; i < query->bootstrap->n; i++)
        (void)get_endpoint(r, str_from(query->bootstrap->v[i].host), query->bootstrap->v[i].port);
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        e->is_bootstrap = true;
    return r;
}

void timeline_reader_free(struct timeline_reader *r)
{
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        connection_close(e->connection);
    arena_deinit(&r->arena);
    timeline_free(r->timeline);
    free(r);
}

/* ---- one call ---- */

static void disconnect(struct endpoint *e, enum client_failure failure, const char *why)
{
    bool is_cheap = failure == CLIENT_REFUSED || failure == CLIENT_CLOSED;

    connection_close(e->connection);
    e->connection = NULL;
    e->has_read = false;
    e->retry_ms = clock_now_ms() + (is_cheap ? RETRY_MS : SLOW_RETRY_MS);
    e->result = (struct timeline_error){.state = TIMELINE_UNREACHABLE, .failure = failure};
    errmsg_set(&e->result.why, "cannot %s %.100s:%d: %.370s",
               failure == CLIENT_LOGIN_REFUSED ? "log in at" : "reach", e->address.host,
               e->address.port, why);
}

static bool is_same_cluster(struct timeline_reader *r, struct str id)
{
    char text[sizeof r->cluster_id] = "";

    (void)snprintf(text, sizeof text, "%.*s", STR_ARG(id));
    if (r->cluster_id[0] == '\0')
        memcpy(r->cluster_id, text, sizeof text);
    return strcmp(r->cluster_id, text) == 0;
}

static void take_result(struct endpoint *e, bool has_tag, const struct peer_events_result *page)
{
    struct str why = page->error_message;

    e->responder = has_tag ? page->node_id : -1;
    e->result.failure = CLIENT_FAILED;
    e->result.state = !has_tag                ? TIMELINE_TOO_OLD
                      : page->error_code != 0 ? TIMELINE_REFUSED
                                              : TIMELINE_OK;
    if (why.len > 0 && why.ptr[why.len - 1] == '.')
        why.len--;
    if (!has_tag)
        errmsg_set(&e->result.why, "the node runs an older release of fluxmq or Apache Kafka, "
                                   "which keep no events; read its log");
    else if (page->error_code != 0)
        errmsg_set(&e->result.why, "%.*s (%s)", STR_ARG(why), err_name(page->error_code));
}

/* Sets `e->result`. Returns NULL if no node of the cluster has responded. */
static const struct describe_cluster_response *ask(struct timeline_reader *r, struct endpoint *e,
                                                   const struct peer_events_call *call,
                                                   struct peer_events_result *page)
{
    struct describe_cluster_request q;
    struct errmsg why;

    arena_reset(&r->arena);
    codec_init(&describe_cluster_request_desc, &q);
    q.include_fenced_brokers = true;
    CHECK(own_tag_put(&r->arena, &q.unknown_tags, OWN_TAG_EVENTS, &peer_events_call_desc, call));
    if (call->after_sequence == INT64_MAX)
        CHECK(own_tag_add(&r->arena, &q.unknown_tags, OWN_TAG_VIEW, "", 0));
    connection_set_timeout(e->connection, r->query.answer_ms);

    const struct describe_cluster_response *response =
        endpoint_describe(e->connection, &q, &r->arena, &why);

    if (response == NULL) {
        disconnect(e, connection_failure(e->connection), why.text);
        return NULL;
    }
    if (!is_same_cluster(r, response->cluster_id)) {
        disconnect(e, CLIENT_FAILED, "a node of another cluster responds there");
        return NULL;
    }
    take_result(e,
                own_tag_get(&r->arena, response->unknown_tags, OWN_TAG_EVENTS,
                            &peer_events_result_desc, page),
                page);
    return response;
}

/* ---- finding the nodes ---- */

static void list_node(struct timeline_reader *r, int32_t id)
{
    struct timeline_node *n = timeline_nodes_get(&r->nodes, id);

    if (n != NULL)
        n->is_listed = true;
}

/* A call without events gives the node's id, its clock and the members that it knows. */
static void probe(struct timeline_reader *r, struct endpoint *e)
{
    const struct peer_events_call call = {.after_sequence = INT64_MAX, .topic = r->query.topic};
    struct peer_events_result page;
    struct peer_view view;
    int64_t sent_ms = clock_unix_ms();
    const struct describe_cluster_response *response =
        is_cancelled(r) ? NULL : ask(r, e, &call, &page);

    if (response == NULL)
        return;
    e->skew_ms = timeline_nodes_skew_ms(page.now_ms, sent_ms, clock_unix_ms());
    (void)own_tag_get(&r->arena, response->unknown_tags, OWN_TAG_VIEW, &peer_view_desc, &view);
    e->stale_ms = view.is_stale ? MAX(timeline_clamp_ms(view.age_ms), (int64_t)1) : 0;
    r->knows_members = true;
    list_node(r, e->responder);
    for (int32_t i = 0; i < page.members.n; i++)
        list_node(r, page.members.v[i]);
    for (int32_t i = 0; i < response->brokers.n; i++) {
        const struct describe_cluster_response_describe_cluster_broker *b = &response->brokers.v[i];
        struct endpoint *other = get_endpoint(r, b->host, b->port);

        list_node(r, b->broker_id);
        if (other == NULL)
            continue;
        /* Of two nodes with one address, the one that does not respond there needs the reason. */
        if (!other->is_listed || other->advertiser == other->responder)
            other->advertiser = b->broker_id;
        other->is_listed = true;
    }
}

static struct endpoint *connection_to(struct timeline_reader *r, int32_t node)
{
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        if (e->connection != NULL && e->responder == node && node >= 0)
            return e;
    return NULL;
}

/* They are opened together, so that several silent nodes cost one timeout. Returns their number. */
static int open_due_endpoints(struct timeline_reader *r)
{
    struct connection_opening *v = xcalloc(NODE_ADDRESSES_MAX, sizeof *v);
    struct endpoint *due[NODE_ADDRESSES_MAX];
    int count = 0;

    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++) {
        if (count == NODE_ADDRESSES_MAX || e->connection != NULL || e->was_tried ||
            e->retry_ms > clock_now_ms() ||
            connection_to(r, e->advertiser >= 0 ? e->advertiser : e->responder) != NULL)
            continue;
        e->was_tried = true;
        v[count].address = e->address;
        due[count++] = e;
    }
    if (count > 0)
        connections_open(r->query.security, v, count, r->query.answer_ms, r->query.answer_ms);
    for (int i = 0; i < count; i++) {
        due[i]->connection = v[i].client;
        if (v[i].client != NULL)
            probe(r, due[i]);
        else
            disconnect(due[i], v[i].failure, v[i].why.text);
    }
    free(v);
    return count;
}

static void forget_removed_nodes(struct timeline_reader *r)
{
    int kept = 0;

    timeline_nodes_remove_unlisted(&r->nodes);
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        if (e->is_listed || e->is_bootstrap || e->connection != NULL)
            r->endpoints[kept++] = *e;
    r->endpoint_count = kept;
}

static void find_nodes(struct timeline_reader *r)
{
    r->knows_members = false;
    for (int i = 0; i < r->nodes.n; i++)
        r->nodes.v[i].is_listed = false;
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        e->is_listed = e->was_tried = false;
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        if (e->connection != NULL)
            probe(r, e);
    while (!is_cancelled(r) && open_due_endpoints(r) > 0)
        continue;
    if (r->knows_members) /* in a total outage, every address stays worth trying */
        forget_removed_nodes(r);
}

static void update_state(struct timeline_reader *r, struct timeline_node *n)
{
    n->state = TIMELINE_NO_LISTENER;
    errmsg_set(
        &n->why,
        "it lacks this listener, as a dedicated controller lacks a broker's and the reverse; name "
        "its address in --bootstrap, or run `fluxmq events --dir` on its machine");
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++) {
        bool is_another = e->connection != NULL && e->responder >= 0 && e->responder != n->id;
        enum timeline_state state = is_another ? TIMELINE_UNREACHABLE : e->result.state;

        if ((e->advertiser != n->id && e->responder != n->id) || state <= n->state)
            continue;
        n->state = state;
        n->why = e->result.why;
        n->skew_ms = e->skew_ms;
        n->stale_ms = e->stale_ms;
        if (is_another)
            errmsg_set(&n->why, "node %d responds at its address; correct advertised.listeners",
                       e->responder);
    }
}

/* ---- reading ---- */

bool timeline_query_wants(const struct timeline_query *q, int64_t slack_ms,
                          const struct peer_events_result_peer_event *e)
{
    return (q->until_ms == 0 || e->time_ms <= timeline_clamp_ms(q->until_ms) + slack_ms) &&
           (q->node < 0 || e->node == q->node) &&
           (q->kinds == NULL || words_have(q->kinds, e->kind)) &&
           !words_have(q->excluded_kinds, e->kind);
}

/* A new connection may lead to a new process with another journal, so it reads from the start. Any
 * node's clock may have timed an event, so the range grows by the greatest errors. */
static void read_journal(struct timeline_reader *r, struct endpoint *e, struct timeline_node *n,
                         const struct timeline_clocks *clocks)
{
    struct peer_events_call call = {.after_sequence = e->has_read ? n->cursor : 0,
                                    .since_ms = r->query.since_ms - clocks->behind_ms,
                                    .topic = r->query.topic};
    struct timeline_pass pass = {.node = n->id,
                                 .skew_ms = n->skew_ms - clocks->median_ms,
                                 .repeats = !e->has_read && n->cursor > 0};
    struct peer_events_result page;

    for (int pages = 0; pages < PAGES_MAX; pages++) {
        if (is_cancelled(r) || ask(r, e, &call, &page) == NULL || e->result.state != TIMELINE_OK)
            return;
        for (int32_t i = 0; i < page.events.n; i++) {
            n->has_gap |= str_eq_lit(page.events.v[i].kind, "history_gap");
            if (timeline_query_wants(&r->query, clocks->ahead_ms, &page.events.v[i]))
                timeline_add(r->timeline, &pass, &page.events.v[i]);
        }
        n->is_restricted |= page.is_restricted;
        call.after_sequence = page.next_sequence;
        if (page.is_last) {
            n->has_dropped =
                n->cursor > 0 && (page.dropped_sequence > n->cursor ||
                                  (pass.repeats && page.complete_since_ms > n->read_ms));
            n->read_ms = page.now_ms;
            n->complete_since_ms = timeline_clamp_ms(page.complete_since_ms);
            n->cursor = page.next_sequence;
            e->has_read = true;
            return;
        }
    }
    disconnect(e, CLIENT_FAILED, "the node's journal does not end");
}

/* A dead node must not hide that a running one refuses or needs a login. */
static bool says_more(const struct timeline_error *x, const struct timeline_error *y)
{
    if (x->state != y->state)
        return x->state > y->state;
    return x->failure == CLIENT_LOGIN_REFUSED || x->failure == CLIENT_NEEDS_SASL;
}

bool timeline_reader_poll(struct timeline_reader *r, struct timeline_error *error)
{
    find_nodes(r);
    for (int i = 0; i < r->nodes.n; i++)
        update_state(r, &r->nodes.v[i]);

    const struct timeline_clocks clocks = timeline_nodes_clocks(&r->nodes);

    for (struct timeline_node *n = r->nodes.v; n < r->nodes.v + r->nodes.n; n++) {
        struct endpoint *e = connection_to(r, n->id);

        n->has_gap = n->has_dropped = false;
        if (e == NULL || n->state != TIMELINE_OK)
            continue;
        read_journal(r, e, n, &clocks);
        n->state = e->result.state;
        n->why = e->result.why;
    }
    r->query.answer_ms = MIN(r->query.answer_ms, TIMELINE_ANSWER_MS);
    *error = r->endpoints[0].result;
    for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
        if (says_more(&e->result, error))
            *error = e->result;
    return error->state == TIMELINE_OK;
}

json_t *timeline_reader_report(struct timeline_reader *r, bool waits)
{
    char age[UNITS_TEXT_SIZE];
    bool overflowed;
    int64_t stale_ms = timeline_nodes_stale_ms(&r->nodes);
    int64_t now_ms = clock_unix_ms() + timeline_nodes_clocks(&r->nodes).median_ms;
    json_t *events = timeline_take(r->timeline, waits, now_ms, &overflowed), *notes = json_array();

    if (stale_ms == 0 || r->noted_stale_ms == 0) /* a growing age would repeat the note */
        r->noted_stale_ms = stale_ms;
    if (stale_ms > 0)
        timeline_nodes_note(notes,
                            "the metadata of every node that responded is stale (%s old), so later "
                            "changes may be missing",
                            units_format_duration(r->noted_stale_ms, age));
    timeline_nodes_note_gaps(&r->nodes, notes);
    if (overflowed)
        timeline_nodes_note(notes, "only the latest %zu events are shown; ask for less at once",
                            r->query.limit);
    if (!r->has_reported)
        timeline_nodes_note_reach(&r->nodes, r->query.since_ms, notes);

    bool is_complete = json_array_size(notes) == 0;

    if (!r->has_reported) {
        timeline_nodes_note_clocks(&r->nodes, notes);
        for (struct endpoint *e = r->endpoints; e < r->endpoints + r->endpoint_count; e++)
            if (e->result.state == TIMELINE_UNREACHABLE && e->advertiser < 0 && e->responder < 0)
                timeline_nodes_note(notes, "%s", e->result.why.text);
    }
    r->has_reported = true;
    return json_pack("{so so sb so so* so*}", "events", events, "nodes",
                     timeline_nodes_json(&r->nodes), "complete", is_complete, "notes", notes,
                     "stale", stale_ms > 0 ? json_true() : NULL, "view_age_ms",
                     stale_ms > 0 ? json_integer(stale_ms) : NULL);
}

json_t *timeline_reader_once(const struct timeline_query *query, struct timeline_error *error)
{
    struct timeline_reader *r = timeline_reader_new(query);
    json_t *report = timeline_reader_poll(r, error) ? timeline_reader_report(r, false) : NULL;

    timeline_reader_free(r);
    return report;
}
