#include "broker/commands/link/link_save_file.h"

#include <openssl/sha.h>
#include <stdlib.h>

#include "broker/cli/record_text.h"
#include "broker/os/cli_append_file.h"

#define LINES_MAX ((size_t)1 << 26) /* of a file that is opened again; their digests take 1 GiB */

struct digest {
    uint8_t b[16];
};

struct link_save_file {
    FILE *out;
    struct digest *lines; /* sorted */
    size_t count, capacity;
};

static struct digest digest_of(const char *line, size_t size)
{
    uint8_t whole[SHA256_DIGEST_LENGTH];
    struct digest d;

    CHECK(SHA256((const uint8_t *)line, size, whole) != NULL);
    memcpy(d.b, whole, sizeof d.b);
    return d;
}

static int compare_digests(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct digest));
}

static bool read_lines(struct link_save_file *f, struct errmsg *why)
{
    char *line = NULL;
    size_t capacity = 0;

    for (ssize_t size; f->count < LINES_MAX && (size = getline(&line, &capacity, f->out)) > 0;) {
        if (f->count == f->capacity) {
            f->capacity = MAX(f->capacity * 2, (size_t)1024);
            f->lines = xrealloc(f->lines, f->capacity * sizeof *f->lines);
        }
        f->lines[f->count++] = digest_of(line, (size_t)size);
    }
    free(line);
    if (!feof(f->out)) {
        errmsg_set(why, "it %s; name another file",
                   f->count == LINES_MAX ? "has too many lines" : "cannot be read");
        return false;
    }
    if (f->count > 0)
        qsort(f->lines, f->count, sizeof *f->lines, compare_digests);
    return true;
}

struct link_save_file *link_save_file_open(const char *path, struct errmsg *why)
{
    struct link_save_file *f = xcalloc(1, sizeof *f);

    f->out = cli_append_open(path, "{\"topic\":", why);
    if (f->out != NULL && read_lines(f, why))
        return f;
    link_save_file_close(f);
    return NULL;
}

void link_save_file_close(struct link_save_file *f)
{
    if (f == NULL)
        return;
    if (f->out != NULL)
        fclose(f->out);
    free(f->lines);
    free(f);
}

bool link_save_file_add(struct link_save_file *f, struct str topic, int32_t partition,
                        const struct record *r, struct errmsg *why)
{
    if (f->count == 0) {
        record_text_write_json(f->out, topic, partition, r);
    } else {
        char *line = NULL;
        size_t size = 0;
        FILE *memory = open_memstream(&line, &size);

        CHECK(memory != NULL);
        record_text_write_json(memory, topic, partition, r);
        CHECK(fclose(memory) == 0);

        struct digest d = digest_of(line, size);

        if (bsearch(&d, f->lines, f->count, sizeof d, compare_digests) == NULL)
            (void)fwrite(line, 1, size, f->out);
        free(line);
    }
    return !ferror(f->out) || link_save_file_sync(f, why);
}

bool link_save_file_sync(struct link_save_file *f, struct errmsg *why)
{
    return cli_append_sync(f->out, why);
}
