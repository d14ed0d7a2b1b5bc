/* broker/commands/group_history.c -- `fluxmq group`: where a consumer group's offsets stood before,
 * and back there.
 *
 * Each node remembers a few earlier states (raft-meta/image/commit_history.h), not all of them the
 * same: all are asked, and what they say is put in order.
 */
#include "broker/commands/group_history.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "broker/cli/older.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/command.h"

#define ANSWERS_BYTES_MAX ((size_t)1 << 30)
#define STATES_MAX        1024
#define NAMES_VERSION     9 /* from 10 on topics have ids alone */

struct position {
    struct str topic;
    int32_t partition;
    int64_t offset;
    int32_t leader_epoch;
    struct str metadata; /* some keep state of their own in it: Kafka Streams, for one */
};

/* All of a group's offsets, as they were. */
struct state {
    int64_t ms;         /* it stood so then, */
    int64_t since_ms;   /* and from here on, as far as is remembered */
    struct position *v; /* by topic and partition */
    int32_t n;
};

struct group_command {
    const struct node_addresses *addresses;
    const struct client_security *security;
    json_t **json;  /* NULL: print tables */
    struct arena a; /* every answer stays until the end */
    struct errmsg why;
    struct str group;
    const char *to; /* NULL: only show */
    bool yes;
    struct state states[STATES_MAX]; /* the newest first */
    int count;
    struct state now;
};

static int fail(const struct group_command *g, const char *what)
{
    fprintf(stderr, "fluxmq group: %s: %s\n", what, g->why.text);
    return EXIT_UNREACHABLE;
}

/* ---- what nodes say ---- */

static int by_place(const void *a, const void *b)
{
    const struct position *x = a, *y = b;
    int c = str_cmp(x->topic, y->topic);

    return c != 0 ? c : (x->partition > y->partition) - (x->partition < y->partition);
}

static void take_offsets(struct group_command *g,
                         const struct offset_fetch_response_offset_fetch_response_group *from,
                         struct state *to)
{
    size_t count = 0;

    for (int32_t t = 0; t < from->topics.n; t++)
        count += (size_t)from->topics.v[t].partitions.n;
    to->v = arena_array(&g->a, count + 1, sizeof *to->v);
    CHECK(to->v != NULL);
    for (int32_t t = 0; t < from->topics.n; t++) {
        for (int32_t p = 0; p < from->topics.v[t].partitions.n; p++) {
            const struct offset_fetch_response_offset_fetch_response_partitions *at =
                &from->topics.v[t].partitions.v[p];

            if (at->error_code == 0 && at->committed_offset >= 0)
                to->v[to->n++] = (struct position){from->topics.v[t].name, at->partition_index,
                                                   at->committed_offset, at->committed_leader_epoch,
                                                   at->metadata};
        }
    }
    if (to->n > 0)
        qsort(to->v, (size_t)to->n, sizeof *to->v, by_place);
}

/* All offsets of the group; as of `ms`, or of now when that is negative. False: no answer. */
static bool ask_offsets(struct group_command *g, struct connection *c, int64_t ms,
                        struct state *out)
{
    struct offset_fetch_request_offset_fetch_request_group group;
    const struct offset_fetch_response *r;
    struct offset_fetch_request q;
    struct peer_as_of as_of;

    *out = (struct state){.ms = -1};
    codec_init(&offset_fetch_request_desc, &q);
    codec_init(&offset_fetch_request_offset_fetch_request_group_desc, &group);
    codec_init(&peer_as_of_desc, &as_of);
    group.group_id = g->group;
    group.topics.n = -1;
    q.groups.v = &group;
    q.groups.n = 1;
    as_of.time_ms = ms;
    if (ms >= 0)
        CHECK(own_tag_put(&g->a, &q.unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of));
    connection_limit(c, API_OFFSET_FETCH, NAMES_VERSION);
    r = connection_ask(c, API_OFFSET_FETCH, &q, &g->a, &g->why);
    if (r == NULL)
        return false;
    if (own_tag_get(&g->a, r->unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of))
        out->ms = as_of.time_ms;
    if (r->groups.n == 1 && r->groups.v[0].error_code != 0) {
        errmsg_set(&g->why, "%s", err_name(r->groups.v[0].error_code));
        return false;
    }
    if (r->groups.n == 1)
        take_offsets(g, &r->groups.v[0], out);
    return true;
}

static struct connection *open_any(struct group_command *g)
{
    struct connection *c = NULL;

    for (int i = 0; i < g->addresses->n && c == NULL; i++)
        c = connection_open(g->security, g->addresses->v[i].host, g->addresses->v[i].port, &g->why);
    return c;
}

static struct connection *open_at(struct group_command *g, struct str host, int32_t port)
{
    char *name = proto_str(host);
    struct connection *c = connection_open(g->security, name, port, &g->why);

    free(name);
    return c;
}

/* From the newest back, until it remembers none. */
static void ask_past(struct group_command *g, struct connection *c)
{
    struct state s = {.ms = INT64_MAX};

    while (g->count < STATES_MAX && ask_offsets(g, c, s.ms - 1, &s) && s.ms >= 0)
        g->states[g->count++] = s;
}

static int newest_first(const void *a, const void *b)
{
    const struct state *x = a, *y = b;

    return (x->ms < y->ms) - (x->ms > y->ms);
}

static bool same_offsets(const struct state *a, const struct state *b)
{
    if (a->n != b->n)
        return false;
    for (int32_t i = 0; i < a->n; i++) {
        if (by_place(&a->v[i], &b->v[i]) != 0 || a->v[i].offset != b->v[i].offset)
            return false;
    }
    return true;
}

/* Whatever differs from the one after it, in time, is worth a number. */
static void sort_out(struct group_command *g)
{
    struct state *newer = &g->now;
    int n = 0;

    newer->since_ms = INT64_MAX;
    qsort(g->states, (size_t)g->count, sizeof *g->states, newest_first);
    for (int i = 0; i < g->count; i++) {
        if (g->states[i].n == 0)
            continue;
        if (!same_offsets(&g->states[i], newer)) {
            g->states[n] = g->states[i];
            newer = &g->states[n++];
        }
        newer->since_ms = g->states[i].ms;
    }
    g->count = n;
}

static struct connection *open_coordinator(struct group_command *g, struct connection *c)
{
    struct find_coordinator_request q;
    const struct find_coordinator_response *r;

    codec_init(&find_coordinator_request_desc, &q);
    q.coordinator_keys.v = &g->group;
    q.coordinator_keys.n = 1;
    r = connection_ask(c, API_FIND_COORDINATOR, &q, &g->a, &g->why);
    if (r == NULL || r->coordinators.n != 1)
        return NULL;
    if (r->coordinators.v[0].error_code == 0)
        return open_at(g, r->coordinators.v[0].host, r->coordinators.v[0].port);
    errmsg_set(&g->why, "%s", err_name(r->coordinators.v[0].error_code));
    return NULL;
}

static bool gather(struct group_command *g, struct connection *c, struct connection *coordinator)
{
    struct describe_cluster_request q;
    const struct describe_cluster_response *r;

    codec_init(&describe_cluster_request_desc, &q);
    r = connection_ask(c, API_DESCRIBE_CLUSTER, &q, &g->a, &g->why);
    if (r == NULL || !ask_offsets(g, coordinator, -1, &g->now))
        return false;
    for (int32_t i = 0; i < r->brokers.n; i++) {
        struct connection *node = open_at(g, r->brokers.v[i].host, r->brokers.v[i].port);

        if (node != NULL) /* else others remember for it */
            ask_past(g, node);
        connection_close(node);
    }
    sort_out(g);
    return true;
}

/* ---- showing ---- */

static const char *text_of(int64_t ms, char out[32])
{
    time_t seconds = ms / 1000;
    struct tm t;

    (void)strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &t));
    return out;
}

/* What two states say of one place; NULL: nothing was committed there. */
struct pair {
    const struct position *then, *now;
};

/* The next place that either knows, in order; `at`: how far both have been read. */
static bool next_pair(const struct state *then, const struct state *now, int32_t at[2],
                      struct pair *out)
{
    int c = 0;

    out->then = at[0] < then->n ? &then->v[at[0]] : NULL;
    out->now = at[1] < now->n ? &now->v[at[1]] : NULL;
    if (out->then != NULL && out->now != NULL)
        c = by_place(out->then, out->now);
    if (c < 0)
        out->now = NULL;
    else if (c > 0)
        out->then = NULL;
    at[0] += out->then != NULL;
    at[1] += out->now != NULL;
    return out->then != NULL || out->now != NULL;
}

static const char *offset_of(const struct position *p, char out[24])
{
    if (p == NULL)
        return "none";
    (void)snprintf(out, 24, "%lld", (long long)p->offset);
    return out;
}

/* Each offset of a state, beside its value in a newer one. */
static json_t *json_of(const struct state *s, const struct state *newer, const char *key,
                       const char *newer_key)
{
    json_t *rows = json_array();
    int32_t at[2] = {0, 0};
    struct pair p;

    while (next_pair(s, newer, at, &p)) {
        const struct position *place = p.then != NULL ? p.then : p.now;

        json_array_append_new(
            rows, json_pack("{ss# si so so}", "topic", place->topic.ptr, (int)place->topic.len,
                            "partition", place->partition, key,
                            p.then != NULL ? json_integer(p.then->offset) : json_null(), newer_key,
                            p.now != NULL ? json_integer(p.now->offset) : json_null()));
    }
    return rows;
}

static int show_as_json(const struct group_command *g)
{
    const struct state *newer = &g->now;

    *g->json = json_array();
    for (int i = 0; i < g->count; newer = &g->states[i++])
        json_array_append_new(*g->json,
                              json_pack("{si sI so}", "number", i + 1, "time_ms",
                                        (json_int_t)g->states[i].ms, "offsets",
                                        json_of(&g->states[i], newer, "offset", "next_offset")));
    return EXIT_OK;
}

static int show(const struct group_command *g)
{
    const struct state *newer = &g->now;
    char text[32], then[24], after[24];

    if (g->json != NULL)
        return show_as_json(g);
    if (g->count == 0) {
        char name[1024];

        (void)utf8_escape(g->group, UTF8_PLAIN, name, sizeof name);
        printf("The nodes remember no earlier offsets of group %s.\n", name);
        return EXIT_OK;
    }
    printf("%-4s %-21s %-30s %-10s %-15s %s\n", "NO", "AS OF", "TOPIC", "PARTITION", "OFFSET",
           "NEXT OFFSET");
    for (int i = 0; i < g->count; newer = &g->states[i++]) {
        int32_t at[2] = {0, 0};
        struct pair p;

        while (next_pair(&g->states[i], newer, at, &p)) {
            const struct position *place = p.then != NULL ? p.then : p.now;

            if (p.then != NULL && p.now != NULL && p.then->offset == p.now->offset)
                continue;
            printf("%-4d %-21s %-30.*s %-10d %-15s %s\n", i + 1, text_of(g->states[i].ms, text),
                   STR_ARG(place->topic), place->partition, offset_of(p.then, then),
                   offset_of(p.now, after));
        }
    }
    return EXIT_OK;
}

/* ---- going back ---- */

/* A number of the list, a time as it shows them, or an age: 90s, 10m, 2h, 3d. */
static const struct state *choose(const struct group_command *g)
{
    char *end;
    long long n = strtoll(g->to, &end, 10);
    struct tm t = {0};
    int64_t ms = -1;

    if (*end == '\0')
        return n >= 1 && n <= g->count ? &g->states[n - 1] : NULL;
    if (end[1] == '\0' && n >= 0 && strchr("smhd", *end) != NULL) {
        int64_t unit_s = *end == 's' ? 1 : *end == 'm' ? 60 : *end == 'h' ? 3600 : 86400;

        ms = ((int64_t)time(NULL) - n * unit_s) * 1000;
    } else if ((end = strptime(g->to, "%Y-%m-%dT%H:%M:%S", &t)) != NULL &&
               (*end == '\0' || strcmp(end, "Z") == 0)) {
        ms = (int64_t)timegm(&t) * 1000 + 999;
    }
    if (ms >= g->now.since_ms)
        return &g->now;
    for (int i = 0; i < g->count && ms >= 0; i++) {
        if (g->states[i].since_ms <= ms)
            return &g->states[i];
    }
    return NULL;
}

static const char *refusal(int16_t code)
{
    return code == ERR_UNKNOWN_MEMBER_ID || code == ERR_NON_EMPTY_GROUP ||
                   code == ERR_GROUP_SUBSCRIBED_TO_TOPIC
               ? "the group has members: stop them first"
               : err_name(code);
}

static bool commit(struct group_command *g, struct connection *coordinator, const struct state *s)
{
    struct offset_commit_request_offset_commit_request_topic *topics =
        arena_array(&g->a, (size_t)s->n, sizeof *topics);
    struct offset_commit_request_offset_commit_request_partition *partitions =
        arena_array(&g->a, (size_t)s->n, sizeof *partitions);
    struct offset_commit_request_offset_commit_request_topic *t = NULL;
    const struct offset_commit_response *r;
    struct offset_commit_request q;

    CHECK(topics != NULL && partitions != NULL);
    codec_init(&offset_commit_request_desc, &q);
    q.group_id = g->group;
    q.topics.v = topics;
    for (int32_t i = 0; i < s->n; i++) {
        codec_init(&offset_commit_request_offset_commit_request_partition_desc, &partitions[i]);
        partitions[i].partition_index = s->v[i].partition;
        partitions[i].committed_offset = s->v[i].offset;
        partitions[i].committed_leader_epoch = s->v[i].leader_epoch;
        partitions[i].committed_metadata = s->v[i].metadata;
        if (t == NULL || !str_eq(t->name, s->v[i].topic)) {
            t = &topics[q.topics.n++];
            codec_init(&offset_commit_request_offset_commit_request_topic_desc, t);
            t->name = s->v[i].topic;
            t->partitions.v = &partitions[i];
        }
        t->partitions.n++;
    }
    connection_limit(coordinator, API_OFFSET_COMMIT, NAMES_VERSION);
    r = connection_ask(coordinator, API_OFFSET_COMMIT, &q, &g->a, &g->why);
    for (int32_t i = 0; r != NULL && i < r->topics.n; i++) {
        for (int32_t p = 0; p < r->topics.v[i].partitions.n; p++) {
            int16_t code = r->topics.v[i].partitions.v[p].error_code;

            if (code == 0)
                continue;
            errmsg_set(&g->why, "%.*s-%d: %s", STR_ARG(r->topics.v[i].name),
                       r->topics.v[i].partitions.v[p].partition_index, refusal(code));
            return false;
        }
    }
    return r != NULL;
}

/* What had no offset then is to have none again, or its records since would not be read again. */
static bool forget(struct group_command *g, struct connection *coordinator, const struct state *s)
{
    struct offset_delete_request_offset_delete_request_topic *topics =
        arena_array(&g->a, (size_t)g->now.n + 1, sizeof *topics);
    struct offset_delete_request_offset_delete_request_partition *partitions =
        arena_array(&g->a, (size_t)g->now.n + 1, sizeof *partitions);
    struct offset_delete_request_offset_delete_request_topic *t = NULL;
    const struct offset_delete_response *r;
    struct offset_delete_request q;
    int32_t at[2] = {0, 0}, n = 0;
    struct pair p;

    CHECK(topics != NULL && partitions != NULL);
    codec_init(&offset_delete_request_desc, &q);
    q.group_id = g->group;
    q.topics.v = topics;
    while (next_pair(s, &g->now, at, &p)) {
        if (p.then != NULL)
            continue;
        codec_init(&offset_delete_request_offset_delete_request_partition_desc, &partitions[n]);
        partitions[n].partition_index = p.now->partition;
        if (t == NULL || !str_eq(t->name, p.now->topic)) {
            t = &topics[q.topics.n++];
            codec_init(&offset_delete_request_offset_delete_request_topic_desc, t);
            t->name = p.now->topic;
            t->partitions.v = &partitions[n];
        }
        t->partitions.n++;
        n++;
    }
    if (n == 0)
        return true;
    r = connection_ask(coordinator, API_OFFSET_DELETE, &q, &g->a, &g->why);
    if (r != NULL && r->error_code != 0) {
        errmsg_set(&g->why, "%s", refusal(r->error_code));
        return false;
    }
    for (int32_t i = 0; r != NULL && i < r->topics.n; i++) {
        for (int32_t k = 0; k < r->topics.v[i].partitions.n; k++) {
            int16_t code = r->topics.v[i].partitions.v[k].error_code;

            if (code == 0)
                continue;
            errmsg_set(&g->why, "%.*s-%d: %s", STR_ARG(r->topics.v[i].name),
                       r->topics.v[i].partitions.v[k].partition_index, refusal(code));
            return false;
        }
    }
    return r != NULL;
}

static int rewind_to(struct group_command *g, struct connection *coordinator)
{
    const struct state *s = choose(g);
    char text[32], now[24], then[24];
    int32_t at[2] = {0, 0};
    struct pair p;

    if (s == NULL) {
        fprintf(stderr,
                "fluxmq group: the history has no state that matches --to %s (see `fluxmq group "
                "history`)\n",
                g->to);
        return EXIT_FINDING;
    }
    if (g->json != NULL) {
        bool changes = g->yes && s != &g->now;
        bool ok = !changes || (commit(g, coordinator, s) && forget(g, coordinator, s));

        *g->json = json_pack("{so sb}", "offsets", json_of(s, &g->now, "new_offset", "offset"),
                             "applied", changes && ok);
        if (!ok)
            fprintf(stderr, "fluxmq group: %s\n", g->why.text);
        return ok ? EXIT_OK : EXIT_FINDING;
    }
    if (s == &g->now) {
        printf("The group's offsets have not changed since then.\n");
        return EXIT_OK;
    }
    printf("As of %s:\n%-30s %-10s %-15s %s\n", text_of(s->ms, text), "TOPIC", "PARTITION", "NOW",
           "NEW OFFSET");
    while (next_pair(s, &g->now, at, &p)) {
        const struct position *place = p.then != NULL ? p.then : p.now;

        printf("%-30.*s %-10d %-15s %s\n", STR_ARG(place->topic), place->partition,
               offset_of(p.now, now), offset_of(p.then, then));
    }
    if (!g->yes) {
        printf("Nothing has been changed. Add --yes to commit these offsets.\n");
        return EXIT_OK;
    }
    if (!commit(g, coordinator, s) || !forget(g, coordinator, s)) {
        fprintf(stderr, "fluxmq group: %s\n", g->why.text);
        return EXIT_FINDING;
    }
    printf("Done. The offsets are committed.\n");
    return EXIT_OK;
}

/* ---- the command ---- */

static int run(struct group_command *g)
{
    struct connection *c = open_any(g), *coordinator = c != NULL ? open_coordinator(g, c) : NULL;
    int code;

    if (coordinator == NULL || !gather(g, c, coordinator))
        code = fail(g, "no node responded");
    else
        code = g->to == NULL ? show(g) : rewind_to(g, coordinator);
    connection_close(coordinator);
    connection_close(c);
    return code;
}

int cli_group_run(const struct cli_group_request *request)
{
    struct group_command *g = xcalloc(1, sizeof *g);

    g->addresses = request->addresses;
    g->security = request->security;
    g->group = request->group;
    g->to = request->to;
    g->yes = request->yes;
    g->json = request->json;
    arena_init(&g->a, ANSWERS_BYTES_MAX);

    int code = run(g);

    arena_deinit(&g->a);
    free(g);
    return code;
}
