/* broker/commands/files.h -- what the commands that work on files share.
 *
 * They need no server and start none; what they know of the formats is in storage/.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_FILES_H
#define FLUXMQ_BROKER_COMMANDS_FILES_H

#include "protocol/base/bytes.h"

struct env;
struct errmsg;

bool cli_path_exists(const char *path);
/* Returns true, with a warning, if this process is root's and the directory is another user's. */
bool cli_is_root_in_directory_of_another(const char *path, struct errmsg *warning);
/* Prints the reason and returns NULL on failure. */
struct env *cli_open_env(int threads);
/* Version 4. Its text does not begin with '-', so that it can be an argument. */
struct uuid cli_random_uuid(struct env *env);

#endif
