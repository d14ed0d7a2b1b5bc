/* broker/lab/report_writer.h -- writes the parts of a report that its forms share.
 *
 * Every text from the report passes through report_put(), so it cannot act as markup or as a
 * control sequence of a terminal.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LAB_REPORT_WRITER_H
#define FLUXMQ_BROKER_LAB_REPORT_WRITER_H

#include <jansson.h>
#include <stdio.h>

#include "protocol/base/bytes.h"

struct report_writer {
    FILE *out;
    bool is_markup; /* HTML or XML */
    const json_t *report;
};

/* Writes `pattern`, with each {KEY} replaced by that member of `row`, and {} by `row` itself. A
 * member whose key ends in "_ms" is written in seconds, and null is "-". */
void report_put(const struct report_writer *w, const json_t *row, const char *pattern);
/* The same for each element of an array. */
void report_put_each(const struct report_writer *w, const json_t *rows, const char *pattern);
/* The output topic, or "the sink". */
void report_put_output(const struct report_writer *w);
/* How the output is checked, as in "by json:id". */
void report_put_method(const struct report_writer *w);
/* An anomaly's values and places, as in "from orders-0 offset 7, at paid-1 offset 9". */
void report_put_places(const struct report_writer *w, const json_t *anomaly);
/* A line or a paragraph for each important fault that was not tried, and for each reason of the
 * others. */
void report_put_untried(const struct report_writer *w, bool is_page);
/* The faults that were tried, between `start` and `end`. Without any, it writes nothing. */
void report_put_tried(const struct report_writer *w, const char *start, const char *end);
/* The whole report as lines, with up to `limit` anomalies of each kind. */
void report_put_text(const struct report_writer *w, int64_t limit);

int64_t report_number(const json_t *row, const char *key);
/* The fault before an anomaly, or NULL. */
const json_t *report_fault_of(const json_t *report, const json_t *anomaly);
/* Whether this kind of anomaly breaks the promise. */
bool report_forbids(const json_t *check, const char *kind);

#endif
