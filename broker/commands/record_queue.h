/* broker/commands/record_queue.h -- the records that `consume` has formatted and not yet written to
 * standard output. It is the consumer's sink.
 *
 * A careful queue never waits long for its reader. Into a pipe, it writes whole records and at most
 * PIPE_BUF bytes at a time. The system writes such a piece completely or not at all, so only a
 * larger record can be left incomplete.
 *
 * In a pipe or a socket, a record of a careful queue counts as written only once the reader has
 * taken it. A reader such as `head` takes all that the pipe holds, and may drop most of it. So the
 * queue writes a *run* of records at a time, and holds back the last of them until the pipe is
 * empty. A reader that comes back for that record has finished with the others.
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
/* Whether the reader has closed the output before it had taken all records. */
bool record_queue_was_left_unread(const struct record_queue *q);

#endif
