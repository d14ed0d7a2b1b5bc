/* tests/support/preload/lock_count.c -- counts how often the workers of a node take each lock.
 *
 * tests/support/harness/lock_count.py builds it into a library for LD_PRELOAD, and reads the counts
 * from the file that LOCK_COUNT names. It sees every struct mutex, and the pthread locks of the
 * node and of its libraries, but not the locks inside the C library or the kernel.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#define LOCKS_MAX     4093
#define WORKER_PREFIX "fluxmq-worker"

struct lock {
    _Atomic uint64_t address, count;
    _Atomic uint64_t workers; /* one bit for each worker that has taken it */
    _Atomic uint64_t caller;  /* the last one, relative to the program */
};

struct counts {
    _Atomic uint64_t is_on;
    /* The program's symbols env_uv_ops, with its size, and env_uv_mutex_lock. */
    uint64_t ops, ops_size, mutex_lock;
    struct lock locks[LOCKS_MAX];
};

static struct counts *counts;
static uintptr_t program;
static void (*real_mutex_lock)(void *mutex);

/* Returns 0 on any other thread. */
static uint64_t worker_bit(void)
{
    static _Thread_local char name[16];

    if (name[0] == '\0')
        (void)prctl(PR_GET_NAME, name);
    if (strncmp(name, WORKER_PREFIX, strlen(WORKER_PREFIX)) != 0)
        return 0;
    return UINT64_C(1) << (strtoul(name + strlen(WORKER_PREFIX), NULL, 10) % 64);
}

static void count(uintptr_t address, const void *caller)
{
    uint64_t worker = counts != NULL && counts->is_on ? worker_bit() : 0;

    if (worker == 0)
        return;
    for (uint64_t i = 0; i < LOCKS_MAX; i++) {
        struct lock *l = &counts->locks[(address + i) % LOCKS_MAX];
        uint64_t found = 0;

        if (atomic_compare_exchange_strong(&l->address, &found, address) || found == address) {
            l->count++;
            l->workers |= worker;
            l->caller = (uintptr_t)caller - program;
            return;
        }
    }
    abort();
}

/* NOLINTBEGIN: a type cannot be in parentheses, and the C library names the parameters otherwise.
 */
#define COUNTED(name, type)                                                                        \
    int name(type *lock)                                                                           \
    {                                                                                              \
        static int (*_Atomic real)(type *);                                                        \
                                                                                                   \
        if (real == NULL)                                                                          \
            real = (int (*)(type *))dlsym(RTLD_NEXT, #name);                                       \
        count((uintptr_t)lock, __builtin_return_address(0));                                       \
        return real(lock);                                                                         \
    }
COUNTED(pthread_mutex_lock, pthread_mutex_t)
COUNTED(pthread_mutex_trylock, pthread_mutex_t)
COUNTED(pthread_rwlock_rdlock, pthread_rwlock_t)
COUNTED(pthread_rwlock_wrlock, pthread_rwlock_t)
COUNTED(pthread_spin_lock, pthread_spinlock_t)
/* NOLINTEND */

static void counted_mutex_lock(void *mutex)
{
    count((uintptr_t)mutex, __builtin_return_address(0));
    real_mutex_lock(mutex);
}

/* The first object is the program. */
static int find_program(struct dl_phdr_info *info, size_t size, void *ctx)
{
    (void)size;
    (void)ctx;
    program = info->dlpi_addr;
    return 1;
}

/* A struct mutex calls no library, so its entry in the table of struct env is replaced. */
static void replace_mutex_lock(void)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the address comes from the symbol table */
    void (**ops)(void *) = (void (**)(void *))(program + counts->ops);
    size_t in_page = (uintptr_t)ops % (size_t)getpagesize();

    if (mprotect((char *)ops - in_page, in_page + counts->ops_size, PROT_READ | PROT_WRITE) != 0)
        abort();
    for (size_t i = 0; i < counts->ops_size / sizeof *ops; i++) {
        if ((uintptr_t)ops[i] == program + counts->mutex_lock) {
            real_mutex_lock = ops[i];
            ops[i] = counted_mutex_lock;
            return;
        }
    }
    abort();
}

__attribute__((constructor)) static void start(void)
{
    const char *path = getenv("LOCK_COUNT");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *mapped = mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (mapped == MAP_FAILED)
        abort();
    (void)close(fd);
    counts = mapped;
    (void)dl_iterate_phdr(find_program, NULL);
    replace_mutex_lock();
}
