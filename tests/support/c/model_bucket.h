/* tests/support/c/model_bucket.h -- an object store for the states of model_search.h.
 *
 * A state holds the numbers of the objects that exist, in the order of their keys. Objects with the
 * same key and bytes have the same number. Every request succeeds at once, and every object is old.
 */
#ifndef FLUXMQ_TESTS_MODEL_BUCKET_H
#define FLUXMQ_TESTS_MODEL_BUCKET_H

#include <stdlib.h>
#include <string.h>

#include "broker/os/object_store.h"
#include "protocol/base/hmap.h"
#include "tests/support/c/model_search.h"

#define MODEL_OBJECTS_MAX 39

struct model_objects {
    uint32_t count, numbers[MODEL_OBJECTS_MAX];
};

struct model_object {
    char *key;
    uint8_t *bytes;
    size_t size;
};

struct model_bucket {
    struct object_store store;
    struct model_objects *present; /* the caller points it into the state */
    int change_count;              /* of keys other than the owner's */
    struct model_set known;
    struct model_object *objects;
};

static struct model_bucket *model_bucket_of(struct object_store *s)
{
    return CONTAINER_OF(s, struct model_bucket, store);
}

static const struct model_object *model_bucket_at(const struct model_bucket *b, uint32_t position)
{
    return &b->objects[b->present->numbers[position]];
}

/* The position of the first key that is not lower. */
static uint32_t model_bucket_seek(const struct model_bucket *b, const char *key)
{
    uint32_t at = 0;

    while (at < b->present->count && strcmp(model_bucket_at(b, at)->key, key) < 0)
        at++;
    return at;
}

/* NULL if the bucket lacks the key. */
static const struct model_object *model_bucket_find(const struct model_bucket *b, const char *key)
{
    const uint32_t at = model_bucket_seek(b, key);

    return at < b->present->count && strcmp(model_bucket_at(b, at)->key, key) == 0
               ? model_bucket_at(b, at)
               : NULL;
}

static void model_bucket_drop(struct model_bucket *b, const char *key)
{
    struct model_objects *o = b->present;
    const uint32_t at = model_bucket_seek(b, key);

    if (model_bucket_find(b, key) == NULL)
        return;
    memmove(o->numbers + at, o->numbers + at + 1, (--o->count - at) * sizeof *o->numbers);
    o->numbers[o->count] = 0;
    b->change_count += strstr(key, "/owner") == NULL;
}

static enum s3_status model_bucket_remove(struct object_store *s, const char *key,
                                          UNUSED struct s3_limit limit, UNUSED struct s3_failure *f)
{
    model_bucket_drop(model_bucket_of(s), key);
    return S3_OK;
}

static enum s3_status model_bucket_put(struct object_store *s, const char *key,
                                       struct bytes content, UNUSED struct s3_limit limit,
                                       UNUSED struct s3_failure *f)
{
    struct model_bucket *b = model_bucket_of(s);
    struct model_objects *o = b->present;
    const size_t size = (size_t)content.len;
    const uint32_t count = b->known.count, at = model_bucket_seek(b, key);
    const uint32_t number =
        model_set_number(&b->known, hash_bytes(hash_bytes(0, key, strlen(key)), content.ptr, size));

    if (number == count) {
        if ((count & (count - 1)) == 0)
            b->objects = xrealloc(b->objects, (2 * (size_t)count + 1) * sizeof *b->objects);
        b->objects[number] =
            (struct model_object){xstrdup(key), memcpy(xmalloc(size + 1), content.ptr, size), size};
    }
    model_bucket_drop(b, key);
    CHECK(o->count < MODEL_OBJECTS_MAX);
    memmove(o->numbers + at + 1, o->numbers + at, (o->count++ - at) * sizeof *o->numbers);
    o->numbers[at] = number;
    b->change_count += strstr(key, "/owner") == NULL;
    return S3_OK;
}

static enum s3_status model_bucket_create(struct object_store *s, const char *key,
                                          struct bytes content, struct s3_limit limit,
                                          struct s3_failure *f)
{
    return model_bucket_find(model_bucket_of(s), key) != NULL
               ? s3_failure_set(f, S3_EXISTS, "%s exists", key)
               : model_bucket_put(s, key, content, limit, f);
}

static enum s3_status model_bucket_get_range(struct object_store *s, const char *key,
                                             int64_t offset, size_t size, char *spare,
                                             UNUSED struct s3_limit limit, struct s3_object *out,
                                             struct s3_failure *f)
{
    const struct model_object *o = model_bucket_find(model_bucket_of(s), key);

    free(spare);
    if (o == NULL)
        return s3_failure_set(f, S3_NO_SUCH_KEY, "%s is missing", key);
    size = MIN(size, o->size - (size_t)offset);
    *out = (struct s3_object){.bytes = memcpy(xmalloc(size + 1), o->bytes + offset, size),
                              .size = size,
                              .object_size = (int64_t)o->size};
    return S3_OK;
}

static enum s3_status model_bucket_get(struct object_store *s, const char *key, size_t size_max,
                                       struct s3_limit limit, struct s3_object *out,
                                       struct s3_failure *f)
{
    return model_bucket_get_range(s, key, 0, size_max, NULL, limit, out, f);
}

static enum s3_status model_bucket_list(struct object_store *s, const struct s3_query *query,
                                        UNUSED struct s3_limit limit, struct s3_listing *out,
                                        UNUSED struct s3_failure *f)
{
    const struct model_bucket *b = model_bucket_of(s);

    CHECK(query->delimiter == NULL);
    *out = (struct s3_listing){.entries = xcalloc(b->present->count + 1, sizeof *out->entries),
                               .date_ms = 2000};
    for (uint32_t at = model_bucket_seek(b, query->prefix); at < b->present->count; at++) {
        const struct model_object *o = model_bucket_at(b, at);

        if (strncmp(o->key, query->prefix, strlen(query->prefix)) != 0)
            break;
        out->entries[out->count++] = (struct s3_entry){
            .key = xstrdup(o->key), .size = (int64_t)o->size, .modified_ms = 1000};
    }
    return S3_OK;
}

static void model_bucket_free(struct object_store *s)
{
    struct model_bucket *b = model_bucket_of(s);

    for (uint32_t k = 0; k < b->known.count; k++) {
        free(b->objects[k].key);
        free(b->objects[k].bytes);
    }
    free(b->objects);
    model_set_deinit(&b->known);
}

static const struct object_store_ops MODEL_BUCKET_OPS = {
    model_bucket_put,  model_bucket_create, model_bucket_get,  model_bucket_get_range,
    model_bucket_list, model_bucket_remove, model_bucket_free,
};

#endif
