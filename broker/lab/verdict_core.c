#include "broker/lab/verdict_core.h"

#include <stdarg.h>
#include <stdlib.h>

#include "broker/text/words.h"
#include "protocol/base/hmap.h"

#define TRACE_STEPS_MAX 1000 /* to the neighbour of a record that the reference has */
#define COPIES_MAX      UINT16_MAX
#define UNLIKE          0 /* the content of an identity that different input records have */

struct entry {
    uint64_t hash;
    uint32_t content;
    uint32_t is_dead_letter : 1;
    uint32_t key : 31;                    /* its index plus 1; 0: its order is not checked */
    uint32_t input_offset, output_offset; /* of the first copies */
    uint16_t input_partition, output_partition;
    uint16_t inputs, outputs; /* committed copies */
};

/* A key within one partition of the input. Kafka has no order across partitions. */
struct key {
    uint64_t hash;
    size_t latest; /* the highest entry that is in the output so far, plus 1 */
};

_Static_assert(sizeof(struct entry) + sizeof(struct key) == 48,
               "LV3: the slots take up to 22 more");

const char *anomaly_name(enum anomaly_kind kind)
{
    static const char *const names[] = {"lost",    "repeated",   "reordered",
                                        "aborted", "unexpected", "wrong"};

    return names[kind];
}

struct str verdict_inputs_locate(const struct verdict_inputs *all, int32_t *partition)
{
    for (int32_t i = 0; i < all->count && *partition >= 0; i++) {
        if (*partition < all->ends[i]) {
            *partition -= i > 0 ? all->ends[i - 1] : 0;
            return all->names[i];
        }
    }
    return STR_NULL;
}

/* ---- tables; struct hmap would add 16 bytes to each item ---- */

static void *item_at(const struct verdict_table *t, size_t index)
{
    return t->items + index * t->item_size;
}

static uint32_t *slot_of(const struct verdict_table *t, uint64_t hash)
{
    size_t mask = t->slot_count - 1, i = hash & mask;

    while (t->slots[i] != 0 && load_le64(item_at(t, t->slots[i] - 1)) != hash)
        i = (i + 1) & mask;
    return &t->slots[i];
}

static void grow(struct verdict_table *t)
{
    t->slot_count = MAX(t->slot_count * 2, (size_t)16);
    free(t->slots);
    t->items = xrealloc(t->items, t->slot_count / 4 * 3 * t->item_size);
    t->slots = xcalloc(t->slot_count, sizeof *t->slots);
    for (size_t i = 0; i < t->count; i++)
        *slot_of(t, load_le64(item_at(t, i))) = (uint32_t)i + 1;
}

/* The new item hides an older one with its hash. Returns its index plus 1. */
static uint32_t append(struct verdict_table *t, const void *item)
{
    if (t->count == t->slot_count / 4 * 3)
        grow(t);
    memcpy(item_at(t, t->count++), item, t->item_size);
    *slot_of(t, load_le64(item)) = (uint32_t)t->count;
    return (uint32_t)t->count;
}

void verdict_core_init(struct verdict_core *c)
{
    c->entries.item_size = sizeof(struct entry);
    c->keys.item_size = sizeof(struct key);
    grow(&c->entries);
    grow(&c->keys);
    buffer_init(&c->scratch, INT32_MAX);
}

void verdict_core_deinit(struct verdict_core *c)
{
    buffer_deinit(&c->scratch);
    free(c->keys.items);
    free(c->keys.slots);
    free(c->entries.items);
    free(c->entries.slots);
}

static uint64_t hash_of(const void *bytes, int32_t size)
{
    return size < 0 ? 0 : hash_bytes(0, bytes, (size_t)size);
}

uint64_t verdict_core_hash(struct str text)
{
    return hash_of(text.ptr, text.len);
}

static uint64_t combine(uint64_t a, uint64_t b)
{
    uint64_t both[] = {a, b};

    return hash_bytes(0, both, sizeof both);
}

static struct entry *find_entry(const struct verdict_core *c, struct str id)
{
    uint32_t slot = str_is_null(id) ? 0 : *slot_of(&c->entries, hash_of(id.ptr, id.len));

    return slot != 0 ? item_at(&c->entries, slot - 1) : NULL;
}

static size_t index_of(const struct verdict_core *c, const struct entry *e)
{
    return (size_t)(e - (const struct entry *)item_at(&c->entries, 0));
}

static struct record_place output_of(const struct entry *e)
{
    return (struct record_place){e->output_partition, e->output_offset};
}

/* ---- the passes ---- */

static bool forbids(const struct verdict_core *c, enum anomaly_kind kind)
{
    return (c->forbidden >> kind & 1) != 0;
}

bool verdict_core_lacks_dead_letters(const struct verdict_core *c)
{
    return c->dead.has_gaps || c->dead.has_open_transaction || c->dead.unreadable > 0;
}

/* LV1 */
static bool is_provable(const struct verdict_core *c, enum anomaly_kind kind)
{
    bool knows_output = !c->output.has_gaps && c->output.unreadable == 0;

    if (c->is_over_limit)
        return false;
    if (kind == ANOMALY_LOST)
        return knows_output && !c->output.has_open_transaction && c->has_caught_up &&
               c->matched > 0 && !verdict_core_lacks_dead_letters(c);
    return !c->input.has_gaps && (kind != ANOMALY_REORDERED || knows_output);
}

void verdict_core_report(struct verdict_core *c, const struct anomaly *a)
{
    c->counts[a->kind]++;
    c->on_anomaly(c->ctx, a);
}

static void report(struct verdict_core *c, enum anomaly_kind kind, struct anomaly *a)
{
    a->kind = kind;
    if (is_provable(c, kind) && (!c->has_reference || kind == ANOMALY_ABORTED))
        verdict_core_report(c, a);
}

/* Counts the record on its side. Returns null if it takes no part in the check. */
static struct str admit(struct verdict_core *c, struct verdict_side *side, int32_t partition,
                        const struct record *r)
{
    struct str id = identity_read(&c->identity, r, &c->scratch);

    side->records++;
    if (str_is_null(id) && !c->has_reference) {
        if (r->value.len < 0 && c->identity.kind == IDENTITY_JSON)
            side->tombstones++;
        else if (side->unreadable++ == 0)
            side->first_unreadable = (struct record_place){partition, r->offset};
    }
    c->is_over_limit |= partition > UINT16_MAX || r->offset > UINT32_MAX;
    return c->is_over_limit ? STR_NULL : id;
}

void verdict_core_on_input(struct verdict_core *c, int32_t partition, const struct record *r,
                           bool is_aborted)
{
    struct verdict_side uncounted = {0};
    struct str id = admit(c, is_aborted ? &uncounted : &c->input, partition, r);
    struct entry *known = find_entry(c, id);

    if (str_is_null(id) || (known != NULL && is_aborted))
        return;

    uint64_t key =
        r->key.len < 0 ? 0 : combine(hash_of(r->key.ptr, r->key.len), (uint64_t)partition);
    struct entry e = {.hash = hash_of(id.ptr, id.len),
                      .content = (uint32_t)combine(key, hash_of(r->value.ptr, r->value.len)) | 1,
                      .input_offset = (uint32_t)r->offset,
                      .input_partition = (uint16_t)partition,
                      .inputs = !is_aborted};

    if (known != NULL && known->inputs > 0) {
        if (known->inputs < COPIES_MAX)
            known->inputs++;
        if (known->content != e.content || known->inputs == COPIES_MAX)
            known->content = UNLIKE;
        return;
    }
    c->is_over_limit = c->entries.count == VERDICT_IDENTITIES_MAX;
    if (c->is_over_limit)
        return;
    if (forbids(c, ANOMALY_REORDERED) && r->key.len >= 0) {
        uint32_t slot = *slot_of(&c->keys, key);

        e.key = (slot != 0 ? slot : append(&c->keys, &(struct key){.hash = key})) & INT32_MAX;
    }
    append(&c->entries, &e);
}

/* Only first copies count, so a replay such as 1 2 3 2 3 4 is in order. */
static void check_order(struct verdict_core *c, struct entry *e, struct anomaly *a)
{
    struct key *key = item_at(&c->keys, e->key - 1);
    const struct entry *latest = key->latest > 0 ? item_at(&c->entries, key->latest - 1) : NULL;
    bool is_comparable = latest != NULL && latest->output_partition == e->output_partition;

    c->ordered_pairs += is_comparable;
    c->scattered += latest != NULL && !is_comparable;
    if (!is_comparable || latest < e) {
        key->latest = index_of(c, e) + 1;
    } else if (e->inputs > 1) {
        e->content = UNLIKE; /* it may stem from a later copy in the input */
    } else if (c->excuses_order != NULL && c->excuses_order(c->ctx, output_of(latest))) {
        c->excused++;
    } else {
        a->before = output_of(latest);
        report(c, ANOMALY_REORDERED, a);
    }
}

static void match(struct verdict_core *c, struct str id, int32_t partition, int64_t offset)
{
    struct entry *e = find_entry(c, id);
    struct anomaly a = {.id = id,
                        .input = RECORD_NOWHERE,
                        .output = {partition, offset},
                        .before = RECORD_NOWHERE,
                        .after = RECORD_NOWHERE};

    if (e == NULL) {
        if (!str_is_null(id))
            report(c, ANOMALY_UNEXPECTED, &a);
        return;
    }
    a.input = (struct record_place){e->input_partition, e->input_offset};
    if (e->inputs == 0) {
        c->aborted_seen++;
        report(c, ANOMALY_ABORTED, &a);
        return;
    }
    if (e->outputs < COPIES_MAX)
        e->outputs++;
    if (e->outputs == 1) {
        c->matched++;
        e->output_partition = (uint16_t)partition;
        e->output_offset = (uint32_t)offset;
        if (e->key != 0 && e->content != UNLIKE)
            check_order(c, e, &a);
        return;
    }
    c->scattered += e->key != 0 && partition != e->output_partition;
    a.before = output_of(e);
    if (e->outputs > e->inputs)
        report(c, ANOMALY_REPEATED, &a);
}

void verdict_core_on_output(struct verdict_core *c, int32_t partition, const struct record *r,
                            bool is_aborted)
{
    if (!is_aborted)
        match(c, admit(c, &c->output, partition, r), partition, r->offset);
}

void verdict_core_on_row(struct verdict_core *c, struct str id, int64_t line)
{
    c->output.records++;
    if (str_is_null(id) && !c->has_reference && c->output.unreadable++ == 0)
        c->output.first_unreadable = (struct record_place){0, line};
    match(c, id, 0, line);
}

void verdict_core_on_dead_letter(struct verdict_core *c, int32_t partition, const struct record *r,
                                 bool is_aborted)
{
    if (is_aborted || (r->value.len < 0 && c->identity.kind == IDENTITY_JSON))
        return;

    struct str id = identity_read(&c->identity, r, &c->scratch);
    struct entry *e = find_entry(c, id);

    c->dead.records++;
    if (e != NULL)
        e->is_dead_letter = true;
    else if (str_is_null(id) && c->dead.unreadable++ == 0)
        c->dead.first_unreadable = (struct record_place){partition, r->offset};
}

bool verdict_core_end_output(struct verdict_core *c)
{
    int32_t passed = -1; /* the input partition of the nearest later entry that is in the output */

    for (size_t i = c->entries.count; i-- > 0;) {
        const struct entry *e = item_at(&c->entries, i);
        bool is_absent = e->inputs > 0 && e->outputs == 0;
        bool is_missing = is_absent && !e->is_dead_letter;

        c->dead_letters += is_absent && e->is_dead_letter;
        c->missing += is_missing;
        c->overtaken += is_missing && passed == e->input_partition;
        if (e->outputs > 0)
            passed = e->input_partition;
        /* A repeat of one record could hide the loss of another with its identity. If the records
         * are equal and the output has fewer, the application may have removed duplicates. */
        c->ambiguous += e->outputs > 0 && (e->content == UNLIKE || e->outputs < e->inputs);
        c->ambiguous += is_absent && e->is_dead_letter && e->inputs > 1;
    }
    return (c->needs_successor ? c->overtaken : c->missing) > 0 && is_provable(c, ANOMALY_LOST);
}

/* Moves `*index` by `step` to the next entry of its input partition that is in the output. */
static struct record_place find_neighbour(const struct verdict_core *c, size_t *index, int step,
                                          size_t steps_max)
{
    const struct entry *entries = item_at(&c->entries, 0);
    uint16_t partition = entries[*index].input_partition;

    for (; *index < c->entries.count && entries[*index].input_partition == partition &&
           steps_max-- > 0;
         *index += (size_t)step)
        if (entries[*index].outputs > 0)
            return output_of(&entries[*index]);
    return RECORD_NOWHERE;
}

void verdict_core_on_input_again(struct verdict_core *c, int32_t partition, const struct record *r,
                                 bool is_aborted)
{
    struct str id = is_aborted ? STR_NULL : identity_read(&c->identity, r, &c->scratch);
    const struct entry *e = find_entry(c, id);

    if (e == NULL || e->outputs > 0 || e->is_dead_letter || e->input_partition != partition ||
        e->input_offset != r->offset)
        return;

    size_t index = index_of(c, e);

    if (index >= c->gap_end) {
        c->gap_end = index;
        c->gap_before = find_neighbour(c, &index, -1, SIZE_MAX);
        c->gap_after = find_neighbour(c, &c->gap_end, 1, SIZE_MAX);
    }
    if (c->needs_successor && c->gap_after.partition < 0)
        return;
    report(c, ANOMALY_LOST,
           &(struct anomaly){.id = id,
                             .input = {partition, r->offset},
                             .output = RECORD_NOWHERE,
                             .before = c->gap_before,
                             .after = c->gap_after});
}

static const struct entry *find_unique(const struct verdict_core *c, uint64_t identity)
{
    uint32_t slot = identity != 0 ? *slot_of(&c->entries, identity) : 0;
    const struct entry *e = slot != 0 ? item_at(&c->entries, slot - 1) : NULL;

    return e != NULL && e->inputs == 1 ? e : NULL;
}

bool verdict_core_is_dead_letter(const struct verdict_core *c, uint64_t identity)
{
    const struct entry *e = find_unique(c, identity);

    return e != NULL && e->is_dead_letter;
}

void verdict_core_trace(const struct verdict_core *c, uint64_t identity, struct anomaly *a)
{
    const struct entry *e = find_unique(c, identity);

    if (e == NULL)
        return;
    a->input = (struct record_place){e->input_partition, e->input_offset};
    if (a->kind != ANOMALY_LOST)
        return;

    size_t earlier = index_of(c, e), later = earlier + 1;

    a->before = find_neighbour(c, &earlier, -1, TRACE_STEPS_MAX);
    if (later < c->entries.count && e[1].input_partition == e->input_partition)
        a->after = find_neighbour(c, &later, 1, TRACE_STEPS_MAX);
}

/* ---- the result ---- */

#define RECORDS(count) (long long)(count), words_plural(count)

PRINTF(2, 3) static void say(json_t *sentences, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);
    CHECK(json_array_append_new(sentences, json_vsprintf(fmt, arguments)) == 0);
    va_end(arguments);
}

static void explain_side(const struct verdict_core *c, const struct verdict_side *side,
                         json_t *doubts)
{
    const char *name = side == &c->input ? "input" : side == &c->dead ? "dead-letter" : "output";
    struct record_place first = side->first_unreadable;
    struct str topic = side == &c->input && c->inputs.count > 1
                           ? verdict_inputs_locate(&c->inputs, &first.partition)
                           : STR_NULL;

    if (side->has_gaps)
        say(doubts, "retention, compaction or a deletion has removed records from the %s topic",
            name);
    if (side->has_open_transaction)
        say(doubts, "a transaction is still open in the %s topic", name);
    if (side->records == 0 && side != &c->dead && (side == &c->input || !c->has_reference))
        say(doubts, "no record flowed: the %s topic has no committed record", name);
    if (side->unreadable > 0)
        say(doubts,
            "the identity of %lld record%s in the %s topic cannot be read, first at offset %lld of "
            "partition %d%s%.*s; check --id",
            RECORDS(side->unreadable), name, (long long)first.offset, first.partition,
            topic.len > 0 ? " of " : "", STR_ARG(topic));
}

static void explain_sink(const struct verdict_core *c, json_t *doubts)
{
    if (c->output.records == 0 && !c->has_reference)
        say(doubts, "no record flowed: --output-command prints no row");
    if (c->output.unreadable > 0)
        say(doubts, "--output-command prints %lld row%s without an identity, first in line %lld",
            RECORDS(c->output.unreadable), (long long)c->output.first_unreadable.offset);
}

/* LV2 */
static void explain_doubts(const struct verdict_core *c, json_t *doubts)
{
    if (c->is_over_limit) {
        say(doubts,
            "the check is limited to %d identities, 65536 partitions and offsets below 2^32",
            VERDICT_IDENTITIES_MAX);
        return;
    }
    explain_side(c, &c->input, doubts);
    if (c->has_sink)
        explain_sink(c, doubts);
    else
        explain_side(c, &c->output, doubts);
    if (c->missing > 0 && verdict_core_lacks_dead_letters(c))
        explain_side(c, &c->dead, doubts);
    if (!c->has_caught_up && c->missing == 0)
        say(doubts, "the application had not caught up");
    else if (!c->has_caught_up)
        say(doubts, "the application had not caught up, and the output lacks %lld record%s so far",
            RECORDS(c->missing));
    if (c->has_reference)
        return;
    if (c->has_caught_up && c->needs_successor && c->missing > c->overtaken)
        say(doubts,
            "the output lacks %lld record%s that may still come, because it has no later record of "
            "the same input partition",
            RECORDS(c->missing - c->overtaken));
    if (c->matched == 0 && c->input.records > 0 && c->output.records > 0)
        say(doubts, "no output record has the identity of an input record; check --id");
    else if (c->counts[ANOMALY_UNEXPECTED] > 0)
        say(doubts, "the output has %lld record%s whose identity is not in the input",
            RECORDS(c->counts[ANOMALY_UNEXPECTED]));
    if (c->ambiguous > 0)
        say(doubts,
            "the input repeats the identity of %lld record%s, which can hide an anomaly; choose an "
            "--id that is unique",
            RECORDS(c->ambiguous));
    if (c->scattered > 0)
        say(doubts, "records of one input key are in several output partitions, which have no "
                    "common order");
    else if (forbids(c, ANOMALY_REORDERED) && c->matched > 0 && c->ordered_pairs == 0)
        say(doubts, "no two records have the same input key, so there is no order to check");
}

bool verdict_core_is_broken(const struct verdict_core *c)
{
    for (enum anomaly_kind kind = 0; kind < ANOMALY_KINDS; kind++)
        if (kind != ANOMALY_ABORTED && forbids(c, kind) && c->counts[kind] > 0)
            return true;
    return false;
}

void verdict_core_explain(const struct verdict_core *c, json_t *failures, json_t *doubts)
{
    for (enum anomaly_kind kind = 0; kind < ANOMALY_ABORTED; kind++)
        if (forbids(c, kind) && c->counts[kind] > 0)
            say(failures, "%lld record%s %s %s", RECORDS(c->counts[kind]),
                c->counts[kind] == 1 ? "was" : "were", anomaly_name(kind));
    if (c->counts[ANOMALY_WRONG] > 0)
        say(failures, "%lld record%s %s not in the reference", RECORDS(c->counts[ANOMALY_WRONG]),
            c->counts[ANOMALY_WRONG] == 1 ? "is wrong: it is" : "are wrong: they are");
    if (forbids(c, ANOMALY_ABORTED) && c->counts[ANOMALY_ABORTED] > 0)
        say(failures,
            "the application has read %lld record%s from an aborted "
            "transaction; "
            "set isolation.level=read_committed in its consumer, or pass --skip-faults "
            "aborted-input if its input never has transactions",
            RECORDS(c->counts[ANOMALY_ABORTED]));
    explain_doubts(c, doubts);
}
