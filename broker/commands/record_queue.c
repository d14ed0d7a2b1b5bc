#include "broker/commands/record_queue.h"

#include <errno.h>
#include <limits.h>
#include <stdio_ext.h>
#include <stdlib.h>

#include "broker/cli/terminal.h"
#include "broker/commands/record_decoder.h"

#define QUEUED_BYTES_MAX   ((size_t)64 << 10)
#define QUEUED_RECORDS_MAX 4096
#define WRITE_WAIT_MS      100

struct record_queue {
    const char *format;
    bool escapes;
    struct record_decoder *decoder;
    int wait_ms, error;
    size_t piece_bytes_max;
    FILE *stream; /* it appends to `text` */
    char *text;
    size_t size, written;
    int32_t first, count; /* records[first..count) are not completely written */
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
    q->first = q->count = 0;
    return dropped;
}

static bool is_within_record(const struct record_queue *q)
{
    return q->written > q->records[q->first].start;
}

static void write_piece(struct record_queue *q)
{
    int32_t last = q->first;

    while (!is_within_record(q) && last + 1 < q->count &&
           q->records[last + 1].end - q->written <= q->piece_bytes_max)
        last++;

    int64_t size =
        terminal_write_output(q->text + q->written, q->records[last].end - q->written, q->wait_ms);

    if (size < 0) {
        q->error = errno;
        return;
    }
    q->written += (size_t)size;
    while (q->first < q->count && q->records[q->first].end <= q->written)
        q->first++;
}

static enum sink_state write_some(void *ctx, int64_t *unwritten)
{
    struct record_queue *q = ctx;

    if (q->count > 0)
        write_piece(q);
    else if (terminal_output_is_closed())
        q->error = EPIPE;
    if (q->first < q->count)
        *unwritten = q->records[q->first].offset;
    if (q->error != 0)
        return q->error == EPIPE ? SINK_CLOSED : SINK_FAILED;
    if (q->first < q->count)
        return is_within_record(q) ? SINK_WITHIN_RECORD : SINK_BETWEEN_RECORDS;
    (void)clear(q);
    return SINK_EMPTY;
}

struct consumer_sink record_queue_sink(struct record_queue *q)
{
    return (struct consumer_sink){.add = add, .write = write_some, .clear = clear, .ctx = q};
}

int record_queue_error(const struct record_queue *q)
{
    return q->error;
}
