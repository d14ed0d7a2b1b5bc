/* storage/cleaner/record_stream.h -- reads the records of a batch in constant memory.
 *
 * struct record_iterator can show a key only by holding its whole record, and a compressed record
 * may be a thousand times as large as its batch. This reader hashes keys and hands out the rest of
 * a record in pieces instead. It does not look at values or headers, which the cleaner only copies.
 *
 * All functions return ERR_INVALID_RECORD if the records are malformed, ERR_CORRUPT_MESSAGE if they
 * cannot be decompressed, and ERR_TOO_LARGE if they decompress to more than Produce accepts.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_RECORD_STREAM_H
#define FLUXMQ_STORAGE_RECORD_STREAM_H

#include "protocol/records/record_batch.h"
#include "storage/cleaner/key_hash.h"

struct record_stream {
    struct record_batch batch;
    const uint8_t *at, *end; /* the bytes at hand */
    bool has_more;           /* the decompressor has not reached its end */
    bool is_whole;           /* all records of the batch are at hand at once */
    int32_t records_left, last_delta;
    size_t rest; /* bytes of the current record that have not been read */
    uint8_t *window;
    struct decompressor decompressor;
    uint64_t decompressed_bytes; /* of all batches so far */
};

/* The fields of a record that come before its key. */
struct record_head {
    int64_t timestamp_delta;
    int32_t offset_delta;
    uint8_t attributes;
};

struct record_key {
    struct key_hash hash;
    bool is_null;      /* there is no key and no hash */
    bool is_tombstone; /* the value is null */
};

void record_stream_init(struct record_stream *s);
void record_stream_deinit(struct record_stream *s);

/* The bytes of the batch must stay valid until the next batch is started. Also returns
 * ERR_UNSUPPORTED_COMPRESSION_TYPE. */
MUST_USE enum err record_stream_start(struct record_stream *s, const struct record_batch *b);
/* Goes back to the first record. Only a batch of more than 1 MiB is decompressed again. */
MUST_USE enum err record_stream_rewind(struct record_stream *s);

/* Skips what is left of the current record. Returns ERR_NOT_FOUND after the last one. */
MUST_USE enum err record_stream_next(struct record_stream *s, struct record_head *out);
/* After record_stream_next(), either of these may be used, but not both. The second takes the next
 * piece of the `rest` bytes that follow the head. The piece is valid until the next call. */
MUST_USE enum err record_stream_key(struct record_stream *s, const struct key_secret *secret,
                                    struct record_key *out);
MUST_USE enum err record_stream_piece(struct record_stream *s, const uint8_t **p, size_t *size);

#endif
