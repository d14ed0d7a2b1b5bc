/* broker/share/share_record.h -- the records of __share_group_state.
 *
 *   key    int16 28000, which is none of Kafka's record types; topic id; int32 partition; group id
 *   value  format (0); state epoch; leader epoch; sequence; state
 *   state  start offset; end offset - start offset; last batch epoch + 1;
 *          number of earlier epochs; each with its end offset; number of ranges; ranges
 *   range  distance from the last range or the start offset; length - 1; 4 * delivery count + kind
 *
 * All numbers of a value are unsigned varints. If a leader loads a share partition that has no
 * state, the record's state is empty, and the record only fences (SH2). A null value is a
 * tombstone.
 *
 * Thread: any. Ownership: what is decoded points into the input.
 */
#ifndef FLUXMQ_BROKER_SHARE_RECORD_H
#define FLUXMQ_BROKER_SHARE_RECORD_H

#include "broker/share/share_state.h"

#define SHARE_SEQUENCE_MAX             (INT64_MAX / 2)
#define SHARE_RECORD_VERSION_BYTES_MAX (1 + 2 * VARINT64_MAX + VARINT32_MAX)

/* Each encoder returns the number of bytes that it has written. */
size_t share_record_key_size(const struct share_state_key *key);
size_t share_record_encode_key(const struct share_state_key *key, uint8_t *out);
MUST_USE bool share_record_decode_key(struct bytes in, struct share_state_key *out);

size_t share_record_state_size_max(const struct share_state *s);
size_t share_record_encode_state(const struct share_state *s, uint8_t *out);
/* It accepts only valid states. On success, the caller frees *ranges, to which `out` points. */
MUST_USE bool share_record_decode_state(struct bytes in, struct share_state *out,
                                        struct share_range **ranges);
bool share_record_is_state(struct bytes in);

/* Writes the part of a value that precedes the state. */
size_t share_record_encode_version(const struct share_version *v, uint8_t *out);
/* It accepts only a value whose state is empty or valid. */
MUST_USE bool share_record_decode_value(struct bytes in, struct share_version *version,
                                        struct bytes *state);

#endif
