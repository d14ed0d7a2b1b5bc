#include "broker/lab/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

const char *directory_parent(void)
{
    const char *parent = getenv("TMPDIR");

    return parent != NULL && parent[0] != '\0' ? parent : "/tmp";
}

static int remove_entry(const char *path, UNUSED const struct stat *s, UNUSED int type,
                        struct FTW *at)
{
    return at->level > 0 ? remove(path) : 0;
}

static bool remove_contents(const char *path)
{
    return nftw(path, remove_entry, 16, FTW_DEPTH | FTW_PHYS) == 0;
}

bool directory_remove(const char *path)
{
    remove_contents(path);
    return rmdir(path) == 0 || errno == ENOENT;
}

static bool is_empty(const char *path)
{
    DIR *dir = opendir(path);
    int count = 0;

    if (dir == NULL)
        return false;
    for (const struct dirent *e; count == 0 && (e = readdir(dir)) != NULL;)
        count += strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0;
    closedir(dir);
    return count == 0;
}

static const char *obstacle(int fd, const char *path)
{
    struct stat s;

    if (fstat(fd, &s) != 0 || s.st_uid != geteuid())
        return "it belongs to another user";
    if (flock(fd, LOCK_EX | LOCK_NB) != 0)
        return "a lab runs there; end it with `fluxmq lab down`";
    if (fstatat(fd, DIRECTORY_SOCKET, &s, AT_SYMLINK_NOFOLLOW) == 0 && S_ISSOCK(s.st_mode) &&
        s.st_uid == geteuid())
        remove_contents(path);
    if (!is_empty(path))
        return "it is not empty, and a lab deletes its directory when it ends";
    return fchmod(fd, 0700) == 0 ? NULL : strerror(errno);
}

int directory_claim(const char *wanted, char path[PATH_MAX], struct errmsg *why)
{
    char temporary[PATH_MAX];
    const char *name = wanted != NULL ? wanted : temporary;
    int fd = -1;

    snprintf(temporary, sizeof temporary, "%s/" DIRECTORY_PREFIX "XXXXXX", directory_parent());
    if ((wanted != NULL ? mkdir(wanted, 0700) == 0 || errno == EEXIST
                        : mkdtemp(temporary) != NULL) &&
        realpath(name, path) != NULL)
        fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    const char *cause = fd < 0 ? strerror(errno) : obstacle(fd, path);

    if (cause == NULL)
        return fd;
    errmsg_set(why, "cannot use the directory %.300s: %s", name, cause);
    if (fd >= 0)
        close(fd);
    return -1;
}
