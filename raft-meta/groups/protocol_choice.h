/* raft-meta/groups/protocol_choice.h -- which protocol the members of a classic group speak.
 *
 * Each names those that it knows, the preferred one first: clients may name a thousand. So names
 * are counted, never compared with each other.
 *
 * Ownership: names are copied.
 */
#ifndef FLUXMQ_RAFT_META_PROTOCOL_CHOICE_H
#define FLUXMQ_RAFT_META_PROTOCOL_CHOICE_H

#include "protocol/base/hmap.h"

struct topic_list; /* group_texts.h */

struct classic_protocol {
    struct str name;
    struct bytes metadata;     /* what follows `topics` */
    struct topic_list *topics; /* with which the metadata begins; NULL: `metadata` is all of it */
};

struct protocol_choice {
    struct hmap names; /* that at least one member knows */
    int32_t member_count;
    uint64_t change; /* counts the calls that add or remove a member */
};

void protocol_choice_init(struct protocol_choice *c, uint64_t seed);
void protocol_choice_deinit(struct protocol_choice *c);

/* One more member, who knows these. */
void protocol_choice_add(struct protocol_choice *c, const struct classic_protocol *list,
                         int32_t count);
/* Takes back one protocol_choice_add() of the same names. */
void protocol_choice_remove(struct protocol_choice *c, const struct classic_protocol *list,
                            int32_t count);
/* Whether all members know one of these. */
bool protocol_choice_shares(const struct protocol_choice *c, const struct classic_protocol *list,
                            int32_t count);
/* A member's vote is for the first of its protocols that all know. The most votes win, and among
 * equals the first of `list`; null: none was voted for. The name is the choice's. */
void protocol_choice_vote(struct protocol_choice *c, const struct classic_protocol *list,
                          int32_t count);
struct str protocol_choice_end_vote(struct protocol_choice *c, const struct classic_protocol *list,
                                    int32_t count);

#endif
