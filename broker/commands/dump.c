/* broker/commands/dump.c -- `fluxmq dump`. */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "broker/commands/files.h"
#include "broker/os/env_uv.h"
#include "protocol/base/bytes.h"
#include "storage/tools/dump.h"
#include "broker/commands/commands.h"

/* The operands, and the names in --files. Returns their number; `out` may be NULL. */
static size_t list_files(struct cli *cli, const char **out)
{
    const struct cli_options *o = &cli->options;
    size_t count = 0;

    for (int i = 0; i <= o->given_count; i++) {
        struct str rest = STR_NULL, name;

        for (int k = 0; i == o->given_before_operands && k < o->operand_count; k++, count++)
            if (out != NULL)
                out[count] = o->operands[k];
        if (i < o->given_count && strcmp(o->given[i].flag->name, "--files") == 0)
            rest = str_from(o->given[i].value);
        while (words_split(&rest, ',', &name)) {
            if (name.len > 0 && out != NULL)
                out[count] = admin_printf(cli->admin, "%.*s", STR_ARG(name)).ptr;
            count += name.len > 0;
        }
    }
    return count;
}

static int run_dump(struct cli *cli)
{
    char directory[PATH_MAX];
    const struct dump_options options = {.print_data = cli_has(cli, "--print-data-log"),
                                         .deep = cli_has(cli, "--deep-iteration"),
                                         .index_sanity = cli_has(cli, "--index-sanity-check"),
                                         .verify_index_only = cli_has(cli, "--verify-index-only"),
                                         .skip_metadata = cli_has(cli, "--skip-record-metadata"),
                                         .bytes_max =
                                             (int32_t)cli_number(cli, "--max-bytes", INT32_MAX),
                                         .to_terminal = isatty(STDOUT_FILENO) == 1,
                                         .directory = getcwd(directory, sizeof directory)};
    const char **files = admin_alloc(cli->admin, list_files(cli, NULL), sizeof *files);
    size_t count = list_files(cli, files);

    if (count == 0)
        return admin_fail(cli->admin, EXIT_USAGE, "name at least one file");

    struct dump_complaints *complaints = dump_complaints_new();
    struct env *env = cli_open_env(1);
    bool good = env != NULL;

    for (size_t i = 0; env != NULL && i < count; i++)
        good = dump_file(env, files[i], &options, complaints, stdout, stderr) && good;
    fflush(stdout);
    dump_complaints_print(complaints, stderr);
    dump_complaints_free(complaints);
    if (env != NULL)
        env_uv_free(env);
    return good && ferror(stdout) == 0 ? EXIT_OK : EXIT_FINDING;
}

static const struct cli_flag flags[] = {
    {.name = "--files",
     .value = "A,B",
     .help = "name the files as for Kafka's tool",
     .repeats = true},
    {.name = "--deep-iteration", .help = "also print each record"},
    {.name = "--print-data-log", .help = "also print each record with its key and value"},
    {.name = "--skip-record-metadata",
     .help = "with --print-data-log, leave out the records' metadata"},
    {.name = "--index-sanity-check", .help = "check indexes instead of printing them"},
    {.name = "--verify-index-only",
     .help = "compare indexes with their log, and print only the mismatches"},
    {.name = "--max-bytes",
     .value = "N",
     .help = "read at most N bytes of each file",
     .max = INT32_MAX},
    {0},
};

static const struct cli_action actions[] = {
    {.operands = "FILE...",

     .operands_max = -1,
     .description =
         "Prints files of a partition as Kafka's dump tool does, one line per batch: segments "
         "(.log), indexes (.index, .timeindex, .txnindex) and producer snapshots (.snapshot). "
         "After a crash, the newest records may be only in the log directory's fluxmq-journal, "
         "which it lists too.",
     .examples = "fluxmq dump --print-data-log data/orders-0/00000000000000000000.log\n",
     .flags = flags,
     .run = run_dump},
    {0},
};

const struct cli_command dump_command = {
    .name = "dump",
    .summary = "print a segment or an index, as Kafka's dump tool does",
    .actions = actions,
    .is_local = true,
    .last_value_wins = true,
    .exit_codes = "0 success, 1 a file could not be read or printed, 2 wrong usage"};
