/* tests/fuzz/lab_rows_fuzz.c -- a line for --ignore-field, and then lines of a sink.
 *
 * Each line is also a record. Its form must not change a second time, and an output must agree with
 * itself. The lines are dealt to two runs, whose difference must be a valid text.
 */
#include <stdlib.h>

#include "broker/lab/reference.h"
#include "broker/text/words.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes bytes_of(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

static void try_lines(const char *const *ignored, struct str rest, bool keeps_last, bool is_sink)
{
    struct identity identity = {keeps_last ? IDENTITY_JSON : IDENTITY_KEY, "id"};
    struct reference runs[2];
    struct canon once, twice;
    struct str line;

    canon_init(&once, identity, ignored);
    canon_init(&twice, identity, NULL);
    reference_init(&runs[0], keeps_last, is_sink);
    reference_init(&runs[1], keeps_last, is_sink);
    for (int32_t i = 0; words_split(&rest, '\n', &line); i++) {
        struct canon_row row = is_sink
                                   ? canon_of_line(&once, line)
                                   : canon_of_record(&once, bytes_of(STR_LIT("k")), bytes_of(line));

        if (ignored[0][0] == '\0')
            CHECK(str_eq(canon_of_line(&twice, row.value).value, row.value));
        reference_add(&runs[i % 2], row, (struct record_place){0, i}, 0);
    }
    CHECK(reference_difference(&runs[0], &runs[0]) == NULL);

    json_t *forth = reference_difference(&runs[0], &runs[1]);
    json_t *back = reference_difference(&runs[1], &runs[0]);

    CHECK(json_is_string(forth) == json_is_string(back));
    json_decref(back);
    json_decref(forth);
    reference_deinit(&runs[1]);
    reference_deinit(&runs[0]);
    canon_deinit(&twice);
    canon_deinit(&once);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str rest = {(const char *)data, (int32_t)size}, first;

    if (size == 0 || !words_split(&rest, '\n', &first))
        return 0;

    char *name = strndup(first.ptr, (size_t)first.len);
    const char *const ignored[] = {name, NULL};

    for (int mode = 0; mode < 4; mode++)
        try_lines(ignored, rest, mode & 1, mode >> 1);
    free(name);
    return 0;
}
