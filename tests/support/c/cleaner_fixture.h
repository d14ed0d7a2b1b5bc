/* tests/support/c/cleaner_fixture.h -- a compacted log for unit tests, written and read as text.
 *
 * A batch is written as its records: "a=1 b=2". The value "-" is null, and a record that begins
 * with
 * "=" has no key. A log is read as its batches, with " | " between them: "0:a=1 1:b=2 | (2-3)". The
 * second of these has no records left. A marker reads "4:commit" or "4:abort". A batch with a
 * delete horizon ends in " H", and a transactional data batch in " T".
 */
#ifndef FLUXMQ_TESTS_CLEANER_FIXTURE_H
#define FLUXMQ_TESTS_CLEANER_FIXTURE_H

#include "storage/cleaner/round.h"
#include "storage/log/log_cleaning.h"
#include "tests/support/c/log_fixture.h"

#define CLEANER_FIXTURE_RETENTION_MS 60000 /* delete.retention.ms */

struct cleaner_fixture {
    struct log_fixture f;
    struct round_options options;
    struct round_progress progress; /* of the last round */
    char *text;
};

/* For cmocka: an open, empty log with cleanup.policy=compact. The cleaner's own scheduling is off.
 */
int cleaner_fixture_setup(void **state);
int cleaner_fixture_teardown(void **state);

/* A whole batch with base offset 0. `spec` gives everything but the records. */
struct iobuf *cleaner_fixture_batch(const char *records, const struct batch_spec *spec);
void cleaner_fixture_put_spec(struct cleaner_fixture *c, const char *records,
                              struct batch_spec spec);
/* cleaner_fixture_put(c, "a=1", .producer_id = 7) */
#define cleaner_fixture_put(c, text, ...)                                                          \
    cleaner_fixture_put_spec((c), (text), (struct batch_spec){.records = 0, __VA_ARGS__})
void cleaner_fixture_end_transaction(struct cleaner_fixture *c, int64_t producer_id, bool commit);
void cleaner_fixture_roll(struct cleaner_fixture *c);

struct round *cleaner_fixture_begin(struct cleaner_fixture *c);
/* Runs the round to its end, and frees it. */
enum round_state cleaner_fixture_finish(struct cleaner_fixture *c, struct round *r);
/* Rolls, and runs one round that must succeed. */
void cleaner_fixture_clean(struct cleaner_fixture *c);

/* log_read() with the loads that it asks for. */
enum err cleaner_fixture_read(struct cleaner_fixture *c, const struct log_read_options *o,
                              struct log_read_result *out);
/* Calls fn with each batch from `offset` on, after checking its CRC. */
void cleaner_fixture_each(struct cleaner_fixture *c, int64_t offset,
                          void (*fn)(void *ctx, const struct record_batch *b), void *ctx);
/* The log from its start; valid until the next call. */
const char *cleaner_fixture_text(struct cleaner_fixture *c);
/* The batches of a read, after checking their CRCs; valid until the next call. It frees `r`. */
const char *cleaner_fixture_text_of(struct cleaner_fixture *c, struct log_read_result *r);
/* The same checks, but it calls fn with each batch. */
void cleaner_fixture_each_of(struct log_read_result *r,
                             void (*fn)(void *ctx, const struct record_batch *b), void *ctx);
/* The number of .cleaned and .swap files. */
int cleaner_fixture_leftovers(struct cleaner_fixture *c);

#endif
