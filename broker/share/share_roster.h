/* broker/share/share_roster.h -- the partitions of one share session, with their seats.
 *
 * A change of the session makes a new roster. So a request keeps all its seats with one reference,
 * even if the session changes or ends meanwhile.
 *
 * Thread:    any. After a roster is made, only `seat` changes, and only from NULL.
 * Ownership: counted. The last reference closes the seats.
 */
#ifndef FLUXMQ_BROKER_SHARE_ROSTER_H
#define FLUXMQ_BROKER_SHARE_ROSTER_H

#include <stdatomic.h>

#include "broker/share/share_seat.h"

struct share_place {
    struct uuid topic_id;
    int32_t partition;
};

/* An array in ascending order. */
struct share_places {
    struct share_place *v;
    int32_t n;
};

struct share_roster_entry {
    struct share_place place;
    /* The session no longer fetches from it. The entry stays while the member holds records, so
     * that the end of the session releases them. */
    bool is_forgotten;
    _Atomic(struct share_seat *) seat; /* NULL until an authorized request has opened it */
};

struct share_roster {
    atomic_int references;
    int32_t count, forgotten_count;
    struct share_roster_entry entries[]; /* ascending */
};

/* `added` has no repetitions. If a partition is both added and forgotten, it is forgotten. */
struct share_roster_change {
    struct share_places added, forgotten;
    bool forgets_others; /* all partitions that are not added */
};

/* For qsort() and bsearch(), on anything that begins with a struct share_place. */
int share_place_compare(const void *a, const void *b);

struct share_roster *share_roster_new(void);
/* Returns a reference to the changed roster, which is `r` if nothing changes. */
struct share_roster *share_roster_change(struct share_roster *r,
                                         const struct share_roster_change *change);
struct share_roster *share_roster_ref(struct share_roster *r);
/* `r` may be NULL. */
void share_roster_unref(struct share_roster *r);
/* Returns NULL if the roster lacks the partition. */
struct share_roster_entry *share_roster_find(struct share_roster *r, const struct share_place *p);
/* Releases the member's records in all partitions. */
void share_roster_release(struct share_roster *r);

#endif
