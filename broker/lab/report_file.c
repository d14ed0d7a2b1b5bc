#include "broker/lab/report_file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static char *path_of(const char *dir, const char *name)
{
    size_t size = strlen(dir) + sizeof "./" + strlen(name);
    char *path = xmalloc(size);

    (void)snprintf(path, size, "%s/%s", dir[0] != '\0' ? dir : ".", name);
    return path;
}

void report_file_remove(const char *dir, const char *name)
{
    char *path = path_of(dir, name);

    (void)remove(path);
    free(path);
}

FILE *report_file_open(const char *dir, const char *name, struct errmsg *why)
{
    char *path = path_of(dir, name);
    int mkdir_error = 0;

    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        if (mkdir(path, 0777) != 0 && errno != EEXIST && mkdir_error == 0)
            mkdir_error = errno;
        *slash = '/';
    }

    FILE *file = fopen(path, "we");

    if (file == NULL)
        errmsg_set(why, "cannot write %s: %s", path,
                   strerror(mkdir_error != 0 ? mkdir_error : errno));
    free(path);
    return file;
}

bool report_file_close(FILE *file, const char *dir, const char *name, struct errmsg *why)
{
    int error = ferror(file) ? EIO : 0;

    if (fclose(file) != 0)
        error = errno;
    if (error != 0)
        errmsg_set(why, "cannot write %s/%s: %s", dir, name, strerror(error));
    return error == 0;
}
