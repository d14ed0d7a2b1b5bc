#include "broker/lab/comparison.h"

#include "broker/text/words.h"

void comparison_init(struct comparison *c, struct verdict_core *core,
                     const struct reference *expected)
{
    *c = (struct comparison){.core = core, .expected = expected};
    reference_init(&c->actual, expected->keeps_last, expected->is_sink);
}

void comparison_deinit(struct comparison *c)
{
    reference_deinit(&c->actual);
}

/* LV1 and LV4 */
static bool is_certain(const struct comparison *c, const struct anomaly *a)
{
    const struct verdict_core *core = c->core;
    const struct reference *actual = &c->actual;

    if (core->is_over_limit || actual->is_over_limit || core->input.has_gaps)
        return false;
    if (a->kind == ANOMALY_WRONG && core->input.has_open_transaction)
        return false; /* it may stem from input that is about to be aborted */
    /* A record that cannot be traced to its input may be any of the dead letters. */
    if (a->kind == ANOMALY_LOST && (verdict_core_lacks_dead_letters(core) ||
                                    (core->dead.records > 0 && a->input.partition < 0)))
        return false;
    if (a->kind != ANOMALY_LOST && !actual->keeps_last && !actual->is_sink)
        return true;
    if (!core->has_caught_up || core->output.has_gaps || core->output.has_open_transaction ||
        actual->scattered > 0)
        return false;
    /* Only a record that can be traced to its input has a successor to wait for. */
    return !core->needs_successor || a->kind != ANOMALY_LOST || a->input.partition < 0 ||
           a->after.partition >= 0;
}

/* A last value stems from many records, so its offsets say nothing about the fault. */
static struct anomaly anomaly_of(const struct comparison *c, enum anomaly_kind kind,
                                 const struct reference_row *row, struct record_place output)
{
    struct anomaly a = {kind,
                        str_is_null(row->text.key) ? STR_EMPTY : row->text.key,
                        RECORD_NOWHERE,
                        output,
                        RECORD_NOWHERE,
                        RECORD_NOWHERE,
                        .has_value = true,
                        .value = row->text.value,
                        .expected = STR_NULL,
                        .hides_fault = c->actual.keeps_last && kind == ANOMALY_WRONG};

    if (!a.hides_fault)
        verdict_core_trace(c->core, row->identity, &a);
    return a;
}

static void report(struct comparison *c, const struct anomaly *a)
{
    if (is_certain(c, a))
        verdict_core_report(c->core, a);
    else
        c->uncertain++;
}

void comparison_add(struct comparison *c, struct canon_row text, struct record_place place,
                    uint64_t identity)
{
    const struct reference_row *row = reference_add(&c->actual, text, place, identity);

    if (row == NULL || c->actual.keeps_last)
        return;

    const struct reference_row *expected = reference_find(c->expected, row);

    if (expected != NULL && row->copies <= expected->copies)
        return;

    struct anomaly a =
        anomaly_of(c, expected != NULL ? ANOMALY_REPEATED : ANOMALY_WRONG, row, place);

    if (expected != NULL)
        a.before = row->place;
    report(c, &a);
}

static void find_wrong_last_values(struct comparison *c)
{
    for (const struct reference_row *row = c->actual.first; row != NULL; row = row->next) {
        const struct reference_row *expected = reference_find(c->expected, row);

        if (row->copies == 0 || (expected != NULL && str_eq(expected->text.value, row->text.value)))
            continue;

        struct anomaly a = anomaly_of(c, ANOMALY_WRONG, row, row->place);

        if (expected != NULL)
            a.expected = expected->text.value;
        c->core->missing++;
        report(c, &a);
    }
}

void comparison_end(struct comparison *c)
{
    for (const struct reference_row *row = c->expected->first; row != NULL; row = row->next) {
        const struct reference_row *found = reference_find(&c->actual, row);
        int64_t lacking = row->copies - (found != NULL ? found->copies : 0);

        if (lacking <= 0)
            continue;
        if (row->copies == 1 && verdict_core_is_dead_letter(c->core, row->identity)) {
            c->core->dead_letters += lacking;
            continue;
        }
        c->core->missing += lacking;
        if (!c->core->has_caught_up)
            continue;

        struct anomaly a = anomaly_of(c, ANOMALY_LOST, row, RECORD_NOWHERE);

        if (row->copies > 1 && c->core->dead.records > 0)
            a.input = RECORD_NOWHERE; /* the row keeps the identity of only one copy */
        while (lacking-- > 0)
            report(c, &a);
    }
    if (c->actual.keeps_last)
        find_wrong_last_values(c);
}

void comparison_explain(const struct comparison *c, json_t *doubts)
{
    reference_explain(&c->actual, doubts);
    if (c->core->has_caught_up && c->uncertain > 0)
        json_array_append_new(doubts,
                              json_sprintf("the output differs from the reference in %lld "
                                           "record%s, but it may not be complete yet%s",
                                           (long long)c->uncertain, words_plural(c->uncertain),
                                           c->core->dead.records > 0
                                               ? ", or --id cannot trace the dead letters"
                                               : ""));
}
