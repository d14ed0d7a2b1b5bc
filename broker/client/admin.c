#include "broker/client/admin.h"

#include <stdarg.h>
#include <stdlib.h>

int admin_fail(struct admin *a, int exit_code, const char *fmt, ...)
{
    struct errmsg why; /* an argument may be the previous message */
    va_list arguments;

    va_start(arguments, fmt);
    (void)vsnprintf(why.text, sizeof why.text, fmt, arguments);
    va_end(arguments);
    a->why = why;
    a->failure = exit_code;
    a->error_code = 0;
    return exit_code;
}

void admin_warn(const struct admin *a, const char *fmt, ...)
{
    va_list arguments;
    char *text;

    va_start(arguments, fmt);
    CHECK(vasprintf(&text, fmt, arguments) >= 0);
    va_end(arguments);
    if (a->on_warning != NULL)
        a->on_warning(a->ctx, text);
    free(text);
}

/* ---- memory ---- */

void admin_need_memory(bool is_there)
{
    if (is_there)
        return;
    fprintf(stderr, "fluxmq: the command needs more than %zu MiB of memory; ask for less at once\n",
            ADMIN_ARENA_BYTES_MAX >> 20);
    exit(EXIT_FINDING);
}

void *admin_alloc(struct admin *a, size_t count, size_t size)
{
    void *memory = arena_array(a->arena, MAX(count, (size_t)1), size);

    admin_need_memory(memory != NULL);
    return memory;
}

struct str admin_printf(struct admin *a, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);

    int length = vsnprintf(NULL, 0, fmt, arguments);

    va_end(arguments);
    admin_need_memory(length >= 0);

    char *text = admin_alloc(a, (size_t)length + 1, 1);

    va_start(arguments, fmt);
    (void)vsnprintf(text, (size_t)length + 1, fmt, arguments);
    va_end(arguments);
    return (struct str){text, length};
}
