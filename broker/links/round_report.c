#include "broker/links/round_report.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "protocol/base/utf8.h"

void *round_array(struct arena *a, size_t count, size_t size)
{
    void *p = arena_array(a, MAX(count, (size_t)1), size);

    CHECK(p != NULL);
    return p;
}

char *round_text(struct arena *a, struct str s)
{
    char *text = ROUND_ARRAY(a, char, MAX(s.len, 0) + 1);

    return s.len > 0 ? memcpy(text, s.ptr, (size_t)s.len) : text;
}

struct round_report *round_report_new(void)
{
    struct round_report *r = xcalloc(1, sizeof *r);

    arena_init(&r->arena, ROUND_ARENA_BYTES);
    r->view.problem = STR_EMPTY;
    return r;
}

void round_report_free(struct round_report *r)
{
    if (r != NULL)
        arena_deinit(&r->arena);
    free(r);
}

struct str round_report_text(struct round_report *r, struct str s)
{
    struct errmsg printable;

    (void)utf8_escape(s, UTF8_PLAIN, printable.text, sizeof printable.text);
    return str_from(round_text(&r->arena, str_from(printable.text)));
}

PRINTF(2, 0) static struct str format(struct round_report *r, const char *fmt, va_list arguments)
{
    struct errmsg m;

    vsnprintf(m.text, sizeof m.text, fmt, arguments);
    utf8_trim(m.text);
    return round_report_text(r, str_from(m.text));
}

void round_report_problem(struct round_report *r, const char *fmt, ...)
{
    va_list arguments;

    if (r->view.problem.len > 0)
        return;
    va_start(arguments, fmt);
    r->view.problem = format(r, fmt, arguments);
    va_end(arguments);
}

/* Returns NULL if the list is full. */
static struct link_note *add_note(struct round_report *r, struct link_notes *notes)
{
    notes->total += notes->total < INT32_MAX;
    if (notes->count == LINK_NOTES_MAX)
        return NULL;
    if (notes->items == NULL)
        notes->items = ROUND_ARRAY(&r->arena, struct link_note, LINK_NOTES_MAX);
    return &notes->items[notes->count++];
}

PRINTF(4, 0)
static struct link_note *add_formatted(struct round_report *r, struct link_notes *notes,
                                       struct str name, const char *fmt, va_list arguments)
{
    struct link_note *note = add_note(r, notes);

    if (note != NULL)
        *note = (struct link_note){.name = round_report_text(r, name),
                                   .text = format(r, fmt, arguments)};
    return note;
}

void round_report_note(struct round_report *r, struct link_notes *notes, struct str name,
                       const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);
    (void)add_formatted(r, notes, name, fmt, arguments);
    va_end(arguments);
}

struct link_note *round_report_count(struct round_report *r, struct link_notes *notes,
                                     struct str name, int64_t count, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);

    struct link_note *note = add_formatted(r, notes, name, fmt, arguments);

    va_end(arguments);
    if (note != NULL)
        note->count = MAX(count, (int64_t)0);
    return note;
}

/* ---- from round to round (Y19) ---- */

const struct link_finding_kind *link_rounds_kind(int index)
{
    return &link_finding_kinds[index];
}

struct link_rounds_view link_rounds_stored(const struct image *i, struct str link)
{
    struct link_rounds_view v = {.problem = STR_EMPTY};

    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        v.lists[k] = link_notes_find(image_links(i), link, str_from(link_finding_kinds[k].name));
    return v;
}

const struct link_note *link_rounds_note(const struct link_notes *sorted, struct str name)
{
    int32_t low = 0;

    for (int32_t high = sorted->count; low < high;) {
        int32_t middle = low + (high - low) / 2;

        if (str_cmp(sorted->items[middle].name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low < sorted->count && str_eq(sorted->items[low].name, name) ? &sorted->items[low]
                                                                        : NULL;
}

static void repeat(struct round_report *r, struct link_notes *notes, const struct link_note *known)
{
    struct link_note *note = add_note(r, notes);

    if (note == NULL)
        return;
    *note = *known;
    note->name = str_from(round_text(&r->arena, known->name));
    note->text = str_from(round_text(&r->arena, known->text));
}

void round_report_keep(struct round_report *r, struct link_notes *notes, struct str name)
{
    const struct link_notes *known = &r->known.lists[notes - r->view.lists];
    struct errmsg printable;

    (void)utf8_escape(name, UTF8_PLAIN, printable.text, sizeof printable.text);
    for (const struct link_note *n = link_rounds_note(known, str_from(printable.text));
         n != NULL && n < known->items + known->count && str_eq_lit(n->name, printable.text); n++)
        repeat(r, notes, n);
}

static int compare_notes(const void *a, const void *b)
{
    const struct link_note *x = a, *y = b;
    int order = str_cmp(x->name, y->name);

    return order != 0 ? order : str_cmp(x->text, y->text);
}

static void sort_notes(struct link_notes *notes)
{
    if (notes->count > 1)
        qsort(notes->items, (size_t)notes->count, sizeof *notes->items, compare_notes);
}

static void keep_others(struct round_report *r, struct link_notes *notes,
                        const struct link_notes *known)
{
    sort_notes(notes);

    const struct link_notes found = *notes;

    for (int32_t k = 0; k < known->count; k++)
        if (link_rounds_note(&found, known->items[k].name) == NULL)
            repeat(r, notes, &known->items[k]);
    if (known->total > known->count)
        notes->total = MAX(notes->total, known->total);
}

void round_report_begin(struct round_report *r, const struct round_report *last,
                        const struct image *i, struct str link)
{
    if (last != NULL) {
        r->known = last->view;
        return;
    }

    const struct link_rounds_view stored = link_rounds_stored(i, link);

    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        keep_others(r, &r->known.lists[k], &stored.lists[k]);
}

void round_report_finish(struct round_report *r, int64_t now_unix_ms)
{
    for (int k = 0; k < LINK_FINDING_COUNT; k++) {
        struct link_notes *notes = &r->view.lists[k];

        if ((link_finding_kinds[k].flags & FINDING_STORED) == 0)
            continue;
        if (!notes->is_checked)
            keep_others(r, notes, &r->known.lists[k]);
        sort_notes(notes);
        for (int32_t n = 0; n < notes->count; n++) {
            const struct link_note *known =
                link_rounds_note(&r->known.lists[k], notes->items[n].name);

            notes->items[n].since_unix_ms = known != NULL ? known->since_unix_ms : now_unix_ms;
        }
    }
    r->known = (struct link_rounds_view){0};
}

/* ---- copies ---- */

/* Returns a copy of the array, or NULL. */
static void *copy_array(struct arena *a, const void *items, int32_t count, size_t size)
{
    void *copy = arena_array(a, (size_t)count + 1, size);

    return copy != NULL && count > 0 ? memcpy(copy, items, (size_t)count * size) : copy;
}

static bool own_notes(struct arena *a, struct link_notes *notes)
{
    notes->items = copy_array(a, notes->items, notes->count, sizeof *notes->items);
    for (int32_t k = 0; notes->items != NULL && k < notes->count; k++) {
        struct link_note *n = &notes->items[k];

        if (!arena_str(a, n->name, &n->name) || !arena_str(a, n->text, &n->text))
            return false;
    }
    return notes->items != NULL;
}

static bool own_mirrors(struct arena *a, struct link_rounds_view *v)
{
    v->mirrors = copy_array(a, v->mirrors, v->mirror_count, sizeof *v->mirrors);
    for (int32_t k = 0; v->mirrors != NULL && k < v->mirror_count; k++) {
        struct link_mirror_view *m = &v->mirrors[k];

        m->ends = copy_array(a, m->ends, m->count, sizeof *m->ends);
        if (m->ends == NULL)
            return false;
    }
    return v->mirrors != NULL;
}

bool round_report_copy(const struct round_report *r, struct arena *a, struct link_rounds_view *out)
{
    *out = r->view;
    for (int k = 0; k < LINK_FINDING_COUNT; k++)
        if (!own_notes(a, &out->lists[k]))
            return false;
    if (!own_mirrors(a, out))
        return false;
    out->groups = copy_array(a, out->groups, out->group_count, sizeof *out->groups);
    for (int32_t k = 0; out->groups != NULL && k < out->group_count; k++) {
        struct link_group_view *g = &out->groups[k];

        if (!arena_str(a, g->id, &g->id) || !arena_str(a, g->reason, &g->reason))
            return false;
    }
    return out->groups != NULL && arena_str(a, out->problem, &out->problem);
}
