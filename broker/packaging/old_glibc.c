/* What the binary and its static libraries use of glibc, but glibc 2.28 does not have.
 *
 * These definitions serve on every glibc, so the tests run the same code as an old system does.
 * They are hidden, so that they replace nothing inside glibc or a module that it loads. */
#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <semaphore.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define HIDDEN   __attribute__((visibility("hidden")))
#define NS_PER_S 1000000000L

#ifdef __x86_64__
#define FIRST_VERSION "GLIBC_2.2.5"
#else
#define FIRST_VERSION "GLIBC_2.17"
#endif

/* Declares old_NAME as the first version of glibc's function NAME. */
#define OLD_FUNCTION(name, ...)                                                                    \
    __asm__(".symver old_" #name ", " #name "@" FIRST_VERSION);                                    \
    int old_##name(__VA_ARGS__)

/* ---- the start of the program ---- */

typedef void constructor_fn(int argc, char **argv, char **envp);
typedef int main_fn(int argc, char **argv, char **envp);
typedef void finish_fn(void);

extern constructor_fn *const __init_array_start[], *const __init_array_end[];
void _init(void);

OLD_FUNCTION(__libc_start_main, main_fn *, int, char **, constructor_fn *, finish_fn *, finish_fn *,
             void *);

static void run_constructors(int argc, char **argv, char **envp)
{
    size_t bytes = (uintptr_t)__init_array_end - (uintptr_t)__init_array_start;

    _init();
    for (size_t i = 0; i < bytes / sizeof *__init_array_start; i++)
        __init_array_start[i](argc, argv, envp);
}

/* Before glibc 2.34, the program must bring the function that runs its constructors. */
HIDDEN int __libc_start_main(main_fn *program, int argc, char **argv, constructor_fn *none,
                             finish_fn *finish, finish_fn *finish_loader, void *stack_end)
{
    (void)none;
    return old___libc_start_main(program, argc, argv, run_constructors, finish, finish_loader,
                                 stack_end);
}

/* ---- files and threads ---- */

#define KERNEL_LAYOUT 0 /* of struct stat */

OLD_FUNCTION(__xstat, int, const char *, void *);
OLD_FUNCTION(__lxstat, int, const char *, void *);
OLD_FUNCTION(__fxstat, int, int, void *);
#ifdef __x86_64__
__asm__(".symver old___fxstatat, __fxstatat@GLIBC_2.4");
int old___fxstatat(int, int, const char *, void *, int);
#else
OLD_FUNCTION(__fxstatat, int, int, const char *, void *, int);
#endif

HIDDEN int stat(const char *path, void *out)
{
    return old___xstat(KERNEL_LAYOUT, path, out);
}

HIDDEN int lstat(const char *path, void *out)
{
    return old___lxstat(KERNEL_LAYOUT, path, out);
}

HIDDEN int fstat(int fd, void *out)
{
    return old___fxstat(KERNEL_LAYOUT, fd, out);
}

HIDDEN int fstatat(int directory, const char *path, void *out, int flags)
{
    return old___fxstatat(KERNEL_LAYOUT, directory, path, out, flags);
}

HIDDEN __typeof__(stat) stat64 __attribute__((alias("stat")));
HIDDEN __typeof__(lstat) lstat64 __attribute__((alias("lstat")));
HIDDEN __typeof__(fstat) fstat64 __attribute__((alias("fstat")));

HIDDEN ssize_t getdents64(int fd, void *entries, size_t size)
{
    return syscall(SYS_getdents64, fd, entries, size);
}

HIDDEN pid_t gettid(void)
{
    return (pid_t)syscall(SYS_gettid);
}

/* If the wall clock is set meanwhile, the wait is shorter or longer. That suits the only caller,
 * which waits until an idle thread may end. */
HIDDEN int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *until)
{
    struct timespec now, wall;

    if (clock_gettime(clock, &now) != 0 || clock_gettime(CLOCK_REALTIME, &wall) != 0)
        return -1;
    long ns = wall.tv_nsec + until->tv_nsec - now.tv_nsec + NS_PER_S;

    wall.tv_sec += until->tv_sec - now.tv_sec + ns / NS_PER_S - 1;
    wall.tv_nsec = ns % NS_PER_S;
    return sem_timedwait(semaphore, &wall);
}

/* While this is 0, libstdc++ counts references with atomic instructions. */
HIDDEN char __libc_single_threaded;

/* ---- random numbers, for libevent, expat and libstdc++ ---- */

HIDDEN void arc4random_buf(void *buffer, size_t size)
{
    for (size_t done = 0; done < size;) {
        ssize_t n = getrandom((char *)buffer + done, size - done, 0);

        if (n < 0 && errno != EINTR)
            abort();
        done += n > 0 ? (size_t)n : 0;
    }
}

HIDDEN uint32_t arc4random(void)
{
    uint32_t value = 0;

    arc4random_buf(&value, sizeof value);
    return value;
}

/* ---- C++ exceptions: libgcc asks for the unwinding table that covers an address ---- */

#if __GLIBC_PREREQ(2, 35)
struct search {
    uintptr_t address;
    struct dl_find_object *found;
};

static int search_object(struct dl_phdr_info *object, size_t size, void *context)
{
    const struct search *s = context;
    bool holds_address = false;

    (void)size;
    *s->found = (struct dl_find_object){0};
    for (size_t i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[i];
        uintptr_t start = object->dlpi_addr + segment->p_vaddr;

        if (segment->p_type == PT_LOAD && s->address - start < segment->p_memsz)
            holds_address = true;
        else if (segment->p_type == PT_GNU_EH_FRAME)
            s->found->dlfo_eh_frame = (void *)start;
    }
    return holds_address;
}

HIDDEN int _dl_find_object(void *address, struct dl_find_object *found)
{
    return dl_iterate_phdr(search_object, &(struct search){(uintptr_t)address, found}) ? 0 : -1;
}
#endif
