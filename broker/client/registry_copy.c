#include "broker/client/registry_copy.h"

#include <openssl/evp.h>
#include <stdlib.h>

#include "broker/text/words.h"
#include "raft-meta/image/subject_key.h"

#define REPLY_BYTES_MAX   ((size_t)512 << 20) /* with its JSON tree */
#define SETTING_BYTES_MAX ((size_t)1 << 20)   /* of a config, metadata or a rule set */
#define PAGES_MAX         1000
#define CONFIG_KEYS                                                                                \
    "compatibilityPolicy compatibilityGroup alias normalize validateFields validateRules "         \
    "validateNewSchemas defaultMetadata overrideMetadata defaultRuleSet overrideRuleSet"

struct reader {
    const struct registry_client *client;
    struct registry_copy *copy;
    struct arena lists, reply; /* the versions of one subject, and one other reply */
    size_t scope_capacity, version_capacity;
    struct buffer text;
    struct errmsg *why;
};

static enum err too_large(struct reader *r)
{
    errmsg_set(r->why, "it has more than %d subjects or versions, or more than %zu MiB of them",
               REGISTRY_COPY_ITEMS_MAX, REGISTRY_COPY_BYTES_MAX >> 20);
    return ERR_TOO_LARGE;
}

static enum err malformed(struct reader *r, struct str target, const char *problem)
{
    struct errmsg cause; /* `problem` may lie in r->why */

    errmsg_set(&cause, "GET %.*s: %s", MIN(MAX(target.len, 0), 200), target.ptr, problem);
    *r->why = cause;
    return ERR_MALFORMED;
}

/* Sets `*out` to NULL if the registry lacks the thing, or the route. */
static enum err get(struct reader *r, struct arena *a, struct str target, enum json_node_kind kind,
                    const struct json_node **out)
{
    struct registry_request q = {.method = "GET", .target = target};
    struct registry_reply reply;
    enum err e = registry_client_ask(r->client, &q, a, &reply, r->why);

    *out = e == ERR_NONE ? reply.json : NULL;
    if (reply.status == 404 || reply.status == 405 || reply.status == 501)
        return ERR_NONE;
    if (e != ERR_NONE && reply.status != 0)
        (void)malformed(r, target, r->why->text);
    if (e == ERR_NONE && reply.json->kind != kind)
        return malformed(r, target,
                         kind == JSON_NODE_ARRAY ? "the response is not a JSON array"
                                                 : "the response is not a JSON object");
    return e;
}

static bool keep(struct reader *r, struct str *s)
{
    return arena_str(&r->copy->arena, *s, s);
}

/* ---- JSON in one form ---- */

static bool is_empty(const struct json_node *n)
{
    return n->kind == JSON_NODE_NULL || (n->kind >= JSON_NODE_ARRAY && n->count == 0);
}

/* Registries differ in whether they print members that are null or empty, so these are dropped. */
/* NOLINTNEXTLINE(misc-no-recursion): the depth is at most JSON_NODE_DEPTH_MAX. */
static void prune(struct json_node *n)
{
    int32_t kept = 0;

    for (int32_t i = 0; i < n->count; i++) {
        prune(&n->children[i]);
        if (n->kind != JSON_NODE_OBJECT || !is_empty(&n->children[i]))
            n->children[kept++] = n->children[i];
    }
    n->count = kept;
}

/* The result is null if nothing is left. */
static enum err keep_json(struct reader *r, const struct json_node *n, struct str *out)
{
    struct json_node root = n != NULL ? *n : (struct json_node){.kind = JSON_NODE_NULL};

    *out = STR_NULL;
    prune(&root);
    if (is_empty(&root))
        return ERR_NONE;
    buffer_truncate(&r->text, 0);
    json_node_print(&root, JSON_NODE_SORTED, &r->text);
    if (r->text.overflowed) {
        errmsg_set(r->why, "it has a config, metadata or a rule set of more than 1 MiB");
        return ERR_TOO_LARGE;
    }
    *out = buffer_str(&r->text);
    return keep(r, out) ? ERR_NONE : too_large(r);
}

/* ---- scopes ---- */

bool copied_scope_is_subject(const struct copied_scope *s)
{
    return s->name.len > registry_subject_context(s->name).len;
}

static int by_name(const void *left, const void *right)
{
    const struct copied_scope *x = left, *y = right;

    return str_cmp(x->name, y->name);
}

const struct copied_scope *registry_copy_scope(const struct registry_copy *c, struct str name)
{
    return bsearch(&(struct copied_scope){.name = name}, c->scopes, (size_t)c->scope_count,
                   sizeof *c->scopes, by_name);
}

static enum err add_scope(struct reader *r, struct str name)
{
    struct registry_copy *c = r->copy;

    if (c->scope_count == REGISTRY_COPY_ITEMS_MAX || str_is_null(name) || !keep(r, &name))
        return too_large(r);
    if ((size_t)c->scope_count == r->scope_capacity) {
        r->scope_capacity = 2 * r->scope_capacity + 16;
        c->scopes = xrealloc(c->scopes, r->scope_capacity * sizeof *c->scopes);
    }
    c->scopes[c->scope_count++] =
        (struct copied_scope){name, STR_NULL, STR_NULL, STR_NULL, STR_NULL};
    return ERR_NONE;
}

static void sort_scopes(struct registry_copy *c)
{
    int32_t kept = 0;

    qsort(c->scopes, (size_t)c->scope_count, sizeof *c->scopes, by_name);
    for (int32_t i = 0; i < c->scope_count; i++)
        if (kept == 0 || !str_eq(c->scopes[i].name, c->scopes[kept - 1].name))
            c->scopes[kept++] = c->scopes[i];
    c->scope_count = kept;
}

static enum err add_subject(struct reader *r, struct str target, const struct json_node *n)
{
    struct subject_key memory;
    struct str key = n->kind == JSON_NODE_STRING
                         ? subject_key_of(SCHEMA_CONTEXT_DEFAULT, n->text, &memory)
                         : STR_NULL;

    if (str_is_null(key) || subject_key_name(key).len == 0)
        return malformed(r, target,
                         arena_printf(&r->lists, "\"%.*s\" cannot be the name of a subject here",
                                      MIN(MAX(n->text.len, 0), 200),
                                      n->text.len > 0 ? n->text.ptr : "")
                             .ptr);
    return add_scope(r, subject_key_shown(key));
}

/* A registry may cut a long list short, and another one may ignore the offset. So it asks for
 * further pages until one has nothing new. */
static enum err add_subjects(struct reader *r, struct str context)
{
    int32_t offset = 0;

    for (int page = 0; page < PAGES_MAX; page++) {
        int32_t known = r->copy->scope_count;
        const struct json_node *list;

        arena_reset(&r->reply);
        arena_reset(&r->lists);

        struct str target = arena_printf(
            &r->lists, "/subjects?deleted=true%s%s%s", context.len > 0 ? "&subjectPrefix=" : "",
            registry_client_escape(&r->lists, context).ptr,
            offset > 0 ? arena_printf(&r->lists, "&offset=%d", offset).ptr : "");
        enum err e = get(r, &r->reply, target, JSON_NODE_ARRAY, &list);

        if (e == ERR_NONE && list == NULL)
            return malformed(r, target, "it was not found; check that the URL is a registry's");
        for (int32_t i = 0; e == ERR_NONE && i < list->count; i++)
            e = add_subject(r, target, &list->children[i]);
        sort_scopes(r->copy);
        if (e != ERR_NONE || list->count == 0 || (page > 0 && r->copy->scope_count == known))
            return e;
        offset += list->count;
    }
    errmsg_set(r->why, "its list of subjects does not end after %d pages", PAGES_MAX);
    return ERR_TOO_LARGE;
}

static enum err add_contexts(struct reader *r)
{
    struct str target = STR_LIT("/contexts");
    const struct json_node *list;
    struct arena a;

    arena_init(&a, REPLY_BYTES_MAX);

    enum err e = get(r, &a, target, JSON_NODE_ARRAY, &list);

    for (int32_t i = 0; e == ERR_NONE && list != NULL && i < list->count; i++) {
        const struct json_node *n = &list->children[i];

        if (n->kind != JSON_NODE_STRING || !schema_context_is_valid(n->text)) {
            e = malformed(r, target, "it lists a context whose name is not valid");
        } else if (!str_eq(n->text, SCHEMA_CONTEXT_DEFAULT)) {
            struct str name = arena_printf(&a, ":%.*s:", STR_ARG(n->text));

            e = add_scope(r, name);
            e = e != ERR_NONE ? e : add_subjects(r, name);
        }
    }
    arena_deinit(&a);
    return e;
}

static struct str setting_target(struct reader *r, const char *route, struct str name)
{
    return arena_printf(&r->reply, "%s%s%s", route, name.len > 0 ? "/" : "",
                        registry_client_escape(&r->reply, name).ptr);
}

static enum err read_config(struct reader *r, struct copied_scope *s)
{
    struct str target = setting_target(r, "/config", s->name);
    const struct json_node *reply;
    enum err e = get(r, &r->reply, target, JSON_NODE_OBJECT, &reply);

    if (e != ERR_NONE || reply == NULL)
        return e;

    struct json_node rest = {.kind = JSON_NODE_OBJECT, .children = reply->children};

    for (int32_t i = 0; i < reply->count; i++) {
        const struct json_node n = reply->children[i];

        if (is_empty(&n))
            continue;
        if (!words_have("compatibilityLevel compatibility " CONFIG_KEYS, n.key))
            s->unknown_key = n.key;
        else if (words_have(CONFIG_KEYS, n.key))
            rest.children[rest.count++] = n;
        else if (n.kind == JSON_NODE_STRING && words_have(REGISTRY_LEVELS, n.text))
            s->level = n.text;
        else
            return malformed(r, target, "the compatibility level is none of the seven");
    }
    return keep(r, &s->level) && keep(r, &s->unknown_key) ? keep_json(r, &rest, &s->config)
                                                          : too_large(r);
}

static enum err read_settings(struct reader *r, struct copied_scope *s)
{
    const struct json_node *reply = NULL;

    arena_reset(&r->reply);

    struct str target = setting_target(r, "/mode", s->name);
    enum err e = read_config(r, s);

    e = e != ERR_NONE ? e : get(r, &r->reply, target, JSON_NODE_OBJECT, &reply);
    if (e != ERR_NONE || reply == NULL)
        return e;

    const struct json_node *mode = json_node_get(reply, "mode");

    if (mode == NULL || mode->kind != JSON_NODE_STRING)
        return malformed(r, target, "the response has no \"mode\"");
    s->mode = mode->text;
    return keep(r, &s->mode) ? ERR_NONE : too_large(r);
}

/* ---- versions ---- */

static int by_version(const void *left, const void *right)
{
    const struct copied_version *x = left, *y = right;
    int order = str_cmp(x->schema.subject, y->schema.subject);

    return order != 0
               ? order
               : (x->schema.version > y->schema.version) - (x->schema.version < y->schema.version);
}

const struct copied_version *registry_copy_version(const struct registry_copy *c,
                                                   struct str subject, int32_t version)
{
    struct copied_version wanted = {.schema = {.subject = subject, .version = version}};

    return c->version_count == 0 ? NULL
                                 : bsearch(&wanted, c->versions, (size_t)c->version_count,
                                           sizeof *c->versions, by_version);
}

static void digest_number(EVP_MD_CTX *md, int32_t number)
{
    CHECK(EVP_DigestUpdate(md, &number, sizeof number) == 1);
}

static void digest_text(EVP_MD_CTX *md, struct str text)
{
    digest_number(md, text.len);
    CHECK(text.len <= 0 || EVP_DigestUpdate(md, text.ptr, (size_t)text.len) == 1);
}

/* A reference into the schema's own context may be written with that context or without it. */
static void digest_reference(EVP_MD_CTX *md, struct str own, const struct registry_reference *ref)
{
    struct str context = registry_subject_context(ref->subject);
    bool is_default = ref->subject.len >= 3 && memcmp(ref->subject.ptr, ":.:", 3) == 0;
    bool is_own = is_default ? own.len == 0 : str_eq(context, own);
    int32_t skipped = !is_own ? 0 : is_default ? 3 : context.len;

    digest_text(md, ref->name);
    digest_text(md, (struct str){ref->subject.ptr + skipped, ref->subject.len - skipped});
    digest_number(md, ref->version);
}

static void make_digest(struct copied_version *v)
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();

    CHECK(md != NULL && EVP_DigestInit_ex(md, EVP_sha256(), NULL) == 1);
    digest_number(md, (int32_t)v->schema.format);
    digest_text(md, v->schema.text);
    digest_text(md, v->metadata);
    digest_text(md, v->rule_set);
    for (int32_t i = 0; i < v->schema.reference_count; i++)
        digest_reference(md, registry_subject_context(v->schema.subject), &v->schema.references[i]);
    CHECK(EVP_DigestFinal_ex(md, v->digest, NULL) == 1);
    EVP_MD_CTX_free(md);
}

static bool keep_schema(struct reader *r, struct registry_schema *s)
{
    const struct registry_reference *references = s->references;

    s->metadata = s->rule_set = NULL;
    s->references =
        arena_array(&r->copy->arena, (size_t)s->reference_count + 1, sizeof *references);
    for (int32_t i = 0; s->references != NULL && i < s->reference_count; i++) {
        s->references[i] = references[i];
        if (!keep(r, &s->references[i].name) || !keep(r, &s->references[i].subject))
            return false;
    }
    return s->references != NULL && keep(r, &s->text) && keep(r, &s->guid);
}

static enum err add_version(struct reader *r, struct copied_version *v)
{
    struct registry_copy *c = r->copy;
    enum err e = keep_json(r, v->schema.metadata, &v->metadata);

    e = e != ERR_NONE ? e : keep_json(r, v->schema.rule_set, &v->rule_set);
    if (e != ERR_NONE)
        return e;
    if (c->version_count == REGISTRY_COPY_ITEMS_MAX || !keep_schema(r, &v->schema))
        return too_large(r);
    if ((size_t)c->version_count == r->version_capacity) {
        r->version_capacity = 2 * r->version_capacity + 16;
        c->versions = xrealloc(c->versions, r->version_capacity * sizeof *c->versions);
    }
    make_digest(v);
    c->versions[c->version_count++] = *v;
    return ERR_NONE;
}

/* The reply may leave out the context. */
static bool is_reply_of(const struct registry_schema *s, struct str subject, int32_t version)
{
    int32_t skipped = registry_subject_context(subject).len;

    return s->version == version && s->id >= 0 &&
           (str_eq(s->subject, subject) ||
            str_eq(s->subject, (struct str){subject.ptr + skipped, subject.len - skipped}));
}

static enum err read_version(struct reader *r, struct str subject, int32_t version, bool is_deleted)
{
    const struct json_node *json;
    struct copied_version v;

    arena_reset(&r->reply);

    struct str target = arena_printf(&r->reply, "/subjects/%s/versions/%d?deleted=true",
                                     registry_client_escape(&r->reply, subject).ptr, version);
    enum err e = get(r, &r->reply, target, JSON_NODE_OBJECT, &json);

    if (e != ERR_NONE)
        return e;
    if (json == NULL)
        return malformed(r, target,
                         "the version is listed, but is not found; if it has just been deleted, "
                         "run the command again");
    if (registry_schema_read(json, &r->reply, &v.schema, r->why) != ERR_NONE)
        return malformed(r, target, r->why->text);
    if (!is_reply_of(&v.schema, subject, version))
        return malformed(r, target, "the response is of another subject or version, or has no id");
    v.schema.subject = subject;
    v.schema.is_deleted = is_deleted;
    return add_version(r, &v);
}

struct numbers {
    int32_t *v;
    size_t count;
};

static int by_number(const void *left, const void *right)
{
    int32_t x = *(const int32_t *)left, y = *(const int32_t *)right;

    return (x > y) - (x < y);
}

/* The list is sorted. */
static enum err list_versions(struct reader *r, struct str subject, const char *query,
                              struct numbers *out)
{
    struct str target = arena_printf(&r->reply, "/subjects/%s/versions%s",
                                     registry_client_escape(&r->reply, subject).ptr, query);
    const struct json_node *list;
    enum err e = get(r, &r->reply, target, JSON_NODE_ARRAY, &list);
    int64_t number;

    out->count = e == ERR_NONE && list != NULL ? (size_t)list->count : 0;
    out->v = arena_array(&r->lists, out->count + 1, sizeof *out->v);
    if (out->v == NULL || out->count > REGISTRY_COPY_ITEMS_MAX)
        return too_large(r);
    for (size_t i = 0; i < out->count; i++) {
        if (!json_node_int64(&list->children[i], &number) || number < 1 || number > INT32_MAX)
            return malformed(r, target, "it lists a version that is not a number from 1");
        out->v[i] = (int32_t)number;
    }
    qsort(out->v, out->count, sizeof *out->v, by_number);
    return e;
}

/* The live versions are listed last. Otherwise one that is added meanwhile would seem deleted. */
static enum err read_versions(struct reader *r, struct str subject)
{
    struct numbers all = {0}, live = {0};

    arena_reset(&r->lists);
    arena_reset(&r->reply);

    enum err e = list_versions(r, subject, "?deleted=true", &all);

    arena_reset(&r->reply);
    if (e == ERR_NONE && all.count > 0)
        e = list_versions(r, subject, "", &live);
    for (size_t i = 0; e == ERR_NONE && i < all.count; i++)
        if (i == 0 || all.v[i] != all.v[i - 1])
            e = read_version(r, subject, all.v[i],
                             bsearch(&all.v[i], live.v, live.count, sizeof *live.v, by_number) ==
                                 NULL);
    return e;
}

enum err registry_copy_read(const struct registry_client *c, const struct registry_copy *other,
                            struct registry_copy *out, struct errmsg *why)
{
    struct reader r = {.client = c, .copy = out, .why = why};

    *out = (struct registry_copy){0};
    arena_init(&out->arena, REGISTRY_COPY_BYTES_MAX);
    arena_init(&r.lists, REPLY_BYTES_MAX);
    arena_init(&r.reply, REPLY_BYTES_MAX);
    buffer_init(&r.text, SETTING_BYTES_MAX);

    enum err e = add_scope(&r, STR_EMPTY);

    e = e != ERR_NONE ? e : add_subjects(&r, STR_EMPTY);
    e = e != ERR_NONE ? e : add_contexts(&r);
    for (int32_t i = 0; e == ERR_NONE && other != NULL && i < other->scope_count; i++)
        e = add_scope(&r, other->scopes[i].name);
    sort_scopes(out);
    for (int32_t i = 0; e == ERR_NONE && i < out->scope_count; i++) {
        if (other == NULL || registry_copy_scope(other, out->scopes[i].name) != NULL)
            e = read_settings(&r, &out->scopes[i]);
        if (e == ERR_NONE && copied_scope_is_subject(&out->scopes[i]))
            e = read_versions(&r, out->scopes[i].name);
    }
    buffer_deinit(&r.text);
    arena_deinit(&r.reply);
    arena_deinit(&r.lists);
    return e;
}

void registry_copy_deinit(struct registry_copy *c)
{
    free(c->scopes);
    free(c->versions);
    arena_deinit(&c->arena);
    *c = (struct registry_copy){0};
}
