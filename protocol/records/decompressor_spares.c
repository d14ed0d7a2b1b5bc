#include "protocol/records/decompressor_spares.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "protocol/base/check.h"
#include "protocol/records/compress.h"

static void destroy(struct decompressor *d)
{
    if (d != NULL)
        decompressor_deinit(d);
    free(d);
}

struct decompressor *decompressor_spares_take(struct decompressor_spares *s)
{
    struct decompressor *d = NULL;

    for (int i = 0; i < DECOMPRESSOR_SPARES_MAX && d == NULL; i++)
        d = atomic_exchange(&s->slots[i], NULL);
    if (d == NULL) {
        d = xmalloc(sizeof *d);
        decompressor_init(d);
    }
    return d;
}

/* The others move back, so the next job gets the one that is still in the processor's cache. */
void decompressor_spares_put(struct decompressor_spares *s, struct decompressor *d)
{
    for (int i = 0; i < DECOMPRESSOR_SPARES_MAX && d != NULL; i++)
        d = atomic_exchange(&s->slots[i], d);
    destroy(d);
}

void decompressor_spares_clear(struct decompressor_spares *s)
{
    for (int i = 0; i < DECOMPRESSOR_SPARES_MAX; i++)
        destroy(atomic_exchange(&s->slots[i], NULL));
}
