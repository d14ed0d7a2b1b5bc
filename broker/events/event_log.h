/* broker/events/event_log.h -- writes events to the node's log, at a bounded rate (EJ5).
 *
 * Each kind may log a burst of lines, and then earns one line for each interval. The events beyond
 * that are counted, and their names and principals go into one line as soon as the kind has earned
 * it.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_EVENTS_EVENT_LOG_H
#define FLUXMQ_BROKER_EVENTS_EVENT_LOG_H

#include "broker/events/event.h"
#include "protocol/base/logger.h"

#define EVENT_LOG_TOPIC_BURST     1000 /* creations and deletions of topics */
#define EVENT_LOG_CHANGE_BURST    200  /* the other changes by principals */
#define EVENT_LOG_STATE_BURST     20   /* all other kinds */
#define EVENT_LOG_CHANGE_EVERY_MS 1000
#define EVENT_LOG_STATE_EVERY_MS  5000

/* It starts zeroed, except for the logger. */
struct event_log {
    struct logger *logger;
    uint64_t refilled_ns[EVENT_KIND_COUNT]; /* when the kind has its whole burst again */
    struct withheld_events *withheld[EVENT_KIND_COUNT];
};

struct event_line {
    const struct event *event;
    struct str names; /* of a summary's subjects */
    bool is_expected; /* a start or a stop has caused it, so it is no warning */
    bool is_late;     /* the line gives the event's own time */
};

void event_log_write(struct event_log *l, const struct event_line *line, uint64_t now_ns);
void event_log_tick(struct event_log *l, uint64_t now_ns);
/* Writes all that is withheld, and frees it. */
void event_log_flush(struct event_log *l);

#endif
