#include "broker/share/share_roster.h"

#include <stdlib.h>
#include <string.h>

int share_place_compare(const void *a, const void *b)
{
    const struct share_place *x = a, *y = b;
    int order = memcmp(&x->topic_id, &y->topic_id, sizeof x->topic_id);

    return order != 0 ? order : (x->partition > y->partition) - (x->partition < y->partition);
}

static size_t size_for(int32_t count)
{
    return sizeof(struct share_roster) + (size_t)count * sizeof(struct share_roster_entry);
}

static struct share_roster *allocate(int32_t capacity)
{
    struct share_roster *r = xcalloc(1, size_for(capacity));

    atomic_init(&r->references, 1);
    return r;
}

struct share_roster *share_roster_new(void)
{
    return allocate(0);
}

struct share_roster *share_roster_ref(struct share_roster *r)
{
    atomic_fetch_add(&r->references, 1);
    return r;
}

void share_roster_unref(struct share_roster *r)
{
    if (r == NULL || atomic_fetch_sub(&r->references, 1) > 1)
        return;
    for (int32_t i = 0; i < r->count; i++)
        if (r->entries[i].seat != NULL)
            share_seat_close(r->entries[i].seat);
    free(r);
}

struct share_roster_entry *share_roster_find(struct share_roster *r, const struct share_place *p)
{
    return bsearch(p, r->entries, (size_t)r->count, sizeof r->entries[0], share_place_compare);
}

void share_roster_release(struct share_roster *r)
{
    for (int32_t i = 0; i < r->count; i++)
        if (r->entries[i].seat != NULL)
            share_seat_release(r->entries[i].seat);
}

static bool is_unchanged(struct share_roster *r, const struct share_roster_change *change)
{
    if (change->forgets_others || change->forgotten.n > 0)
        return false;
    for (int32_t i = 0; i < change->added.n; i++) {
        const struct share_roster_entry *e = share_roster_find(r, &change->added.v[i]);

        if (e == NULL || e->is_forgotten)
            return false;
    }
    for (int32_t i = 0; r->forgotten_count > 0 && i < r->count; i++)
        if (r->entries[i].is_forgotten && !share_seat_holds_records(r->entries[i].seat))
            return false;
    return true;
}

static bool contains(const struct share_places *all, const struct share_place *p)
{
    return all->n > 0 && bsearch(p, all->v, (size_t)all->n, sizeof *p, share_place_compare) != NULL;
}

static void append(struct share_roster *r, const struct share_place *place, struct share_seat *seat,
                   bool is_forgotten)
{
    if (is_forgotten && (seat == NULL || !share_seat_holds_records(seat)))
        return;

    struct share_roster_entry *e = &r->entries[r->count++];

    e->place = *place;
    e->is_forgotten = is_forgotten;
    atomic_init(&e->seat, seat != NULL ? share_seat_ref(seat) : NULL);
    r->forgotten_count += is_forgotten;
}

struct share_roster *share_roster_change(struct share_roster *r,
                                         const struct share_roster_change *change)
{
    if (is_unchanged(r, change))
        return share_roster_ref(r);

    const struct share_places *added = &change->added;
    struct share_roster *next = allocate(r->count + added->n);

    for (int32_t i = 0, a = 0; i < r->count || a < added->n;) {
        struct share_roster_entry *old = &r->entries[i];
        int order = i == r->count ? 1 : a == added->n ? -1 : share_place_compare(old, &added->v[a]);
        bool is_old = order <= 0, is_added = order >= 0;
        const struct share_place *place = is_old ? &old->place : &added->v[a];

        append(next, place, is_old ? atomic_load(&old->seat) : NULL,
               contains(&change->forgotten, place) ||
                   (!is_added && (old->is_forgotten || change->forgets_others)));
        i += is_old;
        a += is_added;
    }
    return xrealloc(next, size_for(next->count));
}
