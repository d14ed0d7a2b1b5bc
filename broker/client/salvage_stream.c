#include "broker/client/salvage_stream.h"

#include <stdlib.h>

#include "broker/client/fetched.h"
#include "protocol/base/hmap.h"
#include "storage/format/producer_state.h"

/* A position among the batches of the entry. */
struct walk {
    struct salvage_page page; /* owns its batches */
    struct record_batch_iterator batches;
};

/* A transactional data batch in the window. */
struct pending {
    int64_t base_offset;
    int32_t previous; /* the index of the batch before it in its transaction, or -1 */
    enum salvage_outcome outcome;
};

struct open_transaction {
    struct hmap_node node;
    int64_t producer_id;
    int32_t last; /* the index of its last batch in the window */
};

struct salvage_stream {
    const struct salvage_source *source;
    const struct salvage_item *item;
    struct walk walk;
    struct record_iterator records;
    bool is_in_batch;
    struct salvage_record current;
    struct pending *window; /* NULL before the first transactional batch */
    int32_t window_count, window_next;
};

/* After STEP_DAMAGE the walk can go on. After STEP_FAILED it is at its end. */
enum step { STEP_BATCH, STEP_DAMAGE, STEP_FAILED, STEP_END };

static void report(const struct salvage_stream *s, const struct errmsg *why)
{
    s->source->on_problem(s->source->ctx, s->item, why->text);
}

static bool read_page(const struct salvage_stream *s, struct walk *w, struct errmsg *why)
{
    struct salvage_cursor at = w->page.next;
    struct salvage_page page;

    free(w->page.batches);
    *w = (struct walk){.page.is_last = true};
    if (!s->source->read(s->source->ctx, s->item, at, &page, why))
        return false;
    if (!page.is_last && (page.next.segment < at.segment ||
                          (page.next.segment == at.segment && page.next.position <= at.position))) {
        errmsg_set(why, "the cursor does not advance");
        free(page.batches);
        return false;
    }
    *w = (struct walk){page, {page.batches, page.size}};
    return true;
}

static enum step step(const struct salvage_stream *s, struct walk *w, struct record_batch *out,
                      struct errmsg *why)
{
    while (w->batches.left == 0) {
        if (w->page.damage.text[0] != '\0') {
            *why = w->page.damage;
            w->page.damage.text[0] = '\0';
            return STEP_DAMAGE;
        }
        if (w->page.is_last)
            return STEP_END;
        if (!read_page(s, w, why))
            return STEP_FAILED;
    }
    if (record_batch_next(&w->batches, out) != ERR_NONE)
        w->batches.left = 0;
    else if (record_batch_crc_ok(out))
        return STEP_BATCH;
    errmsg_set(why, "a batch was damaged in transit");
    return STEP_DAMAGE;
}

/* ---- reading ahead for markers ---- */

static struct open_transaction *find_open(const struct hmap *open, int64_t producer_id,
                                          uint64_t hash)
{
    for (struct hmap_node *n = hmap_first_with_hash(open, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct open_transaction *t = CONTAINER_OF(n, struct open_transaction, node);

        if (t->producer_id == producer_id)
            return t;
    }
    return NULL;
}

static void end_transaction(struct salvage_stream *s, const struct open_transaction *t,
                            const struct record_batch *b)
{
    struct transaction_marker marker;

    if (!transaction_marker_read(b, &marker))
        return;
    for (int32_t i = t->last; i >= 0; i = s->window[i].previous)
        s->window[i].outcome = marker.commit ? SALVAGE_COMMITTED : SALVAGE_ABORTED;
}

static void note_batch(struct salvage_stream *s, struct hmap *open, const struct record_batch *b)
{
    uint64_t hash = hmap_hash(open, &b->producer_id, sizeof b->producer_id);
    struct open_transaction *t = find_open(open, b->producer_id, hash);

    if (record_batch_is_control(b) && t != NULL) {
        end_transaction(s, t, b);
        hmap_remove(open, &t->node);
        free(t);
    } else if (!record_batch_is_control(b) && s->window_count < s->source->window) {
        if (t == NULL) {
            t = xmalloc(sizeof *t);
            *t = (struct open_transaction){.producer_id = b->producer_id, .last = -1};
            hmap_insert(open, &t->node, hash);
        }
        s->window[s->window_count] = (struct pending){b->base_offset, t->last, SALVAGE_UNDECIDED};
        t->last = s->window_count++;
    }
}

/* Fills the window, beginning with the batch that the stream has just taken. It stops as soon as no
 * batch of the window waits for a marker, which is often within the current page. */
static void read_ahead(struct salvage_stream *s, const struct record_batch *first)
{
    struct walk ahead = s->walk;
    enum step result = STEP_BATCH;
    struct record_batch b;
    struct errmsg why;
    struct hmap open;

    ahead.page.batches = NULL; /* it only borrows the current page */
    if (s->window == NULL)
        s->window = xcalloc((size_t)s->source->window, sizeof *s->window);
    s->window_count = s->window_next = 0;
    hmap_init(&open, first->crc);
    note_batch(s, &open, first);
    while (open.count > 0 && (result = step(s, &ahead, &b, &why)) == STEP_BATCH)
        if (record_batch_is_transactional(&b))
            note_batch(s, &open, &b);
    if (result == STEP_FAILED) /* unlike damage, the stream itself may not meet this again */
        report(s, &why);
    for (struct hmap_node *n; (n = hmap_pop(&open)) != NULL;)
        free(CONTAINER_OF(n, struct open_transaction, node));
    hmap_deinit(&open);
    free(ahead.page.batches);
}

static enum salvage_outcome outcome_of(struct salvage_stream *s, const struct record_batch *b)
{
    if (!record_batch_is_transactional(b))
        return SALVAGE_COMMITTED;
    if (s->window_next == s->window_count ||
        s->window[s->window_next].base_offset != b->base_offset)
        read_ahead(s, b);
    return s->window[s->window_next++].outcome;
}

/* ---- records ---- */

static void report_batch(const struct salvage_stream *s, const struct record_batch *b, enum err e)
{
    struct errmsg why;

    errmsg_set(&why, "the batch at offset %lld cannot be decoded (%s)", (long long)b->base_offset,
               err_name(e));
    report(s, &why);
}

/* Returns false at the end of the entry. */
static bool enter_batch(struct salvage_stream *s)
{
    struct record_batch b;
    struct errmsg why;

    for (enum step result; (result = step(s, &s->walk, &b, &why)) != STEP_END;) {
        if (result != STEP_BATCH)
            report(s, &why);
        if (result != STEP_BATCH || record_batch_is_control(&b))
            continue;
        s->current.leader_epoch = b.partition_leader_epoch;
        s->current.outcome = outcome_of(s, &b);

        enum err e =
            record_iterator_init(&s->records, &b, RECORDS_WHOLE, NULL, FETCHED_BATCH_BYTES_MAX);

        s->is_in_batch = e == ERR_NONE;
        if (s->is_in_batch)
            return true;
        report_batch(s, &b, e);
    }
    return false;
}

const struct salvage_record *salvage_stream_next(struct salvage_stream *s)
{
    while (s->is_in_batch || enter_batch(s)) {
        enum err e = record_iterator_next(&s->records, &s->current.record);
        int64_t start_offset = s->item->entry.manifest.start_offset;
        bool is_begun = record_batch_last_offset(&s->records.batch) < start_offset; /* SV5 */

        if (e == ERR_NONE && (is_begun || s->current.record.offset >= start_offset))
            return &s->current;
        if (e == ERR_NONE)
            continue;
        if (e != ERR_NOT_FOUND)
            report_batch(s, &s->records.batch, e);
        record_iterator_deinit(&s->records);
        s->is_in_batch = false;
    }
    return NULL;
}

struct salvage_stream *salvage_stream_new(const struct salvage_source *source,
                                          const struct salvage_item *item)
{
    struct salvage_stream *s = xcalloc(1, sizeof *s);

    CHECK(source->window > 0);
    s->source = source;
    s->item = item;
    return s;
}

void salvage_stream_free(struct salvage_stream *s)
{
    if (s->is_in_batch)
        record_iterator_deinit(&s->records);
    free(s->walk.page.batches);
    free(s->window);
    free(s);
}
