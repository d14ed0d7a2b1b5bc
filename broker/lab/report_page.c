/* The page has no script and loads nothing, so it works as a file among a CI job's artifacts. */
#include "broker/lab/report.h"

#include "broker/lab/report_writer.h"
#include "broker/lab/verdict_core.h"
#include "broker/text/rows.h"

#define TICKS_MAX 10

static const char style[] =
    ":root{--page:#f5f6fa;--card:#fff;--line:#e2e5ee;--text:#1a1e2c;--muted:#5d6579;"
    "--accent:#4353dc;--second:#0b8a86;--good:#12733f;--warn:#8a5600;--bad:#b92433}\n"
    "@media(prefers-color-scheme:dark){:root{--page:#0f1219;--card:#171b26;--line:#282e3e;"
    "--text:#e5e8f1;--muted:#969eb3;--accent:#8f9bff;--second:#3ccfc4;--good:#58d68f;"
    "--warn:#f3bd57;--bad:#ff8791}}\n"
    "*{box-sizing:border-box}\n"
    "body{margin:0;background:var(--page);color:var(--text);font:14px/1.5 system-ui,sans-serif}\n"
    "main{max-width:1200px;margin:auto;padding:24px;display:grid;gap:16px;"
    "grid-template-columns:minmax(0,1fr)}\n"
    "section,header,dl div{background:var(--card);border:1px solid var(--line);"
    "border-radius:10px;padding:14px 18px;overflow-x:auto}\n"
    "header{border-left:6px solid var(--tone);overflow-wrap:anywhere}\n"
    "h1{margin:0;font-size:26px;color:var(--tone)}h2{margin:0 0 8px;font-size:15px}\n"
    "p,ul{margin:6px 0}p,dt,th,small{color:var(--muted)}a{color:var(--accent)}\n"
    "code,pre{font:12.5px/1.5 ui-monospace,monospace;white-space:pre-wrap;"
    "overflow-wrap:anywhere}\n"
    "pre{margin:0;padding:8px 12px;border-radius:6px;background:var(--page);user-select:all}\n"
    "dl{display:grid;grid-template-columns:repeat(auto-fit,minmax(125px,1fr));gap:12px;margin:0}\n"
    "dd{margin:0;font-size:20px;font-weight:600}dd,td{color:var(--tone)}"
    "small{font-size:12px;font-weight:400}dt::first-letter{text-transform:uppercase}\n"
    ".valid{--tone:var(--good)}.invalid{--tone:var(--bad)}.unknown{--tone:var(--warn)}"
    ".produced{--tone:var(--second)}.event{--tone:var(--muted)}\n"
    "table{width:100%;min-width:640px;border-collapse:collapse}th{font-weight:500}"
    "td,th{padding:5px 16px 5px 0;text-align:left;vertical-align:top}"
    "td{border-top:1px solid var(--line)}tr:target{outline:2px solid var(--accent)}\n"
    ".lane{display:grid;grid-template-columns:140px 1fr;align-items:center;min-width:720px;"
    "padding-right:24px;border-bottom:1px solid var(--line)}\n"
    ".lane div{position:relative;height:30px;"
    "background:linear-gradient(90deg,var(--line) 1px,transparent 0) 0 0/var(--tick)}\n"
    ".lane div *{position:absolute}.lane .traffic{height:54px;overflow:hidden}\n"
    ".lane i{bottom:0;min-height:2px;background:var(--tone,var(--accent));opacity:.7}\n"
    ".lane a{top:5px;height:20px;min-width:max-content;padding:0 4px;border-radius:0 6px 6px 0;"
    "background:var(--tone,var(--accent));color:var(--card);font:600 11px/20px system-ui;"
    "text-decoration:none;box-shadow:0 0 0 1px var(--card)}\n"
    ".lane a.event{padding:0 2px;border-radius:2px}.lane a.invalid,.lane a:hover{z-index:1}\n"
    ".axis{border:0}.axis div{background:none}"
    ".axis small{top:4px;transform:translateX(-50%);white-space:nowrap}\n";

static const json_t *part(const struct report_writer *w, const char *key)
{
    return json_object_get(w->report, key);
}

static double percent(const struct report_writer *w, int64_t ms)
{
    return 100 * (double)ms / (double)MAX(report_number(w->report, "duration_ms"), (int64_t)1);
}

static long long anomalies_after(const struct report_writer *w, const json_t *fault)
{
    return json_integer_value(json_array_get(json_object_get(part(w, "check"), "by_fault"),
                                             (size_t)report_number(fault, "number")));
}

static void put_header(const struct report_writer *w)
{
    report_put(
        w, w->report,
        "<header class='{verdict}'><small>fluxmq lab</small><h1>Verdict: {verdict}</h1><ul>");
    report_put_each(w, part(w, "reasons"), "<li>{}</li>");
    fputs("</ul><p>", w->out);
    if (json_is_object(part(w, "check"))) {
        report_put(w, part(w, "check"),
                   "The promise is <b>{promise}</b> from <b>{input}</b> to <b>");
        report_put_output(w);
        fputs("</b>, checked ", w->out);
        report_put_method(w);
        fputs(". ", w->out);
    }
    report_put(w, w->report, "The {nodes}-node cluster ran for {duration_ms} s with seed {seed}.");
    if (json_is_string(part(w, "repeat")))
        report_put(w, w->report, " This command repeats the schedule:<pre>{repeat}</pre>");
    fputs("</header>\n", w->out);
}

static void put_counts(const struct report_writer *w, const json_t *check)
{
    report_put(w, w->report, "<dl><div><dt>faults<dd>{fault_count}</div>");
    report_put(w, check,
               "<div><dt>input<dd>{input_records}</div><div><dt>output<dd>{output_records}</div>");
    for (enum anomaly_kind kind = 0; kind < ANOMALY_KINDS; kind++) {
        const json_t *count = json_object_get(json_object_get(check, "counts"), anomaly_name(kind));
        const char *pattern = "<dd>{} <small>allowed</small></div>";

        if (!json_is_integer(count) && kind >= ANOMALY_UNEXPECTED)
            continue; /* a check has only one of these two kinds */
        if (!json_is_integer(count))
            pattern = "<dd><small>not checked</small></div>";
        else if (json_integer_value(count) == 0)
            pattern = "<dd>0</div>";
        else if (report_forbids(check, anomaly_name(kind)))
            pattern = "<dd class=invalid>{}</div>";
        else if (kind == ANOMALY_UNEXPECTED)
            pattern = "<dd class=unknown>{}</div>";
        fprintf(w->out, "<div><dt>%s", anomaly_name(kind));
        report_put(w, count, pattern);
    }
    if (json_is_integer(json_object_get(check, "dead_letters")))
        report_put(w, check, "<div><dt>dead letters<dd>{dead_letters}</div>");
    if (report_number(check, "skipped_tombstones") > 0)
        report_put(w, check,
                   "<div><dt>tombstones<dd>{skipped_tombstones} <small>skipped</small></div>");
    fputs("</dl>\n", w->out);
}

/* ---- the chart ---- */

static void put_traffic(const struct report_writer *w, const char *flow)
{
    const json_t *counts = json_object_get(part(w, "traffic"), flow);
    long long step_ms = MAX(report_number(part(w, "traffic"), "step_ms"), (int64_t)1), peak = 0;

    for (size_t i = 0; i < json_array_size(counts); i++)
        peak = MAX(peak, json_integer_value(json_array_get(counts, i)));
    fprintf(w->out,
            "<div class=lane><span>records %s<br><small>up to %lld/s</small></span><div "
            "class='traffic %s'>",
            flow, peak * 1000 / step_ms, flow);
    for (size_t i = 0; i < json_array_size(counts); i++) {
        long long count = json_integer_value(json_array_get(counts, i));

        if (count > 0)
            fprintf(
                w->out,
                "<i style='left:%.2f%%;width:%.2f%%;height:%.0f%%' title='%lld in %lld ms'></i>",
                percent(w, (int64_t)i * step_ms), percent(w, step_ms) * 0.85,
                90 * (double)count / (double)peak, count, step_ms);
    }
    fputs("</div></div>\n", w->out);
}

static void put_mark(const struct report_writer *w, const json_t *row, size_t index)
{
    int64_t at_ms = report_number(row, "at_ms"), end_ms = MAX(report_number(row, "end_ms"), at_ms);

    fprintf(w->out, "<a style='left:%.2f%%;width:%.2f%%'", percent(w, at_ms),
            percent(w, end_ms - at_ms));
    report_put(w, row, " title='{at_ms} s: {text}'");
    if (report_number(row, "number") == 0) {
        fprintf(w->out, " class=event href='#event-%zu'></a>", index);
        return;
    }
    if (anomalies_after(w, row) > 0)
        fputs(" class=invalid", w->out);
    report_put(w, row, " href='#fault-{number}'>{number}</a>");
}

/* Each name gets a lane, in the order of their first use. */
static void put_lanes(const struct report_writer *w, const json_t *rows)
{
    json_t *seen = json_object();

    for (size_t first = 0; first < json_array_size(rows); first++) {
        struct str name = row_text(json_array_get(rows, first), "name");

        if (json_object_get(seen, name.ptr) != NULL)
            continue;
        json_object_set_new(seen, name.ptr, json_true());
        report_put(w, json_array_get(rows, first), "<div class=lane><span>{name}</span><div>");
        for (size_t i = first; i < json_array_size(rows); i++)
            if (str_eq(row_text(json_array_get(rows, i), "name"), name))
                put_mark(w, json_array_get(rows, i), i);
        fputs("</div></div>\n", w->out);
    }
    json_decref(seen);
}

static void put_chart(const struct report_writer *w)
{
    int64_t duration_ms = report_number(w->report, "duration_ms"), tick_ms = 10;

    for (int i = 0; duration_ms / tick_ms > TICKS_MAX; i++) /* 10, 20, 50, 100 and so on */
        tick_ms = i % 3 == 1 ? tick_ms / 2 * 5 : tick_ms * 2;
    fprintf(w->out, "<section id=timeline style='--tick:%.3f%%'><h2>Timeline</h2>\n",
            percent(w, tick_ms));
    put_traffic(w, "fetched");
    put_traffic(w, "produced");
    put_lanes(w, part(w, "faults"));
    put_lanes(w, part(w, "events"));
    fputs("<div class='lane axis'><span></span><div>", w->out);
    for (int64_t ms = 0; ms <= duration_ms; ms += tick_ms)
        fprintf(w->out, "<small style='left:%.2f%%'>%g s</small>", percent(w, ms),
                (double)ms / 1000);
    fputs("</div></div><small>A fault begins at the left edge of its mark, which is red if "
          "anomalies followed. Select a mark for its details.</small></section>\n",
          w->out);
}

/* ---- tables ---- */

static void put_risks(const struct report_writer *w)
{
    fputs("<section id=risks><h2>Risky settings</h2><table><tr><th>Setting<th>Client<th>Risk",
          w->out);
    report_put_each(w, part(w, "risks"),
                    "<tr><td class=unknown>{setting}<td><code>{client_id}</code><td>{text}\n");
    fputs("</table></section>\n", w->out);
}

static void put_coverage(const struct report_writer *w)
{
    fputs("<section id=tried><h2>Faults that were tried</h2>", w->out);
    report_put_untried(w, true);
    report_put_tried(w, "<p>Tried: ", ".</p>");
    fputs("</section>\n", w->out);
}

static void put_anomalies(const struct report_writer *w, const json_t *check)
{
    const json_t *rows = json_object_get(check, "anomalies");

    fputs("<section id=anomalies><h2>Anomalies</h2>", w->out);
    if (report_number(check, "anomalies_omitted") > 0)
        report_put(w, check,
                   "<p>The file anomalies.jsonl has these and {anomalies_omitted} more.</p>");
    fputs("<div tabindex=0 style='max-height:440px;overflow:auto'>"
          "<table><tr><th>Kind<th>Identity<th>Where<th>Fault before it",
          w->out);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i), *fault = report_fault_of(w->report, row);

        report_put(w, row, "<tr><td class=invalid>{kind}<td><code>{id}</code><td>");
        report_put_places(w, row);
        report_put(w, fault,
                   fault != NULL
                       ? "<td><a href='#fault-{number}' title='{text}'>{number}: {name}</a>\n"
                       : "<td>none known\n");
    }
    fputs("</table></div></section>\n", w->out);
}

static void put_fault(const struct report_writer *w, const json_t *fault)
{
    report_put(w, fault, "<tr id='fault-{number}'><td>{at_ms}");
    if (report_number(fault, "end_ms") > 0)
        report_put(w, fault, " to {end_ms}");
    report_put(w, fault, "<td>{number}: {name}<td>{text}<td class=invalid>");
    if (anomalies_after(w, fault) > 0)
        fprintf(w->out, "%lld", anomalies_after(w, fault));
    fputc('\n', w->out);
}

static void put_events(const struct report_writer *w)
{
    const json_t *faults = part(w, "faults"), *events = part(w, "events");

    fputs("<section id=events><h2>Faults and events</h2>"
          "<table><tr><th>Seconds<th>Name<th>What happened<th>Anomalies",
          w->out);
    for (size_t f = 0, e = 0; f < json_array_size(faults) || e < json_array_size(events);) {
        const json_t *fault = json_array_get(faults, f), *event = json_array_get(events, e);

        if (event == NULL ||
            (fault != NULL && report_number(fault, "at_ms") <= report_number(event, "at_ms"))) {
            put_fault(w, fault);
            f++;
        } else {
            fprintf(w->out, "<tr class=event id='event-%zu'>", e++);
            report_put(w, event, "<td>{at_ms}<td>{name}<td>{text}<td>\n");
        }
    }
    fputs("</table>", w->out);
    if (report_number(w->report, "events_omitted") > 0)
        report_put(w, w->report, "<p>The lab did not keep {events_omitted} more.</p>");
    fputs("</section>\n", w->out);
}

void report_page(const json_t *report, FILE *out)
{
    const struct report_writer w = {out, true, report};
    const json_t *check = part(&w, "check");

    report_put(&w, report,
               "<!doctype html>\n<html lang=en><meta charset=utf-8>\n"
               "<meta http-equiv=Content-Security-Policy "
               "content=\"default-src 'none'; style-src 'unsafe-inline'\">\n"
               "<meta name=viewport content='width=device-width,initial-scale=1'>\n"
               "<title>fluxmq lab: {verdict}</title>\n");
    fprintf(out, "<style>\n%s</style>\n<main>\n", style);
    put_header(&w);
    if (json_is_object(check))
        put_counts(&w, check);
    if (json_array_size(part(&w, "tried")) + json_array_size(part(&w, "not_tried")) > 0)
        put_coverage(&w);
    put_chart(&w);
    if (json_array_size(json_object_get(check, "anomalies")) > 0)
        put_anomalies(&w, check);
    if (json_array_size(part(&w, "risks")) > 0)
        put_risks(&w);
    put_events(&w);
    fputs("</main></html>\n", out);
}
