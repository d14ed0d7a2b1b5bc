#include "broker/lab/report.h"

#include "broker/cli/output.h"
#include "broker/lab/report_file.h"
#include "broker/lab/report_writer.h"
#include "broker/text/rows.h"

#define PRINTED_MAX 20 /* anomalies of each kind */

/* Returns whether there is any reason now. */
static bool add_reasons(json_t *reasons, const char *of_run, json_t *of_check)
{
    if (of_run != NULL)
        json_array_append_new(reasons, json_of_text(str_from(of_run)));
    if (of_check != NULL)
        json_array_extend(reasons, of_check);
    return json_array_size(reasons) > 0;
}

static json_t *copy_of(const json_t *rows)
{
    return rows != NULL ? json_deep_copy(rows) : json_array();
}

json_t *report_new(const struct report_run *run, struct lab_timeline *t, json_t *check)
{
    json_t *reasons = json_array();
    bool is_invalid = add_reasons(reasons, run->failure, json_object_get(check, "failures"));
    bool is_valid = !add_reasons(reasons, run->doubt, json_object_get(check, "doubts"));
    const char *otherwise = is_invalid ? "invalid" : "unknown";
    json_t *report = json_pack(
        "{ss so sI si so so so? so so}", "verdict", is_valid ? "valid" : otherwise, "reasons",
        reasons, "seed", (json_int_t)run->seed, "nodes", run->nodes, "command",
        json_of_text(str_from(run->command)), "repeat", json_of_text(str_from(run->repeat)),
        "check", check, "tried", copy_of(run->tried), "not_tried", copy_of(run->not_tried));

    CHECK(json_object_update_new(report, lab_timeline_json(t)) == 0);
    return report;
}

void report_add_doubt(json_t *report, json_t *reason)
{
    json_array_append_new(json_object_get(report, "reasons"), reason);
    if (report_exit_code(report) == EXIT_OK)
        json_object_set_new(report, "verdict", json_string("unknown"));
}

int report_exit_code(const json_t *report)
{
    struct str verdict = row_text(report, "verdict");

    if (str_eq_lit(verdict, "valid"))
        return EXIT_OK;
    return str_eq_lit(verdict, "invalid") ? EXIT_FINDING : EXIT_UNREACHABLE;
}

static void put_faults(const struct report_writer *w)
{
    report_put_each(w, json_object_get(w->report, "faults"),
                    "Fault {number} at {at_ms} s ({name}: {text})\n");
}

void report_print_faults(const json_t *report, FILE *out)
{
    put_faults(&(struct report_writer){out, false, report});
}

void report_print(const json_t *report, FILE *out)
{
    report_put_text(&(struct report_writer){out, false, report}, PRINTED_MAX);
}

/* "unknown" is an error, because CI would show a skipped test as a success. */
void report_junit(const json_t *report, FILE *out)
{
    const struct report_writer w = {out, true, report};
    const json_t *check = json_object_get(report, "check");
    int code = report_exit_code(report);
    const char *element = code == EXIT_FINDING ? "failure" : "error";

    fprintf(
        out,
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n"
        "<testsuite name=\"fluxmq lab\" tests=\"1\" failures=\"%d\" errors=\"%d\" skipped=\"0\"",
        code == EXIT_FINDING, code == EXIT_UNREACHABLE);
    report_put(&w, report,
               " time=\"{duration_ms}\">\n"
               "<properties><property name=\"seed\" value=\"{seed}\"/></properties>\n"
               "<testcase classname=\"fluxmq.lab\" time=\"{duration_ms}\" name=\"");
    if (json_is_object(check)) {
        report_put(&w, check, "{promise} from {input} to ");
        report_put_output(&w);
    }
    fputs(json_is_object(check) ? "\">\n" : "the command under faults\">\n", out);
    if (code != EXIT_OK) {
        fprintf(out, "<%s", element);
        report_put(&w, report, " type=\"{verdict}\"");
        report_put(&w, json_array_get(json_object_get(report, "reasons"), 0), " message=\"{}\">");
        report_put_text(&w, INT64_MAX);
        fprintf(out, "</%s>\n", element);
    }
    fputs("<system-out>", out);
    put_faults(&w);
    if (code == EXIT_OK)
        report_put_text(&w, INT64_MAX);
    fputs("</system-out>\n</testcase>\n</testsuite>\n</testsuites>\n", out);
}

static void write_json(const json_t *report, FILE *out)
{
    cli_write_json(out, report, true);
}

static const struct {
    const char *name;
    void (*write)(const json_t *report, FILE *out);
} forms[] = {
    {"timeline.html", report_page}, {"junit.xml", report_junit}, {"report.json", write_json}};

bool report_prepare(const char *dir, struct errmsg *why)
{
    for (size_t i = 0; i < ARRAY_COUNT(forms); i++) {
        FILE *file = report_file_open(dir, forms[i].name, why);

        if (file == NULL || !report_file_close(file, dir, forms[i].name, why))
            return false;
        report_file_remove(dir, forms[i].name);
    }
    return true;
}

bool report_write(const json_t *report, const char *dir, struct errmsg *why)
{
    for (size_t i = 0; i < ARRAY_COUNT(forms); i++) {
        FILE *file = report_file_open(dir, forms[i].name, why);

        if (file == NULL)
            return false;
        forms[i].write(report, file);
        if (!report_file_close(file, dir, forms[i].name, why))
            return false;
    }
    return true;
}
