#include "broker/commands/commands.h"

#include "broker/cli/output.h"
#include "broker/text/words.h"

const struct cli_command *const commands_all[] = {
    &status_command,  &topic_command,    &produce_command,      &consume_command,
    &group_command,   &config_command,   &user_command,         &acl_command,
    &quota_command,   &txn_command,      &quorum_command,       &node_command,
    &cluster_command, &metadata_command, &debug_bundle_command, NULL,
};

const struct cli_command *commands_find(const char *name)
{
    for (size_t i = 0; commands_all[i] != NULL && name != NULL; i++)
        if (strcmp(commands_all[i]->name, name) == 0)
            return commands_all[i];
    return NULL;
}

void commands_print(FILE *out)
{
    fputs("These commands manage and use a running cluster:\n\n", out);
    for (size_t i = 0; commands_all[i] != NULL; i++)
        fprintf(out, "  %-13s  %s\n", commands_all[i]->name, commands_all[i]->summary);
    fputc('\n', out);
}

int commands_help(const struct cli_command *command, int argc, char **argv)
{
    struct cli_options options;
    struct errmsg why;
    struct arena arena;

    arena_init(&arena, ADMIN_ARENA_BYTES_MAX);

    bool is_whole = cli_options_parse(command, argc, argv, &arena, &options, &why);

    (void)is_whole; /* only the action matters, and without one the overview is printed */
    cli_help_print(stdout, command, options.action);
    arena_deinit(&arena);
    return EXIT_OK;
}

void commands_refuse(struct nearest *nearest)
{
    for (size_t i = 0; commands_all[i] != NULL; i++)
        nearest_offer(nearest, str_from(commands_all[i]->name));
    fputs("fluxmq: no command ", stderr);
    cli_write_text(stderr, nearest->typed);
    if (nearest->found)
        fprintf(stderr, "%s\n", nearest_hint(nearest));
    else if (nearest->typed.len > 0 && nearest->typed.ptr[0] == '-')
        fputs("; options go after the command (see `fluxmq --help`)\n", stderr);
    else
        fputs(" (see `fluxmq --help`)\n", stderr);
}
