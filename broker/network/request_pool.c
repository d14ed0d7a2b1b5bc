#include "broker/network/request_pool.h"

#include <stdlib.h>

#include "broker/network/worker.h"

#define KEPT_SLICES_MAX 32

/* AddressSanitizer finds the use of an ended request only if the request was freed. */
#ifdef __has_feature
#define KEEPS_SPARES (!__has_feature(address_sanitizer))
#else
#define KEEPS_SPARES true
#endif

struct request *request_pool_take(struct worker *w, size_t arena_bytes_max)
{
    struct list_node *n = list_pop_front(&w->spare_requests);
    struct request *r;

    if (n != NULL) {
        r = list_entry(n, struct request, node);
        w->spare_request_count--;

        struct arena arena = r->arena;
        struct ioqueue out = r->out;

        explicit_bzero(r, sizeof *r); /* memset() would become a slower string instruction */
        r->arena = arena;
        r->arena.bytes_max = arena_bytes_max;
        r->out = out;
    } else {
        r = xcalloc(1, sizeof *r);
        arena_init(&r->arena, arena_bytes_max);
        ioqueue_init(&r->out);
    }
    r->worker = w;
    return r;
}

static void destroy(struct request *r)
{
    ioqueue_deinit(&r->out);
    arena_deinit(&r->arena);
    free(r);
}

void request_pool_put(struct request *r)
{
    struct worker *w = r->worker;

    CHECK(r->out.count == 0 && r->arena.bytes_used == 0);
    if (w->spare_request_count == REQUEST_POOL_SPARES_MAX || !KEEPS_SPARES) {
        destroy(r);
        return;
    }
    if (r->out.capacity > KEPT_SLICES_MAX)
        ioqueue_deinit(&r->out);
    list_push_front(&w->spare_requests, &r->node);
    w->spare_request_count++;
}

void request_pool_free(struct worker *w)
{
    list_for_each_safe (n, &w->spare_requests)
        destroy(list_entry(n, struct request, node));
}
