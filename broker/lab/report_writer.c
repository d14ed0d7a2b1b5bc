#include "broker/lab/report_writer.h"

#include "broker/lab/verdict_core.h"
#include "broker/text/rows.h"
#include "protocol/base/utf8.h"

int64_t report_number(const json_t *row, const char *key)
{
    return json_integer_value(json_object_get(row, key));
}

const json_t *report_fault_of(const json_t *report, const json_t *anomaly)
{
    return json_array_get(json_object_get(report, "faults"),
                          (size_t)report_number(anomaly, "fault") - 1);
}

bool report_forbids(const json_t *check, const char *kind)
{
    const json_t *kinds = json_object_get(check, "forbidden");

    for (size_t i = 0; i < json_array_size(kinds); i++)
        if (str_eq_lit(row_value_text(json_array_get(kinds, i)), kind))
            return true;
    return false;
}

static void put_escaped(const struct report_writer *w, struct str text)
{
    char buffer[UTF8_ESCAPE_SIZE];

    while (text.len > 0) {
        char first = text.ptr[0];
        struct str piece = utf8_escape_next(&text, UTF8_PLAIN, buffer);

        if (first == '\\') /* identities are in their printable form already */
            fputc(first, w->out);
        else if (w->is_markup && first != '\0' && strchr("<>&\"'", first) != NULL)
            fprintf(w->out, "&#%d;", first);
        else if (str_eq_lit(piece, "\xef\xbf\xbe") || str_eq_lit(piece, "\xef\xbf\xbf"))
            fprintf(w->out, "\\xef\\xbf\\x%02x", (unsigned char)piece.ptr[2]); /* not in XML */
        else
            fwrite(piece.ptr, 1, (size_t)piece.len, w->out);
    }
}

void report_put(const struct report_writer *w, const json_t *row, const char *pattern)
{
    for (const char *brace; (brace = strchr(pattern, '{')) != NULL;) {
        const char *key = brace + 1;
        size_t size = strcspn(key, "}");
        const json_t *value = size == 0 ? row : json_object_getn(row, key, size);

        fwrite(pattern, 1, (size_t)(brace - pattern), w->out);
        if (json_is_string(value))
            put_escaped(w, row_value_text(value));
        else if (!json_is_integer(value))
            fputc('-', w->out);
        else if (size > 3 && memcmp(key + size - 3, "_ms", 3) == 0)
            fprintf(w->out, "%.2f", json_number_value(value) / 1000);
        else
            fprintf(w->out, "%lld", json_integer_value(value));
        pattern = key + size + 1;
    }
    fputs(pattern, w->out);
}

void report_put_each(const struct report_writer *w, const json_t *rows, const char *pattern)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        report_put(w, json_array_get(rows, i), pattern);
}

void report_put_output(const struct report_writer *w)
{
    const json_t *check = json_object_get(w->report, "check");

    report_put(w, check,
               json_is_string(json_object_get(check, "output")) ? "{output}" : "the sink");
}

void report_put_method(const struct report_writer *w)
{
    const json_t *check = json_object_get(w->report, "check");
    const json_t *ignored = json_object_get(check, "ignored_fields");

    if (str_is_null(row_text(check, "compare")))
        report_put(w, check, "by {id}");
    else if (str_eq_lit(row_text(check, "compare"), "last"))
        fputs("against the last values of the reference", w->out);
    else
        report_put(w, check, "against the {reference_records} of the reference");
    for (size_t i = 0; i < json_array_size(ignored); i++)
        report_put(w, json_array_get(ignored, i), i == 0 ? ", without {}" : ", {}");
}

/* `*separator` precedes all but the first. */
static void put_detail(const struct report_writer *w, const json_t *anomaly, const char *key,
                       const char *start, const char **separator)
{
    const json_t *detail = json_object_get(anomaly, key);
    const char *pattern = "{topic}-{partition} offset {offset}";

    if (json_is_string(detail))
        pattern = "{}";
    else if (!json_is_object(detail))
        return;
    else if (json_object_get(detail, "line") != NULL)
        pattern = "line {line}";
    fprintf(w->out, "%s%s ", *separator, start);
    report_put(w, detail, pattern);
    *separator = ", ";
}

void report_put_places(const struct report_writer *w, const json_t *anomaly)
{
    const char *separator = "";

    put_detail(w, anomaly, "value", "with", &separator);
    put_detail(w, anomaly, "expected", "where the reference has", &separator);
    put_detail(w, anomaly, "input", "from", &separator);
    put_detail(w, anomaly, "output", "at", &separator);
    put_detail(w, anomaly, "earlier_output",
               str_eq_lit(row_text(anomaly, "kind"), "repeated") ? "also at" : "overtaken by",
               &separator);
}

static void put_anomalies(const struct report_writer *w, const json_t *check, const char *kind,
                          int64_t limit)
{
    const json_t *rows = json_object_get(check, "anomalies"), *previous = NULL;
    int64_t shown = 0, count = report_number(json_object_get(check, "counts"), kind);

    for (size_t i = 0; i < json_array_size(rows) && shown < limit; i++) {
        const json_t *row = json_array_get(rows, i), *fault = report_fault_of(w->report, row);

        if (!str_eq_lit(row_text(row, "kind"), kind))
            continue;
        if (shown++ == 0 || fault != previous)
            report_put(w, fault,
                       fault != NULL ? "After fault {number} at {at_ms} s ({name}: {text}):\n"
                                     : "After no known fault:\n");
        previous = fault;
        report_put(w, row, "  {kind} \"{id}\" ");
        report_put_places(w, row);
        fputc('\n', w->out);
    }
    if (shown == 0 && count > 0)
        fprintf(w->out, "Allowed by the promise: %lld %s.\n", (long long)count, kind);
    else if (count > shown)
        fprintf(w->out, "%lld more %s; --report DIR names all in DIR/anomalies.jsonl.\n",
                (long long)(count - shown), kind);
}

static bool is_important(const json_t *row)
{
    return json_is_true(json_object_get(row, "important"));
}

static bool share_line(const json_t *a, const json_t *b)
{
    return a == b || (!is_important(a) && !is_important(b) &&
                      str_eq(row_text(a, "reason"), row_text(b, "reason")));
}

void report_put_untried(const struct report_writer *w, bool is_page)
{
    const json_t *rows = json_object_get(w->report, "not_tried");

    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        size_t first = 0;

        while (!share_line(json_array_get(rows, first), row))
            first++;
        if (first < i)
            continue;
        fputs(is_page ? "<p>" : "", w->out);
        report_put(w, row,
                   is_page && is_important(row) ? "<b>Not tried: {text}</b>" : "Not tried: {text}");
        for (size_t k = i + 1; k < json_array_size(rows); k++)
            if (share_line(row, json_array_get(rows, k)))
                report_put(w, json_array_get(rows, k), ", {text}");
        report_put(w, row, is_page ? ", because {reason}.</p>\n" : ", because {reason}.\n");
    }
}

void report_put_tried(const struct report_writer *w, const char *start, const char *end)
{
    const json_t *tried = json_object_get(w->report, "tried");

    for (size_t i = 0; i < json_array_size(tried); i++) {
        fputs(i == 0 ? start : ", ", w->out);
        report_put(w, json_array_get(tried, i), "{}");
    }
    if (json_array_size(tried) > 0)
        fputs(end, w->out);
}

void report_put_text(const struct report_writer *w, int64_t limit)
{
    const json_t *check = json_object_get(w->report, "check");

    report_put(w, w->report,
               "Faults that took effect: {fault_count} in {duration_ms} s, with seed {seed}.\n");
    if (json_is_object(check)) {
        report_put(w, check, "Records: {input_records} in {input} and {output_records} in ");
        report_put_output(w);
        if (json_is_integer(json_object_get(json_object_get(check, "counts"), "lost"))) {
            report_put(w, check, ", checked for {promise} ");
            report_put_method(w);
        }
        fputs(".\n", w->out);
        if (report_number(check, "skipped_tombstones") > 0)
            report_put(w, check,
                       "Tombstones, which have no JSON to check: {skipped_tombstones}.\n");
        if (json_is_integer(json_object_get(check, "dead_letters")))
            report_put(w, check,
                       "Dead letters in {dead_letter}, which are not lost: {dead_letters}.\n");
        for (enum anomaly_kind kind = 0; kind < ANOMALY_KINDS; kind++)
            if (kind != ANOMALY_ABORTED) /* one reason says it all */
                put_anomalies(w, check, anomaly_name(kind), limit);
        if (report_number(check, "excused_reorderings") > 0)
            report_put(w, check,
                       "Reordered by a Produce error that no application can prevent, and so not "
                       "counted: {excused_reorderings}.\n");
    }
    report_put_each(w, json_object_get(w->report, "risks"),
                    "Risky setting {setting} of client \"{client_id}\": {text}\n");
    report_put_untried(w, false);
    report_put_tried(w, "Tried: ", ".\n");
    if (row_text(w->report, "repeat").len > 0)
        report_put(w, w->report, "To repeat the schedule: {repeat}\n");
    report_put(w, w->report, "Verdict: {verdict}\n");
    report_put_each(w, json_object_get(w->report, "reasons"), "  {}\n");
}
