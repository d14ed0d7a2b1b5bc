/* raft-meta/quorum/image_survey.h -- a look of the controller at all partitions. If the image is
 * large, it runs on the apply thread (Q55).
 *
 * Thread: the meta thread, apart from look().
 */
#ifndef FLUXMQ_RAFT_META_IMAGE_SURVEY_H
#define FLUXMQ_RAFT_META_IMAGE_SURVEY_H

#include "protocol/base/env.h"
#include "raft-meta/image/image.h"

struct raft_node;

/* The caller sets the two functions, and embeds the survey in what they need. */
struct image_survey {
    /* It may run on any thread, so it must not use the node. */
    void (*look)(struct image_survey *s);
    /* It may be called inside image_survey_begin(). Without `still_leads`, the result must be
     * dropped. It may free the survey. */
    void (*done)(struct image_survey *s, bool still_leads);
    struct raft_node *n;
    struct image *image; /* the node's at the beginning; valid in both functions */
    uint64_t term;
    struct job job;
};

/* Only on the leader. With `is_short`, look() is known to visit no partition. */
void image_survey_begin(struct raft_node *n, struct image_survey *s, bool is_short);

#endif
