/* broker/commands/dump.c -- `fluxmq dump`. */
#include "broker/cli/older.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "broker/commands/files.h"
#include "broker/os/env_uv.h"
#include "protocol/base/bytes.h"
#include "storage/tools/dump.h"

struct dump_arguments {
    struct dump_options options;
    const char **files; /* in argv, or in `split` */
    size_t file_count;
    char *split; /* of --files a,b,c */
};

static void add_files(struct dump_arguments *a, const char *list)
{
    a->split = xstrdup(list);
    for (char *rest = a->split, *name; (name = strsep(&rest, ",")) != NULL;) {
        if (*name == '\0')
            continue;
        a->files = xrealloc(a->files, (a->file_count + 1) * sizeof *a->files);
        a->files[a->file_count++] = name;
    }
}

static bool dump_flag(struct dump_options *o, const char *word)
{
    const struct {
        const char *name;
        bool *flag;
    } flags[] = {
        {"--print-data-log", &o->print_data},
        {"--deep-iteration", &o->deep},
        {"--index-sanity-check", &o->index_sanity},
        {"--verify-index-only", &o->verify_index_only},
        {"--skip-record-metadata", &o->skip_metadata},
    };

    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) {
        if (strcmp(word, flags[i].name) == 0) {
            *flags[i].flag = true;
            return true;
        }
    }
    return false;
}

static int parse_dump(int argc, char **argv, struct dump_arguments *a)
{
    for (int i = 1, used = 1; i < argc; i += used) {
        const char *value;
        int32_t number;

        used = 1;
        if (argv[i][0] != '-') {
            a->files = xrealloc(a->files, (a->file_count + 1) * sizeof *a->files);
            a->files[a->file_count++] = argv[i];
        } else if (dump_flag(&a->options, argv[i])) {
            continue;
        } else if ((value = older_option(argc, argv, i, "--files", &used)) != NULL) {
            if (a->split != NULL)
                return cli_usage("dump", "--files was given twice", NULL);
            add_files(a, value);
        } else if ((value = older_option(argc, argv, i, "--max-bytes", &used)) != NULL) {
            if (!parse_int32(str_from(value), &number) || number < 0)
                return cli_usage("dump", "--max-bytes: expected a number of bytes, found ", value);
            a->options.bytes_max = number;
        } else {
            return cli_usage("dump", "unknown option, or its value is missing: ", argv[i]);
        }
    }
    return a->file_count > 0 ? EXIT_OK : cli_usage("dump", "name at least one file", NULL);
}

static int dump_all(const struct dump_arguments *a)
{
    struct dump_complaints *complaints = dump_complaints_new();
    struct env *env = cli_open_env(1);
    bool good = env != NULL;

    for (size_t i = 0; env != NULL && i < a->file_count; i++)
        good = dump_file(env, a->files[i], &a->options, complaints, stdout, stderr) && good;
    fflush(stdout);
    dump_complaints_print(complaints, stderr);
    dump_complaints_free(complaints);
    if (env != NULL)
        env_uv_free(env);
    return good && ferror(stdout) == 0 ? EXIT_OK : EXIT_FINDING;
}

int cli_dump(int argc, char **argv)
{
    char directory[PATH_MAX];
    struct dump_arguments a = {
        .options = {.bytes_max = INT32_MAX, .to_terminal = isatty(STDOUT_FILENO) == 1}};

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0)
            return cli_print_help(stdout, "dump");
    }
    if (getcwd(directory, sizeof directory) != NULL)
        a.options.directory = directory;

    int code = parse_dump(argc, argv, &a);

    if (code == EXIT_OK)
        code = dump_all(&a);
    free(a.files);
    free(a.split);
    return code;
}
