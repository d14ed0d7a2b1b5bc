#include "broker/lab/feed.h"

#include <errno.h>
#include <stdlib.h>

#include "broker/lab/decoder.h"
#include "broker/lab/feed_record.h"
#include "broker/lab/feed_schema.h"
#include "broker/lab/topic_scan.h"
#include "broker/lab/verdict_core.h"
#include "broker/os/clock.h"
#include "broker/os/lines.h"
#include "broker/text/words.h"

#define LINE_BYTES_MAX 1000000
#define READ_BYTES     (16 << 10)
/* Aborted records get numbers that real input is unlikely to have, and that fit an int32. */
#define FIRST_ABORTED_NUMBER 2000000001
#define ABORTED_RECORDS      3
#define ABORTED_BATCH_BYTES  (64 << 10)
#define SHIFTED_PARTITIONS   16
#define SAMPLED_OFFSETS      100
#define TRANSACTIONAL_ID     STR_LIT("fluxmq-lab-aborted-input")
/* If the abort fails, the coordinator aborts after this time. */
#define TRANSACTION_TIMEOUT_MS 10000
/* The keys and the amounts of made-up records repeat after this many in a topic. */
#define CHECKED_RECORDS 400

struct source {
    FILE *file;
    struct errmsg name; /* for messages */
    struct lines lines;
    int64_t line_number, records;
    bool has_ended;
};

struct target {
    const char *topic;
    struct feed_schema schema;
    unsigned shape;
    struct producer *producer;
    int32_t partition_count; /* at the first write, so that a key keeps its partition */
    int64_t keyless;         /* the records without a key so far */
    uint32_t next_partition; /* for a fault */
};

struct feed {
    struct target *targets;
    struct source *sources; /* none, one, or one for each target */
    int32_t target_count, source_count;
    int64_t total, written, turn;
    bool has_failed, shifts_offsets;
    struct feed_record maker;
    struct arena lasting, arena;
    uint32_t aborted, next_target;
    /* During feed_abort() and feed_spoil(), and `disturbed` also afterwards. */
    struct target *disturbed;
    struct decoder *decoder;
    struct record_batch_builder batch;
};

/* ---- files ---- */

static void start_over(struct source *s)
{
    rewind(s->file);
    lines_deinit(&s->lines);
    s->lines = (struct lines){.line_bytes_max = LINE_BYTES_MAX};
    s->line_number = 0;
    s->has_ended = false;
}

/* Takes the next line that is not empty. */
static enum lines_result next_line(struct source *s, struct str *line)
{
    for (;;) {
        enum lines_result result = lines_next(&s->lines, line);
        char bytes[READ_BYTES];

        if (result == LINES_MORE) {
            lines_feed(&s->lines, bytes, fread(bytes, 1, sizeof bytes, s->file));
            if (feof(s->file) || ferror(s->file))
                lines_end(&s->lines);
            continue;
        }
        s->line_number++;
        if (result != LINES_LINE || line->len > 0)
            return result;
    }
}

/* Returns ERR_NOT_FOUND at the end of the file. */
static enum err read_line(struct source *s, struct str *line, struct errmsg *why)
{
    enum lines_result result = s->has_ended ? LINES_END : next_line(s, line);

    s->has_ended = result == LINES_END;
    if (ferror(s->file))
        errmsg_set(why, "cannot read %.200s: %s", s->name.text, strerror(errno));
    else if (result == LINES_TOO_LONG)
        errmsg_set(why, "line %lld of %.200s has more than %d bytes", (long long)s->line_number,
                   s->name.text, LINE_BYTES_MAX);
    else if (result == LINES_DAMAGED)
        errmsg_set(why, "line %lld of %.200s is not valid UTF-16; save the file as UTF-8",
                   (long long)s->line_number, s->name.text);
    else
        return s->has_ended ? ERR_NOT_FOUND : ERR_NONE;
    return ERR_MALFORMED;
}

/* ---- the sequence of records, which depends on nothing but the options and the files ---- */

static bool encode(struct feed *f, const struct target *t, struct errmsg *why)
{
    return t->schema.parsed == NULL ||
           feed_record_encode(&f->maker, t->schema.parsed, t->schema.id, why);
}

static bool make_record(struct feed *f, const struct target *t, int64_t number, struct errmsg *why)
{
    struct errmsg cause;

    f->maker.shape = t->shape;
    feed_record_make(&f->maker, number);
    if (encode(f, t, &cause))
        return true;
    errmsg_set(why,
               "--records makes values such as %.100s, which do not fit the schema of %.60s, "
               "so give --input-file instead: %.240s",
               buffer_str(&f->maker.text).ptr, t->topic, cause.text);
    return false;
}

static bool parse_record(struct feed *f, const struct source *s, const struct target *t,
                         struct str line, struct errmsg *why)
{
    int64_t number = (s->line_number - 1) * f->source_count + (s - f->sources) + 1;
    struct errmsg cause;

    if (!feed_record_parse(&f->maker, line, number))
        errmsg_set(why,
                   "line %lld of %.200s is not a JSON object with a string or a number in \"%s\"",
                   (long long)s->line_number, s->name.text, f->maker.identity.name);
    else if (!encode(f, t, &cause))
        errmsg_set(why, "line %lld of %.120s does not fit --input-schema: %.320s",
                   (long long)s->line_number, s->name.text, cause.text);
    else
        return true;
    return false;
}

/* Makes the next record, and names its topic. Returns ERR_NOT_FOUND if all files have ended. */
static enum err next_record(struct feed *f, struct target **to, struct errmsg *why)
{
    for (int32_t tried = 0; tried < f->target_count; tried++) {
        int64_t turn = f->turn++;
        struct str line = STR_EMPTY;

        *to = &f->targets[turn % f->target_count];
        if (f->source_count == 0)
            return make_record(f, *to, turn + 1, why) ? ERR_NONE : ERR_MALFORMED;

        struct source *s = &f->sources[turn % f->source_count];
        enum err e = read_line(s, &line, why);

        if (e == ERR_NOT_FOUND)
            continue;
        s->records++;
        return e == ERR_NONE && parse_record(f, s, *to, line, why) ? ERR_NONE : ERR_MALFORMED;
    }
    return ERR_NOT_FOUND;
}

/* ---- the options ---- */

static bool check_files(struct feed *f, const char *const *paths, struct errmsg *why)
{
    struct target *t;
    enum err e = ERR_NONE;

    for (int32_t i = 0; i < f->source_count; i++) {
        struct source *s = &f->sources[i];

        errmsg_set(&s->name, "--input-file%s%s", f->source_count > 1 ? " " : "",
                   f->source_count > 1 ? paths[i] : "");
        s->file = fopen(paths[i], "re");
        if (s->file == NULL || fseek(s->file, 0, SEEK_SET) != 0) {
            errmsg_set(why, "cannot read --input-file %s: %s", paths[i],
                       errno == ESPIPE ? "it is read twice, so it cannot be a pipe"
                                       : strerror(errno));
            return false;
        }
        start_over(s);
    }
    while (f->total <= VERDICT_IDENTITIES_MAX && (e = next_record(f, &t, why)) == ERR_NONE)
        f->total++;
    f->turn = 0;
    for (int32_t i = 0; i < f->source_count && e != ERR_MALFORMED; i++) {
        start_over(&f->sources[i]);
        if (f->sources[i].records == 0) {
            errmsg_set(why, "--input-file %s has no records", paths[i]);
            return false;
        }
    }
    return e != ERR_MALFORMED;
}

static bool shape_fits(struct feed *f, const struct target *t, struct errmsg *why)
{
    int64_t first = t - f->targets + 1, step = f->target_count;

    for (int64_t n = first; n <= MIN(f->total, CHECKED_RECORDS * step); n += step)
        if (!make_record(f, t, n, why))
            return false;
    return first > f->total || make_record(f, t, f->total - (f->total - first) % step, why);
}

/* Finds the fullest form of the made-up records that the topic's schema allows. */
static bool choose_shape(struct feed *f, struct target *t, struct errmsg *why)
{
    struct errmsg later;

    for (t->shape = 0; t->shape < FEED_SHAPES; t->shape++)
        if (shape_fits(f, t, t->shape == 0 ? why : &later))
            return true;
    return false;
}

/* With one topic, a flag may be repeated with the same value, as any other flag may. */
static int32_t count_of(const struct feed *f, const char *const *paths)
{
    int32_t count = 0;

    for (int32_t i = 0; paths[i] != NULL; i++)
        count += i == 0 || f->target_count > 1 || strcmp(paths[i], paths[0]) != 0;
    return count;
}

static bool check_count(const struct feed *f, const char *flag, int32_t count, struct errmsg *why)
{
    if (count <= 1 || count == f->target_count)
        return true;
    errmsg_set(why, "%s is given %d times for %d input topic%s; give it once, or once for each",
               flag, count, f->target_count, words_plural(f->target_count));
    return false;
}

static bool read_options(struct feed *f, const struct feed_options *in, struct errmsg *why)
{
    int32_t schemas = count_of(f, in->schemas);

    if (!check_count(f, "--input-file", f->source_count, why) ||
        !check_count(f, "--input-schema", schemas, why))
        return false;
    for (int32_t i = 0; i < f->target_count && schemas > 0; i++)
        if (!feed_schema_read(&f->targets[i].schema, in->schemas[i % schemas], &f->lasting, why))
            return false;
    if (f->source_count > 0 && !check_files(f, in->files, why))
        return false;
    if (f->total < 0 || f->total > VERDICT_IDENTITIES_MAX) {
        errmsg_set(why, "the input can have at most %d records", VERDICT_IDENTITIES_MAX);
        return false;
    }
    for (int32_t i = 0; i < f->target_count && f->source_count == 0; i++)
        if (!choose_shape(f, &f->targets[i], why))
            return false;
    return true;
}

struct feed *lab_feed_new(const struct verdict_options *o, const struct feed_options *in,
                          struct errmsg *why)
{
    struct feed *f = xcalloc(1, sizeof *f);
    struct str topic;

    arena_init(&f->lasting, ADMIN_ARENA_BYTES_MAX);
    arena_init(&f->arena, ADMIN_ARENA_BYTES_MAX);
    for (struct str rest = str_from(o->input); words_split(&rest, ',', &topic);) {
        f->targets = xrealloc(f->targets, (size_t)(f->target_count + 1) * sizeof *f->targets);
        f->targets[f->target_count++] =
            (struct target){.topic = arena_printf(&f->lasting, "%.*s", STR_ARG(topic)).ptr};
    }
    f->disturbed = f->targets;
    f->source_count = count_of(f, in->files);
    f->sources = xcalloc((size_t)f->source_count + 1, sizeof *f->sources);
    f->total = f->source_count == 0 ? in->records : 0;
    feed_record_init(&f->maker, o->identity);
    f->maker.topic_count = f->target_count;
    if (read_options(f, in, why))
        return f;
    lab_feed_free(f);
    return NULL;
}

void lab_feed_free(struct feed *f)
{
    if (f == NULL)
        return;
    for (int32_t i = 0; i < f->target_count; i++) {
        if (f->targets[i].producer != NULL)
            producer_free(f->targets[i].producer);
        schema_unref(f->targets[i].schema.parsed);
    }
    for (int32_t i = 0; i < f->source_count; i++) {
        if (f->sources[i].file != NULL)
            (void)fclose(f->sources[i].file);
        lines_deinit(&f->sources[i].lines);
    }
    feed_record_deinit(&f->maker);
    arena_deinit(&f->arena);
    arena_deinit(&f->lasting);
    free(f->sources);
    free(f->targets);
    free(f);
}

bool feed_register(struct feed *f, struct admin *a)
{
    for (int32_t i = 0; i < f->target_count; i++) {
        struct target *t = &f->targets[i];

        if (t->schema.parsed != NULL && !feed_schema_register(&t->schema, a, t->topic))
            return false;
    }
    return true;
}

/* ---- writing ---- */

int64_t feed_remaining(const struct feed *f)
{
    return f->total - f->written;
}

static bool add_record(struct target *t, struct admin *a, const struct outgoing_record *r,
                       int64_t number)
{
    for (struct admin_retry retry = admin_retry_begin(a); t->producer == NULL;) {
        t->producer = producer_new(a, str_from(t->topic), -1, COMPRESSION_NONE, "record");
        if (t->producer != NULL)
            t->partition_count = producer_partition_count(t->producer);
        else if (!admin_retry(&retry))
            return false;
    }
    /* Without a key, the producer would choose by the clock and by which partitions have leaders.
     */
    producer_set_partition(t->producer, r->key.len >= 0
                                            ? producer_partition_of(r->key, t->partition_count)
                                            : (int32_t)(t->keyless++ % t->partition_count));
    return producer_add(t->producer, r, number);
}

static bool write_records(struct feed *f, struct admin *a, int64_t count)
{
    struct errmsg why = {"--input-file has become shorter during the run"};
    struct target *t;

    for (int64_t number = f->written + 1; number <= f->written + count; number++) {
        if (next_record(f, &t, &why) != ERR_NONE) {
            admin_fail(a, EXIT_FINDING, "%s", why.text);
            return false;
        }
        if (!add_record(t, a, &f->maker.record, number))
            return false;
    }
    for (int32_t i = 0; i < f->target_count; i++)
        if (f->targets[i].producer != NULL && !producer_flush(f->targets[i].producer))
            return false;
    f->written += count;
    return true;
}

static bool write_transaction(struct feed *f, struct admin *a, int32_t partition, bool commits);

void feed_shift_offsets(struct feed *f)
{
    f->shifts_offsets = true;
}

static bool shift_offsets(struct feed *f, struct admin *a)
{
    struct topic_scan scan;

    f->shifts_offsets = false;
    for (int32_t i = 0; i < f->target_count; i++) {
        f->disturbed = &f->targets[i];
        if (!topic_scan_init(&scan, a, f->disturbed->topic, 0))
            return false;
        for (int32_t partition = 0; partition < MIN(scan.partitions.n, SHIFTED_PARTITIONS);
             partition++)
            if (!write_transaction(f, a, partition, false))
                return false;
    }
    return true;
}

bool feed_write(struct feed *f, struct admin *a, int64_t count)
{
    struct arena *outer = a->arena;

    a->arena = &f->arena;
    count = MIN(count, feed_remaining(f));
    if (f->has_failed)
        admin_fail(a, EXIT_FINDING, "an earlier write to the input has failed");
    else if (count > 0)
        f->has_failed = (f->shifts_offsets && !shift_offsets(f, a)) || !write_records(f, a, count);
    arena_reset(&f->arena);
    a->arena = outer;
    return !f->has_failed;
}

/* ---- aborted input, and the record that cannot be parsed ---- */

static void add_to_batch(struct feed *f)
{
    const struct outgoing_record *made = &f->maker.record;

    record_batch_builder_add(&f->batch, clock_unix_ms(), made->key, made->value, made->headers,
                             made->header_count);
}

static bool imitate(struct feed *f, const struct record *r, uint32_t number)
{
    const struct identity *id = &f->maker.identity;
    struct schema_frame frame;
    struct errmsg why;

    /* Made-up records have their number in several places. */
    if (f->source_count == 0 && f->total > 0)
        return make_record(f, f->disturbed, number, &why);

    const struct schema *s = id->kind == IDENTITY_HEADER
                                 ? NULL
                                 : decoder_find(f->decoder, str_from(f->disturbed->topic), r,
                                                id->kind == IDENTITY_KEY, &frame);

    return (s != NULL && feed_record_imitate_framed(&f->maker, r, s, &frame, number)) ||
           feed_record_imitate(&f->maker, r, number);
}

static void on_sample(void *ctx, UNUSED int32_t partition, const struct record *r, bool is_aborted)
{
    struct feed *f = ctx;
    uint32_t number = FIRST_ABORTED_NUMBER + f->aborted;

    if (is_aborted || identity_is_spoiled(r) || f->batch.record_count == ABORTED_RECORDS ||
        (f->batch.record_count > 0 &&
         f->batch.records_size + (size_t)r->size_bytes > ABORTED_BATCH_BYTES))
        return;
    if (!imitate(f, r, number))
        return;
    f->aborted++;
    add_to_batch(f);
}

static void *call(struct admin *a, struct admin_route to, int16_t api_key, const void *request)
{
    struct admin_retry retry = admin_retry_begin(a);
    void *response;

    do
        response = admin_call(a, to, api_key, request, "write a fault's input");
    while (response == NULL &&
           (a->error_code == ERR_CONCURRENT_TRANSACTIONS ||
            a->error_code == ERR_NOT_ENOUGH_REPLICAS ||
            a->error_code == ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND) &&
           admin_retry(&retry));
    return response;
}

static bool produce_batch(struct feed *f, struct admin *a, int32_t partition)
{
    struct iobuf *bytes;

    f->batch.attributes = RECORD_BATCH_TRANSACTIONAL;
    f->batch.base_sequence = 0;
    if (record_batch_builder_finish(&f->batch, &bytes) != ERR_NONE) {
        admin_fail(a, EXIT_FINDING, "the records of topic %s are too large to copy",
                   f->disturbed->topic);
        return false;
    }

    struct produce_request_partition_produce_data data = {
        .index = partition, .records = {bytes->ptr, (int32_t)bytes->len, NULL}};
    struct produce_request_topic_produce_data topic = {.name = str_from(f->disturbed->topic),
                                                       .partition_data = {&data, 1}};
    struct produce_request q = {.transactional_id = TRANSACTIONAL_ID,
                                .acks = -1,
                                .timeout_ms = TRANSACTION_TIMEOUT_MS,
                                .topic_data = {&topic, 1}};
    bool ok = call(a, TO_LEADER(topic.name, partition), API_PRODUCE, &q) != NULL;

    iobuf_unref(bytes);
    return ok;
}

static bool write_transaction(struct feed *f, struct admin *a, int32_t partition, bool commits)
{
    struct admin_route coordinator = TO_TRANSACTION(TRANSACTIONAL_ID);
    struct init_producer_id_request init = {.transactional_id = TRANSACTIONAL_ID,
                                            .transaction_timeout_ms = TRANSACTION_TIMEOUT_MS,
                                            .producer_id = -1,
                                            .producer_epoch = -1};
    const struct init_producer_id_response *id = call(a, coordinator, API_INIT_PRODUCER_ID, &init);

    if (id == NULL)
        return false;
    f->batch.producer_id = id->producer_id;
    f->batch.producer_epoch = id->producer_epoch;

    struct add_partitions_to_txn_request_add_partitions_to_txn_topic topic = {
        .name = str_from(f->disturbed->topic), .partitions = {&partition, 1}};
    struct add_partitions_to_txn_request add = {.v3_and_below_transactional_id = TRANSACTIONAL_ID,
                                                .v3_and_below_producer_id = id->producer_id,
                                                .v3_and_below_producer_epoch = id->producer_epoch,
                                                .v3_and_below_topics = {&topic, 1}};
    struct end_txn_request end = {.transactional_id = TRANSACTIONAL_ID,
                                  .producer_id = id->producer_id,
                                  .producer_epoch = id->producer_epoch};

    if (call(a, coordinator, API_ADD_PARTITIONS_TO_TXN, &add) == NULL)
        return false;

    bool is_written = f->batch.record_count == 0 || produce_batch(f, a, partition);

    end.committed = commits && is_written;
    return call(a, coordinator, API_END_TXN, &end) != NULL && is_written;
}

static int32_t disturb_next_partition(struct feed *f, struct admin *a, bool spoils)
{
    struct target *t = f->disturbed;
    struct topic_scan scan;

    if (!topic_scan_init(&scan, a, t->topic, 0))
        return admin_topic_was_unknown(a) ? 0 : -1;
    for (int32_t tried = 0; tried < scan.partitions.n; tried++) {
        int32_t partition = (int32_t)(t->next_partition++ % (uint32_t)scan.partitions.n);
        int64_t end = scan.ends[partition];

        /* An empty partition may stay empty, and then no record would wait behind the bad one. */
        if (spoils && end > 0) {
            feed_record_spoil(&f->maker);
            add_to_batch(f);
        } else if (!topic_scan_read(&scan, a, partition, end - SAMPLED_OFFSETS, on_sample, f) ||
                   !decoder_was_served(f->decoder)) {
            return -1;
        }

        int32_t count = f->batch.record_count;

        if (count > 0)
            return write_transaction(f, a, partition, spoils) ? count : -1;
    }
    return 0;
}

static int32_t disturb(struct feed *f, struct admin *a, bool spoils)
{
    struct arena *outer = a->arena;
    int32_t count = 0;

    a->arena = &f->arena;
    record_batch_builder_init(&f->batch, 0);
    f->decoder = decoder_new(a);
    for (int32_t tried = 0; tried < f->target_count && count == 0; tried++) {
        f->disturbed = &f->targets[f->next_target++ % (uint32_t)f->target_count];
        count = disturb_next_partition(f, a, spoils);
    }
    decoder_free(f->decoder);
    record_batch_builder_deinit(&f->batch);
    arena_reset(&f->arena);
    a->arena = outer;
    return count;
}

int32_t feed_abort(struct feed *f, struct admin *a)
{
    return disturb(f, a, false);
}

int32_t feed_spoil(struct feed *f, struct admin *a)
{
    return disturb(f, a, true);
}

const char *feed_disturbed_topic(const struct feed *f)
{
    return f->disturbed->topic;
}
