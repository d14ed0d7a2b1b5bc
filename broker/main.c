/* broker/main.c -- the program. commands/commands.c has the table of its commands. */
#include "broker/commands/commands.h"
#include "commit.h"

int main(int argc, char **argv)
{
    return commands_main(
        &(struct cli_program){.argc = argc, .argv = argv, .commit = FLUXMQ_COMMIT});
}
