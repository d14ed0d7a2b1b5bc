/* `./dev bench vector [validation|recovery|index|copy]...` times the loops of the log in scalar and
 * in AVX2 form. A form that is marked with * is the one that fluxmq uses. The other forms exist
 * only here, so that the choice can be checked on another processor. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "bench/micro/vector/forms.h"
#include "broker/os/env_uv.h"

#define RUNS      11
#define PATH_SIZE 4096

static double cpu_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e9 + (double)t.tv_nsec;
}

static int by_value(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

void compare(const struct comparison *c, const char *label, ...)
{
    double times[FORMS_MAX][RUNS];
    uint64_t digest = 0;
    int count = 0;
    char text[64];
    va_list arguments;

    while (count < FORMS_MAX && c->forms[count].name != NULL)
        count++;
    for (int run = 0; run < RUNS; run++) {
        for (int turn = 0; turn < count; turn++) {
            int i = (run + turn) % count;

            if (c->prepare != NULL)
                c->prepare(c->input);

            double start = cpu_ns();
            uint64_t result = c->forms[i].run(c->input);

            times[i][run] = (cpu_ns() - start) / c->units;
            CHECK(run + turn == 0 || result == digest);
            digest = result;
        }
    }
    va_start(arguments, label);
    vsnprintf(text, sizeof text, label, arguments);
    va_end(arguments);
    printf("  %-40s", text);
    for (int i = 0; i < count; i++) {
        qsort(times[i], RUNS, sizeof times[i][0], by_value);
        printf("  %s %6.1f", c->forms[i].name, times[i][RUNS / 2]);
    }
    printf("\n");
    fflush(stdout);
}

uint32_t next_random(uint64_t *state)
{
    *state = *state * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(*state >> 33);
}

static int make_temporary(char path[PATH_SIZE])
{
    const char *folder = getenv("TMPDIR");

    snprintf(path, PATH_SIZE, "%s/fluxmq-vector-XXXXXX", folder != NULL ? folder : "/tmp");

    int fd = mkstemp(path);

    if (fd < 0) {
        perror(path);
        exit(1);
    }
    return fd;
}

int scratch_descriptor(void)
{
    char path[PATH_SIZE];
    int fd = make_temporary(path);

    unlink(path);
    return fd;
}

struct file *scratch_file(struct env *env)
{
    char path[PATH_SIZE];
    struct errmsg why;
    struct file *f;

    close(make_temporary(path));
    CHECK(file_open(env, path, 0, &f, &why) == ERR_NONE);
    unlink(path);
    return f;
}

static int times_named(char **names, const char *part)
{
    int count = 0;

    for (; *names != NULL; names++)
        count += strcmp(*names, part) == 0;
    return count;
}

int main(int argc, char **argv)
{
    int validation = times_named(argv + 1, "validation"), index = times_named(argv + 1, "index");
    int recovery = times_named(argv + 1, "recovery"), copy = times_named(argv + 1, "copy");
    struct errmsg why;
    struct env *env;

    if (validation + recovery + index + copy != argc - 1) {
        printf("usage: ./dev bench vector [validation|recovery|index|copy]...\n");
        return times_named(argv + 1, "--help") > 0 ? 0 : 2;
    }
    if (!__builtin_cpu_supports("avx2")) {
        fprintf(stderr, "This benchmark needs a processor with AVX2.\n");
        return 2;
    }
    CHECK(env_uv_new(1, &env, &why) == ERR_NONE);
    printf("Each figure is the median CPU time of %d runs. fluxmq uses the forms with a *.\n",
           RUNS);
    if (argc == 1 || validation > 0)
        bench_validation();
    if (argc == 1 || recovery > 0)
        bench_recovery(env);
    if (argc == 1 || index > 0)
        bench_index(env);
    if (argc == 1 || copy > 0)
        bench_copy();
    return 0;
}
