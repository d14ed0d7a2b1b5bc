/* replication/link_compare.h -- compares batches of a link's source with a mirror's log (Y12).
 *
 * Either side may have been compacted. So two logs differ only if both have a record at some
 * offset, and those records differ. Batches with the same offset and CRC are not opened.
 *
 * An *audit* (Y9) passes the whole source through here, in order. A key is a *suspect* from a
 * record that only the mirror has, until a later record of that key explains why the source has
 * removed it. If a suspect is left at the source's end, the mirror may have missed its tombstone.
 *
 * Thread: one at a time. It decompresses records, so it belongs on the pool.
 */
#ifndef FLUXMQ_REPLICATION_LINK_COMPARE_H
#define FLUXMQ_REPLICATION_LINK_COMPARE_H

#include "protocol/base/hmap.h"
#include "protocol/records/record_batch.h"

#define LINK_SUSPECTS_MAX 250000

struct link_suspects;

struct link_suspects *link_suspects_new(uint64_t seed);
void link_suspects_free(struct link_suspects *s); /* NULL is allowed */

struct link_compare {
    const uint8_t *records; /* whole batches of the source, as a Fetch at `from` returned them */
    size_t records_size;
    int64_t from, end;              /* only an audit looks at the source's records from `end` on */
    int64_t touched_offset;         /* the mirror's own cleaner has changed nothing from here on */
    struct link_suspects *suspects; /* NULL: this is no audit */
    /* Gives the mirror's first batch that reaches `offset`, or ERR_NOT_FOUND. The batch stays valid
     * until the next call. */
    enum err (*read)(void *ctx, int64_t offset, struct record_batch *out);
    void *ctx;
};

/* An offset of -1 means that there is none. */
struct link_comparison {
    int64_t next_offset; /* where to go on; one call reads only some megabytes of the mirror */
    int64_t differing_offset;
    int64_t matched_offset;   /* of the last record that both have */
    int64_t unmatched_offset; /* of the mirror's last record that was not found at the source */
    int32_t matched_epoch;    /* the source's, at `matched_offset` */
    bool has_matched_data;    /* and not only transaction markers */
    bool is_damaged;          /* the source's batch at `next_offset` has a wrong CRC */
    bool has_suspects;
    bool is_undecidable; /* the audit has met too many suspects, or records that it cannot read */
};

/* The errors are those of read(), and ERR_CORRUPT for a damaged batch of the mirror. */
MUST_USE enum err link_compare_run(const struct link_compare *c, struct link_comparison *out);

#endif
