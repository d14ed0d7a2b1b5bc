/* raft-meta/libraft/vote_store.h -- stores a voter's term and vote off the meta thread (G34).
 *
 * libraft expects both to be durable when its call returns, and then acts on them. Here the write
 * only begins, so the messages that rely on it are held until it has ended.
 *
 * Invariants
 *  VS1  One write runs at a time. A vote is written after its term, and never after a later term.
 *  VS2  No held message is sent before the newest term and vote are durable. After a failed write,
 *       none is sent at all.
 *  VS3  For each peer, only the newest message of each type is held. Raft tolerates the loss of the
 *       others.
 *
 * Thread: the meta loop's. The disk's set_term() and set_vote() run as its asynchronous work.
 */
#ifndef FLUXMQ_RAFT_META_VOTE_STORE_H
#define FLUXMQ_RAFT_META_VOTE_STORE_H

#include "raft-meta/libraft/raft_io_guard.h"

struct vote_store_options {
    struct raft_io *disk;
    /* A write has ended. If it was the last one, the held messages have been sent. */
    void (*on_written)(void *ctx, int raft_error, uint64_t took_ms);
    int (*send)(void *ctx, const struct raft_message *m);
    void *ctx;
};

struct vote_store;

struct vote_store *vote_store_new(const struct vote_store_options *o);
void vote_store_free(struct vote_store *s); /* after the disk has closed */

/* These return the error of a write that could not be started. A new term clears the vote. */
int vote_store_set_term(struct vote_store *s, raft_term term);
int vote_store_set_vote(struct vote_store *s, raft_id id);

/* Whether the disk may still lack the newest term or vote. */
bool vote_store_is_behind(const struct vote_store *s);
/* For how long it has been behind, or 0. */
uint64_t vote_store_age_ms(const struct vote_store *s);
/* While it is behind. Copies the message, unless only a leader would send it. */
void vote_store_hold(struct vote_store *s, const struct raft_message *m);

#endif
