/* Walks pairs of shapes: remembers their verdicts, bounds the work, and reports with a path. */
#include "broker/schemas/json_schema_diff.h"

#include <stdarg.h>
#include <stdio.h>

#include "protocol/base/utf8.h"

#define MEMORY_MAX       ((size_t)64 << 20)
#define PATH_SHOWN_BYTES 160
#define STEPS_OF_PAIR    8
#define STEPS_OF_FINDING 40

enum verdict { UNKNOWN, IN_PROGRESS, FITS, DIFFERS };

struct json_pair {
    struct text_node node;
    const struct json_shape *shapes[2]; /* the key */
    struct json_pair *next_fitting;
    enum verdict verdict;
    bool is_assumed_to_fit; /* because a recursive schema met it while it was in progress */
    bool is_reported;
};

bool json_diff_proceed(struct json_diff *d, int64_t steps)
{
    *d->steps_left -= steps;
    return *d->steps_left >= 0 && !(d->is_trial && d->trial_has_failed);
}

const struct json_shape *json_diff_shape(struct json_diff *d, const struct json_subschema *s)
{
    const struct json_schema *first = d->shapes[0].schema;
    bool is_in_first = s->index < first->subschema_count && first->subschemas[s->index] == s;

    return json_shape_of(&d->shapes[is_in_first ? 0 : 1], s);
}

/* Returns NULL for a pair that leads to no other, because remembering it costs more than it
 * saves. Also returns NULL if the memory, and with it the steps, ran out. */
static struct json_pair *pair_of(struct json_diff *d, const struct json_shape *w,
                                 const struct json_shape *r)
{
    const struct json_shape *shapes[] = {w, r};
    bool may_descend = json_shape_has_parts(w) || json_shape_has_parts(r) ||
                       (w->kind == r->kind && w->kind >= JSON_SHAPE_ARRAY);

    if (!may_descend)
        return NULL;

    struct text_node *known =
        hmap_find_text(&d->pairs, (struct str){(char *)shapes, sizeof shapes});

    if (known != NULL)
        return CONTAINER_OF(known, struct json_pair, node);

    struct json_pair *pair = arena_alloc(&d->arena, sizeof *pair);

    *d->steps_left = pair != NULL ? *d->steps_left - STEPS_OF_PAIR : -1;
    if (pair != NULL) {
        memcpy(pair->shapes, shapes, sizeof shapes);
        hmap_insert_text(&d->pairs, &pair->node, (struct str){(char *)pair->shapes, sizeof shapes});
    }
    return pair;
}

static void apply_rules(struct json_diff *d, const struct json_shape *w, const struct json_shape *r)
{
    if (++d->depth > JSON_DIFF_DEPTH_MAX)
        *d->steps_left = -1;
    if (json_diff_proceed(d, 2))
        json_diff_apply_rules(d, w, r);
    d->depth--;
}

static bool run_trial(struct json_diff *d, const struct json_shape *w, const struct json_shape *r)
{
    bool was_trial = d->is_trial, had_failed = d->trial_has_failed;

    d->is_trial = true;
    d->trial_has_failed = false;
    apply_rules(d, w, r);

    bool fits = !d->trial_has_failed;

    d->is_trial = was_trial;
    d->trial_has_failed = had_failed;
    return fits;
}

/* A pair that is met again while it is in progress is assumed to fit. If it then differs, the pairs
 * that fitted meanwhile may have relied on that, and are forgotten. A difference always stands. */
bool json_diff_fits(struct json_diff *d, const struct json_shape *w, const struct json_shape *r)
{
    struct json_pair *pair = pair_of(d, w, r), *fitting_before = d->fitting;

    *d->steps_left -= 2;
    if (pair == NULL)
        return run_trial(d, w, r);
    if (pair->verdict != UNKNOWN) {
        pair->is_assumed_to_fit |= pair->verdict == IN_PROGRESS;
        return pair->verdict != DIFFERS;
    }
    pair->verdict = IN_PROGRESS;
    if (run_trial(d, w, r)) {
        pair->verdict = FITS;
        pair->next_fitting = d->fitting;
        d->fitting = pair;
        return true;
    }
    pair->verdict = DIFFERS;
    for (; pair->is_assumed_to_fit && d->fitting != fitting_before;
         d->fitting = d->fitting->next_fitting)
        d->fitting->verdict = UNKNOWN;
    return false;
}

void json_diff_descend(struct json_diff *d, const struct json_shape *w, const struct json_shape *r)
{
    if (!json_diff_proceed(d, 1))
        return;
    if (d->is_trial) {
        d->trial_has_failed = !json_diff_fits(d, w, r);
        return;
    }

    /* A shared subschema is reported at the first path that leads to it. */
    struct json_pair *pair = pair_of(d, w, r);

    if (pair != NULL && pair->is_reported)
        return;
    if (pair != NULL)
        pair->is_reported = true;
    apply_rules(d, w, r);
}

/* ---- reporting ---- */

size_t json_diff_enter(struct json_diff *d, struct str key)
{
    size_t size = d->path.size;

    if (!d->is_trial && size <= PATH_SHOWN_BYTES) {
        *d->steps_left -= 2 + MIN(key.len, 64) / 2;
        json_value_add_step(key, &d->path);
    }
    return size;
}

size_t json_diff_enter_index(struct json_diff *d, int32_t index)
{
    size_t size = d->path.size;

    if (!d->is_trial && size <= PATH_SHOWN_BYTES) {
        *d->steps_left -= 4;
        buffer_printf(&d->path, "/%d", index);
    }
    return size;
}

void json_diff_leave(struct json_diff *d, size_t size)
{
    buffer_truncate(&d->path, size);
}

PRINTF(4, 0)
static void report(struct json_diff *d, bool is_warning, const char *type, const char *fmt,
                   va_list args)
{
    struct str path = utf8_prefix(buffer_str(&d->path), PATH_SHOWN_BYTES);
    struct errmsg text;

    *d->steps_left -= STEPS_OF_FINDING;
    (void)vsnprintf(text.text, sizeof text.text, fmt, args);
    (is_warning ? schema_findings_warning
                : schema_findings_error)(d->findings, type, "At #%.*s%s, %s", STR_ARG(path),
                                         d->path.size > PATH_SHOWN_BYTES ? "..." : "", text.text);
}

void json_diff_error(struct json_diff *d, const char *type, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    if (d->is_trial)
        d->trial_has_failed = true;
    else
        report(d, false, type, fmt, args);
    va_end(args);
}

void json_diff_warning(struct json_diff *d, const char *type, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    if (!d->is_trial)
        report(d, true, type, fmt, args);
    va_end(args);
}

enum err json_schema_compare(const struct schema_comparison *c, struct schema_findings *out)
{
    const struct json_schema *w = (const struct json_schema *)c->writer;
    const struct json_schema *r = (const struct json_schema *)c->reader;
    struct json_diff d = {
        .reader = c->reader_is_new ? "the new schema" : "the old schema",
        .writer = c->reader_is_new ? "the old schema" : "the new schema",
        .is_lenient = c->is_lenient,
        .steps_left = c->steps_left,
        .findings = out,
        .shapes = {{w, &d.arena, c->steps_left, NULL}, {r, &d.arena, c->steps_left, NULL}},
    };

    arena_init(&d.arena, MEMORY_MAX);
    buffer_init(&d.path, INT32_MAX);
    hmap_init(&d.pairs, 0); /* the keys are addresses, which a schema cannot choose */
    json_diff_descend(&d, json_diff_shape(&d, w->subschemas[0]),
                      json_diff_shape(&d, r->subschemas[0]));
    hmap_deinit(&d.pairs);
    buffer_deinit(&d.path);
    arena_deinit(&d.arena);
    return *c->steps_left >= 0 ? ERR_NONE : ERR_TOO_LARGE;
}
