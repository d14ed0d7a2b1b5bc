/* storage/format/loans.h -- the ranges of a segment's file that responses still refer to.
 *
 * A read lends its bytes to a response without copying them. The loan ends when the response has
 * been written to its socket or dropped. A truncation must not remove bytes that are on loan (S2).
 *
 * A response may wait so long for its reader that its pages are evicted. The stream then checks the
 * batches again before it sends more of them (S12).
 *
 * Thread:    any. The lock is internal, and no other lock is taken under it.
 * Ownership: counted. The segment holds one reference, and so does each loan.
 */
#ifndef FLUXMQ_STORAGE_LOANS_H
#define FLUXMQ_STORAGE_LOANS_H

#include "protocol/base/env.h"

struct loans;

struct loans *loans_new(struct env *env);
struct loans *loans_ref(struct loans *l);
void loans_unref(struct loans *l);

/* Takes over a result of file_view(), and returns an iobuf for the same bytes. The loan lasts until
 * the last reference to that iobuf is released. */
struct iobuf *loans_lend(struct loans *l, struct iobuf *view);
/* Recalls the loans that include bytes at or after `position`, and returns whether there are any.
 */
bool loans_recall(struct loans *l, uint64_t position);
/* Returns whether `b`, which may be any iobuf, is a loan that was recalled. */
bool loans_is_recalled(const struct iobuf *b);

/* ---- bytes that may come from the disk ---- */

enum loan_state {
    LOAN_TRUSTED,
    LOAN_UNCHECKED, /* call loans_load() before sending it, even if it is in the page cache */
    LOAN_DAMAGED,   /* close the connection, so that the reader drops the incomplete response */
};

/* Any other iobuf is trusted. */
enum loan_state loans_state(const struct iobuf *b);
/* `b` is a loan. */
void loans_distrust(struct iobuf *b);
/* Distrusts the loans that were already out at the previous call. Returns whether a loan was found
 * damaged since then. Until this call, all loans of such a segment are checked. */
bool loans_age(struct loans *l);
/* Brings the bytes [offset, offset + size) of the file of `b` into the page cache. If `b` is a
 * loan, this checks all its batches and sets its state. [pool] */
void loans_load(struct iobuf *b, uint64_t offset, size_t size);

#endif
