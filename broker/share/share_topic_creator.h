/* broker/share/share_topic_creator.h -- proposes the creation of __share_group_state.
 *
 * Any broker may try, and the first one succeeds. Topic policies do not apply, because the command
 * brings its own topic id.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_SHARE_TOPIC_CREATOR_H
#define FLUXMQ_BROKER_SHARE_TOPIC_CREATOR_H

#include <stdbool.h>
#include <stdint.h>

struct worker;

/* It starts zeroed, except for `worker`. */
struct share_topic_creator {
    struct worker *worker;
    bool is_busy;
    uint64_t next_attempt_ns, next_warning_ns;
};

/* It does nothing while an attempt is outstanding, or has just failed. */
void share_topic_creator_try(struct share_topic_creator *c);

#endif
