/* tests/sim/workloads/member.h -- a member of a group (workload_group.c), for a client that commits
 * the member's offsets in transactions. */
#ifndef FLUXMQ_TESTS_SIM_MEMBER_H
#define FLUXMQ_TESTS_SIM_MEMBER_H

#include "tests/sim/workloads/client.h"

struct member;

/* If `joins` is false, it never joins and commits with generation -1, as after assign(). */
struct member *member_new(struct client *c, int group, bool joins);
/* Leaves the group first. */
void member_free(struct member *m);
/* Joins if it must. Otherwise it does one thing that a consumer does between transactions. */
void member_poll(struct member *m);

/* What a TxnOffsetCommit says. The strings live until the member is used again. */
struct member_commit {
    struct str group_id, member_id;
    int32_t generation;
    int topic;
    int32_t partition;
    int64_t offset; /* its number in oracle_group.h */
};
/* False: the member has no partition at the moment. */
bool member_begin_commit(struct member *m, struct member_commit *out);
bool member_turn_to_coordinator(struct member *m);
/* The coordinator has answered with this error of groups. */
void member_learn(struct member *m, int16_t code);

/* A plain OffsetCommit; true: it was acknowledged. */
bool member_commit(struct member *m, int topic, int32_t partition);
/* OffsetFetch; returns its error, or ERR_REQUEST_TIMED_OUT without a response. */
int16_t member_fetch_offset(struct member *m, int topic, int32_t partition, bool require_stable);

#endif
