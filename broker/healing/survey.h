/* broker/healing/survey.h -- turns a round's image and loads into the planner's layout, and finds
 * the moves of healing that are running.
 *
 * Pure. Ownership: the survey lives in the round's arena, and borrows from its image.
 */
#ifndef FLUXMQ_BROKER_HEALING_SURVEY_H
#define FLUXMQ_BROKER_HEALING_SURVEY_H

#include "broker/healing/round.h"

struct healing_move {
    const struct layout_partition *partition;
    enum move_reason reason;
    struct int32_array from, to;
    struct int32_array copying; /* the new replicas that are not in sync yet */
    int64_t copied_bytes;       /* of these together */
    bool lacks_space;           /* HL6: on the disk of one of these */
    bool has_flapping_source;   /* a replica that it removes has returned and failed again */
};

struct healing_survey {
    struct layout layout;
    int32_t *disk_wait_ms; /* as the layout's nodes; -1: the node has sent no valid load */
    bool *has_slow_disk;   /* likewise: one of its log directories is demoted for its latency */
    bool *awaits_leader;   /* likewise: it is the target of a move whose partition has no leader */
    struct healing_move moves[HEALING_MOVES_MAX];
    int32_t move_count;
    /* Moves that copy nothing and wait for a replica that stays. They hold up no other move. */
    int32_t waiting_count;
    int32_t suspect_count; /* see struct loads */
    bool has_operator_move;
    /* These are from judge.h. */
    enum healing_wait wait;
    struct str wait_cause;    /* a clause that follows "because" */
    int32_t *overdue;         /* as the layout's partitions: the replicas whose timeout is over */
    bool *serves_no_follower; /* as its nodes (HL11) */
};

struct healing_survey *healing_survey_new(struct healing_round *r, struct healing_memory *memory);

/* The state of one of the layout's partitions. */
const struct partition_image *healing_survey_state(const struct healing_round *r,
                                                   const struct layout *l,
                                                   const struct layout_partition *p);
/* Zeroed memory, and the ids that are not among `less`, both in the round's arena. */
void *healing_array(struct healing_round *r, int64_t count, size_t size);
struct int32_array healing_ids_without(struct healing_round *r, struct int32_array ids,
                                       struct int32_array less);

#endif
