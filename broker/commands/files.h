/* broker/commands/files.h -- what the commands that work on files share.
 *
 * They need no server and start none; what they know of the formats is in storage/.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_FILES_H
#define FLUXMQ_BROKER_COMMANDS_FILES_H

#include "protocol/base/bytes.h"

struct env;

bool cli_path_exists(const char *path);
/* Prints the reason and returns NULL on failure. */
struct env *cli_open_env(int threads);
/* Version 4. Its text does not begin with '-', so that it can be an argument. */
struct uuid cli_random_uuid(struct env *env);

#endif
