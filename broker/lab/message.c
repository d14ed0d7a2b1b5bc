#include "broker/lab/message.h"

#include "broker/text/words.h"
#include "protocol/records/record_batch.h"

/* Returns true to end the walk. */
typedef bool visit_fn(const struct codec_field *f, void *value, const void *ctx);

/* NOLINTNEXTLINE(misc-no-recursion): the schemas bound the depth. */
static bool walk(const struct codec_struct *d, void *message, visit_fn *visit, const void *ctx)
{
    for (const struct codec_field *f = d->fields; f < d->fields + d->field_count; f++) {
        char *value = (char *)message + f->offset;
        struct int8_array array = {0};

        if (f->type == CODEC_ARRAY_OF && f->element == CODEC_STRUCT)
            memcpy(&array, value, sizeof array);
        else if (visit(f, value, ctx))
            return true;
        for (int32_t i = 0; i < array.n; i++)
            if (walk(f->of, array.v + (size_t)i * f->of->size, visit, ctx))
                return true;
    }
    return false;
}

static bool is_field(const struct codec_field *f, enum codec_type type, const char *names)
{
    return f->type == type && words_have(names, str_from(f->name));
}

struct str message_text(const struct codec_struct *d, const void *message, const char *field)
{
    struct str text = STR_NULL;

    for (const struct codec_field *f = d->fields; f < d->fields + d->field_count; f++)
        if (is_field(f, CODEC_STRING, field))
            memcpy(&text, (const char *)message + f->offset, sizeof text);
    return text;
}

static bool is_topic_name(const struct codec_field *f, void *value, const void *name)
{
    return is_field(f, CODEC_STRING, "name topic") && str_eq_lit(*(struct str *)value, name);
}

static bool is_topic_id(const struct codec_field *f, void *value, const void *id)
{
    return f->type == CODEC_UUID && uuid_eq(value, id);
}

bool message_has_topic(const struct codec_struct *d, void *message, const char *name,
                       const struct uuid *id)
{
    return walk(d, message, is_topic_name, name) ||
           (id != NULL && walk(d, message, is_topic_id, id));
}

static bool is_error(const struct codec_field *f, void *value, const void *ctx)
{
    int16_t *found = *(int16_t *const *)ctx;

    if (is_field(f, CODEC_INT16, "errorCode"))
        *found = *(int16_t *)value;
    return *found != 0;
}

int16_t message_error(const struct codec_struct *d, void *response)
{
    int16_t code = 0, *found = &code;

    walk(d, response, is_error, (const void *)&found);
    return code;
}

static bool fail_field(const struct codec_field *f, void *value, const void *error)
{
    if (is_field(f, CODEC_INT16, "errorCode"))
        *(int16_t *)value = err_to_wire(*(const enum err *)error);
    else if (is_field(f, CODEC_INT16, "producerEpoch"))
        *(int16_t *)value = -1;
    else if (f->type == CODEC_INT64) /* offsets, times and producer ids */
        *(int64_t *)value = -1;
    else if (f->type == CODEC_RECORDS)
        ((struct records *)value)->len = 0;
    return false;
}

void message_fail(const struct api_desc *api, void *response, enum err error)
{
    walk(api->response, response, fail_field, &error);
    if (api->key != API_FETCH)
        return;

    struct fetch_response *r = response;

    r->error_code = 0; /* this one is about the fetch session */
    for (int32_t t = 0; t < r->responses.n; t++)
        for (int32_t p = 0; p < r->responses.v[t].partitions.n; p++)
            r->responses.v[t].partitions.v[p].aborted_transactions.n = 0;
}

static bool is_list(const struct codec_field *f)
{
    return f->type == CODEC_ARRAY_OF && f->element == CODEC_STRUCT && f->tag < 0;
}

/* Copies the names of topics and partitions. At each level, the first lists correspond.
 * NOLINTNEXTLINE(misc-no-recursion): the schemas bound the depth. */
static bool mirror(const struct codec_struct *from, const void *request,
                   const struct codec_struct *to, void *response, struct arena *a)
{
    struct int8_array asked = {0}, answered = {0};
    const struct codec_field *asked_field = NULL, *answered_field = NULL;

    for (const struct codec_field *f = from->fields; f < from->fields + from->field_count; f++) {
        for (const struct codec_field *t = to->fields; t < to->fields + to->field_count; t++) {
            const char *value = (const char *)request + f->offset;
            char *copy = (char *)response + t->offset;

            if (is_list(f) && is_list(t) && asked_field == NULL) {
                asked_field = f;
                answered_field = t;
                memcpy(&asked, value, sizeof asked);
                if (!codec_array_new(a, asked.n, t->of, copy))
                    return false;
                memcpy(&answered, copy, sizeof answered);
            } else if (is_field(f, CODEC_STRING, t->name) && t->type == f->type) {
                memcpy(copy, value, sizeof(struct str));
            } else if (is_field(f, CODEC_UUID, t->name) && t->type == f->type) {
                memcpy(copy, value, sizeof(struct uuid));
            } else if (is_field(f, CODEC_INT32, t->name) && t->type == f->type) {
                memcpy(copy, value, sizeof(int32_t));
            }
        }
    }
    for (int32_t i = 0; i < answered.n; i++)
        if (!mirror(asked_field->of, asked.v + (size_t)i * asked_field->of->size,
                    answered_field->of, answered.v + (size_t)i * answered_field->of->size, a))
            return false;
    return true;
}

void *message_response_to(const struct api_desc *api, const void *request, struct arena *a)
{
    void *response = arena_alloc(a, api->response->size);
    bool has_partitions = api->key == API_PRODUCE || api->key == API_OFFSET_COMMIT ||
                          api->key == API_TXN_OFFSET_COMMIT;

    if (response == NULL)
        return NULL;
    codec_init(api->response, response);
    return !has_partitions || mirror(api->request, request, api->response, response, a) ? response
                                                                                        : NULL;
}

bool message_next_batch(struct records *rest, struct message_batch *out)
{
    struct record_batch b;

    if (rest->len <= 0 || record_batch_frame(rest->ptr, (size_t)rest->len, &b) != ERR_NONE)
        return false;
    *out = (struct message_batch){.base_offset = MIN(b.base_offset, INT64_MAX / 2),
                                  .count = (int64_t)(uint32_t)b.last_offset_delta + 1,
                                  .producer_id = b.producer_id,
                                  .sequence = b.base_sequence,
                                  .is_transactional = record_batch_is_transactional(&b),
                                  .is_control = record_batch_is_control(&b)};
    rest->ptr += b.size_bytes;
    rest->len -= b.size_bytes;
    return true;
}
