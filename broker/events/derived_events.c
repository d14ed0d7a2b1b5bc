#include "broker/events/derived_events.h"

#include <string.h>

#include "raft-meta/fsm/command.h"

/* The events follow each other in one allocation. Its address changes while it grows, so their
 * pointers are set only on delivery. */
struct derived_events {
    size_t size, capacity;
    uint64_t memory[];
};

/* The topic hashes are followed by the name, the principal, the text and the names. */
struct kept_event {
    struct event event;
    struct str names;
    size_t size;
    uint32_t topic_hashes[];
};

static size_t size_of(struct str s)
{
    return (size_t)MAX(s.len, 0);
}

static void keep(void *ctx, const struct event *e, struct str names)
{
    struct derived_events **all = ctx;
    const struct str texts[] = {e->name, e->principal, e->text, names};
    size_t hash_bytes = (size_t)e->topic_hash_count * sizeof *e->topic_hashes;
    size_t size = sizeof(struct kept_event) + hash_bytes, used = *all != NULL ? (*all)->size : 0;

    for (size_t k = 0; k < ARRAY_COUNT(texts); k++)
        size += size_of(texts[k]);
    size = (size + 7) & ~(size_t)7;
    if (*all == NULL || used + size > (*all)->capacity) {
        *all = xrealloc(*all, sizeof **all + 2 * (used + size));
        (*all)->capacity = 2 * (used + size);
    }
    (*all)->size = used + size;

    struct kept_event *kept = (struct kept_event *)&(*all)->memory[used / 8];
    char *at = (char *)kept->topic_hashes + hash_bytes;

    *kept = (struct kept_event){.event = *e, .names = names, .size = size};
    if (hash_bytes > 0)
        memcpy(kept->topic_hashes, e->topic_hashes, hash_bytes);
    for (size_t k = 0; k < ARRAY_COUNT(texts); k++) {
        if (texts[k].len > 0)
            memcpy(at, texts[k].ptr, size_of(texts[k]));
        at += size_of(texts[k]);
    }
}

void *derived_events_new(const struct applied_command *c)
{
    struct derived_events *all = NULL;

    derive_events(c, keep, (void *)&all);
    return all;
}

void derived_events_deliver(const struct applied_command *c, derive_sink *sink, void *ctx)
{
    const struct derived_events *all = c->prepared;

    for (size_t offset = 0; all != NULL && offset < all->size;) {
        const struct kept_event *kept = (const struct kept_event *)&all->memory[offset / 8];
        const char *at = (const char *)&kept->topic_hashes[kept->event.topic_hash_count];
        struct event e = kept->event;
        struct str names = kept->names;
        struct str *texts[] = {&e.name, &e.principal, &e.text, &names};

        e.topic_hashes = kept->topic_hashes;
        for (size_t k = 0; k < ARRAY_COUNT(texts); k++) {
            if (texts[k]->len >= 0)
                texts[k]->ptr = at;
            at += size_of(*texts[k]);
        }
        if (e.principal.len <= 0) /* below PRINCIPALS_LEVEL, the proposer adds it only now */
            e.principal = proto_bytes_view(&c->command->principal);
        sink(ctx, &e, names);
        offset += kept->size;
    }
}
