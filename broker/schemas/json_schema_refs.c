#include "broker/schemas/json_schema_refs.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "protocol/base/utf8.h"

#define SCRATCH_BYTES_MAX ((size_t)32 << 20)
/* A long base URI is copied for each id and reference below it. */
#define URI_BYTES_MAX (8 << 20)

/* The key is a URI, the address of a node, or the address of a resource and an anchor's name. */
struct entry {
    struct text_node node;
    struct json_target target;
};

void json_refs_init(struct json_refs *r, struct arena *a, struct errmsg *why)
{
    *r = (struct json_refs){.arena = a, .why = why};
    arena_init(&r->scratch, SCRATCH_BYTES_MAX);
    hmap_init(&r->by_uri, 0);
    hmap_init(&r->by_json, 0);
    hmap_init(&r->anchors, 0);
}

void json_refs_deinit(struct json_refs *r)
{
    hmap_deinit(&r->anchors);
    hmap_deinit(&r->by_json);
    hmap_deinit(&r->by_uri);
    arena_deinit(&r->scratch);
}

bool json_refs_fail(struct json_refs *r, enum err error, const struct json_node *at,
                    const char *fmt, ...)
{
    char reason[256], name[80] = "";
    struct buffer path;
    va_list args;

    if (r->error != ERR_NONE)
        return false;
    va_start(args, fmt);
    (void)vsnprintf(reason, sizeof reason, fmt, args);
    va_end(args);
    buffer_init(&path, 160);
    for (int32_t i = 0; i < r->document_count; i++) {
        if (json_value_add_path(r->documents[i].json, at, &path)) {
            (void)utf8_escape(r->documents[i].name, UTF8_PLAIN, name, sizeof name);
            break;
        }
    }
    errmsg_set(r->why, "At %s#%.*s%s: %s", name,
               STR_ARG(utf8_prefix(buffer_str(&path), (int32_t)path.size)),
               path.overflowed ? "..." : "", reason);
    buffer_deinit(&path);
    r->error = error;
    return false;
}

void *json_refs_alloc(struct json_refs *r, struct arena *a, int32_t count, size_t size)
{
    void *memory = arena_array(a, (size_t)count, size);

    if (memory == NULL && r->error == ERR_NONE) {
        errmsg_set(r->why, "The schema needs more than %zu bytes of memory.", a->bytes_max);
        r->error = ERR_TOO_LARGE;
    }
    return memory;
}

/* ---- URIs (RFC 3986) ---- */

static struct str slice(struct str s, int32_t from, int32_t to)
{
    return (struct str){s.ptr + from, to - from};
}

/* The index of the first of `stops` at or after `from`, or the length. */
static int32_t index_of(struct str s, int32_t from, const char *stops)
{
    while (from < s.len && (s.ptr[from] == '\0' || strchr(stops, s.ptr[from]) == NULL))
        from++;
    return from;
}

static struct str without_fragment(struct str uri)
{
    return slice(uri, 0, index_of(uri, 0, "#"));
}

static struct str fragment_of(struct str uri)
{
    return slice(uri, MIN(index_of(uri, 0, "#") + 1, uri.len), uri.len);
}

/* Each part keeps its punctuation, so a missing part is empty. */
struct uri {
    struct str scheme, authority, path, query;
};

static struct uri split_uri(struct str s)
{
    int32_t colon = index_of(s, 0, ":/?");
    int32_t scheme_end = colon < s.len && s.ptr[colon] == ':' ? colon + 1 : 0;
    bool has_authority = s.len - scheme_end >= 2 && memcmp(s.ptr + scheme_end, "//", 2) == 0;
    int32_t path = has_authority ? index_of(s, scheme_end + 2, "/?") : scheme_end;
    int32_t query = index_of(s, path, "?");

    return (struct uri){slice(s, 0, scheme_end), slice(s, scheme_end, path), slice(s, path, query),
                        slice(s, query, s.len)};
}

/* A relative path may lead out of its folder, and then keeps each "..". */
static bool is_above_start(const struct buffer *path, size_t floor)
{
    return floor == 0 &&
           (path->size == 0 || (path->size >= 3 && strcmp(path->ptr + path->size - 3, "../") == 0));
}

/* Adds the segments of `path`, and resolves "." and "..". Nothing before `floor` is removed. */
static void add_segments(struct str path, size_t floor, struct buffer *out)
{
    for (int32_t at = 0, end; at < path.len; at = end + 1) {
        end = index_of(path, at, "/");
        if (str_eq_lit(slice(path, at, end), "..") && !is_above_start(out, floor)) {
            size_t size = out->size > floor ? out->size - 1 : out->size;

            while (size > floor && out->ptr[size - 1] != '/')
                size--;
            buffer_truncate(out, size);
        } else if (!str_eq_lit(slice(path, at, end), ".")) {
            buffer_add_str(out, slice(path, at, MIN(end + 1, path.len)));
        }
    }
}

/* Neither URI has a fragment. */
static void join_uris(struct str base_text, struct str ref_text, struct buffer *out)
{
    struct uri base = split_uri(base_text), ref = split_uri(ref_text);
    bool is_local = ref.scheme.len == 0 && ref.authority.len == 0;
    struct str folder = STR_EMPTY;

    buffer_add_str(out, ref.scheme.len > 0 ? ref.scheme : base.scheme);
    buffer_add_str(out, is_local ? base.authority : ref.authority);
    if (is_local && ref.path.len == 0) {
        ref.path = base.path;
    } else if (is_local && ref.path.ptr[0] != '/') {
        folder = base.path.len == 0 && base.authority.len > 0 ? STR_LIT("/") : base.path;
        while (folder.len > 0 && folder.ptr[folder.len - 1] != '/')
            folder.len--;
    }

    struct str start = folder.len > 0 ? folder : ref.path;
    size_t floor = out->size + (start.len > 0 && start.ptr[0] == '/');

    add_segments(folder, floor, out);
    add_segments(ref.path, floor, out);
    buffer_add_str(out, ref.query);
}

/* Returns the null string after an error. */
static struct str resolve_uri(struct json_refs *r, struct arena *a, struct str base, struct str ref,
                              const struct json_node *at)
{
    struct buffer joined;

    r->uri_bytes += base.len + ref.len;
    if (r->uri_bytes > URI_BYTES_MAX) {
        json_refs_fail(r, ERR_TOO_LARGE, at, "The schema's URIs have more than %d bytes in all.",
                       URI_BYTES_MAX);
        return STR_NULL;
    }
    buffer_init(&joined, INT32_MAX);
    join_uris(base, without_fragment(ref), &joined);

    int32_t size = (int32_t)joined.size;
    char *copy = json_refs_alloc(r, a, size, 1);

    if (copy != NULL && size > 0)
        memcpy(copy, joined.ptr, joined.size);
    buffer_deinit(&joined);
    return copy != NULL ? (struct str){copy, size} : STR_NULL;
}

/* ---- the maps ---- */

static const struct json_target *find(const struct hmap *m, struct str key)
{
    struct text_node *found = hmap_find_text(m, key);

    return found != NULL ? &CONTAINER_OF(found, struct entry, node)->target : NULL;
}

/* If the key is taken, the first target stays. Does nothing for the null key of an error. */
static void remember(struct json_refs *r, struct hmap *m, struct str key, struct json_target target)
{
    if (str_is_null(key) || find(m, key) != NULL)
        return;

    struct entry *e = json_refs_alloc(r, &r->scratch, 1, sizeof *e);

    if (e != NULL) {
        e->target = target;
        hmap_insert_text(m, &e->node, key);
    }
}

static struct str address_key(struct json_refs *r, const void *address, struct str name)
{
    int32_t size = (int32_t)sizeof address + name.len;
    char *key = json_refs_alloc(r, &r->scratch, size, 1);

    if (key == NULL)
        return STR_NULL;
    memcpy(key, &address, sizeof address);
    memcpy(key + sizeof address, name.ptr, (size_t)name.len);
    return (struct str){key, size};
}

const struct json_resource *json_refs_resource(const struct json_refs *r,
                                               const struct json_node *json,
                                               const struct json_resource *outer)
{
    const struct json_target *found =
        find(&r->by_json, (struct str){(const char *)&json, sizeof json});

    return found != NULL ? found->resource : outer;
}

/* ---- finding ids and anchors ---- */

/* Returns the empty string unless the member is a string. */
static struct str text_member(const struct json_node *json, const char *key)
{
    const struct json_node *member = json_value_member(json, str_from(key));

    return member != NULL && member->kind == JSON_NODE_STRING ? member->text : STR_EMPTY;
}

/* Like Confluent, this takes both http and https, and ignores a meta-schema that it does not know.
 */
static enum json_draft draft_of(const struct json_node *json, enum json_draft otherwise)
{
    static const struct {
        const char *path;
        enum json_draft draft;
    } known[] = {
        {"/schema", JSON_DRAFT_4},
        {"/draft-04/schema", JSON_DRAFT_4},
        {"/draft-06/schema", JSON_DRAFT_6},
        {"/draft-07/schema", JSON_DRAFT_7},
        {"/draft/2019-09/schema", JSON_DRAFT_2019},
        {"/draft/2020-12/schema", JSON_DRAFT_2020},
    };
    struct uri uri = split_uri(without_fragment(text_member(json, "$schema")));

    for (size_t i = 0; i < ARRAY_COUNT(known); i++) {
        if (str_eq_lit(uri.authority, "//json-schema.org") && str_eq_lit(uri.path, known[i].path))
            return known[i].draft;
    }
    return otherwise;
}

/* Up to draft 7, an id beside `$ref` is ignored. */
static struct str id_of(const struct json_node *json, enum json_draft draft)
{
    if (draft <= JSON_DRAFT_7 && text_member(json, "$ref").len > 0)
        return STR_EMPTY;
    return text_member(json, draft == JSON_DRAFT_4 ? "id" : "$id");
}

static struct json_resource *add_resource(struct json_refs *r, const struct json_node *json,
                                          struct str base, enum json_draft draft)
{
    struct json_resource *resource = json_refs_alloc(r, r->arena, 1, sizeof *resource);
    struct str uri = resolve_uri(r, r->arena, base, id_of(json, draft), json);

    if (resource == NULL || str_is_null(uri))
        return NULL;
    *resource = (struct json_resource){.json = json, .uri = uri, .draft = draft};
    remember(r, &r->by_uri, uri, (struct json_target){json, resource});
    remember(r, &r->by_json, address_key(r, json, STR_EMPTY), (struct json_target){json, resource});
    return resource;
}

static void add_anchor(struct json_refs *r, struct json_resource *resource,
                       const struct json_node *json, struct str name)
{
    if (name.len > 0)
        remember(r, &r->anchors, address_key(r, resource, name),
                 (struct json_target){json, resource});
}

static void add_dynamic_anchor(struct json_refs *r, struct json_resource *resource,
                               const struct json_node *json, struct str name)
{
    struct json_dynamic_anchor *anchor = json_refs_alloc(r, r->arena, 1, sizeof *anchor);

    if (anchor == NULL)
        return;
    *anchor = (struct json_dynamic_anchor){resource->dynamic_anchors, name, json, NULL};
    resource->dynamic_anchors = anchor;
    add_anchor(r, resource, json, name);
}

static void add_anchors(struct json_refs *r, struct json_resource *resource,
                        const struct json_node *json)
{
    const struct json_node *recursive = json_value_member(json, STR_LIT("$recursiveAnchor"));
    struct str dynamic = text_member(json, "$dynamicAnchor");

    add_anchor(r, resource, json, fragment_of(id_of(json, resource->draft)));
    if (resource->draft >= JSON_DRAFT_2019)
        add_anchor(r, resource, json, text_member(json, "$anchor"));
    if (resource->draft == JSON_DRAFT_2020 && dynamic.len > 0)
        add_dynamic_anchor(r, resource, json, dynamic);
    if (resource->draft == JSON_DRAFT_2019 && json == resource->json && recursive != NULL &&
        recursive->kind == JSON_NODE_TRUE)
        add_dynamic_anchor(r, resource, json, STR_EMPTY);
}

static bool is_one_of(struct str key, const char *const *names)
{
    while (*names != NULL && !str_eq_lit(key, *names))
        names++;
    return *names != NULL;
}

/* An id counts only where a schema can stand, and so not inside `enum` or `default`. */
static void scan(struct json_refs *r, const struct json_node *json, struct json_resource *resource)
{
    /* clang-format off */
    static const char *const with_named_schemas[] = {
        "properties", "definitions", "$defs", "patternProperties", "dependencies",
        "dependentSchemas", NULL};
    static const char *const with_schemas[] = {
        "items", "additionalProperties", "allOf", "anyOf", "oneOf", "not", "if", "then", "else",
        "prefixItems", "additionalItems", "contains", "propertyNames", "unevaluatedItems",
        "unevaluatedProperties", NULL};
    /* clang-format on */

    if (json->kind != JSON_NODE_OBJECT || json->count == 0)
        return;
    if (json != resource->json && without_fragment(id_of(json, resource->draft)).len > 0)
        resource = add_resource(r, json, resource->uri, draft_of(json, resource->draft));
    if (resource == NULL)
        return;
    add_anchors(r, resource, json);
    for (int32_t i = 0; i < json->count && r->error == ERR_NONE; i++) {
        const struct json_node *member = &json->children[i];

        if (member->count == 0)
            continue;

        bool has_schemas = is_one_of(member->key, with_schemas);

        if (has_schemas && member->kind == JSON_NODE_OBJECT) {
            scan(r, member, resource);
        } else if (has_schemas || is_one_of(member->key, with_named_schemas)) {
            for (int32_t j = 0; j < member->count && r->error == ERR_NONE; j++)
                scan(r, &member->children[j], resource);
        }
    }
}

static bool parse_import(struct json_refs *r, const struct schema_import *import)
{
    struct json_document *d = &r->documents[r->document_count];
    struct errmsg reason;
    char name[80];

    d->name = import->name.len > 0 ? import->name : STR_EMPTY;
    r->error = json_node_parse(r->arena, import->text, 0, &d->json, &reason);
    if (r->error != ERR_NONE) {
        (void)utf8_escape(d->name, UTF8_PLAIN, name, sizeof name);
        errmsg_set(r->why, "In the reference %s: %s", name, reason.text);
        return false;
    }
    (void)json_value_sort_members(d->json);
    r->document_count++;
    return true;
}

/* An import is known by its name, by that name relative to the root's id, and by its own id. */
static void add_import(struct json_refs *r, const struct json_document *d,
                       const struct json_resource *root)
{
    struct str uri = resolve_uri(r, &r->scratch, root->uri, d->name, d->json);
    struct json_resource *resource =
        str_is_null(uri) ? NULL : add_resource(r, d->json, uri, draft_of(d->json, root->draft));

    if (resource == NULL)
        return;

    /* A name replaces an id, because copies of a schema often keep the id of the original. */
    const struct str names[] = {uri, without_fragment(d->name)};

    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        struct text_node *taken = hmap_find_text(&r->by_uri, names[i]);

        if (taken != NULL)
            hmap_remove(&r->by_uri, &taken->node);
        remember(r, &r->by_uri, names[i], (struct json_target){d->json, resource});
    }
    scan(r, d->json, resource);
}

bool json_refs_load(struct json_refs *r, const struct json_node *root,
                    const struct schema_source *source)
{
    /* The seed depends on every key, so that keys cannot be chosen to collide. */
    uint64_t seed = hash_bytes(0, source->text.ptr, (size_t)source->text.len);

    r->documents = json_refs_alloc(r, &r->scratch, source->import_count + 1, sizeof *r->documents);
    if (r->documents == NULL)
        return false;
    (void)json_value_sort_members(root);
    r->documents[r->document_count++] = (struct json_document){STR_EMPTY, root};
    for (int32_t i = 0; i < source->import_count; i++) {
        if (!parse_import(r, &source->imports[i]))
            return false;
        seed = hash_bytes(seed, source->imports[i].text.ptr, (size_t)source->imports[i].text.len);
    }
    r->by_uri.seed = r->anchors.seed = seed;

    struct json_resource *resource = add_resource(r, root, STR_EMPTY, draft_of(root, JSON_DRAFT_7));

    if (resource == NULL)
        return false;
    scan(r, root, resource);
    for (int32_t i = 1; i < r->document_count && r->error == ERR_NONE; i++)
        add_import(r, &r->documents[i], resource);
    return r->error == ERR_NONE;
}

/* ---- resolving ---- */

static int hex_value(char c)
{
    return c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10;
}

/* `out` has room for `s`. */
static struct str percent_decode(struct str s, char *out)
{
    int32_t size = 0;

    for (int32_t i = 0; i < s.len; i++) {
        if (s.ptr[i] == '%' && i + 2 < s.len && isxdigit((unsigned char)s.ptr[i + 1]) &&
            isxdigit((unsigned char)s.ptr[i + 2])) {
            out[size++] = (char)(hex_value(s.ptr[i + 1]) * 16 + hex_value(s.ptr[i + 2]));
            i += 2;
        } else {
            out[size++] = s.ptr[i];
        }
    }
    return (struct str){out, size};
}

/* Takes one step of a JSON pointer (RFC 6901), which it unescapes in place. */
static const struct json_node *child_at(const struct json_node *json, char *step, int32_t length)
{
    int32_t size = 0, index = 0;

    for (int32_t i = 0; i < length; i++) {
        if (step[i] == '~' && i + 1 < length && (step[i + 1] == '0' || step[i + 1] == '1'))
            step[size++] = step[++i] == '0' ? '~' : '/';
        else
            step[size++] = step[i];
    }
    if (json->kind != JSON_NODE_ARRAY)
        return json_value_member(json, (struct str){step, size});
    if (!parse_int32((struct str){step, size}, &index) || index < 0 || index >= json->count)
        return NULL;
    return &json->children[index];
}

static struct json_target find_fragment(struct json_refs *r, const struct json_resource *resource,
                                        struct str encoded)
{
    struct json_target target = {resource->json, resource};
    char *text = json_refs_alloc(r, &r->scratch, encoded.len, 1);

    if (text == NULL)
        return (struct json_target){0};

    struct str fragment = percent_decode(encoded, text);

    if (fragment.len > 0 && text[0] != '/') {
        struct str key = address_key(r, resource, fragment);
        const struct json_target *anchor = str_is_null(key) ? NULL : find(&r->anchors, key);

        return anchor != NULL ? *anchor : (struct json_target){0};
    }
    for (int32_t at = 0, end; at < fragment.len && target.json != NULL; at = end) {
        end = index_of(fragment, at + 1, "/");
        target.json = child_at(target.json, text + at + 1, end - at - 1);
        target.resource = json_refs_resource(r, target.json, target.resource);
    }
    return target;
}

bool json_refs_resolve(struct json_refs *r, const struct json_resource *from,
                       const struct json_node *ref, struct json_target *out)
{
    struct str name = without_fragment(ref->text);
    const struct json_resource *resource = from;
    char shown[100];

    if (name.len > 0) {
        struct str uri = resolve_uri(r, &r->scratch, from->uri, name, ref);
        const struct json_target *found = str_is_null(uri) ? NULL : find(&r->by_uri, uri);

        found = found != NULL ? found : find(&r->by_uri, name);
        resource = found != NULL ? found->resource : NULL;
    }
    *out = resource != NULL ? find_fragment(r, resource, fragment_of(ref->text))
                            : (struct json_target){0};
    if (out->json != NULL)
        return r->error == ERR_NONE;
    json_value_excerpt(ref, shown, sizeof shown);
    if (resource != NULL)
        return json_refs_fail(r, ERR_MALFORMED, ref, "The target of %s does not exist.", shown);
    return json_refs_fail(r, ERR_MALFORMED, ref,
                          "%s is not among the schema's references. Register that schema and list "
                          "it in \"references\", because no URL is fetched.",
                          shown);
}
