/* broker/commands/record_queue.h -- the records that `consume` has formatted and not yet written to
 * standard output. It is the consumer's sink.
 *
 * A careful queue never waits long for its reader. Into a pipe, it writes whole records and at most
 * PIPE_BUF bytes at a time. The system writes such a piece completely or not at all, so only a
 * larger record can be left incomplete.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_RECORD_QUEUE_H
#define FLUXMQ_BROKER_COMMANDS_RECORD_QUEUE_H

#include "broker/client/consumer.h"

struct record_decoder;
struct record_queue;

/* `format` is one of record_text.h, or NULL for JSON. `decoder` is borrowed, and may be NULL. */
struct record_queue *record_queue_new(const char *format, bool escapes, bool is_careful,
                                      struct record_decoder *decoder);
void record_queue_free(struct record_queue *q);
struct consumer_sink record_queue_sink(struct record_queue *q);
/* The errno of the write that failed, or 0. */
int record_queue_error(const struct record_queue *q);

#endif
