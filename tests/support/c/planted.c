/* tests/support/c/planted.c -- in the preset `mutants` a unit test or the server runs with the bug
 * that the variable FLUXMQ_MUTANT names: so it is seen to fail. */
#include <stdlib.h>

#include "protocol/base/mutant.h"

__attribute__((constructor)) static void choose_mutant(void)
{
    const char *number = getenv("FLUXMQ_MUTANT");

    mutant_chosen = number != NULL ? atoi(number) : 0;
}
