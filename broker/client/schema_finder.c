#include "broker/client/schema_finder.h"

#include <stdlib.h>

#include "broker/client/registry_schema.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"

#define LOOKUP_BYTES_MAX ((size_t)128 << 20)
#define TOPIC_BYTES_MAX  512 /* with its context */

/* A GUID; or an id, whether it is of a key, and the topic. */
struct key {
    char text[1 + sizeof(int32_t) + TOPIC_BYTES_MAX];
    int32_t size;
};

struct entry {
    struct text_node node;
    struct list_node use;
    struct key key;
    size_t bytes;
    struct found_schema found;
    /* Of a failure. */
    enum err err;
    struct errmsg why;
    int64_t expires_ms;
};

struct schema_finder {
    struct hmap entries;
    struct list by_use; /* the least recently used entry is the first */
    size_t bytes, bytes_max;
};

struct schema_finder *schema_finder_new(size_t bytes_max)
{
    struct schema_finder *f = xcalloc(1, sizeof *f);

    hmap_init(&f->entries, (uintptr_t)f); /* a producer, which chooses the ids, cannot know it */
    list_init(&f->by_use);
    f->bytes_max = bytes_max;
    return f;
}

static void drop(struct schema_finder *f, struct entry *e)
{
    hmap_remove(&f->entries, &e->node.node);
    f->bytes -= e->bytes;
    schema_unref(e->found.schema);
    free(e);
}

static void drop_oldest(struct schema_finder *f)
{
    drop(f, list_entry(list_pop_front(&f->by_use), struct entry, use));
}

void schema_finder_free(struct schema_finder *f)
{
    if (f == NULL)
        return;
    while (f->entries.count > 0)
        drop_oldest(f);
    hmap_deinit(&f->entries);
    free(f);
}

static void make_key(const struct schema_wanted *w, struct key *k)
{
    size_t topic_size = (size_t)MIN(MAX(w->topic.len, 0), TOPIC_BYTES_MAX);

    if (w->frame->id < 0) {
        k->text[0] = 'g';
        memcpy(k->text + 1, &w->frame->guid, sizeof w->frame->guid);
        k->size = 1 + (int32_t)sizeof w->frame->guid;
        return;
    }
    k->text[0] = w->is_key ? 'k' : 'v';
    store_be32(k->text + 1, (uint32_t)w->frame->id);
    if (topic_size > 0)
        memcpy(k->text + 1 + sizeof(int32_t), w->topic.ptr, topic_size);
    k->size = (int32_t)(1 + sizeof(int32_t) + topic_size);
}

static enum err get_by_id(const struct registry_client *c, const struct schema_wanted *w,
                          struct arena *a, struct registry_schema *out, struct errmsg *why)
{
    struct str topic = registry_client_escape(a, w->topic);
    struct str target = arena_printf(a, "/schemas/ids/%d?subject=%.*s-%s", w->frame->id,
                                     STR_ARG(topic), w->is_key ? "key" : "value");

    return registry_schema_get(c, target, a, out, why);
}

static enum err look_up(const struct registry_client *c, const struct schema_wanted *w,
                        struct found_schema *out, struct errmsg *why)
{
    char name[SCHEMA_GUID_TEXT_SIZE];
    struct registry_schema s;
    struct errmsg cause;
    struct arena a;
    enum err e;

    arena_init(&a, LOOKUP_BYTES_MAX);
    if (w->frame->id >= 0) {
        (void)snprintf(name, sizeof name, "%d", w->frame->id);
        e = get_by_id(c, w, &a, &s, &cause);
    } else {
        schema_guid_format(&w->frame->guid, name);
        e = registry_schema_get(c, arena_printf(&a, "/schemas/guids/%s", name), &a, &s, &cause);
    }
    if (e == ERR_NOT_FOUND) {
        errmsg_set(why, "the registry has no schema %s", name);
    } else if (e != ERR_NONE) {
        errmsg_set(why, "cannot get schema %s: %.440s", name, cause.text);
    } else {
        out->id = w->frame->id >= 0 ? w->frame->id : s.id;
        e = registry_schema_parse(c, &s, &a, &out->schema, &cause);
        if (e != ERR_NONE)
            errmsg_set(why, "cannot use schema %s: %.440s", name, cause.text);
    }
    arena_deinit(&a);
    return e;
}

/* Returns NULL if the key is unknown, or if its failure has expired. */
static struct entry *take_entry(struct schema_finder *f, const struct key *k, int64_t now_ms)
{
    struct text_node *n = hmap_find_text(&f->entries, (struct str){k->text, k->size});

    if (n == NULL)
        return NULL;

    struct entry *e = CONTAINER_OF(n, struct entry, node);

    list_remove(&e->use);
    if (e->err != ERR_NONE && now_ms >= e->expires_ms) {
        drop(f, e);
        return NULL;
    }
    list_push_back(&f->by_use, &e->use);
    return e;
}

static void keep(struct schema_finder *f, struct entry *e)
{
    e->bytes = sizeof *e + (e->found.schema != NULL ? schema_bytes(e->found.schema) : 0);
    while (f->entries.count > 0 && f->bytes + e->bytes > f->bytes_max)
        drop_oldest(f);
    f->bytes += e->bytes;
    hmap_insert_text(&f->entries, &e->node, (struct str){e->key.text, e->key.size});
    list_push_back(&f->by_use, &e->use);
}

enum err schema_finder_find(struct schema_finder *f, const struct registry_client *c,
                            const struct schema_wanted *wanted, struct found_schema *out,
                            struct errmsg *why)
{
    struct key key;

    make_key(wanted, &key);

    struct entry *e = take_entry(f, &key, wanted->now_ms);

    if (e == NULL && c == NULL) {
        errmsg_set(why, "the schema has not been fetched from the registry");
        return ERR_AGAIN;
    }
    if (e == NULL) {
        e = xcalloc(1, sizeof *e);
        e->key = key;
        e->expires_ms = wanted->now_ms + SCHEMA_FINDER_MISS_MS;
        e->err = look_up(c, wanted, &e->found, &e->why);
        if (e->err == ERR_CLOSED) {
            *why = e->why;
            free(e);
            return ERR_CLOSED;
        }
        keep(f, e);
    }
    if (e->err != ERR_NONE)
        *why = e->why;
    *out = e->found;
    return e->err;
}
