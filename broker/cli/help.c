/* broker/cli/help.c -- --help, from a command's tables. The scripts in broker/packaging
 * read the usage lines and the indented lines of options. */
#include "broker/cli/options.h"
#include "broker/text/words.h"

#define WIDTH       92
#define HELP_COLUMN 30

/* The cursor is at `indent`, where each further line also starts. */
static void print_wrapped(FILE *out, struct str text, int indent)
{
    int column = indent;
    struct str word;

    while (words_split(&text, ' ', &word)) {
        if (column > indent && column + 1 + word.len > WIDTH)
            column = fprintf(out, "\n%*s", indent, "") - 1;
        column += fprintf(out, "%s%.*s", column > indent ? " " : "", STR_ARG(word));
    }
    fputc('\n', out);
}

static void print_row(FILE *out, const char *left, const char *right)
{
    int used = fprintf(out, "  %s", left);

    if (used + 2 > HELP_COLUMN) {
        fputc('\n', out);
        used = 0;
    }
    fprintf(out, "%*s", HELP_COLUMN - used, "");
    print_wrapped(out, str_from(right), HELP_COLUMN);
}

static void print_flags(FILE *out, const struct cli_flag *f)
{
    for (; f != NULL && f->name != NULL; f++) {
        const char *others = f->aliases != NULL ? f->aliases : "";
        bool has_letter = others[0] == '-' && others[1] != '-';
        char left[128], right[1024];

        (void)snprintf(left, sizeof left, "%.*s%s%s%s%s", has_letter ? 2 : 0, others,
                       has_letter ? ", " : "", f->name, f->value != NULL ? " " : "",
                       f->value != NULL ? f->value : "");
        if (has_letter)
            others += others[2] == ' ' ? 3 : 2;
        (void)snprintf(right, sizeof right, "%s%s%s%s%s%s", f->help,
                       f->choices != NULL ? "; one of: " : "", f->choices != NULL ? f->choices : "",
                       f->repeats ? "; may be repeated" : "", *others != '\0' ? "; also " : "",
                       others);
        print_row(out, left, right);
    }
}

static void print_usage(FILE *out, const char *start, const struct cli_command *command,
                        const struct cli_action *x)
{
    fprintf(out, "%s fluxmq %s%s%s", start, command->name, x->name != NULL ? " " : "",
            x->name != NULL ? x->name : "");
    if (x->operands == NULL)
        fputs(" [OPTION]...\n", out);
    else if (strstr(x->operands, "-- ") != NULL) /* no option can follow "--" */
        fprintf(out, " [OPTION]... %s\n", x->operands);
    else
        fprintf(out, " %s [OPTION]...\n", x->operands);
}

static void print_examples(FILE *out, const char *examples, bool only_first)
{
    struct str rest = str_from(examples), line;

    while (words_split(&rest, '\n', &line) && line.len > 0) {
        fprintf(out, "  %.*s\n", STR_ARG(line));
        if (only_first && line.ptr[line.len - 1] != '\\')
            break;
    }
}

static void print_action(FILE *out, const struct cli_command *command, const struct cli_action *x)
{
    struct str rest = str_from(x->description), paragraph;

    print_usage(out, "Usage:", command, x);
    while (words_split(&rest, '\n', &paragraph)) {
        if (paragraph.len > 0) {
            fputc('\n', out);
            print_wrapped(out, paragraph, 0);
        }
    }
    fputc('\n', out);
    if (x->operand_flag != NULL)
        print_row(out, x->operand_flag, "names the argument, as in Kafka's tools");
    print_flags(out, x->flags);
    print_flags(out, x->confirms ? cli_confirm_flags : NULL);
    print_flags(out, command->is_local ? NULL : cli_common_flags);
    fputs("\nExamples:\n\n", out);
    print_examples(out, x->examples, false);
}

static void print_overview(FILE *out, const struct cli_command *command)
{
    const struct cli_action *x;

    for (x = command->actions; x->run != NULL; x++)
        print_usage(out, x == command->actions ? "Usage:" : "      ", command, x);
    fputc('\n', out);
    for (x = command->actions; x->run != NULL; x++)
        print_row(out, x->name, x->summary);
    fprintf(out, "\n`fluxmq %s SUBCOMMAND --help` lists the options of one.", command->name);
    fputs(command->is_local ? "\n" : " All have these:\n\n", out);
    print_flags(out, command->is_local ? NULL : cli_common_flags);
    fputs("\nExamples:\n\n", out);
    for (x = command->actions; x->run != NULL; x++)
        print_examples(out, x->examples, true);
}

void cli_help_print(FILE *out, const struct cli_command *command, const struct cli_action *action)
{
    const char *codes = command->exit_codes;
    char text[512];

    if (action != NULL)
        print_action(out, command, action);
    else
        print_overview(out, command);
    (void)snprintf(text, sizeof text, "Exit codes: %s.",
                   codes != NULL ? codes
                                 : "0 success, 1 the request was refused or not confirmed, 2 wrong "
                                   "usage, 3 no node responded");
    fputc('\n', out);
    print_wrapped(out, str_from(text), 0);
}
