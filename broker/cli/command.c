#include "broker/cli/command.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/client/router.h"
#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/text/units.h"

#define TIMEOUT_MS     30000
#define TIMEOUT_MS_MAX 86400000

int admin_fail(struct admin *a, int exit_code, const char *fmt, ...)
{
    struct errmsg why; /* an argument may be the previous message */
    va_list arguments;

    va_start(arguments, fmt);
    (void)vsnprintf(why.text, sizeof why.text, fmt, arguments);
    va_end(arguments);
    a->why = why;
    a->failure = exit_code;
    a->error_code = 0;
    return exit_code;
}

int admin_report(struct admin *a)
{
    if (a->why.text[0] != '\0')
        admin_warn(a, "%s", a->why.text);
    a->why.text[0] = '\0';
    return a->failure;
}

/* ---- options ---- */

const char *admin_flag(const struct admin *a, const char *name)
{
    return admin_options_value(&a->options, name);
}

bool admin_has(const struct admin *a, const char *name)
{
    return admin_flag(a, name) != NULL;
}

int64_t admin_number(const struct admin *a, const char *name, int64_t otherwise)
{
    int64_t number;

    return admin_has(a, name) && parse_int64(str_from(admin_flag(a, name)), &number) ? number
                                                                                     : otherwise;
}

static bool refuse_value(struct admin *a, const char *name, const char *expected)
{
    admin_fail(a, EXIT_USAGE, "%s: found \"%.100s\", expected %s", name, admin_flag(a, name),
               expected);
    return false;
}

bool admin_flag_duration(struct admin *a, const char *name, int64_t *out)
{
    return !admin_has(a, name) || admin_parse_duration(str_from(admin_flag(a, name)), out) ||
           refuse_value(a, name, "a duration such as 500ms, 90s, 10m, 2h or 3d");
}

bool admin_flag_bytes(struct admin *a, const char *name, int64_t *out)
{
    return !admin_has(a, name) || admin_parse_bytes(str_from(admin_flag(a, name)), out) ||
           refuse_value(a, name, "a number of bytes such as 1048576, 500kB or 10MiB");
}

bool admin_flag_time(struct admin *a, const char *name, int64_t *out)
{
    return !admin_has(a, name) ||
           admin_parse_time(str_from(admin_flag(a, name)), admin_unix_ms(), out) ||
           refuse_value(a, name,
                        "a time such as 2026-01-31T12:00:00Z, milliseconds since 1970, or an age "
                        "such as 10m");
}

bool admin_at_most_one(struct admin *a, const char *names)
{
    struct str rest = str_from(names), word;
    const char *first = NULL;

    while (admin_split(&rest, ' ', &word)) {
        const char *name = admin_printf(a, "%.*s", STR_ARG(word)).ptr;

        if (!admin_has(a, name))
            continue;
        if (first != NULL) {
            admin_fail(a, EXIT_USAGE, "%s and %s exclude each other", first, name);
            return false;
        }
        first = name;
    }
    return true;
}

bool admin_check_properties(struct admin *a, const char *known)
{
    const char *text;

    for (int at = 0; (text = admin_options_next(&a->options, "--property", &at)) != NULL;) {
        struct admin_nearest nearest = {.typed = {text, (int32_t)strcspn(text, "=")}};

        admin_nearest_offer_words(&nearest, known);
        if (nearest.found && str_eq(nearest.best, nearest.typed) && text[nearest.typed.len] == '=')
            continue;
        admin_fail(a, EXIT_USAGE, "--property: found \"%.*s\", expected KEY=VALUE with one of: %s",
                   MIN(nearest.typed.len, 100), text, known);
        return false;
    }
    return true;
}

const char *admin_property(const struct admin *a, const char *key)
{
    const char *text, *value = NULL;
    size_t size = strlen(key);

    for (int at = 0; (text = admin_options_next(&a->options, "--property", &at)) != NULL;)
        if (strncmp(text, key, size) == 0 && text[size] == '=')
            value = text + size + 1;
    return value;
}

struct str admin_operand(const struct admin *a, int index)
{
    return index < a->options.operand_count ? str_from(a->options.operands[index]) : STR_NULL;
}

bool admin_confirm(struct admin *a, const char *deed)
{
    char answer[16] = "";

    if (admin_has(a, "--yes"))
        return true;
    if (admin_has(a, "--dry-run")) {
        admin_say(a, "Nothing has been changed. Use --yes instead of --dry-run to %s.", deed);
        admin_fail(a, EXIT_OK, "%s", "");
        return false;
    }
    if (a->json || !admin_is_terminal(stdin) || !admin_is_terminal(stdout)) {
        admin_fail(a, EXIT_FINDING, "nothing has been changed; add --yes to %s", deed);
        return false;
    }
    fputs("Do you want to ", stdout);
    admin_write_text(stdout, str_from(deed));
    fputs("? [y/N] ", stdout);
    fflush(stdout);
    if (fgets(answer, sizeof answer, stdin) != NULL &&
        (strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0))
        return true;
    admin_fail(a, EXIT_FINDING, "nothing has been changed");
    return false;
}

bool admin_confirm_if(struct admin *a, bool is_destructive, const char *deed)
{
    return (!is_destructive && !admin_has(a, "--dry-run")) || admin_confirm(a, deed);
}

/* ---- memory ---- */

void admin_need_memory(bool is_there)
{
    if (is_there)
        return;
    fprintf(stderr, "fluxmq: the command needs more than %zu MiB of memory; ask for less at once\n",
            ADMIN_ARENA_BYTES_MAX >> 20);
    exit(EXIT_FINDING);
}

void *admin_alloc(struct admin *a, size_t count, size_t size)
{
    void *memory = arena_array(a->arena, MAX(count, (size_t)1), size);

    admin_need_memory(memory != NULL);
    return memory;
}

struct str admin_printf(struct admin *a, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);

    int length = vsnprintf(NULL, 0, fmt, arguments);

    va_end(arguments);
    admin_need_memory(length >= 0);

    char *text = admin_alloc(a, (size_t)length + 1, 1);

    va_start(arguments, fmt);
    (void)vsnprintf(text, (size_t)length + 1, fmt, arguments);
    va_end(arguments);
    return (struct str){text, length};
}

/* ---- running ---- */

static bool add_addresses(struct admin *a, const char *source, struct str list)
{
    struct str wrong;
    int32_t port;

    if (cli_addresses_add_list(&a->bootstrap, list, &wrong))
        return true;
    admin_fail(a, EXIT_USAGE,
               "%s: found \"%.*s\", expected HOST:PORT with a port from 1 to 65535, such "
               "as localhost:%d",
               source, MIN(wrong.len, 100), wrong.ptr,
               parse_int32(wrong, &port) && port > 0 && port <= 65535 ? port : 9092);
    return false;
}

static bool read_common_options(struct admin *a)
{
    const char *file = admin_flag(a, "--command-config"), *value;
    struct errmsg why;

    a->json = admin_has(a, "--json");
    a->timeout_ms = TIMEOUT_MS;
    if (!admin_flag_duration(a, "--timeout", &a->timeout_ms))
        return false;
    if (a->timeout_ms < 1 || a->timeout_ms > TIMEOUT_MS_MAX)
        return refuse_value(a, "--timeout", "a duration from 1ms to 1d");
    for (int at = 0; (value = admin_options_next(&a->options, "--bootstrap", &at)) != NULL;)
        if (!add_addresses(a, "--bootstrap", str_from(value)))
            return false;
    if (file != NULL && cli_security_load(&a->security, file, &why) != ERR_NONE) {
        admin_fail(a, EXIT_USAGE, "--command-config: %s", why.text);
        return false;
    }
    if (a->bootstrap.n > 0)
        return true;

    struct str listed = cli_security_value(&a->security, "bootstrap.servers");

    return add_addresses(a, "bootstrap.servers", listed.len > 0 ? listed : STR_LIT("localhost"));
}

static int parse_and_run(struct admin *a, int argc, char **argv)
{
    if (!admin_options_parse(a->command, argc - 1, argv + 1, a->arena, &a->options, &a->why))
        return EXIT_USAGE;
    if (a->options.wants_help) {
        admin_help_print(stdout, a->command, a->options.action);
        return EXIT_OK;
    }
    return read_common_options(a) ? a->options.action->run(a) : a->failure;
}

int admin_run(const struct admin_command *command, int argc, char **argv)
{
    struct admin *a = xcalloc(1, sizeof *a);
    struct arena arena;

    arena_init(&arena, ADMIN_ARENA_BYTES_MAX);
    a->command = command;
    a->arena = &arena;

    int code = parse_and_run(a, argc, argv);

    if (a->json && a->result != NULL)
        admin_write_json(stdout, a->result, true);
    if ((fflush(stdout) != 0 || ferror(stdout)) && errno != EPIPE && code == EXIT_OK)
        code = admin_fail(a, EXIT_FINDING, "cannot write the output: %s", strerror(errno));
    if (code != EXIT_OK)
        (void)admin_report(a);
    json_decref(a->result);
    admin_disconnect(a);
    cli_security_deinit(&a->security);
    arena_deinit(&arena);
    free(a);
    return code;
}
