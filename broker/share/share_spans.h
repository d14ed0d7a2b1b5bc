/* broker/share/share_spans.h -- the unfinished records of a share partition, as sorted spans.
 *
 * Every change is one pass from the lowest offset to the highest, which writes a new array. So a
 * request takes linear time however it splits the spans, and an empty list holds no memory.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_SHARE_SPANS_H
#define FLUXMQ_BROKER_SHARE_SPANS_H

#include <stdbool.h>
#include <stdint.h>

struct share_holder;

enum share_span_state {
    SPAN_AVAILABLE,
    SPAN_HELD,      /* `holder` has the lock until `due_ns` */
    SPAN_RELEASED,  /* available once `version` is durable and `due_ns` has come */
    SPAN_REJECTED,  /* its dead letters may be written once `version` is durable */
    SPAN_EXHAUSTED, /* likewise */
};

/* Consecutive offsets in one state. The fields that the state does not use are 0. */
struct share_span {
    int64_t first, last;
    struct share_holder *holder;
    uint64_t acquired_ns, due_ns, version;
    int32_t first_delivery_size; /* late deliveries are fractions of it */
    int16_t delivery_count;
    uint8_t state;   /* enum share_span_state */
    bool is_written; /* the dead-letter write that is under way includes it */
};

struct share_spans {
    struct share_span *v;
    int32_t count;
};

struct share_pass {
    struct share_spans *from, to;
    int32_t next, capacity;
};

static inline int64_t share_span_size(const struct share_span *s)
{
    return s->last - s->first + 1;
}

/* The list must not be read until share_pass_end(). */
struct share_pass share_pass_begin(struct share_spans *spans);
/* The next span, or NULL if it begins after `last`. */
const struct share_span *share_pass_peek(const struct share_pass *p, int64_t last);
/* Removes the next span, or its part up to `last`. Unless it is put back, it is finished. */
bool share_pass_take(struct share_pass *p, int64_t last, struct share_span *out);
/* Appends a span, and merges it with an equal neighbour. */
void share_pass_put(struct share_pass *p, const struct share_span *s);
/* Keeps everything below `offset` as it is. */
void share_pass_seek(struct share_pass *p, int64_t offset);
/* Keeps the rest as it is. */
void share_pass_end(struct share_pass *p);

#endif
