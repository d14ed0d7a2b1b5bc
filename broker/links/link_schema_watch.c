#include "broker/links/link_schema_watch.h"

#include <stdlib.h>

#include "broker/text/words.h"

#define REPLY_BYTES_MAX ((size_t)256 << 20) /* with its JSON tree */
#define TURN_SHARE      12                  /* a small registry is covered in this many looks */
#define PROBES_MAX      100                 /* ids in one look */
#define MISSES_MAX      2                   /* a refused registration may have used up an id */
#define HTTP_OK         200
#define HTTP_NOT_FOUND  404

struct kept_reply {
    struct text_node by_target;
    struct list_node in_lists; /* not linked for the text of a version */
    uint64_t reading;          /* the last one that has used it */
    int status;
    struct str body;
    size_t bytes;
    char text[];
};

/* The responses about one subject or context. Those about the whole registry have an empty name. */
struct watched_subject {
    struct text_node by_name; /* percent-encoded */
    struct list_node turn;
    struct hmap replies;
    struct list lists;
    char text[];
};

/* ---- what is kept ---- */

static void drop_reply(struct link_schema_watch *w, struct watched_subject *s, struct kept_reply *r)
{
    hmap_remove(&s->replies, &r->by_target.node);
    if (list_linked(&r->in_lists))
        list_remove(&r->in_lists);
    w->bytes -= r->bytes;
    free(r);
}

/* Drops the replies that have not been used since `reading`. */
static void drop_replies(struct link_schema_watch *w, struct watched_subject *s, uint64_t reading)
{
    for (struct hmap_node *n = hmap_begin(&s->replies), *next; n != NULL; n = next) {
        struct kept_reply *r = CONTAINER_OF(n, struct kept_reply, by_target.node);

        next = hmap_after(&s->replies, n);
        if (r->reading < reading)
            drop_reply(w, s, r);
    }
}

static void drop_configs(struct link_schema_watch *w)
{
    list_for_each (turn, &w->turns) {
        struct watched_subject *s = list_entry(turn, struct watched_subject, turn);

        list_for_each_safe (n, &s->lists) {
            struct kept_reply *r = list_entry(n, struct kept_reply, in_lists);
            struct str target = r->by_target.text;

            if (str_take_prefix(&target, "/config/"))
                drop_reply(w, s, r);
        }
    }
}

/* An outdated effective config would be copied as the subject's own (I5). */
static void forget(struct link_schema_watch *w, struct watched_subject *s)
{
    if (s == w->inherited)
        drop_configs(w);
    drop_replies(w, s, UINT64_MAX);
    w->has_changed = true;
}

static size_t subject_bytes(struct str name)
{
    return sizeof(struct watched_subject) + (size_t)name.len + 256; /* with its map's buckets */
}

static struct watched_subject *subject_new(struct link_schema_watch *w, struct str name)
{
    struct watched_subject *s = xcalloc(1, sizeof *s + (size_t)name.len + 1);
    char *at = s->text;

    hmap_init(&s->replies, w->subjects.seed);
    list_init(&s->lists);
    hmap_insert_text(&w->subjects, &s->by_name, str_put(&at, name));
    w->bytes += subject_bytes(name);
    return s;
}

static void subject_free(struct link_schema_watch *w, struct watched_subject *s)
{
    drop_replies(w, s, UINT64_MAX);
    hmap_deinit(&s->replies);
    hmap_remove(&w->subjects, &s->by_name.node);
    if (list_linked(&s->turn))
        list_remove(&s->turn);
    w->bytes -= subject_bytes(s->by_name.text);
    free(s);
}

static struct watched_subject *find_subject(const struct link_schema_watch *w, struct str name)
{
    struct text_node *n = hmap_find_text(&w->subjects, name);

    return n != NULL ? CONTAINER_OF(n, struct watched_subject, by_name) : NULL;
}

static bool is_context(struct str escaped)
{
    return str_take_prefix(&escaped, "%3A.") && escaped.len >= 3 &&
           memchr(escaped.ptr, '%', (size_t)escaped.len) == escaped.ptr + escaped.len - 3;
}

/* The targets are /subjects/NAME/versions, /subjects/NAME/versions/N, /config/NAME and the lists.
 * A response under /schemas holds texts, so it takes turns as if it were a subject. */
static struct watched_subject *subject_of(struct link_schema_watch *w, struct str target,
                                          bool *is_text)
{
    struct str name = STR_LIT(""), rest = target;

    if (str_take_prefix(&rest, "/config")) {
        if (str_take_prefix(&rest, "/"))
            (void)words_split(&rest, '?', &name);
        if (name.len == 0 || is_context(name))
            return w->inherited;
    } else if (str_take_prefix(&rest, "/v1/metadata/")) {
        *is_text = true; /* it is read again only if a list has changed */
        return w->lists;
    } else if (str_take_prefix(&rest, "/schemas")) {
        name = target;
    } else if (str_take_prefix(&target, "/subjects/")) {
        (void)words_split(&target, '/', &name);
    }
    *is_text = name.len > 0 && str_take_prefix(&target, "versions/");

    struct watched_subject *s = find_subject(w, name);

    if (s == NULL) {
        s = subject_new(w, name);
        list_push_back(&w->turns, &s->turn);
    }
    return s;
}

static void keep(struct link_schema_watch *w, struct watched_subject *s, struct str target,
                 const struct registry_reply *reply, bool is_text)
{
    struct str body = reply->status == HTTP_OK ? reply->body : STR_LIT("");
    size_t bytes = sizeof(struct kept_reply) + (size_t)target.len + (size_t)body.len + 2;
    struct kept_reply *r = xcalloc(1, bytes);
    char *at = r->text;

    hmap_insert_text(&s->replies, &r->by_target, str_put(&at, target));
    r->body = str_put(&at, body);
    r->status = reply->status;
    r->reading = w->readings;
    r->bytes = bytes;
    w->bytes += bytes;
    if (!is_text)
        list_push_back(&s->lists, &r->in_lists);
}

/* ---- reading ---- */

/* registry_copy_read() takes these for a thing or a route that the registry lacks. */
static bool is_lacking(int status)
{
    return status == HTTP_NOT_FOUND || status == 405 || status == 501;
}

static enum err call(void *ctx, const struct registry_request *q, struct arena *a,
                     struct registry_reply *out, struct errmsg *why)
{
    struct link_schema_watch *w = ctx;
    struct str rest = q->target;
    bool is_text = false;

    if (str_take_prefix(&rest, "/mode")) {
        *out = (struct registry_reply){.status = HTTP_NOT_FOUND, .body = STR_LIT("")};
        return ERR_NONE;
    }
    if (w->bytes > LINK_SCHEMA_BYTES_MAX || str_is_null(q->target)) {
        errmsg_set(why, "it has more than %zu MiB of schemas", LINK_SCHEMA_BYTES_MAX >> 20);
        return ERR_TOO_LARGE;
    }

    struct watched_subject *s = w->last_used = subject_of(w, q->target, &is_text);
    struct text_node *found = hmap_find_text(&s->replies, q->target);

    if (found != NULL) {
        struct kept_reply *r = CONTAINER_OF(found, struct kept_reply, by_target);

        r->reading = w->readings;
        *out = (struct registry_reply){.status = r->status, .body = r->body};
        return ERR_NONE;
    }

    enum err e = w->source.call(w->source.ctx, q, a, out, why);

    if (e == ERR_NONE && (out->status == HTTP_OK || is_lacking(out->status)))
        keep(w, s, q->target, out, is_text);
    return e;
}

static void drop_unused(struct link_schema_watch *w)
{
    drop_replies(w, w->lists, w->readings);
    drop_replies(w, w->inherited, w->readings);
    list_for_each_safe (n, &w->turns) {
        struct watched_subject *s = list_entry(n, struct watched_subject, turn);

        drop_replies(w, s, w->readings);
        if (s->replies.count == 0)
            subject_free(w, s);
    }
}

enum err link_schema_watch_read(struct link_schema_watch *w, struct registry_copy *out,
                                struct errmsg *why)
{
    w->readings++;
    w->last_used = w->lists;

    enum err e = registry_copy_read(&(struct registry_client){call, w}, NULL, out, why);

    if (e == ERR_MALFORMED) /* the subject may have changed between two of its responses */
        forget(w, w->last_used);
    if (e == ERR_NONE || e == ERR_TOO_LARGE)
        drop_unused(w);
    if (e != ERR_NONE)
        return e;
    for (int32_t i = 0; i < out->version_count; i++) {
        const struct registry_schema *s = &out->versions[i].schema;

        if (registry_subject_context(s->subject).len == 0)
            w->next_id = MAX(w->next_id, (int64_t)s->id + 1);
    }
    w->misses_aliases = out->refuses_aliases;
    w->has_changed = false;
    return ERR_NONE;
}

/* ---- looking ---- */

static enum err look_at(struct link_schema_watch *w, struct watched_subject *s, struct arena *a,
                        struct errmsg *why)
{
    list_for_each (n, &s->lists) {
        const struct kept_reply *r = list_entry(n, struct kept_reply, in_lists);
        struct registry_request q = {.method = "GET", .target = r->by_target.text};
        struct registry_reply reply = {0};

        arena_reset(a);

        enum err e = w->source.call(w->source.ctx, &q, a, &reply, why);
        struct str rest = q.target;

        if (reply.status != r->status && str_take_prefix(&rest, "/schemas")) {
            forget(w, s); /* the reading decides whether it can do without this one */
            break;
        }
        if (e != ERR_NONE)
            return e;
        if (reply.status != HTTP_OK && !is_lacking(reply.status) && s != w->lists &&
            reply.status != 403) {
            errmsg_set(why, "GET %.*s: the response has the HTTP status %d", MIN(q.target.len, 200),
                       q.target.ptr, reply.status);
            return ERR_INVALID_REQUEST;
        }
        if (reply.status != r->status ||
            (reply.status == HTTP_OK && !str_eq(reply.body, r->body))) {
            forget(w, s);
            break;
        }
    }
    return ERR_NONE;
}

/* Any failure counts as a miss, because the turns find the version later. */
static bool probe(struct link_schema_watch *w, int64_t id, struct arena *a)
{
    struct registry_reply reply;
    struct errmsg ignored;

    arena_reset(a);

    struct registry_request q = {
        .method = "GET", .target = arena_printf(a, "/schemas/ids/%d/versions", (int32_t)id)};

    if (registry_client_ask(&w->source, &q, a, &reply, &ignored) != ERR_NONE ||
        reply.json->kind != JSON_NODE_ARRAY || reply.json->count == 0)
        return false;
    for (int32_t i = 0; i < reply.json->count; i++) {
        const struct json_node *name = json_node_get(&reply.json->children[i], "subject");
        struct str escaped = name != NULL && name->kind == JSON_NODE_STRING
                                 ? registry_client_escape(a, name->text)
                                 : STR_NULL;
        struct watched_subject *s = escaped.len > 0 ? find_subject(w, escaped) : NULL;

        if (s != NULL)
            forget(w, s);
    }
    return true;
}

static void probe_new_ids(struct link_schema_watch *w, struct arena *a)
{
    const int64_t end = MIN(w->next_id + PROBES_MAX, (int64_t)INT32_MAX + 1);

    for (int64_t id = w->next_id; id < end && id < w->next_id + MISSES_MAX; id++)
        if (probe(w, id, a))
            w->next_id = id + 1;
}

enum err link_schema_watch_look(struct link_schema_watch *w, bool is_complete, struct errmsg *why)
{
    size_t count = w->subjects.count - 2;
    struct arena a;

    if (w->readings == 0)
        return ERR_NONE;
    w->has_changed |= is_complete && w->misses_aliases; /* a failed response is not kept */
    if (!is_complete)
        count = MIN((count + TURN_SHARE - 1) / TURN_SHARE, (size_t)LINK_SCHEMA_TURN_SUBJECTS);
    arena_init(&a, REPLY_BYTES_MAX);

    enum err e = look_at(w, w->lists, &a, why);

    if (e == ERR_NONE)
        e = look_at(w, w->inherited, &a, why);
    if (e == ERR_NONE)
        probe_new_ids(w, &a);
    for (size_t i = 0; e == ERR_NONE && i < count; i++) {
        struct list_node *n = list_pop_front(&w->turns);

        list_push_back(&w->turns, n);
        e = look_at(w, list_entry(n, struct watched_subject, turn), &a, why);
    }
    arena_deinit(&a);
    return e;
}

/* ---- the watch ---- */

void link_schema_watch_init(struct link_schema_watch *w, uint64_t seed)
{
    *w = (struct link_schema_watch){.next_id = 1, .has_changed = true};
    hmap_init(&w->subjects, seed);
    list_init(&w->turns);
    w->lists = subject_new(w, STR_LIT(""));
    w->inherited = subject_new(w, STR_LIT("/config"));
}

void link_schema_watch_deinit(struct link_schema_watch *w)
{
    list_for_each_safe (n, &w->turns)
        subject_free(w, list_entry(n, struct watched_subject, turn));
    subject_free(w, w->lists);
    subject_free(w, w->inherited);
    hmap_deinit(&w->subjects);
}
