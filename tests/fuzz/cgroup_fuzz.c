/* tests/fuzz/cgroup_fuzz.c -- any bytes as the files from which the CPU limit is read.
 *
 * A '|' ends each file, and the files are handed out in the order in which they are asked for:
 * /proc/self/cgroup, /proc/self/mountinfo, and then the quotas. The limit is at least 1.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "broker/os/cgroup.h"
#include "protocol/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static char *next_file(void *ctx, const char *path)
{
    const char *text = strsep(ctx, "|");

    CHECK(strchr(path, '/') != NULL);
    return text != NULL ? xstrdup(text) : NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = xcalloc(size + 1, 1), *rest = text;

    if (size > 0)
        memcpy(text, data, size);
    CHECK(cgroup_cpu_limit(next_file, &rest) >= 1);
    free(text);
    return 0;
}
