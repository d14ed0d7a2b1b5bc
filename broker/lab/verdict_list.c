#include "broker/lab/verdict_list.h"

#include "protocol/base/utf8.h"

static int32_t written_in(const struct verdict_list *l, struct record_place p)
{
    return p.partition < 0
               ? -1
               : lab_timeline_produced_in(l->timeline, l->output, p.partition, p.offset);
}

static struct str locate_input(const struct verdict_list *l, struct record_place *p)
{
    return l->inputs != NULL ? verdict_inputs_locate(l->inputs, &p->partition) : l->input;
}

static int32_t fetched_in(const struct verdict_list *l, struct record_place p, int32_t latest)
{
    struct str topic = locate_input(l, &p);

    return lab_timeline_fetched_in(l->timeline, topic, p.partition, p.offset, latest);
}

/* The record was lost after it was fetched and its predecessor was written, and before its
 * successor was written. The fetch alone says little, because consumers fetch far ahead. */
static int32_t fault_of_loss(const struct verdict_list *l, const struct anomaly *a)
{
    int32_t last = lab_timeline_fault_count(l->timeline), to = written_in(l, a->after);
    /* A consumer that resumes behind the record can get its batch again, so that period is out. */
    int32_t fetched = fetched_in(l, a->input, to < 0 ? last : to - 1);

    if (fetched < 0)
        fetched = fetched_in(l, a->input, to);

    int32_t from = MAX(written_in(l, a->before), fetched);

    if (from < 0 && to < 0)
        return 0;
    /* A sink's rows have no period, which leaves the faults on both sides of the last fetch. */
    if (str_is_null(l->output)) {
        bool is_harmless =
            lab_timeline_last(l->timeline, "aborted-input", MIN(from + 1, last)) == from + 1;

        return lab_timeline_suspect(l->timeline, from - 1, MIN(from + 1 + is_harmless, last));
    }
    /* The successor may have reached another node just before the fault stopped this record. */
    if (from >= to &&
        lab_timeline_ends_period(l->timeline, l->output, a->after.partition, a->after.offset))
        return lab_timeline_suspect(l->timeline, MAX(fetched, to - 1), to + 1);
    return lab_timeline_suspect(l->timeline, from, to < 0 ? last : to);
}

static int32_t fault_of(const struct verdict_list *l, const struct anomaly *a)
{
    if (a->hides_fault)
        return 0;
    if (a->kind == ANOMALY_LOST)
        return fault_of_loss(l, a);

    int32_t written = written_in(l, a->output), other = written_in(l, a->before);

    if (written < 0) /* with acks=0, the wire shows no offset */
        written = fetched_in(l, a->input, INT32_MAX);
    if (a->kind == ANOMALY_ABORTED) {
        /* The application can be faster than the abort, which completes the fault. */
        int32_t fault = lab_timeline_last(l->timeline, "aborted-input", written + 1);

        return fault > 0 ? fault
                         : lab_timeline_last(l->timeline, "aborted-input",
                                             lab_timeline_fault_count(l->timeline));
    }
    if (other < 0)
        other = written;
    if (a->kind == ANOMALY_REORDERED)
        return lab_timeline_suspect_of_order(l->timeline, MIN(written, other), MAX(written, other));
    return lab_timeline_suspect(l->timeline, MIN(written, other), MAX(written, other));
}

bool verdict_list_excuses_order(void *ctx, struct record_place place)
{
    const struct verdict_list *l = ctx;

    return lab_timeline_excuses_order(l->timeline, written_in(l, place));
}

static void add_text(struct buffer *line, const char *key, struct str text)
{
    char shown[VERDICT_ID_BYTES_MAX + sizeof "..."];

    buffer_printf(line, ",\"%s\":", key);
    if (str_is_null(text)) {
        buffer_add_text(line, "null");
        return;
    }
    if (!utf8_escape(text, UTF8_PLAIN, shown, VERDICT_ID_BYTES_MAX + 1))
        memcpy(shown + strlen(shown), "...", sizeof "...");
    buffer_add_json_string(line, str_from(shown));
}

static void add_place(struct buffer *line, const char *key, struct str topic, struct record_place p)
{
    if (p.partition < 0) {
        buffer_printf(line, ",\"%s\":null", key);
    } else if (str_is_null(topic)) {
        buffer_printf(line, ",\"%s\":{\"line\":%lld}", key, (long long)p.offset);
    } else {
        buffer_printf(line, ",\"%s\":{\"topic\":", key);
        buffer_add_json_string(line, topic);
        buffer_printf(line, ",\"partition\":%d,\"offset\":%lld}", p.partition, (long long)p.offset);
    }
}

/* It writes the JSON itself, because a tree for each of millions of lines is slow. */
static void format(const struct verdict_list *l, struct buffer *line, const struct anomaly *a,
                   int32_t fault)
{
    struct record_place input = a->input;
    struct str topic = locate_input(l, &input);

    buffer_printf(line, "{\"kind\":\"%s\"", anomaly_name(a->kind));
    add_text(line, "id", a->id);
    if (a->has_value) {
        add_text(line, "value", a->value);
        add_text(line, "expected", a->expected);
    }
    add_place(line, "input", topic, input);
    add_place(line, "output", l->output, a->output);
    add_place(line, "earlier_output", l->output, a->kind == ANOMALY_LOST ? a->output : a->before);
    if (fault > 0)
        buffer_printf(line, ",\"fault\":%d}\n", fault);
    else
        buffer_add_text(line, ",\"fault\":null}\n");
}

void verdict_list_add(void *ctx, const struct anomaly *a)
{
    struct verdict_list *l = ctx;

    if ((l->kinds >> a->kind & 1) == 0)
        return;

    int32_t fault = fault_of(l, a);
    bool is_kept = l->counts[a->kind]++ < VERDICT_LISTED_MAX;
    struct buffer line;

    l->by_fault[fault]++;
    l->omitted += !is_kept;
    if (!is_kept && l->file == NULL)
        return;
    buffer_init(&line, INT32_MAX);
    format(l, &line, a, fault);
    if (is_kept)
        CHECK(json_array_append_new(l->rows,
                                    json_loadb(line.ptr, line.size, JSON_ALLOW_NUL, NULL)) == 0);
    if (l->file != NULL)
        fwrite(line.ptr, 1, line.size, l->file);
    buffer_deinit(&line);
}
