#include "broker/commands/files.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "broker/os/env_uv.h"

bool cli_path_exists(const char *path)
{
    return access(path, F_OK) == 0;
}

bool cli_is_root_in_directory_of_another(const char *path, struct errmsg *warning)
{
    struct stat status;

    if (geteuid() != 0 || stat(path, &status) != 0 || status.st_uid == 0)
        return false;
    errmsg_set(warning,
               "%s belongs to user %u, but new files will belong to root; before that user runs "
               "the node, give them back with chown -R",
               path, (unsigned)status.st_uid);
    return true;
}

struct env *cli_open_env(int threads)
{
    struct errmsg why = {""};
    struct env *env = NULL;

    if (env_uv_new(threads, &env, &why) != ERR_NONE) {
        fprintf(stderr, "fluxmq: %s\n", why.text);
        return NULL;
    }
    return env;
}

struct uuid cli_random_uuid(struct env *env)
{
    struct uuid id;

    env_random(env, id.b, sizeof id.b);
    id.b[0] &= 0x7f;
    id.b[6] = (uint8_t)((id.b[6] & 0x0f) | 0x40);
    id.b[8] = (uint8_t)((id.b[8] & 0x3f) | 0x80);
    return id;
}
