#include "broker/text/paths.h"

bool paths_is_absolute(struct str path)
{
    return path.len > 0 && path.ptr[0] == '/';
}

/* Removes the last name and returns it. It is empty if none is left. */
static struct str take_last(struct str *path)
{
    while (path->len > 0) {
        int32_t end = path->len;

        while (path->len > 0 && path->ptr[path->len - 1] != '/')
            path->len--;

        struct str name = {path->ptr + path->len, end - path->len};

        if (name.len == 0)
            path->len--;
        else if (!str_eq_lit(name, "."))
            return name;
    }
    return STR_EMPTY;
}

static bool take_end(struct str *path, struct str end)
{
    for (struct str name = take_last(&end); name.len > 0; name = take_last(&end))
        if (!str_eq(name, take_last(path)))
            return false;
    return true;
}

bool paths_equal(struct str a, struct str b)
{
    return a.len > 0 && b.len > 0 && paths_is_absolute(a) == paths_is_absolute(b) &&
           take_end(&a, b) && take_last(&a).len == 0;
}

bool paths_ends_with(struct str path, struct str end, struct str *before)
{
    *before = path;
    return end.len > 0 && !paths_is_absolute(end) && take_end(before, end);
}
