/* broker/share/dead_letter_internal.h -- what the files behind dead_letter.h have in common.
 *
 *     dead_letter.c          queues, retries and metrics
 *     dead_letter_attempt.c  one attempt: check the topic, create it, read one batch and send it
 */
#ifndef FLUXMQ_BROKER_SHARE_DEAD_LETTER_INTERNAL_H
#define FLUXMQ_BROKER_SHARE_DEAD_LETTER_INTERNAL_H

#include "broker/share/dead_letter_batch.h"
#include "broker/share/dead_letter_service.h"

enum dead_letter_problem {
    DEAD_LETTER_OK,
    DEAD_LETTER_BAD_NAME,
    DEAD_LETTER_NO_PREFIX,
    DEAD_LETTER_NO_TOPIC,
    DEAD_LETTER_NOT_CREATED,
    DEAD_LETTER_NO_OPT_IN,
    DEAD_LETTER_DENIED,
    DEAD_LETTER_REFUSED,
    DEAD_LETTER_UNAVAILABLE,
    DEAD_LETTER_UNREADABLE,
    DEAD_LETTER_PROBLEMS,
};

struct dead_letter_write {
    struct dead_letters *owner;
    struct dead_letter_request request; /* its ranges and its group's id follow this struct */
    struct list_node node;              /* in a list of the owner, unless an attempt runs */
    struct loop_timer backoff;
    /* The attempts change these four. See struct dead_letter_plan. */
    int64_t first_offset, too_large_offset;
    int32_t records_max;
    int64_t records_left;
    int64_t counted;                     /* what it has added to the owner's gauges */
    enum dead_letter_problem stuck_with; /* DEAD_LETTER_OK: it is not stuck */
    uint64_t failing_since_ns;
    int32_t backoff_ms; /* 0: its last attempt has not failed */
    int channel;        /* of the running attempt; -1: none runs */
    bool is_cancelled;  /* it is freed when its attempt ends */
    struct dead_letter_range ranges[];
};

struct dead_letters {
    struct worker *worker;
    const struct dead_letter_transport *transport;
    struct dead_letter_client *client; /* NULL until the first batch is sent */
    struct list ready, retrying, backing_off;
    bool is_busy[DEAD_LETTER_CHANNELS];
    struct message pump, client_ended;
    bool is_pump_posted, is_closing;
    uint64_t quiet_until_ns; /* nothing is logged before this time */
    /* The worker writes these, and any thread reads them. */
    _Atomic int64_t written, not_copied, looped, failures, waiting;
    _Atomic int64_t stuck[DEAD_LETTER_PROBLEMS];
};

/* It ends with dead_letter_on_attempt(), at once or later. */
void dead_letter_attempt_begin(struct dead_letter_write *write);
/* `detail` may be empty. The write may be freed afterwards. */
void dead_letter_on_attempt(struct dead_letter_write *write, enum dead_letter_problem problem,
                            const char *detail);
/* Logs a warning that names the group and both topics, unless the worker has just logged one. */
void dead_letter_warn(const struct dead_letter_write *write, const char *text);

#endif
