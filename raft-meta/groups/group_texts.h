/* raft-meta/groups/group_texts.h -- the subscriptions of one group's members: kept once, and
 * bounded.
 *
 * Most members of a group subscribe to the same topics, and a list of 1,000 names is far larger
 * than the rest of a member. So the group keeps each distinct topic list once. From
 * WIDE_GROUPS_LEVEL on it also stores the list once, as a record to which members refer by number.
 * Numbers last as long as this struct: the first decision of a core replaces all records.
 *
 * A list has the form in which a subscription of the classic consumer protocol begins: an int16
 * version, an int32 count, and each name with an int16 length. For a classic member the list is
 * just the first bytes of its metadata, so the metadata is returned exactly as it was sent.
 *
 * Thread: one at a time. Ownership: lists are counted; each is released before _deinit().
 */
#ifndef FLUXMQ_RAFT_META_GROUP_TEXTS_H
#define FLUXMQ_RAFT_META_GROUP_TEXTS_H

#include "meta_group.pb-c.h"
#include "protocol/base/arena.h"
#include "raft-meta/groups/group_changes.h"
#include "raft-meta/image/group_table.h"
#include "raft-meta/groups/protocol_choice.h"

/* The limits of docs/reference/limits.md. A member's size is that of its ids and its subscriptions.
 */
#define MEMBER_BYTES_MAX ((size_t)3 << 20)
/* All members together, below WIDE_GROUPS_LEVEL: with their assignments they fill one command. */
#define NARROW_GROUP_BYTES_MAX ((size_t)3 << 20)
/* All members together. It bounds the answers that list them all. */
#define GROUP_SAID_BYTES_MAX ((size_t)512 << 20)
/* The same with each distinct list counted once. It bounds memory and what is stored. */
#define GROUP_HELD_BYTES_MAX ((size_t)256 << 20)

struct topic_list {
    struct bytes bytes;
    const struct str *names; /* ascending and distinct; NULL unless made by group_texts_names() */
    int32_t count;
    /* What follows is private. */
    struct text_node node;
    int32_t users;
    uint64_t number; /* of its record; 0: it is not stored */
    uint8_t memory[];
};

struct group_texts {
    bool wide; /* the cluster is at WIDE_GROUPS_LEVEL */
    size_t said_bytes, held_bytes;
    struct hmap lists;
    uint64_t last_number;
    struct group_changes gone; /* the records of lists that no member uses any more */
};

/* What one member adds to the group's size. */
struct member_size {
    size_t said; /* with its lists */
    size_t own;  /* without them */
};

void group_texts_init(struct group_texts *t, bool wide, uint64_t seed);
void group_texts_deinit(struct group_texts *t);

/* NULL if a member that has said `before` bytes (0: a new one) may say `after` bytes instead.
 * Otherwise a sentence that names the limit and the remedy. */
const char *group_texts_refusal(const struct group_texts *t, size_t before, size_t after);
/* Replaces `*size`, in the group's sums too. */
void group_texts_resize(struct group_texts *t, struct member_size *size, struct member_size to);

/* The list of these names, which may come in any order and more than once. */
struct topic_list *group_texts_names(struct group_texts *t, const struct str *names, int32_t count);
void group_texts_release(struct group_texts *t, struct topic_list *l); /* NULL: nothing */
/* Whether a list that group_texts_names() made has the name. */
bool group_texts_have_name(const struct group_texts *t, struct str name);
/* The names in the order of the bytes. Begin with `*at` 0; false ends. */
bool topic_list_next(const struct topic_list *l, int32_t *at, struct str *name);

typedef void topic_name_fn(void *ctx, struct str name);
/* The same for the value of a list's record. Bytes that are no list have no names. */
void topic_list_record_each(struct bytes value, topic_name_fn *fn, void *ctx);

/* The number by which a member's record refers to the list; the list's own record is added to `c`
 * the first time. 0 below WIDE_GROUPS_LEVEL: the member's record must hold the names. */
uint64_t group_texts_store(struct group_texts *t, struct topic_list *l, struct group_changes *c);
/* The list with that number in `stored`, as by group_texts_names(). NULL: it is missing or invalid.
 */
struct topic_list *group_texts_load(struct group_texts *t, const struct group_image *stored,
                                    uint64_t number);

/* ---- the protocols of a member that speaks the classic protocol ---- */

size_t protocols_size(const struct classic_protocol *list, int32_t count);
/* A copy that shares its topic lists with the group; what it takes beside them is added to `*own`.
 */
const struct classic_protocol *protocols_copy(struct group_texts *t,
                                              const struct classic_protocol *list, int32_t count,
                                              size_t *own);
void protocols_free(struct group_texts *t, const struct classic_protocol *copy, int32_t count);

/* For a member's record. It borrows from `copy`, and is released with free(). */
MetaClassicMember__Protocol **protocols_store(struct group_texts *t,
                                              const struct classic_protocol *copy, int32_t count,
                                              struct group_changes *c);
/* As protocols_copy(), from a member's record. NULL: a list is missing or invalid. */
const struct classic_protocol *protocols_load(struct group_texts *t,
                                              const struct group_image *stored,
                                              MetaClassicMember__Protocol *const *list,
                                              int32_t count);

/* The metadata in one piece, as the member sent it. False: the arena's budget is used up. */
MUST_USE bool protocol_metadata(const struct classic_protocol *p, struct arena *a,
                                struct bytes *out);
bool protocol_metadata_eq(const struct classic_protocol *p, struct bytes metadata);
/* The version of the consumer protocol with which the metadata begins. */
int16_t protocol_metadata_version(const struct classic_protocol *p);

#endif
