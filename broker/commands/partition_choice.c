#include "broker/commands/partition_choice.h"

bool partition_choice_check_scope(struct cli *cli)
{
    if ((cli->options.operand_count > 0) != cli_has(cli, "--all"))
        return cli_at_most_one(cli, "--all --partition");
    admin_fail(cli->admin, EXIT_USAGE, "name one topic, or give --all for every topic");
    return false;
}

bool partition_choice_read(struct cli *cli, struct partition_list *out)
{
    struct str topic = cli_operand(cli, 0);
    const char *numbers;

    for (int at = 0; (numbers = cli_options_next(&cli->options, "--partition", &at)) != NULL;)
        if (!partitions_add_topic(cli->admin, out, topic, str_from(numbers)))
            return false;
    if (out->n == 0 && !partitions_add_topic(cli->admin, out, topic, STR_NULL))
        return false;
    partitions_sort(out);
    return true;
}
