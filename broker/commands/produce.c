/* broker/commands/produce.c -- `fluxmq produce`: turns lines, or whole files, into records.
 */
#include <errno.h>
#include <malloc.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/cli/output.h"
#include "broker/cli/record_text.h"
#include "broker/cli/terminal.h"
#include "broker/client/producer.h"
#include "broker/commands/commands.h"
#include "broker/commands/record_encoder.h"
#include "broker/commands/schema/schema_call.h"
#include "broker/os/cli_machine.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/os/lines.h"
#include "broker/os/text_file.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/base/utf8.h"

/* A node closes the connection at a request above socket.request.max.bytes, 100 MiB by default. */
#define LINE_BYTES_MAX ((size_t)96 << 20)
#define READ_BYTES     ((size_t)256 << 10)
#define KEPT_BYTES     (16 << 20)
#define LINGER_MS      5
#define QUEUED_MS_MAX  100
#define IDLE_MS        1000

struct input {
    struct cli *cli;
    struct producer *producer;
    struct record_encoder *encoder;
    struct record_schema_choice key_schema, value_schema;
    struct lines lines;
    const char **files; /* each is one record, and counts as a line; none: standard input */
    int file_count;
    int64_t line;        /* the number of the last line that was taken */
    int64_t skipped;     /* empty lines */
    int64_t marked_line; /* the first later line that starts with a byte order mark; 0: none */
    bool is_json, keeps_partitions, has_timestamps;
    bool warned_of_partition, warned_of_timestamp, warned_of_value, warned_of_append_time;
    struct str separator, null_marker; /* null: none */
    struct outgoing_record common;     /* --key and --header */
    struct arena scratch;              /* of one line */
};

static struct bytes as_bytes(struct str text)
{
    return (struct bytes){(const uint8_t *)text.ptr, text.len};
}

static bool read_headers(struct cli *cli, struct outgoing_record *out)
{
    const char *text;

    out->headers = admin_alloc(cli->admin, (size_t)cli->options.given_count, sizeof *out->headers);
    for (int at = 0; (text = cli_options_next(&cli->options, "--header", &at)) != NULL;) {
        size_t key_size = strcspn(text, "=:");

        if (key_size == 0 || text[key_size] == '\0') {
            admin_fail(cli->admin, EXIT_USAGE, "--header: found \"%.100s\", expected KEY=VALUE",
                       text);
            return false;
        }
        out->headers[out->header_count++] = (struct record_header){
            {text, (int32_t)key_size}, as_bytes(str_from(text + key_size + 1))};
    }
    return true;
}

static bool refuse_file(struct admin *a, const char *file, enum err e, const struct errmsg *why)
{
    if (e == ERR_TOO_LARGE)
        admin_fail(a, EXIT_FINDING, "cannot use %.300s: it is larger than 96 MiB", file);
    else
        admin_fail(a, EXIT_FINDING, "cannot read %.400s", why->text);
    return false;
}

/* The shell turns `--file *.png` into one flag and further operands. All files are checked before
 * the first is written. */
static bool list_files(struct cli *cli, struct input *in)
{
    const struct cli_options *o = &cli->options;
    const char *file;
    struct errmsg why;
    int inputs = 0;

    in->files = admin_alloc(cli->admin, (size_t)o->given_count + (size_t)o->operand_count,
                            sizeof *in->files);
    for (int at = 0; (file = cli_options_next(o, "--file", &at)) != NULL;)
        in->files[in->file_count++] = file;
    if (o->operand_count > 1 && in->file_count != 1) {
        admin_fail(
            cli->admin, EXIT_USAGE, "found \"%.100s\" after the topic; %s", o->operands[1],
            in->file_count == 0
                ? "write `< FILE` for a record for each line, or `--file FILE` for one record"
                : "write --file once before all files, or before each of them");
        return false;
    }
    for (int i = 1; i < o->operand_count; i++)
        in->files[in->file_count++] = o->operands[i];
    for (int i = 0; i < in->file_count; i++) {
        enum err e = cli_check_file(text_file_path_of(in->files[i]), LINE_BYTES_MAX, &why);

        if (e != ERR_NONE)
            return refuse_file(cli->admin, in->files[i], e, &why);
        inputs += strcmp(in->files[i], "-") == 0;
    }
    if (inputs > 1)
        admin_fail(cli->admin, EXIT_USAGE, "--file: standard input can be read only once");
    return inputs <= 1;
}

/* The flags of the values are --encode, --subject and so on. Those of the keys have "key" in them.
 */
static bool read_schema_choice(struct cli *cli, bool is_key, struct record_schema_choice *out)
{
    const char *subject = is_key ? "--key-subject" : "--subject";
    const char *version = is_key ? "--key-schema-version" : "--schema-version";
    const char *id = is_key ? "--key-schema-id" : "--schema-id";
    const char *message = is_key ? "--key-message" : "--message";

    *out = (struct record_schema_choice){
        .is_given = cli_has(cli, is_key ? "--encode-key" : "--encode") || cli_has(cli, subject) ||
                    cli_has(cli, version) || cli_has(cli, id) || cli_has(cli, message),
        .subject = cli_has(cli, subject)
                       ? str_from(cli_flag(cli, subject))
                       : admin_printf(cli->admin, "%s-%s", cli_operand(cli, 0).ptr,
                                      is_key ? "key" : "value"),
        .id = (int32_t)cli_number(cli, id, -1),
        .message = str_from(cli_flag(cli, message))};
    return cli_at_most_one(cli, admin_printf(cli->admin, "%s %s", subject, id).ptr) &&
           cli_at_most_one(cli, admin_printf(cli->admin, "%s %s", version, id).ptr) &&
           schema_call_version_flag(cli, version, &out->version);
}

static bool choose_schema(struct input *in, bool is_key)
{
    const struct record_schema_choice *c = is_key ? &in->key_schema : &in->value_schema;
    struct admin *a = in->cli->admin;
    struct errmsg why;
    enum err e = c->is_given ? record_encoder_choose(in->encoder, is_key, c, &why) : ERR_NONE;

    if (e == ERR_CLOSED && a->failure == EXIT_OK) /* the topic's config could not be read */
        a->failure = EXIT_UNREACHABLE;
    return e == ERR_NONE ||
           schema_call_fail(a, e, &why,
                            admin_printf(a, "encode the %s%s%.*s", is_key ? "keys" : "values",
                                         c->id < 0 ? " by subject " : "",
                                         c->id < 0 ? MIN(c->subject.len, 200) : 0, c->subject.ptr)
                                .ptr);
}

static bool read_options(struct cli *cli, struct input *in)
{
    const char *format = cli_flag(cli, "--input"), *parse_key = cli_property(cli, "parse.key");

    if (!cli_check_properties(cli, "parse.key key.separator null.marker") ||
        !cli_at_most_one(cli, "--partition --keep-partitions") ||
        !cli_at_most_one(cli, "--file --input") ||
        !cli_at_most_one(cli, "--file --key-separator") ||
        !cli_at_most_one(cli, "--file --null-marker") ||
        !cli_at_most_one(cli, "--file --property") || !read_headers(cli, &in->common) ||
        !list_files(cli, in) || !read_schema_choice(cli, true, &in->key_schema) ||
        !read_schema_choice(cli, false, &in->value_schema))
        return false;
    in->is_json = format != NULL && strcmp(format, "json") == 0;
    in->keeps_partitions = cli_has(cli, "--keep-partitions");
    in->lines = (struct lines){.is_raw = format != NULL && strcmp(format, "raw") == 0,
                               .line_bytes_max = LINE_BYTES_MAX};
    in->common.key = as_bytes(str_from(cli_flag(cli, "--key")));
    in->common.timestamp = RECORD_NO_TIMESTAMP;
    in->separator = str_from(cli_flag(cli, "--key-separator"));
    if (str_is_null(in->separator) && parse_key != NULL && strcasecmp(parse_key, "true") == 0) {
        const char *separator = cli_property(cli, "key.separator");

        in->separator = str_from(separator != NULL ? separator : "\t");
    }
    if (str_is_null(in->separator) && cli_property(cli, "key.separator") != NULL)
        admin_warn(cli->admin, "key.separator has no effect without --property parse.key=true");
    if (str_eq_lit(in->separator, "\\t"))
        in->separator = STR_LIT("\t");

    const char *note = in->separator.len > 0 ? record_text_separator_note(in->separator.ptr) : NULL;

    if (note != NULL)
        admin_warn(cli->admin, "note: %s", note);
    in->null_marker = str_from(cli_has(cli, "--null-marker") ? cli_flag(cli, "--null-marker")
                                                             : cli_property(cli, "null.marker"));
    if (in->separator.len == 0)
        admin_fail(cli->admin, EXIT_USAGE, "the key separator is empty");
    else if (in->separator.len > 0 && in->common.key.len >= 0)
        admin_fail(cli->admin, EXIT_USAGE, "--key and --key-separator exclude each other");
    else if (in->is_json && (in->separator.len > 0 || in->common.key.len >= 0 ||
                             in->common.header_count > 0 || in->null_marker.len >= 0))
        admin_fail(cli->admin, EXIT_USAGE,
                   "with --input json, keys and headers come from the JSON only");
    else if (in->keeps_partitions && !in->is_json)
        admin_fail(cli->admin, EXIT_USAGE, "--keep-partitions needs --input json");
    else if (cli_has(cli, "--schema-context") && !in->is_json && !in->key_schema.is_given &&
             !in->value_schema.is_given)
        admin_fail(cli->admin, EXIT_USAGE,
                   "--schema-context needs --encode, or another option that names a schema");
    else if (in->key_schema.is_given && !in->is_json && in->separator.len < 0 &&
             in->common.key.len < 0)
        admin_fail(
            cli->admin, EXIT_USAGE,
            "the records have no keys to encode; give --key, --key-separator or --input json");
    return cli->admin->failure == EXIT_OK;
}

static struct bytes field_of(const struct input *in, struct str text)
{
    return !str_is_null(in->null_marker) && str_eq(text, in->null_marker) ? BYTES_NULL
                                                                          : as_bytes(text);
}

static bool split_line(const struct input *in, struct str line, struct outgoing_record *out,
                       struct errmsg *why)
{
    *out = in->common;
    if (in->separator.len > 0) {
        const char *at =
            in->key_schema.is_given
                ? record_encoder_find_separator(line, in->separator)
                : memmem(line.ptr, (size_t)line.len, in->separator.ptr, (size_t)in->separator.len);

        if (at == NULL) {
            errmsg_set(why, "it has no key separator \"%.*s\"%s", STR_ARG(in->separator),
                       in->key_schema.is_given ? " after a complete JSON key" : "");
            return false;
        }

        int32_t key_size = (int32_t)(at - line.ptr);

        out->key = field_of(in, (struct str){line.ptr, key_size});
        line = (struct str){at + in->separator.len, line.len - key_size - in->separator.len};
    }
    out->value = field_of(in, line);
    return true;
}

/* The lines before a bad one are stored first, so that the user can go on from there. */
static bool refuse_line(struct input *in, const char *cause)
{
    if (producer_flush(in->producer))
        admin_fail(in->cli->admin, EXIT_FINDING, "cannot use %s %lld: %s",
                   in->file_count > 0 ? "file" : "line", (long long)in->line + 1, cause);
    return false;
}

static bool is_blank(struct str line)
{
    for (int32_t at = 0, size = 0; at < line.len; at += size) {
        uint32_t c = 0;

        size = utf8_decode((struct str){line.ptr + at, line.len - at}, &c);
        if (size == 0 || (c != ' ' && (c < '\t' || c > '\r') && c != 0xa0 && c != 0x3000))
            return false;
    }
    return true;
}

/* A line of blanks is not JSON, and files often end with one. It is a key with a value only if the
 * separator is among the blanks. */
static bool is_skipped(const struct input *in, struct str line)
{
    if (in->is_json || in->value_schema.is_given)
        return is_blank(line);
    return in->separator.len > 0 && is_blank(line) &&
           (line.len == 0 || memmem(line.ptr, (size_t)line.len, in->separator.ptr,
                                    (size_t)in->separator.len) == NULL);
}

static void warn_of_partition(struct input *in, const struct outgoing_record *r)
{
    int32_t count = producer_partition_count(in->producer);

    if (in->warned_of_partition || in->keeps_partitions || r->partition < 0 ||
        (r->key.len >= 0 ? producer_partition_of(r->key, count) == r->partition
                         : count == 1 && r->partition == 0))
        return;
    in->warned_of_partition = true;
    if (!cli_has(in->cli, "--partition"))
        admin_warn(in->cli->admin,
                   "warning: line %lld names partition %d, but the records are partitioned again; "
                   "for an exact copy, use --keep-partitions%s",
                   (long long)in->line + 1, r->partition,
                   r->partition >= count ? " and a topic with as many partitions" : "");
}

/* Such a record is not refused, because a copy must keep any timestamp. */
static void warn_of_timestamp(struct input *in, int64_t timestamp)
{
    bool is_seconds =
        timestamp >= UNITS_EPOCH_MS_MIN / 1000 && timestamp < UNITS_EPOCH_MS_END / 1000;
    bool is_early = timestamp > 0 && timestamp < UNITS_EPOCH_MS_MIN;
    char time[UNITS_TEXT_SIZE];

    if (in->warned_of_timestamp || (!is_early && timestamp < UNITS_EPOCH_MS_END))
        return;
    in->warned_of_timestamp = true;
    admin_warn(in->cli->admin,
               "warning: the timestamp %lld of line %lld %s; as milliseconds it is %s",
               (long long)timestamp, (long long)in->line + 1,
               is_seconds ? "looks like seconds"
               : is_early ? "is very small"
                          : "looks like microseconds or nanoseconds",
               units_format_time(timestamp, time));
}

static void warn_of_append_time(struct input *in)
{
    if (in->warned_of_append_time || !in->has_timestamps ||
        !producer_saw_log_append_time(in->producer))
        return;
    in->warned_of_append_time = true;
    admin_warn(in->cli->admin, "warning: the timestamps of the lines are not kept, because the "
                               "topic has message.timestamp.type=LogAppendTime");
}

static void warn_of_printed_record(const struct input *in, struct str line)
{
    static const char *const MEMBERS[] = {"{\"topic\":\"",
                                          "\",\"partition\":", ",\"offset\":", ",\"headers\":["};

    if (line.len <= 0 || cli_has(in->cli, "--input"))
        return;
    for (size_t i = 0; i < ARRAY_COUNT(MEMBERS); i++)
        if (memmem(line.ptr, (size_t)line.len, MEMBERS[i], strlen(MEMBERS[i])) == NULL)
            return;
    admin_warn(in->cli->admin, "warning: line 1 looks like the output of `consume --json`, but it "
                               "is read as text; to copy records, use --input json");
}

/* Each warning comes once and without delay, because a pipe may never end. */
static bool add_record(struct input *in, const struct outgoing_record *r)
{
    const char *doubt = record_encoder_doubt(in->encoder);

    if (doubt != NULL && !in->warned_of_value)
        admin_warn(in->cli->admin, "warning: in %s %lld, %s", in->file_count > 0 ? "file" : "line",
                   (long long)in->line + 1, doubt);
    in->warned_of_value = doubt != NULL;
    if (in->is_json) {
        warn_of_partition(in, r);
        warn_of_timestamp(in, r->timestamp);
        in->has_timestamps |= r->timestamp >= 0;
    }
    return producer_add(in->producer, r, in->line + 1);
}

static bool keep_partition(struct input *in, int32_t partition)
{
    int32_t count = producer_partition_count(in->producer);

    if (partition < 0 || partition >= count)
        return refuse_line(
            in,
            admin_printf(in->cli->admin,
                         "--keep-partitions needs a \"partition\" that the topic has, from 0 to %d",
                         count - 1)
                .ptr);
    producer_set_partition(in->producer, partition);
    return true;
}

static bool take_line(struct input *in, struct str line)
{
    struct outgoing_record record;
    struct errmsg why;

    if (is_skipped(in, line)) {
        in->line++;
        in->skipped++;
        return true;
    }
    if (in->line == 0)
        warn_of_printed_record(in, line);
    if (in->marked_line == 0 && !in->lines.is_raw && line.len >= 3 &&
        memcmp(line.ptr, LINES_UTF8_MARK, 3) == 0)
        in->marked_line = in->line + 1;
    if (in->scratch.bytes_used > 0)
        arena_reset(&in->scratch);
    if (in->is_json ? !record_encoder_read_json(in->encoder, line, &in->scratch, &record, &why)
                    : !split_line(in, line, &record, &why) ||
                          !record_encoder_encode(in->encoder, &in->scratch, &record, &why))
        return refuse_line(in, why.text);
    if ((in->keeps_partitions && !keep_partition(in, record.partition)) || !add_record(in, &record))
        return false;
    in->line++;
    return true;
}

/* Reads more input. What is queued is sent as soon as the input pauses or the queue is old. */
static bool read_more(struct input *in, char *buffer, int64_t *flushed_ms)
{
    int64_t size = terminal_read_input(buffer, READ_BYTES, LINGER_MS);
    int error = errno;

    if (size < 0 || clock_now_ms() - *flushed_ms > QUEUED_MS_MAX) {
        if (!producer_flush(in->producer))
            return false;
        *flushed_ms = clock_now_ms();
        warn_of_append_time(in);
    }
    if (size < 0 && error == EAGAIN && !interrupt_is_pending()) {
        size = terminal_read_input(buffer, READ_BYTES, IDLE_MS);
        error = errno;
    }
    if (size > 0)
        lines_feed(&in->lines, buffer, (size_t)size);
    /* Ctrl-C also ends the writer of a pipe, whose last line may then be incomplete. */
    else if (size == 0 && !interrupt_is_pending())
        lines_end(&in->lines);
    else if (size < 0 && error != EAGAIN && error != EINTR)
        return refuse_line(in, strerror(error));
    return true;
}

static bool take_input(struct input *in)
{
    char *buffer = admin_alloc(in->cli->admin, READ_BYTES, 1);
    int64_t flushed_ms = clock_now_ms();
    struct str line;

    for (;;) {
        switch (lines_next(&in->lines, &line)) {
        case LINES_LINE:
            if (!take_line(in, line))
                return false;
            break;
        case LINES_MORE:
            if (interrupt_is_pending())
                return terminal_is(stdin) ? producer_flush(in->producer)
                                          : refuse_line(in, "the command was interrupted");
            if (!read_more(in, buffer, &flushed_ms))
                return false;
            break;
        case LINES_END:
            return producer_flush(in->producer);
        case LINES_TOO_LONG:
            return refuse_line(in, "it is longer than 96 MiB");
        case LINES_DAMAGED:
            return refuse_line(in, "the input starts as UTF-16 but this line is not; for binary "
                                   "data, use --input raw");
        }
    }
}

static bool take_file(struct input *in, const char *file)
{
    struct outgoing_record record = in->common;
    struct errmsg why;
    char *bytes = NULL;
    size_t size = 0;
    /* What a schema encodes is JSON text. Any other file is a record byte for byte. */
    cli_file_reader *read_file = in->value_schema.is_given ? text_file_read : cli_read_file;
    enum err e = read_file(text_file_path_of(file), LINE_BYTES_MAX, &bytes, &size, &why);

    if (e == ERR_NONE && size > LINE_BYTES_MAX)
        e = ERR_TOO_LARGE;
    record.value = (struct bytes){(const uint8_t *)bytes, (int32_t)size};

    arena_reset(&in->scratch);

    bool ok = e != ERR_NONE
                  ? producer_flush(in->producer) && refuse_file(in->cli->admin, file, e, &why)
              : !record_encoder_encode(in->encoder, &in->scratch, &record, &why)
                  ? refuse_line(in, why.text)
                  : add_record(in, &record);

    in->line += ok;
    free(bytes);
    return ok;
}

/* No signal is caught, because a file may be a pipe that blocks or whose writer was interrupted. */
static bool take_files(struct input *in)
{
    for (int i = 0; i < in->file_count; i++)
        if (!take_file(in, in->files[i]))
            return false;
    return producer_flush(in->producer);
}

static const char *unit_of(const struct input *in)
{
    return in->file_count > 0 ? "file" : "line";
}

/* Adds to the failure what became of the lines, and returns the first that is not acknowledged. */
static int64_t explain_progress(struct admin *a, const struct input *in, struct producer_progress p)
{
    long long next = p.first_line > 0 ? p.first_line : in->line + 1;
    const char *unit = unit_of(in);
    const char *before =
        next == 1   ? "nothing was written"
        : next == 2 ? admin_printf(a, "only %s 1 was written", unit).ptr
                    : admin_printf(a, "only %ss 1 to %lld were written", unit, next - 1).ptr;

    if (p.in_doubt > 0 || p.last_line > next)
        before = admin_printf(a,
                              "all %ss before %s %lld were written, and some of the %ss "
                              "%lld to %lld may have been",
                              unit, unit, next, unit, next, (long long)in->line + 1)
                     .ptr;
    if (next <= in->file_count)
        before = admin_printf(a, "%s (file %lld is %.100s)", before, next, in->files[next - 1]).ptr;
    admin_fail(a, a->failure, "%.380s; %s", a->why.text, before);
    return next;
}

/* Says where the records are not simply the lines of the input. */
static void report_changes(struct admin *a, const struct input *in)
{
    if (in->skipped > 0)
        admin_warn(a, "skipped %lld empty line%s", (long long)in->skipped,
                   words_plural(in->skipped));
    if (in->lines.encoding == LINES_UTF16_LE || in->lines.encoding == LINES_UTF16_BE)
        admin_warn(a, "the input was converted from UTF-16 to UTF-8; --input raw keeps its bytes");
    if (in->lines.splits_at_cr)
        admin_warn(a, "the first line ends at a lone CR, so each CR has ended a line; --input raw "
                      "splits only at LF");
    if (in->marked_line > 0)
        admin_warn(a, "line %lld starts with a byte order mark, which is now part of its record",
                   (long long)in->marked_line);
}

static int codec_of(const char *name)
{
    for (int codec = COMPRESSION_GZIP; name != NULL && codec <= COMPRESSION_ZSTD; codec++)
        if (strcmp(compression_name(codec), name) == 0)
            return codec;
    return COMPRESSION_NONE;
}

/* Each request frees a few MB. By default, malloc returns them to the kernel, and the next request
 * pays a page fault for each page. */
static void keep_freed_memory(void)
{
    mallopt(M_TRIM_THRESHOLD, KEPT_BYTES);
    mallopt(M_MMAP_THRESHOLD, KEPT_BYTES / 4);
}

static int run(struct cli *cli)
{
    struct str topic = cli_operand(cli, 0);
    struct input in = {.cli = cli};
    struct topic_contexts contexts;

    if (!read_options(cli, &in) || !topic_contexts_init(&contexts, cli))
        return cli->admin->failure;
    in.encoder = record_encoder_new(schema_call_client(cli->admin), topic, &contexts);
    if (cli_has(cli, "--logical-types"))
        record_encoder_set_form(in.encoder, strcmp(cli_flag(cli, "--logical-types"), "raw") == 0
                                                ? AVRO_FORM_RAW
                                                : AVRO_FORM_READABLE);
    if (choose_schema(&in, true) && choose_schema(&in, false))
        in.producer = producer_new(cli->admin, topic, (int32_t)cli_number(cli, "--partition", -1),
                                   codec_of(cli_flag(cli, "--compression")), unit_of(&in));
    if (in.producer == NULL) {
        record_encoder_free(in.encoder);
        topic_contexts_deinit(&contexts);
        return cli->admin->failure;
    }
    keep_freed_memory();
    arena_init(&in.scratch, ADMIN_ARENA_BYTES_MAX);
    if (in.file_count == 0)
        interrupt_catch();
    if (in.file_count == 0 && terminal_is(stdin))
        admin_warn(cli->admin, "each line that you type becomes a record; end with Ctrl-D");

    bool ok = in.file_count > 0 ? take_files(&in) : take_input(&in);
    struct producer_progress progress = producer_progress(in.producer);

    warn_of_append_time(&in);
    cli->result =
        json_pack("{so sI sI sI so}", "topic", json_of_text(topic), "records",
                  (json_int_t)progress.stored, "records_in_doubt", (json_int_t)progress.in_doubt,
                  "skipped_lines", (json_int_t)in.skipped, "first_unwritten_line",
                  json_of_count(ok ? -1 : explain_progress(cli->admin, &in, progress)));
    if (ok)
        report_changes(cli->admin, &in);
    if (ok)
        cli_say(cli, "Produced %lld record%s to topic %.*s.", (long long)progress.stored,
                words_plural(progress.stored), STR_ARG(topic));
    producer_free(in.producer);
    record_encoder_free(in.encoder);
    topic_contexts_deinit(&contexts);
    lines_deinit(&in.lines);
    arena_deinit(&in.scratch);
    return ok ? EXIT_OK : cli->admin->failure;
}

static const struct cli_flag flags[] = {
    {"--file", "FILE", "write each file unchanged as one record; - is all of standard input",
     .repeats = true},
    {"--key", "KEY", "the key of every record", .aliases = "-k"},
    {"--key-separator", "TEXT", "the key is what precedes this text in each line; \\t is a tab",
     .aliases = "-K"},
    {"--header", "KEY=VALUE", "a header of every record; its key ends at the first = or :", "-H",
     .repeats = true},
    {"--partition", "N", "write to this partition only", "-p", .max = INT32_MAX},
    {"--keep-partitions", NULL,
     .help = "with --input json, write each record to the partition that its line names"},
    {"--null-marker", "TEXT", .help = "a key or value that equals this text is null"},
    {"--compression", "CODEC", "compress the batches", "-z --compression-codec",
     .choices = "none gzip snappy lz4 zstd"},
    {"--input", "FORMAT",
     "raw splits at LF and keeps all other bytes; json reads what `consume --json` prints",
     .choices = "text raw json"},
    {"--encode", NULL, .help = "each value is JSON; encode it by the latest schema of TOPIC-value"},
    {"--subject", "SUBJECT", "encode the values by this subject", .aliases = "--value-subject"},
    {"--schema-version", "N", "encode the values by this version of the subject",
     .aliases = "--value-schema-version"},
    {"--schema-id", "N", "encode the values by the schema with this id", "--value-schema-id",
     .max = INT32_MAX},
    {"--message", "NAME", "encode the values as this Protobuf message (default: the first)",
     .aliases = "--value-message"},
    {"--encode-key", NULL, .help = "each key is JSON; encode it by the latest schema of TOPIC-key"},
    {"--key-subject", "SUBJECT", .help = "encode the keys by this subject"},
    {"--key-schema-version", "N", .help = "encode the keys by this version of the subject"},
    {"--key-schema-id", "N", "encode the keys by the schema with this id", .max = INT32_MAX},
    {"--key-message", "NAME", .help = "encode the keys as this Protobuf message"},
    {"--logical-types", "FORM",
     "whether a string for an Avro decimal holds digits or bytes (default: refuse it if that is "
     "unclear)",
     .choices = "readable raw"},
    TOPIC_CONTEXTS_FLAG,
    {"--property", "KEY=VALUE",
     "parse.key, key.separator or null.marker, as for kafka-console-producer.sh",
     "--reader-property", .repeats = true},
    {0},
};

static const struct cli_action actions[] = {
    {NULL, NULL, "TOPIC", 1, -1, "--topic", NULL,
     "Writes each line of standard input as one record to a topic, which must exist. Lines may end "
     "with LF, CRLF or CR, the last line needs no line end, and a byte order mark is dropped.\n"
     "Each record is stored once, with acks=all, even if a leader changes. If the command fails, "
     "it says which lines were written. A record with a key goes to the same partition as with "
     "Kafka's Java producer.\n"
     "With --encode or another option that names a schema, the input is JSON, and the records are "
     "in Confluent's wire format. --input json also reads what `consume --decode --json` prints.",
     "echo hello | fluxmq produce greetings\n"
     "fluxmq produce prices --key-separator : -H source=import < prices.txt\n"
     "fluxmq produce orders --encode < orders.jsonl\n"
     "fluxmq produce images --file front.png back.png\n"
     "fluxmq consume orders -e --json | fluxmq produce copy --input json --keep-partitions\n",
     flags, .run = run},
    {0},
};

const struct cli_command produce_command = {"produce", "write lines or whole files to a topic",
                                            .actions = actions};
