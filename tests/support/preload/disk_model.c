#define _GNU_SOURCE
#include "tests/support/preload/disk_model.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

#define PAGE_BYTES        ((uint64_t)4096)
#define CHUNK_BYTES       ((uint64_t)128 << 10) /* the unit of the cache: Linux's read-ahead */
#define QUEUE_DEPTH_BYTES ((uint64_t)32 << 20)  /* starting a write-back blocks beyond this */
#define NS_PER_S          ((uint64_t)1000000000)
#define DIRTY_EXPIRE_NS   (30 * NS_PER_S)  /* vm.dirty_expire_centisecs */
#define FLUSHER_PERIOD_NS (5 * NS_PER_S)   /* vm.dirty_writeback_centisecs */
#define POLL_NS           (NS_PER_S / 100) /* a waiting call sees a new setting this soon */
#define BUCKETS           4096

/* The control file. disk_model.py lists the same fields in the same order. */
struct control {
    _Atomic uint64_t bytes_per_s, sync_ns, read_ns, cache_bytes, stalled, real_syncs, evicted_at_ns;
    _Atomic uint64_t written_bytes, syncs, longest_sync_ns, largest_sync_bytes, largest_queue_bytes,
        cold_reads, read_bytes;
};

struct mapping {
    LIST_ENTRY(mapping) of_file, of_process;
    struct cached_file *file;
    uint8_t *address;
    uint64_t from, to;
    bool writable;
    uint64_t stored_end; /* the end of the last byte that was seen not to be zero */
};

struct cached_file {
    LIST_ENTRY(cached_file) link;
    LIST_HEAD(, mapping) mappings;
    dev_t device;
    ino_t inode;
    uint64_t chunks;               /* the length of both arrays */
    uint32_t *dirty;               /* for each chunk, one bit for each of its pages */
    uint64_t *cached_at;           /* for each chunk, `cache_clock` at its last use; 0: cold */
    uint64_t dirty_from, dirty_to; /* no page outside this range of pages is dirty */
    uint64_t dirty_since_ns;
};

/* Pages that were handed to the disk. They are written when `done_bytes` reaches `done_at`. */
struct request {
    STAILQ_ENTRY(request) link;
    dev_t device;
    ino_t inode;
    uint64_t from, to, done_at;
};

static struct {
    pthread_mutex_t lock;
    struct control *control;
    LIST_HEAD(, cached_file) files[BUCKETS];
    LIST_HEAD(, mapping) mappings;
    STAILQ_HEAD(, request) requests;
    /* The writes form one queue, served in order. Invariant: done_bytes <= queued_bytes. */
    uint64_t queued_bytes, done_bytes, advanced_ns, flushed_ns;
    uint64_t read_queued_bytes, read_done_bytes; /* the same for cold reads */
    /* The bytes that ever entered the cache, and their number at the last eviction. */
    uint64_t cache_clock, evicted_clock, evicted_at_ns;
} disk = {.lock = PTHREAD_MUTEX_INITIALIZER,
          .requests = STAILQ_HEAD_INITIALIZER(disk.requests),
          .cache_clock = 1};

static uint64_t ns_of(struct timespec t)
{
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static uint64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return ns_of(t);
}

static void sleep_ns(uint64_t ns)
{
    struct timespec t = {.tv_sec = (time_t)(ns / NS_PER_S), .tv_nsec = (long)(ns % NS_PER_S)};

    nanosleep(&t, NULL);
}

/* Sleeps for as long as the setting says, even if the test changes it meanwhile. */
static void sleep_for_setting(const _Atomic uint64_t *setting_ns)
{
    uint64_t began_ns = now_ns();

    for (uint64_t slept_ns = 0, wanted_ns; slept_ns < (wanted_ns = *setting_ns);
         slept_ns = now_ns() - began_ns)
        sleep_ns(MIN(wanted_ns - slept_ns, POLL_NS));
}

static uint64_t transfer_ns(uint64_t bytes)
{
    uint64_t rate = disk.control->bytes_per_s;

    return rate == 0 ? 0 : (uint64_t)((double)bytes * (double)NS_PER_S / (double)rate);
}

static void raise_to(_Atomic uint64_t *counter, uint64_t value)
{
    if (value > *counter)
        *counter = value;
}

static void *resized(void *old, size_t old_size, size_t size)
{
    uint8_t *p = realloc(old, size);

    if (p == NULL)
        abort();
    memset(p + old_size, 0, size - old_size);
    return p;
}

/* ---- pages ---- */

static uint64_t units(uint64_t bytes, uint64_t unit)
{
    return bytes / unit + (bytes % unit != 0);
}

static void grow(struct cached_file *f, uint64_t size)
{
    if (units(size, CHUNK_BYTES) <= f->chunks)
        return;

    uint64_t chunks = MAX(units(size, CHUNK_BYTES), 2 * f->chunks);

    f->dirty = resized(f->dirty, f->chunks * sizeof *f->dirty, chunks * sizeof *f->dirty);
    f->cached_at =
        resized(f->cached_at, f->chunks * sizeof *f->cached_at, chunks * sizeof *f->cached_at);
    f->chunks = chunks;
}

static bool is_cached(const struct cached_file *f, uint64_t chunk)
{
    uint64_t at = f->cached_at[chunk], limit = disk.control->cache_bytes;

    return f->dirty[chunk] != 0 ||
           (at > disk.evicted_clock && (limit == 0 || disk.cache_clock - at <= limit));
}

static bool is_range_cached(struct cached_file *f, uint64_t from, uint64_t to)
{
    grow(f, to);
    for (uint64_t chunk = from / CHUNK_BYTES; chunk < units(to, CHUNK_BYTES); chunk++) {
        if (!is_cached(f, chunk))
            return false;
    }
    return true;
}

/* Returns the bytes that were not in the cache. */
static uint64_t bring_into_cache(struct cached_file *f, uint64_t from, uint64_t to)
{
    uint64_t cold_bytes = 0;

    grow(f, to);
    for (uint64_t chunk = from / CHUNK_BYTES; chunk < units(to, CHUNK_BYTES); chunk++) {
        if (!is_cached(f, chunk)) {
            cold_bytes += CHUNK_BYTES;
            disk.cache_clock += CHUNK_BYTES;
        }
        f->cached_at[chunk] = disk.cache_clock;
    }
    return cold_bytes;
}

static void make_dirty(struct cached_file *f, uint64_t from, uint64_t to)
{
    uint64_t first = from / PAGE_BYTES, end = units(to, PAGE_BYTES);

    (void)bring_into_cache(f, from, to);
    for (uint64_t page = first; page < end; page++)
        f->dirty[page / 32] |= 1U << (page % 32);
    if (f->dirty_from >= f->dirty_to) {
        f->dirty_since_ns = disk.advanced_ns;
        f->dirty_from = f->dirty_to = first;
    }
    f->dirty_from = MIN(f->dirty_from, first);
    f->dirty_to = MAX(f->dirty_to, end);
}

/* Returns the bytes that were dirty. */
static uint64_t make_clean(struct cached_file *f, uint64_t from, uint64_t to)
{
    uint64_t first = MAX(from / PAGE_BYTES, f->dirty_from);
    uint64_t end = MIN(units(to, PAGE_BYTES), f->dirty_to), bytes = 0;

    for (uint64_t page = first; page < end; page++) {
        bytes += (f->dirty[page / 32] >> (page % 32) & 1) * PAGE_BYTES;
        f->dirty[page / 32] &= ~(1U << (page % 32));
    }
    if (first < end && first == f->dirty_from)
        f->dirty_from = end;
    else if (first < end && end == f->dirty_to)
        f->dirty_to = first;
    return bytes;
}

/* A store into a mapping is not a call, so the model looks for it. It finds appends: the pages
 * between the last byte that was not zero before and the last such byte now. It reads only pages
 * that are in memory, and those never lie beyond the file's end. */
static void find_stores(struct mapping *m)
{
    static const uint8_t zeros[PAGE_BYTES];
    uint64_t first = (m->stored_end - m->from) / PAGE_BYTES;
    uint64_t count = units(m->to - m->from, PAGE_BYTES) - first;

    if (!m->writable || m->stored_end >= m->to)
        return;

    uint8_t *in_memory = resized(NULL, 0, count);
    uint8_t *start = m->address + first * PAGE_BYTES;

    if (mincore(start, count * PAGE_BYTES, in_memory) != 0)
        count = 0;
    while (count > 0 && ((in_memory[count - 1] & 1) == 0 ||
                         memcmp(start + (count - 1) * PAGE_BYTES, zeros, PAGE_BYTES) == 0))
        count--;
    free(in_memory);

    uint64_t size = count * PAGE_BYTES;

    while (size > 0 && start[size - 1] == 0)
        size--;

    uint64_t end = m->from + first * PAGE_BYTES + size;

    if (end > m->stored_end) {
        make_dirty(m->file, m->stored_end, end);
        m->stored_end = end;
    }
}

static void find_file_stores(struct cached_file *f)
{
    struct mapping *m;

    LIST_FOREACH(m, &f->mappings, of_file)
    find_stores(m);
}

/* ---- files ---- */

static struct cached_file *find_file(const struct stat *st)
{
    struct cached_file *f;

    LIST_FOREACH(f, &disk.files[st->st_ino % BUCKETS], link)
    {
        if (f->inode == st->st_ino && f->device == st->st_dev)
            return f;
    }
    return NULL;
}

/* A file from before this process is clean. It is cached if it changed after the last eviction. */
static struct cached_file *file_of(const struct stat *st)
{
    struct cached_file *f = find_file(st);

    if (f != NULL)
        return f;
    f = resized(NULL, 0, sizeof *f);
    f->device = st->st_dev;
    f->inode = st->st_ino;
    LIST_INSERT_HEAD(&disk.files[st->st_ino % BUCKETS], f, link);
    grow(f, (uint64_t)st->st_size);
    for (uint64_t i = 0; i < f->chunks && ns_of(st->st_mtim) > disk.evicted_at_ns; i++)
        f->cached_at[i] = disk.cache_clock;
    return f;
}

static struct mapping *mapping_at(const void *address)
{
    struct mapping *m;

    LIST_FOREACH(m, &disk.mappings, of_process)
    {
        if ((uintptr_t)address - (uintptr_t)m->address < m->to - m->from)
            return m;
    }
    return NULL;
}

static void forget_mapping(struct mapping *m)
{
    LIST_REMOVE(m, of_file);
    LIST_REMOVE(m, of_process);
    free(m);
}

/* ---- the queue ---- */

/* Hands the dirty pages of the range to the disk, and returns their size. */
static uint64_t submit(struct cached_file *f, uint64_t from, uint64_t to)
{
    find_file_stores(f);

    from = MAX(from, f->dirty_from * PAGE_BYTES);
    to = MIN(to, f->dirty_to * PAGE_BYTES);

    uint64_t bytes = make_clean(f, from, to);

    if (bytes == 0)
        return 0;
    disk.queued_bytes += bytes;
    disk.control->written_bytes += bytes;
    raise_to(&disk.control->largest_queue_bytes, disk.queued_bytes - disk.done_bytes);

    struct request *r = resized(NULL, 0, sizeof *r);

    *r = (struct request){.device = f->device,
                          .inode = f->inode,
                          .from = from,
                          .to = to,
                          .done_at = disk.queued_bytes};
    STAILQ_INSERT_TAIL(&disk.requests, r, link);
    return bytes;
}

/* Submits every file that has been dirty for at least `age_ns`. */
static uint64_t submit_files(uint64_t age_ns)
{
    struct cached_file *f;
    struct mapping *m;
    uint64_t bytes = 0;

    LIST_FOREACH(m, &disk.mappings, of_process)
    find_stores(m);
    for (size_t i = 0; i < BUCKETS; i++) {
        LIST_FOREACH(f, &disk.files[i], link)
        {
            if (f->dirty_from < f->dirty_to && disk.advanced_ns - f->dirty_since_ns >= age_ns)
                bytes += submit(f, 0, DISK_FILE_END);
        }
    }
    return bytes;
}

/* Reads and writes share the bandwidth. If both wait, each gets half of it. */
static void transfer(uint64_t bytes)
{
    uint64_t writes = disk.queued_bytes - disk.done_bytes;
    uint64_t reads = disk.read_queued_bytes - disk.read_done_bytes;
    uint64_t written = MIN(writes, bytes - MIN(reads, bytes / 2));

    disk.done_bytes += written;
    disk.read_done_bytes += MIN(reads, bytes - written);
}

/* Takes the lock, and lets the disk and the kernel's flusher catch up with the clock. */
static void enter(void)
{
    pthread_mutex_lock(&disk.lock);

    uint64_t now = now_ns(), rate = disk.control->bytes_per_s;
    double possible = (double)(now - disk.advanced_ns) * (double)rate / (double)NS_PER_S;

    if (!disk.control->stalled)
        transfer(rate == 0 || possible > (double)INT64_MAX ? INT64_MAX : (uint64_t)possible);
    disk.advanced_ns = now;
    for (struct request *r;
         (r = STAILQ_FIRST(&disk.requests)) != NULL && r->done_at <= disk.done_bytes; free(r))
        STAILQ_REMOVE_HEAD(&disk.requests, link);
    if (disk.evicted_at_ns != disk.control->evicted_at_ns) {
        disk.evicted_at_ns = disk.control->evicted_at_ns;
        disk.evicted_clock = disk.cache_clock++;
    }
    if (now - disk.flushed_ns >= FLUSHER_PERIOD_NS) {
        disk.flushed_ns = now;
        (void)submit_files(DIRTY_EXPIRE_NS);
    }
}

static void leave(void)
{
    pthread_mutex_unlock(&disk.lock);
}

/* Releases the lock while it waits, so every file may be gone afterwards. */
static void wait_until(const uint64_t *done_bytes, uint64_t position)
{
    while (*done_bytes < position) {
        uint64_t ns = disk.control->stalled ? POLL_NS : transfer_ns(position - *done_bytes);

        leave();
        sleep_ns(MIN(ns, POLL_NS));
        enter();
    }
}

static void wait_while_stalled(void)
{
    while (disk.control->stalled)
        sleep_ns(POLL_NS);
}

/* Waits for the pages of the range that the disk is writing. */
static void wait_for_range(const struct stat *st, uint64_t from, uint64_t to)
{
    struct request *r;
    uint64_t position = 0;

    STAILQ_FOREACH(r, &disk.requests, link)
    {
        if (r->inode == st->st_ino && r->device == st->st_dev && r->from < to && from < r->to)
            position = r->done_at;
    }
    wait_until(&disk.done_bytes, position);
}

/* A sync ends with a flush of the device, which waits behind everything that is queued. */
static void flush_and_leave(uint64_t own_bytes)
{
    uint64_t began_ns = disk.advanced_ns;

    raise_to(&disk.control->largest_sync_bytes, own_bytes);
    wait_until(&disk.done_bytes, disk.queued_bytes);
    leave();
    wait_while_stalled();
    sleep_for_setting(&disk.control->sync_ns);
    enter();
    disk.control->syncs++;
    raise_to(&disk.control->longest_sync_ns, disk.advanced_ns - began_ns);
    leave();
}

/* ---- the interface ---- */

bool disk_open(const char *control_path)
{
    int fd = open(control_path, O_RDWR | O_CLOEXEC);

    if (fd < 0)
        return false;
    disk.control = mmap(NULL, sizeof *disk.control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    return disk.control != MAP_FAILED;
}

bool disk_passes_syncs(void)
{
    return disk.control->real_syncs != 0;
}

void disk_on_write(const struct stat *file, uint64_t from, uint64_t to)
{
    enter();
    make_dirty(file_of(file), from, to);
    leave();
}

void disk_on_truncate(const struct stat *file, uint64_t size)
{
    struct mapping *m;

    enter();

    struct cached_file *f = file_of(file);

    LIST_FOREACH(m, &f->mappings, of_file)
    {
        find_stores(m);
        m->writable = m->writable && m->to <= size; /* a read beyond the end would be a SIGBUS */
    }
    (void)make_clean(f, units(size, PAGE_BYTES) * PAGE_BYTES, DISK_FILE_END);
    leave();
}

void disk_on_delete(const struct stat *file)
{
    enter();

    struct cached_file *f = find_file(file);

    if (f != NULL) {
        for (struct mapping *m = LIST_FIRST(&f->mappings), *next; m != NULL; m = next) {
            next = LIST_NEXT(m, of_file);
            forget_mapping(m);
        }
        LIST_REMOVE(f, link);
        free(f->dirty);
        free(f->cached_at);
        free(f);
    }
    leave();
}

void disk_on_map(const struct stat *file, void *address, size_t size, uint64_t offset,
                 bool writable)
{
    struct mapping *m = resized(NULL, 0, sizeof *m);

    enter();
    *m = (struct mapping){.file = file_of(file),
                          .address = address,
                          .from = offset,
                          .to = offset + size,
                          .writable = writable,
                          .stored_end = offset};
    LIST_INSERT_HEAD(&m->file->mappings, m, of_file);
    LIST_INSERT_HEAD(&disk.mappings, m, of_process);
    leave();
}

void disk_on_populate(void *address, size_t size)
{
    enter();

    struct mapping *m = mapping_at(address);

    if (m != NULL) {
        uint64_t from = m->from + (uint64_t)((uint8_t *)address - m->address);

        make_dirty(m->file, from, from + size);
    }
    leave();
}

void disk_on_unmap(void *address)
{
    enter();

    struct mapping *m = mapping_at(address);

    if (m != NULL) {
        find_stores(m);
        forget_mapping(m);
    }
    leave();
}

void disk_write_back(const struct stat *file, uint64_t from, uint64_t to, unsigned flags)
{
    enter();
    if (flags & SYNC_FILE_RANGE_WAIT_BEFORE)
        wait_for_range(file, from, to);
    if ((flags & SYNC_FILE_RANGE_WRITE) && submit(file_of(file), from, to) > 0)
        wait_until(&disk.done_bytes, disk.queued_bytes - MIN(disk.queued_bytes, QUEUE_DEPTH_BYTES));
    if (flags & SYNC_FILE_RANGE_WAIT_AFTER)
        wait_for_range(file, from, to);
    leave();
}

void disk_sync(const struct stat *file, uint64_t from, uint64_t to)
{
    enter();
    if (file == NULL)
        flush_and_leave(submit_files(0));
    else
        flush_and_leave(S_ISREG(file->st_mode) ? submit(file_of(file), from, to) : 0);
}

void disk_sync_mapped(void *address, size_t size)
{
    enter();

    struct mapping *m = mapping_at(address);
    uint64_t from = m == NULL ? 0 : m->from + (uint64_t)((uint8_t *)address - m->address);

    flush_and_leave(m == NULL ? 0 : submit(m->file, from, from + size));
}

bool disk_is_cached(const struct stat *file, uint64_t from, uint64_t to)
{
    enter();

    struct cached_file *f = file_of(file);
    bool cached = is_range_cached(f, from, to);

    if (!cached) {
        find_file_stores(f);
        cached = is_range_cached(f, from, to);
    }
    leave();
    return cached;
}

void disk_read(const struct stat *file, uint64_t from, uint64_t to)
{
    if (disk_is_cached(file, from, to))
        return;
    wait_while_stalled();
    sleep_for_setting(&disk.control->read_ns);
    enter();

    uint64_t cold_bytes = bring_into_cache(file_of(file), from, to);
    uint64_t bytes = MIN(cold_bytes, (uint64_t)file->st_size);

    disk.read_queued_bytes += bytes;
    disk.control->read_bytes += bytes;
    disk.control->cold_reads++;
    wait_until(&disk.read_done_bytes, disk.read_queued_bytes);
    leave();
}
