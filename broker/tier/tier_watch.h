/* broker/tier/tier_watch.h -- decides when a led partition's sweep must check the bucket, and keeps
 * the last result.
 *
 * Every sweep that may delete also checks. The watch asks for further sweeps, so that a check is
 * never older than a day, and a finding ends soon after its cause.
 *
 * Thread: the meta thread, unless a function says otherwise. The keeper's lock guards the state.
 */
#ifndef FLUXMQ_BROKER_TIER_WATCH_H
#define FLUXMQ_BROKER_TIER_WATCH_H

#include "broker/tier/tier_check.h"

struct led_partition;

/* It begins as zeros, apart from the image's suspects. So a new leader's check is due at once. */
struct tier_watch {
    struct tier_check_result result; /* of the last check that has succeeded */
    int64_t checked_ms;              /* its wall time; 0: there was none */
    uint64_t checked_ns;
    char *failure; /* of the last check; NULL: it has not failed */
    uint64_t due_ns;
    int64_t pause_ms; /* the last one while something was wrong, or 0 */
    bool is_asked;    /* an operator waits for the next check */
    struct tier_suspects suspects;
    bool is_suspected; /* no check has ended that began after the last tier_watch_suspect() */
};

void tier_watch_deinit(struct tier_watch *w);
/* Makes the sweeps due whose check is due. */
void tier_watch_tick(struct tier_keeper *k, const struct image *i);
/* Call these around each sweep. The first returns whether the sweep must check. */
bool tier_watch_begin(struct led_partition *p, struct tier_check *check);
void tier_watch_end(struct led_partition *p, const struct tier_check *check);
/* Copies the suspects, and returns whether the image must get them. */
bool tier_watch_unstored(struct led_partition *p, struct tier_suspects *out);

struct tier_watch_view {
    struct tier_check_result result;
    int64_t checked_ms; /* -1: there was no check in the image's leader epoch */
    bool is_pending, is_suspected;
    struct errmsg why; /* empty unless the last check has failed */
};

/* Any thread. */
void tier_watch_look(struct tier_keeper *k, const struct image *i, const struct topic_image *topic,
                     int32_t partition, struct tier_watch_view *out);
/* Any thread. Makes a repetition of the check due, and returns false if it has not. With
 * `only_if_old`, it leaves a check alone that is younger than ten minutes. */
bool tier_watch_ask(struct tier_keeper *k, const struct uuid *topic_id, int32_t partition,
                    bool only_if_old);
/* Any thread. A verification of the partition has failed. This replaces the suspects, and makes a
 * check due. Returns false if the node does not lead the partition. */
MUST_USE bool tier_watch_suspect(struct tier_keeper *k, const struct uuid *topic_id,
                                 int32_t partition, const struct tier_suspects *suspects);

#endif
