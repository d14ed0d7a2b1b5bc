#include "broker/commands/record_queue.h"

#include <errno.h>
#include <limits.h>
#include <stdio_ext.h>
#include <stdlib.h>

#include "broker/cli/output_pipe.h"
#include "broker/cli/terminal.h"
#include "broker/commands/record_decoder.h"
#include "broker/os/clock.h"

#define QUEUED_BYTES_MAX   ((size_t)64 << 10)
#define QUEUED_RECORDS_MAX 4096
#define WRITE_WAIT_MS      100
#define STOP_WAIT_MS       1000
/* A run has one more record for so many that the reader has taken without a pause. A fast reader
 * thus gets large writes, and the commits of a slow one follow it closely. */
#define RUN_GROWTH 16

struct record_queue {
    const char *format;
    bool escapes;
    struct record_decoder *decoder;
    int wait_ms, error;
    size_t piece_bytes_max;
    FILE *stream; /* it appends to `text` */
    char *text;
    size_t size, written;
    int32_t first, count; /* records[first..count) do not count as written yet */
    int32_t unsent;       /* the first record that the output does not have completely */
    int32_t run_end;      /* records[first..run_end) will count as written together */
    int64_t promptly_read;
    bool watches_reader, awaits_reader, was_left_unread, has_failed_sync;
    struct {
        int64_t offset;
        size_t start, end;
    } records[QUEUED_RECORDS_MAX];
};

struct record_queue *record_queue_new(const char *format, bool escapes, bool is_careful,
                                      struct record_decoder *decoder)
{
    struct record_queue *q = xcalloc(1, sizeof *q);
    bool may_block = is_careful && !terminal_is_file(stdout);

    q->format = format;
    q->escapes = escapes;
    q->decoder = decoder;
    q->wait_ms = may_block ? WRITE_WAIT_MS : -1;
    q->piece_bytes_max = may_block ? PIPE_BUF : SIZE_MAX;
    q->watches_reader = q->awaits_reader = is_careful && output_pipe_exists();
    q->stream = open_memstream(&q->text, &q->size);
    admin_need_memory(q->stream != NULL);
    (void)__fsetlocking(q->stream, FSETLOCKING_BYCALLER);
    return q;
}

void record_queue_free(struct record_queue *q)
{
    (void)fclose(q->stream);
    free(q->text);
    free(q);
}

static bool add(void *ctx, struct str topic, int32_t partition, const struct record *r)
{
    struct record_queue *q = ctx;

    q->records[q->count].offset = r->offset;
    q->records[q->count].start = q->size;
    if (q->decoder != NULL)
        record_decoder_write(q->decoder, q->stream, q->format, q->escapes, topic, partition, r);
    else if (q->format == NULL)
        record_text_write_json(q->stream, topic, partition, r);
    else
        record_text_write(q->stream, q->format, q->escapes, topic, partition, r);
    admin_need_memory(fflush(q->stream) == 0 && !ferror(q->stream)); /* it updates text and size */
    q->records[q->count++].end = q->size;
    return q->count == QUEUED_RECORDS_MAX || q->size >= QUEUED_BYTES_MAX;
}

static int32_t clear(void *ctx)
{
    struct record_queue *q = ctx;
    int32_t dropped = q->count - q->first;

    rewind(q->stream);
    q->size = q->written = 0;
    q->first = q->unsent = q->run_end = q->count = 0;
    q->awaits_reader |= q->watches_reader && dropped > 0;
    return dropped;
}

static bool is_within_record(const struct record_queue *q)
{
    return q->unsent < q->count && q->written > q->records[q->unsent].start;
}

/* Writes from the records below `end`. */
static void write_piece(struct record_queue *q, int32_t end)
{
    int32_t last = q->unsent;

    while (!is_within_record(q) && last + 1 < end &&
           q->records[last + 1].end - q->written <= q->piece_bytes_max)
        last++;

    int64_t size =
        terminal_write_output(q->text + q->written, q->records[last].end - q->written, q->wait_ms);

    if (size < 0) {
        q->error = errno == ECONNRESET ? EPIPE : errno;
        return;
    }
    q->written += (size_t)size;
    while (q->unsent < end && q->records[q->unsent].end <= q->written)
        q->unsent++;
}

/* ---- a pipe or a socket ---- */

static bool await_reader(struct record_queue *q)
{
    enum output_pipe_state state = output_pipe_await_reader(WRITE_WAIT_MS);

    if (state == OUTPUT_PIPE_LOST)
        q->error = EPIPE;
    if (state == OUTPUT_PIPE_UNREAD)
        q->promptly_read = 0;
    q->awaits_reader = state != OUTPUT_PIPE_EMPTY;
    return !q->awaits_reader;
}

/* Writes all records of the run but the last, or else the last. */
static void advance_run(struct record_queue *q)
{
    if (q->run_end == q->first)
        q->run_end = (int32_t)MIN(q->first + 1 + q->promptly_read / RUN_GROWTH, (int64_t)q->count);
    if (q->awaits_reader && !await_reader(q))
        return;
    if (q->unsent == q->run_end) {
        q->promptly_read += q->run_end - q->first;
        q->first = q->run_end;
        return;
    }

    int32_t end = q->unsent < q->run_end - 1 ? q->run_end - 1 : q->run_end;

    write_piece(q, end);
    q->awaits_reader = q->unsent == end;
}

/* A run that stays in the pipe is not committed, so a reader that goes on would get it twice. */
static void end_run(struct record_queue *q)
{
    size_t start = q->records[q->first].start;
    enum output_pipe_state state = q->written == start
                                       ? OUTPUT_PIPE_EMPTY
                                       : output_pipe_take_back(q->text + start, q->written - start);
    int64_t deadline_ms = clock_now_ms() + STOP_WAIT_MS;

    if (state == OUTPUT_PIPE_LOST)
        q->error = EPIPE;
    if (state == OUTPUT_PIPE_EMPTY) {
        q->written = start;
        q->run_end = q->unsent = q->first;
    }
    while (q->error == 0 && q->first < q->run_end && clock_now_ms() < deadline_ms)
        advance_run(q);
}

/* ---- the sink ---- */

static void write_next(struct record_queue *q, bool is_stopping)
{
    if (q->watches_reader && is_stopping)
        end_run(q);
    else if (q->watches_reader)
        advance_run(q);
    else if (!is_stopping || is_within_record(q))
        write_piece(q, q->count);
    if (!q->watches_reader)
        q->first = q->unsent;
    q->was_left_unread = q->error == EPIPE;
}

static enum sink_state write_some(void *ctx, bool is_stopping, int64_t *unwritten)
{
    struct record_queue *q = ctx;

    if (q->error == 0 && q->count > 0)
        write_next(q, is_stopping);
    else if (q->error == 0 && terminal_output_is_closed())
        q->error = EPIPE;
    if (q->first < q->count)
        *unwritten = q->records[q->first].offset;
    if (q->error != 0)
        return q->error == EPIPE || q->has_failed_sync ? SINK_CLOSED : SINK_FAILED;
    if (q->first < q->count)
        return is_within_record(q) ? SINK_WITHIN_RECORD : SINK_BETWEEN_RECORDS;
    (void)clear(q);
    return SINK_EMPTY;
}

/* A file system may report a full disk only now. EINVAL says that it has nothing to sync. */
static bool sync_output(void *ctx)
{
    struct record_queue *q = ctx;

    if (!q->has_failed_sync && !terminal_sync_output() && errno != EINVAL) {
        q->error = errno;
        q->has_failed_sync = true;
    }
    return !q->has_failed_sync;
}

struct consumer_sink record_queue_sink(struct record_queue *q)
{
    return (struct consumer_sink){
        .add = add, .write = write_some, .sync = sync_output, .clear = clear, .ctx = q};
}

bool record_queue_was_left_unread(const struct record_queue *q)
{
    return q->was_left_unread;
}

int record_queue_error(const struct record_queue *q)
{
    return q->error;
}
