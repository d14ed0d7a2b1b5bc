#include "broker/network/frame_cache.h"

#include <stdlib.h>

#define SMALL_BYTES_MIN ((size_t)64 << 10)
#define SMALL_BYTES_MAX (SMALL_BYTES_MIN << (FRAME_CACHE_SMALL_CLASSES - 1))
#define LARGE           FRAME_CACHE_SMALL_CLASSES

struct frame_buffer {
    struct iobuf iobuf;
    struct frame_buffer *next; /* while it is unused */
    struct frame_cache *cache; /* NULL: it is freed with its frame */
    size_t capacity;
    size_t idle_ticks;
    uint8_t bytes[];
};

static size_t class_of(size_t size)
{
    size_t index = 0;

    while (index < LARGE && (SMALL_BYTES_MIN << index) < size)
        index++;
    return index;
}

static struct frame_buffer *buffer_new(struct frame_cache *c, size_t capacity)
{
    struct frame_buffer *f = xmalloc(sizeof *f + capacity);

    f->cache = c;
    f->capacity = capacity;
    return f;
}

static void free_unused(struct frame_cache *c, struct frame_buffer **link)
{
    struct frame_buffer *f = *link;

    *link = f->next;
    if (f->capacity > SMALL_BYTES_MAX)
        c->large_bytes -= f->capacity;
    else
        c->small_bytes -= f->capacity;
    free(f);
}

static void frame_release(struct iobuf *b)
{
    struct frame_buffer *f = CONTAINER_OF(b, struct frame_buffer, iobuf);
    struct frame_cache *c = f->cache;
    size_t index = class_of(f->capacity);
    size_t small_bytes = index < LARGE ? f->capacity : 0;

    if (c == NULL || c->small_bytes + small_bytes > c->bytes_max) {
        free(f);
        return;
    }
    c->small_bytes += small_bytes;
    f->idle_ticks = 0;
    f->next = c->unused[index];
    c->unused[index] = f;
}

static struct frame_buffer *take_small(struct frame_cache *c, size_t index)
{
    struct frame_buffer *f = c->unused[index];

    if (f == NULL)
        return buffer_new(c, SMALL_BYTES_MIN << index);
    c->unused[index] = f->next;
    c->small_bytes -= f->capacity;
    return f;
}

/* The smallest buffer that fits is taken, so that larger ones become idle and are freed. */
static struct frame_buffer *take_large(struct frame_cache *c, size_t size)
{
    size_t capacity = (size + SMALL_BYTES_MAX - 1) / SMALL_BYTES_MAX * SMALL_BYTES_MAX;
    size_t used_bytes = c->large_bytes;
    struct frame_buffer **best = NULL;

    for (struct frame_buffer **link = &c->unused[LARGE]; *link != NULL; link = &(*link)->next) {
        used_bytes -= (*link)->capacity;
        if ((*link)->capacity >= size && (best == NULL || (*link)->capacity < (*best)->capacity))
            best = link;
    }
    if (best != NULL) {
        struct frame_buffer *f = *best;

        *best = f->next;
        return f;
    }
    if (used_bytes + capacity > c->bytes_max)
        return buffer_new(NULL, size);
    while (c->unused[LARGE] != NULL && c->large_bytes + capacity > c->bytes_max)
        free_unused(c, &c->unused[LARGE]);
    c->large_bytes += capacity;
    return buffer_new(c, capacity);
}

struct iobuf *frame_cache_take(struct frame_cache *c, size_t size)
{
    struct frame_buffer *f;

    if (c == NULL || size < SMALL_BYTES_MIN / 2) /* malloc() has such small blocks at hand */
        f = buffer_new(NULL, size);
    else
        f = size <= SMALL_BYTES_MAX ? take_small(c, class_of(size)) : take_large(c, size);
    f->iobuf = (struct iobuf){.len = size, .ptr = f->bytes, .release = frame_release};
    atomic_init(&f->iobuf.refs, 1);
    return &f->iobuf;
}

uint8_t *frame_cache_bytes(struct iobuf *frame)
{
    return CONTAINER_OF(frame, struct frame_buffer, iobuf)->bytes;
}

size_t frame_cache_capacity(struct iobuf *frame)
{
    return CONTAINER_OF(frame, struct frame_buffer, iobuf)->capacity;
}

void frame_cache_tick(struct frame_cache *c)
{
    for (size_t i = 0; i <= LARGE; i++) {
        for (struct frame_buffer **link = &c->unused[i]; *link != NULL;) {
            if (++(*link)->idle_ticks < FRAME_CACHE_IDLE_TICKS)
                link = &(*link)->next;
            else
                free_unused(c, link);
        }
    }
}

void frame_cache_init(struct frame_cache *c, size_t bytes_max)
{
    *c = (struct frame_cache){
        .bytes_max = MIN(MAX(bytes_max, FRAME_CACHE_BYTES_MIN), FRAME_CACHE_BYTES_MAX)};
}

void frame_cache_deinit(struct frame_cache *c)
{
    for (size_t i = 0; i <= LARGE; i++) {
        while (c->unused[i] != NULL)
            free_unused(c, &c->unused[i]);
    }
}
