/* broker/main.c -- the program. commands/commands.c has the table of its commands. */
#include "broker/commands/commands.h"
#include "commit.h"
#include "libraries.h"

int main(int argc, char **argv)
{
    static const struct cli_library libraries[] = {FLUXMQ_LIBRARIES{NULL, NULL}};

    return commands_main(&(struct cli_program){
        .argc = argc, .argv = argv, .commit = FLUXMQ_COMMIT, .libraries = libraries});
}
