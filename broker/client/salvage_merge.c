#include "broker/client/salvage_merge.h"

#include <stdlib.h>

struct input {
    struct salvage_stream *stream;
    const struct salvage_record *head; /* NULL: the stream has ended */
};

static bool precedes(const struct salvage_record *a, const struct salvage_record *b)
{
    return a->leader_epoch != b->leader_epoch ? a->leader_epoch < b->leader_epoch
                                              : a->record.offset < b->record.offset;
}

static bool same_bytes(struct bytes a, struct bytes b)
{
    return a.len == b.len && (a.len <= 0 || memcmp(a.ptr, b.ptr, (size_t)a.len) == 0);
}

static bool is_copy(const struct salvage_record *a, const struct salvage_record *b)
{
    const struct record *x = &a->record, *y = &b->record;

    return a->leader_epoch == b->leader_epoch && x->offset == y->offset &&
           x->timestamp == y->timestamp && same_bytes(x->key, y->key) &&
           same_bytes(x->value, y->value) && same_bytes(x->headers, y->headers);
}

static struct input *find_first(struct input *inputs, size_t count)
{
    struct input *first = NULL;

    for (struct input *in = inputs; in < inputs + count; in++)
        if (in->head != NULL && (first == NULL || precedes(in->head, first->head)))
            first = in;
    return first;
}

bool salvage_merge(const struct salvage_source *source, const struct salvage_item *items,
                   size_t count, salvage_visitor *visit)
{
    CHECK(count > 0 && count <= SALVAGE_MERGE_ITEMS_MAX);

    struct input *inputs = xcalloc(count, sizeof *inputs), *first;

    for (size_t i = 0; i < count; i++) {
        inputs[i].stream = salvage_stream_new(source, &items[i]);
        inputs[i].head = salvage_stream_next(inputs[i].stream);
    }
    while ((first = find_first(inputs, count)) != NULL) {
        enum salvage_outcome outcome = first->head->outcome;

        for (struct input *in = first + 1; in < inputs + count; in++) {
            if (in->head == NULL || !is_copy(in->head, first->head))
                continue;
            outcome = MAX(outcome, in->head->outcome);
            in->head = salvage_stream_next(in->stream);
        }
        if (!visit(source->ctx, &items[first - inputs], &first->head->record, outcome))
            break;
        first->head = salvage_stream_next(first->stream);
    }

    bool is_complete = first == NULL;

    for (size_t i = 0; i < count; i++)
        salvage_stream_free(inputs[i].stream);
    free(inputs);
    return is_complete;
}
