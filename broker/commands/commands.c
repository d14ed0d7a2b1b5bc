#include "broker/commands/commands.h"

#include "broker/cli/output.h"

const struct admin_command *const admin_commands[] = {
    &admin_topic_command,    &admin_produce_command,      &admin_consume_command,
    &admin_group_command,    &admin_config_command,       &admin_user_command,
    &admin_acl_command,      &admin_quota_command,        &admin_txn_command,
    &admin_quorum_command,   &admin_node_command,         &admin_cluster_command,
    &admin_metadata_command, &admin_debug_bundle_command, NULL,
};

const struct admin_command *admin_command_find(const char *name)
{
    for (size_t i = 0; admin_commands[i] != NULL && name != NULL; i++)
        if (strcmp(admin_commands[i]->name, name) == 0)
            return admin_commands[i];
    return NULL;
}

void admin_commands_print(FILE *out)
{
    fputs("These commands manage and use a running cluster:\n\n", out);
    for (size_t i = 0; admin_commands[i] != NULL; i++)
        fprintf(out, "  %-13s  %s\n", admin_commands[i]->name, admin_commands[i]->summary);
    fputc('\n', out);
}

int admin_command_help(const struct admin_command *command, int argc, char **argv)
{
    struct admin_options options;
    struct errmsg why;
    struct arena arena;

    arena_init(&arena, ADMIN_ARENA_BYTES_MAX);

    bool is_whole = admin_options_parse(command, argc, argv, &arena, &options, &why);

    (void)is_whole; /* only the action matters, and without one the overview is printed */
    admin_help_print(stdout, command, options.action);
    arena_deinit(&arena);
    return EXIT_OK;
}

void admin_command_refuse(struct admin_nearest *nearest)
{
    for (size_t i = 0; admin_commands[i] != NULL; i++)
        admin_nearest_offer(nearest, str_from(admin_commands[i]->name));
    fputs("fluxmq: no command ", stderr);
    admin_write_text(stderr, nearest->typed);
    if (nearest->found)
        fprintf(stderr, "%s\n", admin_nearest_hint(nearest));
    else if (nearest->typed.len > 0 && nearest->typed.ptr[0] == '-')
        fputs("; options go after the command (see `fluxmq --help`)\n", stderr);
    else
        fputs(" (see `fluxmq --help`)\n", stderr);
}
