/* tests/fuzz/jaas_fuzz.c -- any bytes as a JAAS line and as a JAAS file.
 *
 * A refusal has a message. The names and values of an accepted text are no longer than it is.
 */
#include "broker/config/jaas.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(enum err e, const struct jaas_module *modules, const struct errmsg *why,
                  size_t size)
{
    size_t total = 0;

    if (e != ERR_NONE) {
        CHECK(why->text[0] != '\0');
        return;
    }
    for (const struct jaas_module *m = modules; m != NULL; m = m->next)
        for (const struct jaas_option *o = m->options; o != NULL; o = o->next)
            total += strlen(o->name) + strlen(o->value);
    CHECK(total <= size);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str text = {(const char *)data, (int32_t)MIN(size, JAAS_BYTES_MAX)};
    struct jaas_module *modules = NULL;
    struct errmsg why = {""};
    struct arena a;

    arena_init(&a, JAAS_BYTES_MAX);

    enum err e = jaas_parse_line(text, &a, &modules, &why);

    check(e, modules, &why, size);
    why.text[0] = '\0';
    e = jaas_parse_file(text, &a, &modules, &why);
    check(e, modules, &why, size);
    arena_deinit(&a);
    return 0;
}
