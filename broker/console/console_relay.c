#include "broker/console/console_relay.h"

/* CS2: none of these changes anything. The versions are the newest that the pages understand. */
static const struct {
    int16_t key, version_max;
} relayed_apis[] = {
    {API_METADATA, 12},
    {API_DESCRIBE_CLUSTER, 2},
    {API_DESCRIBE_QUORUM, 2},
    {API_DESCRIBE_LOG_DIRS, 4},
    {API_DESCRIBE_CONFIGS, 4},
    {API_LIST_OFFSETS, 7},
    {API_FIND_COORDINATOR, 4},
    {API_LIST_GROUPS, 5},
    {API_DESCRIBE_GROUPS, 6},
    {API_CONSUMER_GROUP_DESCRIBE, 1},
    {API_OFFSET_FETCH, 9},
    {API_SHARE_GROUP_DESCRIBE, 1},
    {API_DESCRIBE_SHARE_GROUP_OFFSETS, 1},
    {API_STREAMS_GROUP_DESCRIBE, 1},
    {API_LIST_TRANSACTIONS, 1},
    {API_DESCRIBE_TRANSACTIONS, 0},
    {API_DESCRIBE_ACLS, 3},
    {API_API_VERSIONS, 3},
};

/* The layout of every array field. */
struct any_array {
    void *v;
    int32_t n;
};

struct parser {
    struct arena *arena;
    struct errmsg *why;
};

static size_t size_of(uint8_t type, const struct codec_struct *of)
{
    switch (type) {
    case CODEC_INT8:
        return sizeof(int8_t);
    case CODEC_INT32:
        return sizeof(int32_t);
    case CODEC_INT64:
        return sizeof(int64_t);
    case CODEC_STRING:
        return sizeof(struct str);
    case CODEC_STRUCT:
        return of->size;
    default:
        return 0;
    }
}

static bool read_scalar(uint8_t type, const json_t *j, void *out)
{
    int64_t number = json_integer_value(j);

    if (type == CODEC_BOOL && json_is_boolean(j))
        *(bool *)out = json_is_true(j);
    else if (type == CODEC_INT8 && json_is_integer(j) && number >= INT8_MIN && number <= INT8_MAX)
        *(int8_t *)out = (int8_t)number;
    else if (type == CODEC_INT32 && json_is_integer(j) && number >= INT32_MIN &&
             number <= INT32_MAX)
        *(int32_t *)out = (int32_t)number;
    else if (type == CODEC_INT64 && json_is_integer(j))
        *(int64_t *)out = number;
    else if (type == CODEC_STRING && json_is_null(j))
        *(struct str *)out = STR_NULL;
    else if (type == CODEC_STRING && json_is_string(j) && json_string_length(j) <= CODEC_STRING_MAX)
        *(struct str *)out = (struct str){json_string_value(j), (int32_t)json_string_length(j)};
    else
        return false;
    return true;
}

/* NOLINTBEGIN(misc-no-recursion): the depth is that of the schema, whatever the JSON's is. */
static bool read_struct(struct parser *p, const struct codec_struct *d, json_t *j, void *out);

static bool read_array(struct parser *p, const struct codec_field *f, const json_t *j, void *out)
{
    size_t size = size_of(f->element, f->of), count = json_array_size(j);
    struct any_array array = {NULL, -1};

    if (!json_is_null(j)) {
        if (!json_is_array(j) || size == 0 || count > CODEC_ARRAY_MAX)
            return false;
        array = (struct any_array){arena_array(p->arena, count + 1, size), (int32_t)count};
        if (array.v == NULL)
            return false;
    }
    for (int32_t i = 0; i < array.n; i++) {
        json_t *item = json_array_get(j, (size_t)i);
        void *element = (char *)array.v + (size_t)i * size;

        if (f->element == CODEC_STRUCT ? !read_struct(p, f->of, item, element)
                                       : !read_scalar(f->element, item, element))
            return false;
    }
    memcpy(out, &array, sizeof array);
    return true;
}

static bool read_struct(struct parser *p, const struct codec_struct *d, json_t *j, void *out)
{
    size_t known = 0;

    codec_init(d, out);
    for (const struct codec_field *f = d->fields; f < d->fields + d->field_count; f++) {
        const json_t *value = json_object_get(j, f->name);
        void *field = (char *)out + f->offset;

        if (value == NULL)
            continue;
        known++;
        if (f->type == CODEC_ARRAY_OF ? read_array(p, f, value, field)
                                      : read_scalar(f->type, value, field))
            continue;
        if (p->why->text[0] == '\0')
            errmsg_set(p->why, "The field %s of %s has a value that does not fit.", f->name,
                       d->name);
        return false;
    }
    if (json_is_object(j) && known == json_object_size(j))
        return true;
    errmsg_set(p->why, "%s must be an object with only the fields of Kafka's schema.", d->name);
    return false;
}
/* NOLINTEND(misc-no-recursion) */

static void make_harmless(const struct console_relayed *r)
{
    if (r->api->key == API_METADATA)
        ((struct metadata_request *)r->request)->allow_auto_topic_creation = false;
    if (r->api->key == API_LIST_OFFSETS)
        ((struct list_offsets_request *)r->request)->replica_id = -1; /* a consumer */
}

bool console_relay_parse(const char *api_name, json_t *fields, struct arena *a,
                         struct console_relayed *out, struct errmsg *why)
{
    struct parser p = {a, why};
    size_t i = 0;

    while (i < ARRAY_COUNT(relayed_apis) &&
           strcmp(api_find(relayed_apis[i].key)->name, api_name) != 0)
        i++;
    if (i == ARRAY_COUNT(relayed_apis)) {
        errmsg_set(why, "The console is read-only and does not send this API.");
        return false;
    }
    out->api = api_find(relayed_apis[i].key);
    out->version_max = relayed_apis[i].version_max;
    out->request = arena_alloc(a, out->api->request->size);
    CHECK(out->request != NULL);
    why->text[0] = '\0';
    codec_init(out->api->request, out->request);
    if (fields != NULL && !read_struct(&p, out->api->request, fields, out->request))
        return false;
    make_harmless(out);
    if (codec_size(out->api->request, out->version_max, out->request) != SIZE_MAX)
        return true;
    errmsg_set(why, "The fields do not fit version %d of %s.", out->version_max, api_name);
    return false;
}
