/* broker/commands/produce.c -- `fluxmq produce`: turns the lines of standard input into records.
 */
#include <errno.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/client/producer.h"
#include "broker/commands/commands.h"
#include "broker/commands/lines.h"
#include "broker/commands/record_text.h"
#include "broker/os/clock.h"
#include "broker/os/interrupt.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

/* A node closes the connection at a request above socket.request.max.bytes, 100 MiB by default. */
#define LINE_BYTES_MAX ((size_t)96 << 20)
#define READ_BYTES     ((size_t)256 << 10)
#define LINGER_MS      5
#define QUEUED_MS_MAX  100
#define IDLE_MS        1000

struct input {
    struct cli *cli;
    struct producer *producer;
    struct lines lines;
    int64_t line; /* the number of the last line that was taken */
    bool is_json;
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

static bool read_options(struct cli *cli, struct input *in)
{
    const char *format = cli_flag(cli, "--input"), *parse_key = cli_property(cli, "parse.key");

    if (!cli_check_properties(cli, "parse.key key.separator null.marker") ||
        !read_headers(cli, &in->common))
        return false;
    in->is_json = format != NULL && strcmp(format, "json") == 0;
    in->lines = (struct lines){.is_raw = format != NULL && strcmp(format, "raw") == 0,
                               .line_bytes_max = LINE_BYTES_MAX};
    in->common.key = as_bytes(str_from(cli_flag(cli, "--key")));
    in->common.timestamp = RECORD_NO_TIMESTAMP;
    in->separator = str_from(cli_flag(cli, "--key-separator"));
    if (str_is_null(in->separator) && parse_key != NULL && strcasecmp(parse_key, "true") == 0) {
        const char *separator = cli_property(cli, "key.separator");

        in->separator = str_from(separator != NULL ? separator : "\t");
    }
    if (str_eq_lit(in->separator, "\\t"))
        in->separator = STR_LIT("\t");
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
            memmem(line.ptr, (size_t)line.len, in->separator.ptr, (size_t)in->separator.len);

        if (at == NULL) {
            errmsg_set(why, "it has no key separator \"%.*s\"", STR_ARG(in->separator));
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
        admin_fail(in->cli->admin, EXIT_FINDING, "cannot use line %lld: %s",
                   (long long)in->line + 1, cause);
    return false;
}

static bool take_line(struct input *in, struct str line)
{
    struct outgoing_record record;
    struct errmsg why;

    /* An empty line can be neither JSON nor a key with a value, and files often end with one. */
    if (line.len == 0 && (in->is_json || in->separator.len > 0)) {
        in->line++;
        return true;
    }
    if (in->is_json)
        arena_reset(&in->scratch);
    if (in->is_json ? !record_text_read_json(line, &in->scratch, &record, &why)
                    : !split_line(in, line, &record, &why))
        return refuse_line(in, why.text);
    if (!producer_add(in->producer, &record, in->line + 1))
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

/* Adds to the failure what became of the lines, and returns the first that is not acknowledged. */
static int64_t explain_progress(struct admin *a, const struct input *in, struct producer_progress p)
{
    long long next = p.first_line > 0 ? p.first_line : in->line + 1;
    const char *before = next == 1 ? "nothing was written"
                         : next == 2
                             ? "only line 1 was written"
                             : admin_printf(a, "only lines 1 to %lld were written", next - 1).ptr;

    if (p.in_doubt > 0 || p.last_line > next)
        before = admin_printf(a,
                              "all lines before line %lld were written, and some of the lines "
                              "%lld to %lld may have been",
                              next, next, (long long)in->line + 1)
                     .ptr;
    admin_fail(a, a->failure, "%.380s; %s", a->why.text, before);
    return next;
}

static int codec_of(const char *name)
{
    for (int codec = COMPRESSION_GZIP; name != NULL && codec <= COMPRESSION_ZSTD; codec++)
        if (strcmp(compression_name(codec), name) == 0)
            return codec;
    return COMPRESSION_NONE;
}

static int run(struct cli *cli)
{
    struct str topic = cli_operand(cli, 0);
    struct input in = {.cli = cli};

    if (!read_options(cli, &in))
        return cli->admin->failure;
    in.producer = producer_new(cli->admin, topic, (int32_t)cli_number(cli, "--partition", -1),
                               codec_of(cli_flag(cli, "--compression")));
    if (in.producer == NULL)
        return cli->admin->failure;
    arena_init(&in.scratch, ADMIN_ARENA_BYTES_MAX);
    interrupt_catch();
    if (terminal_is(stdin))
        admin_warn(cli->admin, "each line that you type becomes a record; end with Ctrl-D");

    bool ok = take_input(&in);
    struct producer_progress progress = producer_progress(in.producer);

    cli->result = json_pack("{so sI sI so}", "topic", json_of_text(topic), "records",
                            (json_int_t)progress.stored, "records_in_doubt",
                            (json_int_t)progress.in_doubt, "first_unwritten_line",
                            json_of_count(ok ? -1 : explain_progress(cli->admin, &in, progress)));
    if (ok)
        cli_say(cli, "Produced %lld record%s to topic %.*s.", (long long)progress.stored,
                words_plural(progress.stored), STR_ARG(topic));
    producer_free(in.producer);
    lines_deinit(&in.lines);
    arena_deinit(&in.scratch);
    return ok ? EXIT_OK : cli->admin->failure;
}

static const struct cli_flag flags[] = {
    {"--key", "KEY", "the key of every record", .aliases = "-k"},
    {"--key-separator", "TEXT", "the key is what precedes this text in each line; \\t is a tab",
     .aliases = "-K"},
    {"--header", "KEY=VALUE", "a header of every record", "-H", .repeats = true},
    {"--partition", "N", "write to this partition only", "-p", .max = INT32_MAX},
    {"--null-marker", "TEXT", .help = "a key or value that equals this text is null"},
    {"--compression", "CODEC", "compress the batches", "-z --compression-codec",
     .choices = "none gzip snappy lz4 zstd"},
    {"--input", "FORMAT",
     "raw splits at LF and keeps all other bytes; json reads what `consume --json` prints",
     .choices = "text raw json"},
    {"--property", "KEY=VALUE",
     "parse.key, key.separator or null.marker, as for kafka-console-producer.sh",
     "--reader-property", .repeats = true},
    {0},
};

static const struct cli_action actions[] = {
    {NULL, NULL, "TOPIC", 1, 1, "--topic", NULL,
     "Writes each line of standard input as one record to a topic, which must exist. Lines may end "
     "with LF, CRLF or CR, the last line needs no line end, and a byte order mark is dropped.\n"
     "Each record is stored once, with acks=all, even if a leader changes. If the command fails, "
     "it says which lines were written. A record with a key goes to the same partition as with "
     "Kafka's Java producer.",
     "echo hello | fluxmq produce greetings\n"
     "fluxmq produce prices --key-separator : -H source=import < prices.txt\n"
     "fluxmq consume orders --until-end --json | fluxmq produce copy --input json\n",
     flags, .run = run},
    {0},
};

const struct cli_command produce_command = {
    "produce", "write the lines of standard input to a topic", .actions = actions};
