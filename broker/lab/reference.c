#include "broker/lab/reference.h"

#include <stdlib.h>

#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "protocol/base/utf8.h"

#define SHOWN_BYTES    120
#define CANDIDATES_MAX 100000 /* that are searched for the row that is most like another */

void reference_init(struct reference *r, bool keeps_last, bool is_sink)
{
    *r = (struct reference){.keeps_last = keeps_last, .is_sink = is_sink};
    hmap_init(&r->index, 0);
}

void reference_deinit(struct reference *r)
{
    for (struct reference_row *row = r->first, *next; row != NULL; row = next) {
        next = row->next;
        free(row->storage);
        free(row);
    }
    hmap_deinit(&r->index);
}

static size_t size_of(struct str s)
{
    return (size_t)MAX(s.len, 0);
}

/* A sink's key is a part of its value, and may depend on the order of JSON fields. */
static uint64_t hash_of(const struct reference *r, struct canon_row text)
{
    uint64_t parts[] = {r->is_sink && !r->keeps_last ? 0 : verdict_core_hash(text.key),
                        r->keeps_last ? 0 : verdict_core_hash(text.value)};

    return hash_bytes(0, parts, sizeof parts);
}

static struct reference_row *find(const struct reference *r, uint64_t hash)
{
    struct hmap_node *n = hmap_first_with_hash(&r->index, hash);

    return n != NULL ? CONTAINER_OF(n, struct reference_row, node) : NULL;
}

static struct str copy_to(char *to, struct str s)
{
    if (s.len > 0)
        memcpy(to, s.ptr, (size_t)s.len);
    return str_is_null(s) ? STR_NULL : (struct str){to, s.len};
}

static void store(struct reference *r, struct reference_row *row, struct canon_row text)
{
    size_t size = size_of(text.key) + size_of(text.value);

    r->bytes += size - size_of(row->text.key) - size_of(row->text.value);
    row->storage = xrealloc(row->storage, size + 1);
    row->text.key = copy_to(row->storage, text.key);
    row->text.value = copy_to(row->storage + size_of(text.key), text.value);
}

static struct reference_row *append(struct reference *r, uint64_t hash)
{
    struct reference_row *row = xcalloc(1, sizeof *row);

    hmap_insert(&r->index, &row->node, hash);
    *(r->last != NULL ? &r->last->next : &r->first) = row;
    r->last = row;
    r->bytes += REFERENCE_ROW_BYTES;
    return row;
}

const struct reference_row *reference_add(struct reference *r, struct canon_row text,
                                          struct record_place place, uint64_t identity)
{
    uint64_t hash = hash_of(r, text);
    struct reference_row *row = find(r, hash);

    r->records++;
    if (r->keeps_last && str_is_null(text.key)) {
        r->keyless++;
        return NULL;
    }
    if (row != NULL && !r->keeps_last) {
        row->copies++;
        return row;
    }
    r->is_over_limit |= r->bytes + size_of(text.key) + size_of(text.value) > REFERENCE_BYTES_MAX;
    if (r->is_over_limit)
        return NULL;
    r->scattered += row != NULL && row->place.partition != place.partition;
    row = row != NULL ? row : append(r, hash);
    store(r, row, text);
    row->place = place;
    row->identity = identity;
    row->copies = !r->keeps_last || !str_is_null(text.value);
    return row;
}

const struct reference_row *reference_find(const struct reference *r,
                                           const struct reference_row *row)
{
    const struct reference_row *found = find(r, row->node.hash);

    return found != NULL && found->copies > 0 ? found : NULL;
}

void reference_explain(const struct reference *r, json_t *doubts)
{
    if (r->is_over_limit)
        json_array_append_new(doubts, json_sprintf("the output is over the limit of %zu MiB for "
                                                   "--reference; use less input",
                                                   REFERENCE_BYTES_MAX >> 20));
    if (r->keyless > 0)
        json_array_append_new(doubts,
                              json_sprintf("the output has %lld record%s without a key, which "
                                           "--compare last needs",
                                           (long long)r->keyless, words_plural(r->keyless)));
    if (r->scattered > 0)
        json_array_append_new(doubts, json_string("records of one key are in several output "
                                                  "partitions, so the key has no last value"));
}

/* ---- two runs without faults ---- */

static int64_t copies_in(const struct reference *r, const struct reference_row *row)
{
    const struct reference_row *found = reference_find(r, row);

    return found != NULL && (!r->keeps_last || str_eq(found->text.value, row->text.value))
               ? found->copies
               : 0;
}

static const struct reference_row *first_unmatched(const struct reference *own,
                                                   const struct reference *other)
{
    const struct reference_row *row = own->first;

    while (row != NULL && (row->copies == 0 || row->copies == copies_in(other, row)))
        row = row->next;
    return row;
}

/* The row of `other` that `own` lacks, and that differs from `row` in the fewest fields. A
 * record's key must be equal, but the key of a sink's row may be a serial number. */
static const struct reference_row *most_alike(const struct reference *own,
                                              const struct reference *other,
                                              const struct reference_row *row)
{
    const struct reference_row *best = NULL;
    int64_t fewest = INT64_MAX, tried = 0;
    struct buffer name;

    if (own->keeps_last)
        return reference_find(other, row);
    buffer_init(&name, INT32_MAX);
    for (const struct reference_row *x = other->first; x != NULL && tried < CANDIDATES_MAX;
         x = x->next) {
        bool has_key = str_cmp(x->text.key, row->text.key) == 0;

        if ((!own->is_sink && !has_key) || copies_in(own, x) > 0)
            continue;
        tried++;
        buffer_truncate(&name, 0);

        int64_t count = canon_differences(row->text.value, x->text.value, &name);
        int64_t distance = count > 0 ? 2 * count + !has_key : INT64_MAX - has_key;

        if (distance < fewest) {
            fewest = distance;
            best = x;
        }
    }
    buffer_deinit(&name);
    return best;
}

static void add_shown(struct buffer *out, struct str text)
{
    char shown[SHOWN_BYTES + 1];
    bool is_whole =
        utf8_escape(str_is_null(text) ? STR_LIT("null") : text, UTF8_PLAIN, shown, sizeof shown);

    buffer_printf(out, "%s%s", shown, is_whole ? "" : "...");
}

static void add_row(struct buffer *out, const struct reference *r, const struct reference_row *row)
{
    if (r->is_sink) {
        buffer_add_text(out, "the row ");
    } else {
        buffer_add_text(out, "the key \"");
        add_shown(out, row->text.key);
        buffer_add_text(out, "\" with the value ");
    }
    add_shown(out, row->text.value);
}

static void add_remedies(struct buffer *out, const struct reference *r, struct str field)
{
    if (field.len > 0) {
        buffer_add_text(out,
                        "; if that is a time, an offset or a random value, pass --ignore-field ");
        add_shown(out, field);
    }
    if (!r->keeps_last && !r->is_sink)
        buffer_add_text(out, "; if the application aggregates, pass --compare last");
    buffer_add_text(out, "; if the application keeps state between runs, delete it with "
                         "--reset-command");
}

static void describe(struct buffer *out, const struct reference *own, const struct reference *other,
                     const struct reference_row *row)
{
    int64_t copies = copies_in(other, row);
    const struct reference_row *alike = copies == 0 ? most_alike(own, other, row) : NULL;
    struct buffer name;

    buffer_init(&name, INT32_MAX);
    if (alike != NULL && canon_differences(row->text.value, alike->text.value, &name) == 0)
        buffer_truncate(&name, 0);
    buffer_add_text(out, "the two runs without faults differ: one has ");
    add_row(out, own, row);
    if (alike != NULL) {
        buffer_add_text(out, ", and the other has ");
        add_shown(out, alike->text.value);
    } else if (copies == 0) {
        buffer_add_text(out, ", which the other lacks");
    } else {
        buffer_printf(out, " (%lld cop%s), and the other has %lld", (long long)row->copies,
                      row->copies == 1 ? "y" : "ies", (long long)copies);
    }
    if (name.size > 0) {
        buffer_add_text(out, ", with another value in the field or column ");
        add_shown(out, buffer_str(&name));
    }
    add_remedies(out, own, buffer_str(&name));
    buffer_deinit(&name);
}

json_t *reference_difference(const struct reference *first, const struct reference *second)
{
    const struct reference_row *row = first_unmatched(first, second);
    struct buffer text;

    if (first->digest_at_start != second->digest_at_start)
        return json_string("the two runs without faults differ: the sink had other rows at the "
                           "start of the second; empty it with --reset-command");
    buffer_init(&text, INT32_MAX);
    if (row != NULL)
        describe(&text, first, second, row);
    else if ((row = first_unmatched(second, first)) != NULL)
        describe(&text, second, first, row);

    json_t *result = row != NULL ? json_of_text(buffer_str(&text)) : NULL;

    buffer_deinit(&text);
    return result;
}
