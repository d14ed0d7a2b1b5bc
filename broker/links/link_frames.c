#include "broker/links/link_frames.h"

#include <stdlib.h>

#define SPARES_MAX      4
#define SPARE_BYTES_MIN ((size_t)128 << 10)
#define IDLE_MS         1000

struct link_frames {
    struct loop_timer idle;
    int references;
    bool has_ended;
    struct spare {
        uint8_t *memory;
        size_t capacity;
    } spares[SPARES_MAX];
    int count;
    size_t bytes;
};

static void free_spares(struct loop_timer *idle)
{
    struct link_frames *f = CONTAINER_OF(idle, struct link_frames, idle);

    while (f->count > 0)
        free(f->spares[--f->count].memory);
    f->bytes = 0;
}

struct link_frames *link_frames_new(struct loop *loop)
{
    struct link_frames *f = xcalloc(1, sizeof *f);

    f->references = 1;
    loop_timer_init(&f->idle, loop, free_spares);
    return f;
}

void link_frames_end(struct link_frames *f)
{
    loop_timer_stop(&f->idle);
    free_spares(&f->idle);
    f->has_ended = true;
    link_frames_return(f, NULL, 0);
}

static size_t distance(size_t a, size_t b)
{
    return a > b ? a - b : b - a;
}

uint8_t *link_frames_take(struct link_frames *f, size_t size, size_t *capacity)
{
    struct spare *best = f->spares;

    *capacity = size;
    if (size < SPARE_BYTES_MIN || f->count == 0)
        return xmalloc(size);
    for (struct spare *s = f->spares; s < f->spares + f->count; s++)
        if (distance(s->capacity, size) < distance(best->capacity, size))
            best = s;

    const struct spare taken = *best;

    *best = f->spares[--f->count];
    f->bytes -= taken.capacity;
    if (taken.capacity < size || taken.capacity > size + size / 4)
        return xrealloc(taken.memory, size); /* a mapped block keeps the pages that it has */
    *capacity = taken.capacity;
    return taken.memory;
}

struct link_frames *link_frames_ref(struct link_frames *f)
{
    f->references++;
    return f;
}

void link_frames_return(struct link_frames *f, uint8_t *frame, size_t capacity)
{
    if (f != NULL && !f->has_ended && capacity >= SPARE_BYTES_MIN && f->count < SPARES_MAX &&
        f->bytes + capacity <= LINK_FRAMES_SPARE_BYTES_MAX) {
        f->spares[f->count++] = (struct spare){frame, capacity};
        f->bytes += capacity;
        loop_timer_set(&f->idle, after_ms(loop_now_ns(f->idle.loop), IDLE_MS));
    } else {
        free(frame);
    }
    if (f != NULL && --f->references == 0)
        free(f);
}
