/* broker/lab/verdict_core.h -- compares an output with its input, by 64-bit hashes of identities.
 *
 * The caller passes the input, the output, any dead letters, and then the input again if records
 * are lost. Each pass goes through one partition after the other, in the order of the offsets.
 *
 * LV1  An anomaly is reported only if the records that could not be read cannot explain it.
 * LV2  Whatever could hide an anomaly is a doubt.
 * LV3  Memory is at most 70 bytes for each input record. The output and the anomalies take none.
 * LV4  A topic keeps its records, so one that the reference lacks is an anomaly at once. A last
 *      value and a sink's row can change, so they count only after the application has caught up.
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_VERDICT_CORE_H
#define FLUXMQ_BROKER_LAB_VERDICT_CORE_H

#include <jansson.h>

#include "broker/lab/identity.h"

#define VERDICT_IDENTITIES_MAX 25000000
#define VERDICT_INPUTS_MAX     16

enum anomaly_kind {
    ANOMALY_LOST,
    ANOMALY_REPEATED,   /* the output has more copies than the input */
    ANOMALY_REORDERED,  /* its first copy follows that of a later input record with its key */
    ANOMALY_ABORTED,    /* the input has it only in an aborted transaction */
    ANOMALY_UNEXPECTED, /* the input does not have it */
    ANOMALY_WRONG,      /* the reference does not have it */
    ANOMALY_KINDS,
};

/* A sink's row is in partition 0, and its offset is the number of its line. */
struct record_place {
    int32_t partition; /* -1: none */
    int64_t offset;
};

#define RECORD_NOWHERE ((struct record_place){-1, -1})

/* The core numbers the partitions of all input topics in one series. */
struct verdict_inputs {
    int32_t count;
    struct str names[VERDICT_INPUTS_MAX];
    int32_t ends[VERDICT_INPUTS_MAX]; /* the number after each topic's last partition */
};

/* Returns the topic of a number in that series, or null, and turns it into the topic's own. */
struct str verdict_inputs_locate(const struct verdict_inputs *all, int32_t *partition);

struct anomaly {
    enum anomaly_kind kind;
    struct str id;
    struct record_place input, output;
    /* In the output: the first copy of a repeated record, or the record that has overtaken. A lost
     * record has its nearest neighbours in the input that are not lost. */
    struct record_place before, after;
    /* With a reference, `id` is the key. `expected` is null, or the reference's last value. */
    bool has_value, hides_fault;
    struct str value, expected;
};

struct verdict_side {
    /* The caller sets these, at the latest before the first record that follows a gap. */
    bool has_gaps, has_open_transaction;
    int64_t records, tombstones, unreadable;
    struct record_place first_unreadable;
};

/* Items that begin with their hash, in the order of their insertion. */
struct verdict_table {
    char *items;
    uint32_t *slots; /* an item's index plus 1 */
    size_t item_size, count, slot_count;
};

/* Set the first group of fields, zero the rest, and call verdict_core_init(). */
struct verdict_core {
    struct identity identity;
    void (*on_anomaly)(void *ctx, const struct anomaly *a); /* also those that are allowed */
    /* Whether the output record at `place` may overtake earlier ones. May be NULL. */
    bool (*excuses_order)(void *ctx, struct record_place place);
    void *ctx;
    unsigned forbidden; /* a bit for each enum anomaly_kind */
    bool has_caught_up;
    bool needs_successor; /* only a record that is overtaken can be lost */
    bool has_reference;   /* the core reports only aborted input, and comparison.h the rest */
    bool has_sink;
    struct verdict_inputs inputs; /* may be left empty, if there is one topic */

    bool is_over_limit;
    struct verdict_side input, output, dead;
    int64_t counts[ANOMALY_KINDS];
    int64_t matched, missing, ambiguous, ordered_pairs, scattered;
    int64_t overtaken; /* missing, while a later record of its input partition is in the output */
    int64_t excused;   /* reordered, but `excuses_order` allows it */
    int64_t dead_letters; /* not missing only because the dead-letter topic has their identity */
    int64_t aborted_seen; /* output records from aborted input, even if that is not provable */
    struct verdict_table entries, keys;
    struct buffer scratch;
    size_t gap_end; /* the entry after the current run of lost records */
    struct record_place gap_before, gap_after;
};

void verdict_core_init(struct verdict_core *c);
void verdict_core_deinit(struct verdict_core *c);

typedef void verdict_pass(struct verdict_core *c, int32_t partition, const struct record *r,
                          bool is_aborted);
verdict_pass verdict_core_on_input, verdict_core_on_output, verdict_core_on_dead_letter,
    verdict_core_on_input_again;
/* A row of a sink, in place of an output record. `id` is null if the row has none. */
void verdict_core_on_row(struct verdict_core *c, struct str id, int64_t line);
/* Call it after the output. Returns whether records are lost, which the third pass then names. */
bool verdict_core_end_output(struct verdict_core *c);
/* The hash by which the core knows an identity. The null text has 0. */
uint64_t verdict_core_hash(struct str text);
/* If exactly one input record has this identity, it sets the anomaly's place in the input, and for
 * a lost record its neighbours. */
void verdict_core_trace(const struct verdict_core *c, uint64_t identity, struct anomaly *a);
/* Whether exactly one input record has this identity, and the dead-letter topic has it too. */
bool verdict_core_is_dead_letter(const struct verdict_core *c, uint64_t identity);
/* Whether the dead-letter topic may have an identity that the core has not seen in it. */
bool verdict_core_lacks_dead_letters(const struct verdict_core *c);
/* Counts an anomaly that is certain, and passes it on. */
void verdict_core_report(struct verdict_core *c, const struct anomaly *a);

/* Whether an anomaly other than `aborted` breaks the promise. */
bool verdict_core_is_broken(const struct verdict_core *c);
/* Appends a sentence for each way in which the promise is broken, and for each doubt. */
void verdict_core_explain(const struct verdict_core *c, json_t *failures, json_t *doubts);

const char *anomaly_name(enum anomaly_kind kind);

#endif
