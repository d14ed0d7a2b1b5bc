/* storage/tools/verify_compare.c -- one partition as several nodes have it, held against each other
 * batch by batch.
 *
 * All sides walk together. Where their batches are not the same one finding begins, which ends
 * where they are again; until then those whose batch ends first go on. Offsets that lie outside
 * their segment are damage and are not followed: the place that the walk has reached counts.
 *
 * Below the highest touched offset each replica's cleaner has shaped its own log. There the last
 * value of each key is compared instead.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/records/crc32c.h"
#include "storage/format/cleaned_state.h"
#include "storage/format/swap_files.h"
#include "storage/tools/last_values.h"
#include "storage/tools/verify_internal.h"

struct side {
    struct env *env;
    const struct compared_replica *of;
    int64_t *segments; /* their first offsets, ascending */
    int segment_count, at;
    struct file *file; /* of segments[at - 1]; NULL: the next one is to be opened */
    struct batch_reader reader;
    uint8_t *buffer;
    bool ended;
    bool is_swapping; /* a crash has interrupted a swap, so some of its segments may be missing */
    /* The batch it stands at; behind everything once it has ended. */
    int64_t offset, next_offset;
    uint64_t position;
    struct record_batch batch;
    uint32_t crc; /* of its bytes, whatever it says itself */
};

/* ---- one side's walk ---- */

static void take_segment(void *ctx, const struct dir_entry *e)
{
    struct side *s = ctx;
    int64_t offset;

    s->is_swapping = s->is_swapping || segment_name_offset(e->name, ".log" SUFFIX_SWAP, &offset);
    if (e->is_dir || !segment_name_offset(e->name, ".log", &offset))
        return;
    s->segments = xrealloc(s->segments, (size_t)(s->segment_count + 1) * sizeof *s->segments);
    s->segments[s->segment_count++] = offset; /* names come sorted */
}

static void segment_path(const struct side *s, int i, char out[VERIFY_PATH_MAX])
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(s->segments[i], ".log", name);
    (void)snprintf(out, VERIFY_PATH_MAX, "%s/%s", s->of->path, name);
}

static void close_segment(struct side *s)
{
    if (s->file != NULL)
        file_unref(s->file);
    s->file = NULL;
}

/* False: there is no further one. One that cannot be read lacks here what it holds elsewhere. */
static bool open_segment(struct side *s)
{
    struct errmsg why;
    char path[VERIFY_PATH_MAX];

    while (s->file == NULL && s->at < s->segment_count) {
        segment_path(s, s->at, path);
        if (file_open(s->env, path, FILE_READ_ONLY, &s->file, &why) != ERR_NONE)
            s->file = NULL;
        else
            batch_reader_init(&s->reader, s->file, 0, file_size(s->file), s->buffer,
                              BATCH_READER_LARGE);
        s->next_offset = s->segments[s->at++];
    }
    return s->file != NULL;
}

static bool crc_of_bytes(const struct side *s, uint64_t position, int32_t size, uint32_t *crc)
{
    uint64_t at = position + RECORD_BATCH_CRC_START, end = position + (uint64_t)size;
    uint8_t *piece = xmalloc(BATCH_READER_LARGE);
    size_t n = 1;

    *crc = 0;
    while (at < end && n > 0 &&
           file_read(s->file, at, piece, (size_t)MIN(end - at, BATCH_READER_LARGE), &n) ==
               ERR_NONE) {
        *crc = crc32c(*crc, piece, n);
        at += n;
    }
    free(piece);
    return at == end;
}

/* What has a batch's frame though it is none any more: its bytes can be compared all the same. */
static bool take_damaged(struct side *s)
{
    uint8_t header[RECORD_BATCH_HEADER_SIZE];
    uint64_t left = s->reader.end - s->reader.position;
    size_t n;

    if (file_read(s->file, s->reader.position, header, sizeof header, &n) != ERR_NONE ||
        n != sizeof header)
        return false;

    int64_t size =
        (int64_t)(int32_t)load_be32(header + RECORD_BATCH_LENGTH_AT) + RECORD_BATCH_PREFIX_SIZE;

    if (size < RECORD_BATCH_HEADER_SIZE || (uint64_t)size > left ||
        record_batch_frame(header, (size_t)size, &s->batch) != ERR_NONE ||
        !crc_of_bytes(s, s->reader.position, (int32_t)size, &s->crc))
        return false;
    s->batch.ptr = NULL;
    s->reader.position += (uint64_t)size;
    return true;
}

static void place(struct side *s)
{
    int64_t from = s->segments[s->at - 1];
    int64_t to = s->at < s->segment_count ? s->segments[s->at] : INT64_MAX;
    int64_t base = s->batch.base_offset;

    s->offset = base >= from && base < to ? base : s->next_offset;
    s->next_offset = s->offset + MAX(s->batch.last_offset_delta, 0) + 1;
}

static void advance(struct side *s)
{
    struct errmsg why;

    while (open_segment(s)) {
        s->position = s->reader.position;

        enum err e = batch_reader_next(&s->reader, true, &s->batch, &why);

        if (e == ERR_NONE)
            s->crc = s->batch.crc;
        if (e == ERR_NONE || (e == ERR_CORRUPT && take_damaged(s))) {
            place(s);
            return;
        }
        close_segment(s); /* its end, preallocated room, or nothing that could be followed */
    }
    s->ended = true;
    s->offset = s->next_offset = INT64_MAX;
}

static void side_init(struct side *s, struct env *env, const struct compared_replica *of)
{
    struct errmsg why;

    *s = (struct side){.env = env, .of = of, .buffer = xmalloc(BATCH_READER_LARGE)};
    if (dir_list(env, of->path, take_segment, s, &why) != ERR_NONE)
        s->segment_count = 0; /* nothing in common; verify says why */
}

static void side_deinit(struct side *s)
{
    close_segment(s);
    free(s->segments);
    free(s->buffer);
}

static int64_t start_offset(const struct side *s)
{
    return MAX(s->segment_count > 0 ? s->segments[0] : INT64_MAX, s->of->facts.start_offset);
}

static int64_t touched_offset(const struct side *s)
{
    struct cleaned_state state;
    struct errmsg why;

    /* `fluxmq verify` without --compare reports a damaged file. */
    return cleaned_state_read(s->env, s->of->path, &state, &why) == ERR_NONE ? state.touched_offset
                                                                             : 0;
}

/* Goes to the first batch that ends above `offset`, from the segment that holds it. */
static void seek(struct side *s, int64_t offset)
{
    close_segment(s);
    s->ended = false;
    s->at = 0;
    while (s->at + 1 < s->segment_count && s->segments[s->at + 1] <= offset)
        s->at++;
    do
        advance(s);
    while (!s->ended && s->next_offset <= offset);
}

/* ---- the compacted part ---- */

struct value_comparison {
    const char *name;
    int64_t from, to;
    enum finding_weight weight;
    struct txn_index aborted; /* of all replicas, by producer id and first offset */
    struct verify_report *report;
};

static int by_producer(const void *a, const void *b)
{
    const struct completed_transaction *x = a, *y = b;

    if (x->producer_id != y->producer_id)
        return x->producer_id < y->producer_id ? -1 : 1;
    return (x->first_offset > y->first_offset) - (x->first_offset < y->first_offset);
}

static void read_aborted(const struct side *s, struct txn_index *all)
{
    for (int i = 0; i < s->segment_count; i++) {
        char name[SEGMENT_NAME_SIZE], path[VERIFY_PATH_MAX];
        struct txn_index one = {.v = NULL};
        struct errmsg why;
        uint8_t *p;
        size_t size;

        segment_file_name(s->segments[i], ".txnindex", name);
        (void)snprintf(path, sizeof path, "%s/%s", s->of->path, name);
        if (file_slurp(s->env, path, VERIFY_FILE_BYTES_MAX, &p, &size, &why) != ERR_NONE)
            continue;
        (void)txn_index_decode(&one, p, size, s->segments[i]);
        if (one.count > 0) {
            all->v = xrealloc(all->v, ((size_t)all->count + one.count) * sizeof *all->v);
            memcpy(all->v + all->count, one.v, one.count * sizeof *all->v);
            all->capacity = all->count += one.count;
        }
        txn_index_deinit(&one);
        free(p);
    }
}

static bool is_aborted(const struct txn_index *aborted, const struct record_batch *b)
{
    const struct completed_transaction key = {.producer_id = b->producer_id,
                                              .first_offset = b->base_offset};
    uint32_t low = 0, high = aborted->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (by_producer(&aborted->v[middle], &key) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return record_batch_is_transactional(b) && low > 0 &&
           aborted->v[low - 1].producer_id == b->producer_id &&
           aborted->v[low - 1].last_offset > b->base_offset;
}

/* A batch that is larger than the side's buffer is read once more. */
static bool add_batch(const struct value_comparison *c, struct last_values *values, int index,
                      const struct side *s)
{
    struct record_batch b = s->batch;
    uint8_t *copy = b.ptr == NULL ? xmalloc((size_t)b.size_bytes) : NULL;
    size_t n = 0;
    bool is_read = copy == NULL ||
                   (file_read(s->file, s->position, copy, (size_t)b.size_bytes, &n) == ERR_NONE &&
                    n == (size_t)b.size_bytes);

    if (copy != NULL)
        b.ptr = copy;
    is_read = is_read && s->crc == b.crc && last_values_add(values, index, &b, c->from, c->to);
    free(copy);
    return is_read;
}

/* Returns false, with a finding, if the replica's last values cannot be known. */
static bool read_values(const struct value_comparison *c, struct last_values *values, int index,
                        struct side *s)
{
    int64_t reached = c->from;

    for (seek(s, c->from); s->offset < c->to; advance(s)) {
        reached = s->next_offset;
        if (record_batch_is_control(&s->batch) || is_aborted(&c->aborted, &s->batch) ||
            add_batch(c, values, index, s))
            continue;
        verify_report_add(c->report, FINDING_REPLICAS,
                          s->crc != s->batch.crc ? c->weight : FINDING_NOTE, s->of->path, 0, -1, -1,
                          "%s: last values are not compared, because the batch at offset %" PRId64
                          " in %s cannot be read",
                          c->name, s->offset, s->of->directory);
        return false;
    }
    if (!s->ended || reached >= c->to)
        return true;
    verify_report_add(c->report, FINDING_REPLICAS, FINDING_NOTE, s->of->path, 0, -1, -1,
                      "%s: last values are not compared, because the log in %s ends at offset "
                      "%" PRId64 ", and a replica is compacted up to offset %" PRId64,
                      c->name, s->of->directory, reached, c->to);
    return false;
}

static const char *value_text(int64_t offset, char out[48])
{
    if (offset < 0)
        return "no value";
    (void)snprintf(out, 48, "the value of offset %" PRId64, offset);
    return out;
}

static void report_values(const struct value_comparison *c, const struct last_values_result *found,
                          const struct side *a, const struct side *b)
{
    char texts[2][48];

    if (found->share > 1)
        verify_report_add(c->report, FINDING_REPLICAS, FINDING_NOTE, b->of->path, 0, -1, -1,
                          "%s has too many keys, so only one in %" PRIu64 " is compared", c->name,
                          found->share);
    if (found->differing > 0)
        verify_report_add(c->report, FINDING_REPLICAS, c->weight, b->of->path, 0, -1, -1,
                          "%s: %" PRIu64 " keys differ below offset %" PRId64
                          "; the first has %s in %s, and %s in %s%s",
                          c->name, found->differing, c->to, value_text(found->offsets[0], texts[0]),
                          a->of->directory, value_text(found->offsets[1], texts[1]),
                          b->of->directory,
                          c->weight == FINDING_DAMAGE ? "" : " (not known to be committed)");
}

/* Each replica is compared with the last one before it that could be read. */
static void compare_values(struct value_comparison *c, struct side *sides, int count)
{
    for (int i = 0; i < count; i++)
        read_aborted(&sides[i], &c->aborted);
    if (c->aborted.count > 0)
        qsort(c->aborted.v, c->aborted.count, sizeof *c->aborted.v, by_producer);
    for (int a = 0, b = 1; b < count; b++) {
        struct last_values *values = last_values_new(LAST_VALUES_KEYS_MAX);

        if (!read_values(c, values, 0, &sides[a])) {
            a = b;
        } else if (read_values(c, values, 1, &sides[b])) {
            struct last_values_result found = last_values_compare(values);

            report_values(c, &found, &sides[a], &sides[b]);
            a = b;
        }
        last_values_free(values);
    }
    txn_index_deinit(&c->aborted);
}

/* ---- all sides ---- */

struct comparison {
    struct side *sides;
    int count;
    const char *name;
    int64_t committed; /* below it all sides say that everything is committed */
    struct verify_report *report;
    /* The difference that the walk is in. */
    bool differs, known_committed;
    int64_t from, to;
    uint64_t batches, position;
    char path[VERIFY_PATH_MAX], text[512];
};

static bool same_batch(const struct side *a, const struct side *b)
{
    return a->offset == b->offset && a->next_offset == b->next_offset && a->crc == b->crc &&
           a->batch.crc == b->batch.crc && a->batch.size_bytes == b->batch.size_bytes &&
           a->batch.base_offset == b->batch.base_offset &&
           a->batch.partition_leader_epoch == b->batch.partition_leader_epoch;
}

/* The first thing in which those that have a batch at `offset` differ. */
static const char *what_differs(const struct comparison *c, int64_t offset)
{
    const struct side *first = NULL;
    const char *what = "CRC";

    for (int i = 0; i < c->count; i++) {
        const struct side *s = &c->sides[i];

        if (s->offset != offset)
            continue;
        if (first == NULL)
            first = s;
        else if (s->crc != first->crc || s->batch.crc != first->batch.crc)
            return "CRC";
        else if (s->batch.partition_leader_epoch != first->batch.partition_leader_epoch)
            what = "leader epoch";
        else if (s->batch.base_offset != first->batch.base_offset)
            what = "base offset";
    }
    return what;
}

static int64_t value_of(const struct side *s, const char *what)
{
    if (strcmp(what, "leader epoch") == 0)
        return s->batch.partition_leader_epoch;
    return strcmp(what, "base offset") == 0 ? s->batch.base_offset : (int64_t)s->crc;
}

static void describe(struct comparison *c, int64_t offset)
{
    const char *what = what_differs(c, offset);
    size_t n = 0;

    for (int i = 0; i < c->count && n < sizeof c->text; i++) {
        const struct side *s = &c->sides[i];
        const char *comma = i > 0 ? ", " : "";

        if (s->offset != offset)
            n += (size_t)snprintf(c->text + n, sizeof c->text - n, "%sno batch in %s", comma,
                                  s->of->directory);
        else
            n += (size_t)snprintf(c->text + n, sizeof c->text - n, "%s%s %" PRId64 "%s in %s",
                                  comma, what, value_of(s, what),
                                  s->crc != s->batch.crc ? " (damaged)" : "", s->of->directory);
    }
}

static void end_difference(struct comparison *c)
{
    if (!c->differs)
        return;
    c->differs = false;
    verify_report_add(
        c->report, FINDING_REPLICAS, c->known_committed ? FINDING_DAMAGE : FINDING_CRASH, c->path,
        c->position, -1, -1,
        "%s offset %" PRId64 ": %s; %" PRIu64 " batches up to offset %" PRId64 " differ%s", c->name,
        c->from, c->text, c->batches, c->to,
        c->known_committed ? "" : " (not known to be committed)");
}

static void note_difference(struct comparison *c, int64_t offset, int64_t next)
{
    bool committed = offset < c->committed;

    if (c->differs && committed != c->known_committed)
        end_difference(c);
    if (!c->differs) {
        const struct side *s = c->sides;

        for (int i = 0; i < c->count && s->offset != offset; i++)
            s = &c->sides[i];
        segment_path(s, s->at - 1, c->path);
        c->position = s->position;
        c->from = offset;
        c->batches = 0;
        c->known_committed = committed;
        c->differs = true;
        describe(c, offset);
    }
    c->batches++;
    c->to = next - 1;
}

/* One step of all. False: some side has ended, and may have, for what is behind was not committed
 * when they stopped. */
static bool compare_next(struct comparison *c)
{
    int64_t offset = INT64_MAX, next = INT64_MAX;
    bool same = true, ended = false;

    for (int i = 0; i < c->count; i++) {
        ended = ended || c->sides[i].ended;
        offset = MIN(offset, c->sides[i].offset);
        next = MIN(next, c->sides[i].next_offset);
        same = same && same_batch(&c->sides[0], &c->sides[i]);
    }
    if (ended && offset >= c->committed)
        return false;
    if (same) {
        end_difference(c);
        c->report->batches++;
        c->report->bytes += (uint64_t)c->sides[0].batch.size_bytes;
    } else {
        note_difference(c, offset, next);
    }
    for (int i = 0; i < c->count; i++) {
        if (same || c->sides[i].next_offset <= next)
            advance(&c->sides[i]);
    }
    return true;
}

/* A topic that was made anew under its old name, while a node was away, is another one. */
static bool same_topic(struct env *env, const char *name, const struct compared_replica *replicas,
                       int count, struct verify_report *r)
{
    char path[VERIFY_PATH_MAX], a[UUID_TEXT_SIZE], b[UUID_TEXT_SIZE];
    const char *first = NULL;
    struct uuid id, first_id;

    for (int i = 0; i < count; i++) {
        struct errmsg why;
        uint8_t *p;
        size_t size;

        (void)snprintf(path, sizeof path, "%s/partition.metadata", replicas[i].path);
        if (file_slurp(env, path, VERIFY_FILE_BYTES_MAX, &p, &size, &why) != ERR_NONE)
            continue;

        enum err e = partition_metadata_parse(p, size, &id, &why);

        free(p);
        if (e != ERR_NONE)
            continue;
        if (first == NULL) {
            first = replicas[i].directory;
            first_id = id;
        } else if (!uuid_eq(&id, &first_id)) {
            uuid_format(&first_id, a);
            uuid_format(&id, b);
            verify_report_add(r, FINDING_REPLICAS, FINDING_NOTE, path, 0, -1, -1,
                              "%s is not compared: topic id %s in %s, %s in %s", name, a, first, b,
                              replicas[i].directory);
            return false;
        }
    }
    return true;
}

static bool has_unfinished_swap(const struct comparison *c)
{
    for (const struct side *s = c->sides; s < c->sides + c->count; s++) {
        if (!s->is_swapping)
            continue;
        verify_report_add(c->report, FINDING_REPLICAS, FINDING_NOTE, s->of->path, 0, -1, -1,
                          "%s is not compared, because a crash interrupted the cleaner in %s; "
                          "start and stop that node first",
                          c->name, s->of->directory);
        return true;
    }
    return false;
}

static void compare_sides(struct comparison *c)
{
    struct value_comparison values = {.name = c->name, .report = c->report};
    int64_t begin = 0;

    for (const struct side *s = c->sides; s < c->sides + c->count; s++) {
        values.from = MAX(values.from, start_offset(s));
        values.to = MAX(values.to, touched_offset(s));
        begin = MAX(begin, s->of->facts.first_dirty);
        c->committed = MIN(c->committed, s->of->facts.high_watermark);
    }
    begin = MAX(begin, MAX(values.from, values.to));
    values.weight = values.to <= c->committed ? FINDING_DAMAGE : FINDING_CRASH;
    if (values.from < values.to) {
        compare_values(&values, c->sides, c->count);
        c->report->compacted++;
    }
    for (struct side *s = c->sides; s < c->sides + c->count; s++) {
        seek(s, begin);
        while (!s->ended && s->offset < begin)
            advance(s);
    }
    while (compare_next(c))
        ;
    end_difference(c);
    c->report->partitions++;
}

void verify_compare(struct env *env, const char *name, const struct compared_replica *replicas,
                    int count, struct verify_report *r)
{
    if (!same_topic(env, name, replicas, count, r))
        return;

    struct comparison c = {.sides = xcalloc((size_t)count, sizeof *c.sides),
                           .count = count,
                           .name = name,
                           .committed = INT64_MAX,
                           .report = r};

    for (int i = 0; i < count; i++)
        side_init(&c.sides[i], env, &replicas[i]);
    if (!has_unfinished_swap(&c))
        compare_sides(&c);
    for (int i = 0; i < count; i++)
        side_deinit(&c.sides[i]);
    free(c.sides);
}
