#include "tests/sim/world/volume.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PAGE            VOLUME_PAGE
#define CHUNK           VOLUME_CHUNK
#define SECTOR          ((size_t)512) /* what a torn page is torn at */
#define PAGES_PER_CHUNK (CHUNK / PAGE)
#define PATH_BYTES_MAX  4096

struct page {
    uint8_t *saved; /* what the disk has, when it differs; NULL: zeros */
    bool changed;   /* the disk has something else than the page cache */
    bool lost;      /* and will keep it: writing it back has failed */
    bool taken;     /* it was written back since it last changed */
    bool cold;      /* not in the page cache */
    bool written;   /* ever; else it is a hole of zeros */
};

enum change_kind { CHANGE_LINK, CHANGE_UNLINK, CHANGE_RENAME };

/* A name operation that is not durable yet. */
struct change {
    enum change_kind kind;
    const char *name, *to;
    struct inode *inode; /* of LINK */
};

/* ---- inodes ---- */

static struct inode *inode_new(struct volume *v, bool is_dir)
{
    struct inode *i = xcalloc(1, sizeof *i);

    i->volume = v;
    i->number = ++v->inode_number;
    i->is_dir = is_dir;
    list_push_back(&v->inodes, &i->node);
    return i;
}

/* Memory alone. */
static void inode_drop(struct inode *i)
{
    for (size_t p = 0; p < i->page_count; p++)
        free(i->pages[p].saved);
    for (size_t c = 0; c < i->page_count / PAGES_PER_CHUNK; c++)
        free(i->chunks[c]);
    free(i->chunks);
    free(i->pages);
    free(i->now);
    free(i->durable);
    free(i->journal);
    list_remove(&i->node);
    free(i);
}

static void inode_kept(struct inode *i, int by);

/* A directory that is gone for good keeps nothing any more. */
static void inode_free(struct inode *i)
{
    for (size_t k = 0; k < i->durable_count; k++)
        inode_kept(i->durable[k].inode, -1);
    for (size_t k = 0; k < i->journal_count; k++)
        if (i->journal[k].inode != NULL)
            inode_kept(i->journal[k].inode, -1);
    inode_drop(i);
}

/* The room goes with the last name and open file; the bytes stay while a power failure may bring
 * the name back. */
static void inode_live(struct inode *i, int by)
{
    i->live += by;
    if (i->live == 0) {
        i->volume->used -= i->allocated;
        i->allocated = 0;
        i->locked = false;
        if (i->kept == 0)
            inode_free(i);
    }
}

static void inode_kept(struct inode *i, int by)
{
    i->kept += by;
    if (i->live == 0 && i->kept == 0)
        inode_free(i);
}

void inode_open(struct inode *i)
{
    inode_live(i, 1);
}

void inode_close(struct inode *i)
{
    inode_live(i, -1);
}

uint64_t volume_free_bytes(const struct volume *v)
{
    uint64_t taken = v->used + v->hog;

    return taken < v->total ? v->total - taken : 0;
}

bool inode_allocate(struct inode *i, uint64_t end)
{
    uint64_t want = (end + PAGE - 1) / PAGE * PAGE;

    if (want <= i->allocated)
        return true;
    if (want - i->allocated > volume_free_bytes(i->volume))
        return false;
    if (i->volume->quota > 0 && i->volume->used + want - i->allocated > i->volume->quota)
        return false;
    i->volume->used += want - i->allocated;
    i->allocated = want;
    return true;
}

void inode_give_back(struct inode *i, uint64_t end)
{
    uint64_t keep = (end + PAGE - 1) / PAGE * PAGE;

    if (keep < i->allocated) {
        i->volume->used -= i->allocated - keep;
        i->allocated = keep;
    }
    i->reserved_bytes = MIN(i->reserved_bytes, keep);
}

/* ---- pages ---- */

static void grow_pages(struct inode *i, size_t pages)
{
    size_t count = i->page_count;

    if (pages <= count)
        return;
    count = MAX(pages, count * 2);
    count = (count + PAGES_PER_CHUNK - 1) / PAGES_PER_CHUNK * PAGES_PER_CHUNK;
    i->pages = xrealloc(i->pages, count * sizeof *i->pages);
    memset(i->pages + i->page_count, 0, (count - i->page_count) * sizeof *i->pages);
    i->chunks = xrealloc(i->chunks, count / PAGES_PER_CHUNK * sizeof *i->chunks);
    memset(i->chunks + i->page_count / PAGES_PER_CHUNK, 0,
           (count - i->page_count) / PAGES_PER_CHUNK * sizeof *i->chunks);
    i->page_count = count;
}

/* NULL: zeros. */
static uint8_t *page_bytes(const struct inode *i, size_t page)
{
    size_t count = i->is_small ? 1 : i->page_count;
    uint8_t *c = page < count ? i->chunks[page / PAGES_PER_CHUNK] : NULL;

    return c != NULL ? c + page % PAGES_PER_CHUNK * PAGE : NULL;
}

static void make_large(struct inode *i)
{
    if (!i->is_small)
        return;
    i->chunks[0] = xrealloc(i->chunks[0], CHUNK);
    memset(i->chunks[0] + PAGE, 0, CHUNK - PAGE);
    i->is_small = false;
}

const uint8_t *inode_page(struct inode *i, size_t page)
{
    make_large(i);
    return page_bytes(i, page);
}

static uint8_t *page_make(struct inode *i, size_t page)
{
    grow_pages(i, page + 1);
    if (page > 0)
        make_large(i);
    if (i->chunks[page / PAGES_PER_CHUNK] == NULL) {
        i->is_small = page == 0 && i->page_count == PAGES_PER_CHUNK;
        i->chunks[page / PAGES_PER_CHUNK] = xcalloc(1, i->is_small ? PAGE : CHUNK);
    }
    return page_bytes(i, page);
}

/* Before the first change after it was durable: what the disk has is kept. */
static void page_will_change(struct inode *i, size_t page)
{
    struct page *p = &i->pages[page];

    if (!p->changed) {
        p->changed = true;
        if (p->written) {
            p->saved = xmalloc(PAGE);
            memcpy(p->saved, page_bytes(i, page), PAGE);
        }
        if (i->changed_first == i->changed_end) {
            i->changed_first = page;
            i->changed_end = page + 1;
        } else {
            i->changed_first = MIN(i->changed_first, page);
            i->changed_end = MAX(i->changed_end, page + 1);
        }
    }
    p->lost = p->taken = false;
    p->cold = false;
}

static void page_is_durable(struct page *p)
{
    free(p->saved);
    p->saved = NULL;
    p->changed = false;
}

/* Back to what the disk has. */
static void page_revert(struct inode *i, size_t page)
{
    struct page *p = &i->pages[page];

    if (page_bytes(i, page) != NULL) {
        if (p->saved != NULL)
            memcpy(page_bytes(i, page), p->saved, PAGE);
        else
            memset(page_bytes(i, page), 0, PAGE);
    }
    i->last_batch = 0;
    p->written = p->saved != NULL;
    p->lost = false;
    page_is_durable(p);
}

/* Each sector as one or the other. */
static void page_tear(struct inode *i, size_t page)
{
    struct page *p = &i->pages[page];
    uint64_t which = sim_random(i->volume->sim, DICE_DISK);
    uint8_t *bytes = page_make(i, page);

    for (size_t s = 0; s < PAGE / SECTOR; s++) {
        if ((which >> s & 1) == 0)
            continue;
        if (p->saved != NULL)
            memcpy(bytes + s * SECTOR, p->saved + s * SECTOR, SECTOR);
        else
            memset(bytes + s * SECTOR, 0, SECTOR);
    }
    page_is_durable(p);
}

static bool is_zero(const uint8_t *p, size_t size)
{
    return size == 0 || (p[0] == 0 && memcmp(p, p + 1, size - 1) == 0);
}

void inode_write(struct inode *i, uint64_t offset, const void *bytes, size_t size)
{
    const uint8_t *p = bytes;

    if (offset <= i->last_batch)
        i->last_batch = 0;
    while (size > 0) {
        size_t page = (size_t)(offset / PAGE), at = (size_t)(offset % PAGE);
        size_t n = MIN(size, PAGE - at);

        grow_pages(i, page + 1);
        if (i->pages[page].written || !is_zero(p, n)) { /* zeros in a hole are no change */
            page_make(i, page);
            page_will_change(i, page);
            memcpy(page_bytes(i, page) + at, p, n);
            i->pages[page].written = true;
        }
        p += n;
        offset += n;
        size -= n;
    }
}

void inode_read(const struct inode *i, uint64_t offset, void *to, size_t size)
{
    uint8_t *p = to;

    while (size > 0) {
        size_t page = (size_t)(offset / PAGE), at = (size_t)(offset % PAGE);
        size_t n = MIN(size, PAGE - at);
        const uint8_t *bytes = page_bytes(i, page);

        if (bytes != NULL)
            memcpy(p, bytes + at, n);
        else
            memset(p, 0, n);
        p += n;
        offset += n;
        size -= n;
    }
}

/* Zeros from `size` on, in the page cache; the disk keeps what it has until a sync. */
void inode_cut(struct inode *i, uint64_t size)
{
    size_t page = (size_t)(size / PAGE), at = (size_t)(size % PAGE);

    for (; page < i->page_count; page++, at = 0) {
        if (!i->pages[page].written)
            continue;
        page_will_change(i, page);
        memset(page_bytes(i, page) + at, 0, PAGE - at);
        if (at == 0)
            i->pages[page].written = i->pages[page].saved != NULL;
    }
    i->size = size;
    i->last_batch = 0;
}

bool inode_is_cold(const struct inode *i, uint64_t offset, size_t size)
{
    size_t last = size > 0 ? (size_t)((offset + size - 1) / PAGE) : 0;

    for (size_t p = (size_t)(offset / PAGE); size > 0 && p <= last && p < i->page_count; p++)
        if (i->pages[p].cold)
            return true;
    return false;
}

void inode_warm(struct inode *i, uint64_t offset, size_t size)
{
    size_t last = size > 0 ? (size_t)((offset + size - 1) / PAGE) : 0;

    for (size_t p = (size_t)(offset / PAGE); size > 0 && p <= last && p < i->page_count; p++)
        i->pages[p].cold = false;
}

/* Clean pages leave the page cache; with them goes what could not be written back. */
void inode_evict(struct inode *i)
{
    i->evicted_at = sim_now(i->volume->sim);
    for (size_t p = 0; p < i->page_count; p++) {
        if (i->pages[p].lost)
            page_revert(i, p);
        i->pages[p].cold = i->pages[p].written && !i->pages[p].changed;
    }
}

uint64_t inode_durable_prefix(const struct inode *i)
{
    static const uint8_t zeros[PAGE];
    uint64_t size = MIN(i->size, i->durable_size);

    for (size_t p = i->changed_first; p < i->changed_end && p * PAGE < size; p++) {
        const uint8_t *disk = i->pages[p].saved != NULL ? i->pages[p].saved : zeros;
        size_t at = 0;

        if (!i->pages[p].changed)
            continue;
        for (size_t step = PAGE; step > 0 && at < PAGE; step /= 2)
            if (memcmp(disk + at, page_bytes(i, p) + at, step) == 0)
                at += step;
        if (at < PAGE)
            return MIN(size, p * PAGE + at);
    }
    return size;
}

void inode_commit_from(struct inode *i, uint64_t offset)
{
    size_t first = (size_t)(offset / PAGE);
    bool left = first > i->changed_first;

    for (size_t p = MAX(first, i->changed_first); p < i->changed_end; p++) {
        if (i->pages[p].lost)
            left = true;
        else if (i->pages[p].changed)
            page_is_durable(&i->pages[p]);
    }
    if (!left)
        i->changed_first = i->changed_end = 0;
    i->durable_size = i->size;
}

void inode_commit(struct inode *i)
{
    inode_commit_from(i, 0);
}

/* Writing back fails: the pages count as clean, and the disk has what it had. */
void inode_lose(struct inode *i)
{
    for (size_t p = i->changed_first; p < i->changed_end; p++)
        if (i->pages[p].changed)
            i->pages[p].lost = true;
}

void inode_write_back(struct inode *i, uint64_t offset, uint64_t size)
{
    for (size_t p = (size_t)(offset / PAGE); p < (offset + size) / PAGE && p < i->page_count; p++)
        i->pages[p].taken = true;
}

void inode_lose_dirty(struct inode *i)
{
    for (size_t p = i->changed_first; p < i->changed_end; p++)
        if (i->pages[p].changed && !i->pages[p].taken)
            i->pages[p].lost = true;
}

bool inode_has_lost(const struct inode *i, uint64_t offset, uint64_t size)
{
    for (size_t p = (size_t)(offset / PAGE); p * PAGE < offset + size && p < i->page_count; p++)
        if (i->pages[p].lost)
            return true;
    return false;
}

/* ---- names ---- */

struct name {
    struct hmap_node node;
    char text[];
};

static const char *name_of(struct volume *v, const char *text)
{
    size_t size = strlen(text) + 1;
    uint64_t hash = hmap_hash(&v->names, text, size);
    struct name *n;

    for (struct hmap_node *h = hmap_first_with_hash(&v->names, hash); h != NULL;
         h = hmap_next_with_hash(h)) {
        n = CONTAINER_OF(h, struct name, node);
        if (strcmp(n->text, text) == 0)
            return n->text;
    }
    n = xmalloc(sizeof *n + size);
    memcpy(n->text, text, size);
    hmap_insert(&v->names, &n->node, hash);
    return n->text;
}

/* Room for one more of `count`, which only this has made grow. */
static void *grown(void *v, size_t count, size_t size)
{
    return (count & (count - 1)) == 0 ? xrealloc(v, MAX(count * 2, (size_t)1) * size) : v;
}

static size_t entry_at(const struct entry *v, size_t count, const char *name, bool *found)
{
    size_t low = 0, high = count;

    *found = false;
    while (low < high) {
        size_t mid = (low + high) / 2;
        int c = strcmp(v[mid].name, name);

        if (c == 0) {
            *found = true;
            return mid;
        }
        if (c < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

struct inode *dir_find(const struct inode *dir, const char *name)
{
    bool found;
    size_t at = entry_at(dir->now, dir->now_count, name, &found);

    return found ? dir->now[at].inode : NULL;
}

struct inode *dir_find_durable(const struct inode *dir, const char *name)
{
    bool found;
    size_t at = entry_at(dir->durable, dir->durable_count, name, &found);

    return found ? dir->durable[at].inode : NULL;
}

/* Returns what the name was before. */
static struct inode *entry_put(struct entry **v, size_t *count, const char *name, struct inode *i)
{
    bool found;
    size_t at = entry_at(*v, *count, name, &found);
    struct inode *before = found ? (*v)[at].inode : NULL;

    if (!found) {
        *v = grown(*v, *count, sizeof **v);
        memmove(*v + at + 1, *v + at, (*count - at) * sizeof **v);
        (*count)++;
        (*v)[at].name = name;
    }
    (*v)[at].inode = i;
    return before;
}

static struct inode *entry_take(struct entry *v, size_t *count, const char *name)
{
    bool found;
    size_t at = entry_at(v, *count, name, &found);
    struct inode *i;

    if (!found)
        return NULL;
    i = v[at].inode;
    memmove(v + at, v + at + 1, (*count - at - 1) * sizeof *v);
    (*count)--;
    return i;
}

static void journal_add(struct inode *dir, enum change_kind kind, const char *name, const char *to,
                        struct inode *i)
{
    dir->journal = grown(dir->journal, dir->journal_count, sizeof *dir->journal);
    dir->journal[dir->journal_count++] =
        (struct change){.kind = kind, .name = name, .to = to, .inode = i};
    if (i != NULL)
        inode_kept(i, 1);
}

static void durable_put(struct inode *dir, const char *name, struct inode *i)
{
    struct inode *before = entry_put(&dir->durable, &dir->durable_count, name, i);

    inode_kept(i, 1);
    if (before != NULL)
        inode_kept(before, -1);
}

/* The first `n` operations of the journal come into force on the disk. */
static void journal_apply(struct inode *dir, size_t n)
{
    for (size_t k = 0; k < n; k++) {
        struct change *c = &dir->journal[k];
        struct inode *i;

        if (c->kind == CHANGE_LINK) {
            durable_put(dir, c->name, c->inode);
            continue;
        }
        i = entry_take(dir->durable, &dir->durable_count, c->name);
        if (i == NULL)
            continue;
        if (c->kind == CHANGE_RENAME)
            durable_put(dir, c->to, i);
        inode_kept(i, -1);
    }
}

static void journal_clear(struct inode *dir)
{
    for (size_t k = 0; k < dir->journal_count; k++)
        if (dir->journal[k].inode != NULL)
            inode_kept(dir->journal[k].inode, -1);
    dir->journal_count = 0;
}

void dir_commit(struct inode *dir)
{
    journal_apply(dir, dir->journal_count);
    journal_clear(dir);
}

static void link_now(struct inode *dir, const char *name, struct inode *i)
{
    struct inode *before = entry_put(&dir->now, &dir->now_count, name, i);

    inode_live(i, 1);
    if (before != NULL)
        inode_live(before, -1);
}

void dir_link(struct inode *dir, const char *name, struct inode *i)
{
    name = name_of(dir->volume, name);
    link_now(dir, name, i);
    journal_add(dir, CHANGE_LINK, name, NULL, i);
}

struct inode *dir_make(struct inode *dir, const char *name, bool is_dir)
{
    struct inode *i = inode_new(dir->volume, is_dir);

    dir_link(dir, name, i);
    return i;
}

void dir_rename(struct inode *dir, const char *name, struct inode *to_dir, const char *to)
{
    struct inode *i = entry_take(dir->now, &dir->now_count, name);

    name = name_of(dir->volume, name);
    to = name_of(dir->volume, to);
    link_now(to_dir, to, i);
    inode_live(i, -1);
    if (dir == to_dir) {
        journal_add(dir, CHANGE_RENAME, name, to, NULL);
    } else { /* a power failure may leave it under both names, or under none */
        journal_add(to_dir, CHANGE_LINK, to, NULL, i);
        journal_add(dir, CHANGE_UNLINK, name, NULL, NULL);
    }
}

void dir_remove(struct inode *dir, const char *name)
{
    struct inode *i = entry_take(dir->now, &dir->now_count, name);

    journal_add(dir, CHANGE_UNLINK, name_of(dir->volume, name), NULL, NULL);
    inode_live(i, -1);
}

struct inode *volume_walk(struct volume *v, const char *path, char name[VOLUME_NAME_SIZE])
{
    struct inode *dir = v->root;

    name[0] = '\0';
    while (*path == '/')
        path++;
    while (*path != '\0') {
        size_t size = strcspn(path, "/");

        if (name[0] != '\0') {
            dir = dir_find(dir, name);
            if (dir == NULL || !dir->is_dir)
                return NULL;
        }
        CHECK(size < VOLUME_NAME_SIZE);
        memcpy(name, path, size);
        name[size] = '\0';
        path += size;
        while (*path == '/')
            path++;
    }
    return dir;
}

struct inode *volume_find(struct volume *v, const char *path)
{
    char name[VOLUME_NAME_SIZE];
    struct inode *dir = volume_walk(v, path, name);

    if (dir == NULL)
        return NULL;
    return name[0] == '\0' ? dir : dir_find(dir, name);
}

/* ---- reaching the disk ---- */

void volume_commit(struct volume *v)
{
    list_for_each_safe (n, &v->inodes) {
        struct inode *i = list_entry(n, struct inode, node);

        if (!i->is_dir)
            inode_commit(i);
    }
    /* Journals free what they alone kept: one directory at a time, from the top. */
    for (bool again = true; again;) {
        again = false;
        list_for_each (n, &v->inodes) {
            struct inode *i = list_entry(n, struct inode, node);

            if (i->is_dir && i->journal_count > 0) {
                dir_commit(i);
                again = true;
                break;
            }
        }
    }
}

/* ---- life ---- */

void volume_init(struct volume *v, struct sim *s, uint64_t bytes)
{
    *v = (struct volume){.sim = s, .total = bytes};
    list_init(&v->inodes);
    hmap_init(&v->names, 0);
    v->root = inode_new(v, true);
    v->root->live = v->root->kept = 1;
}

void volume_deinit(struct volume *v)
{
    while (!list_empty(&v->inodes))
        inode_drop(list_entry(list_first(&v->inodes), struct inode, node));
    for (struct hmap_node *n = hmap_begin(&v->names); n != NULL;) {
        struct hmap_node *after = hmap_after(&v->names, n);

        free(CONTAINER_OF(n, struct name, node));
        n = after;
    }
    hmap_deinit(&v->names);
}

/* ---- power failures ---- */

static void power_fail_file(struct inode *i)
{
    struct sim *s = i->volume->sim;
    uint64_t low = MIN(i->size, i->durable_size), high = MAX(i->size, i->durable_size);
    uint64_t kind = sim_below(s, DICE_DISK, 3);
    /* Most pages of a file share its fate. */
    uint64_t mostly = sim_below(s, DICE_DISK, 3);

    for (size_t p = i->changed_first; p < i->changed_end; p++) {
        uint64_t fate = sim_below(s, DICE_DISK, 2) == 0 ? mostly : sim_below(s, DICE_DISK, 3);

        if (!i->pages[p].changed)
            continue;
        if (i->pages[p].lost || fate == 0)
            page_revert(i, p);
        else if (fate == 1)
            page_is_durable(&i->pages[p]);
        else
            page_tear(i, p);
    }
    i->changed_first = i->changed_end = 0;
    if (kind == 0)
        i->size = i->durable_size;
    else if (kind == 1 && high > low)
        i->size = low + sim_below(s, DICE_DISK, high - low + 1);
    inode_cut(i, i->size);
    inode_commit(i);
    inode_give_back(i, MAX(i->size, i->reserved_bytes));
    inode_evict(i);
}

/* As many of the unsynced name operations as the seed says, in their order. */
static void power_fail_names(struct inode *dir)
{
    struct sim *s = dir->volume->sim;
    size_t n = (size_t)sim_below(s, DICE_DISK, dir->journal_count + 1);

    if (sim_below(s, DICE_DISK, 3) == 0)
        n = sim_below(s, DICE_DISK, 2) == 0 ? 0 : dir->journal_count;
    journal_apply(dir, n);
    journal_clear(dir);
}

static void mark_live(struct inode *dir)
{
    for (size_t k = 0; k < dir->durable_count; k++) {
        struct inode *i = dir->durable[k].inode;

        i->live++;
        if (i->is_dir)
            mark_live(i);
    }
}

/* Names are what the disk has; what no name reaches any more is gone. */
static void rebuild_names(struct volume *v)
{
    list_for_each (n, &v->inodes)
        list_entry(n, struct inode, node)->live = 0;
    v->root->live = 1;
    mark_live(v->root);
    v->used = 0;
    list_for_each (n, &v->inodes) {
        struct inode *i = list_entry(n, struct inode, node);

        i->now_count = 0;
        for (size_t k = 0; k < i->durable_count; k++) {
            i->now = grown(i->now, k, sizeof *i->now);
            i->now[i->now_count++] = i->durable[k];
        }
        i->allocated = i->live > 0 && !i->is_dir
                           ? MAX((i->size + PAGE - 1) / PAGE * PAGE, i->reserved_bytes)
                           : 0;
        v->used += i->allocated;
    }
    list_for_each_safe (n, &v->inodes) {
        struct inode *i = list_entry(n, struct inode, node);

        if (i->live == 0)
            inode_drop(i); /* what it named is not live either */
    }
}

void volume_power_failure(struct volume *v)
{
    list_for_each (n, &v->inodes) {
        struct inode *i = list_entry(n, struct inode, node);

        i->live++; /* nothing is freed while it goes on */
    }
    list_for_each (n, &v->inodes) {
        struct inode *i = list_entry(n, struct inode, node);

        if (i->is_dir)
            power_fail_names(i);
        else
            power_fail_file(i);
    }
    rebuild_names(v);
}

/* ---- bit flips ---- */

struct candidates {
    const char *pattern;
    uint64_t count, chosen;
    struct inode *inode;
    char path[256];
};

static void visit_files(const struct inode *dir, const char *path, struct candidates *c)
{
    for (size_t k = 0; k < dir->durable_count; k++) {
        struct inode *i = dir->durable[k].inode;
        char at[PATH_BYTES_MAX];

        (void)snprintf(at, sizeof at, "%s/%s", path, dir->durable[k].name);
        if (i->is_dir) {
            visit_files(i, at, c);
        } else if (i->durable_size > 0 && (c->pattern == NULL || strstr(at, c->pattern) != NULL) &&
                   c->count++ == c->chosen) {
            c->inode = i;
            (void)snprintf(c->path, sizeof c->path, "%.255s", at);
        }
    }
}

/* An entry of kept records shares segments with its log. The oracle needs the log's name. */
static void find_name_in_log(const struct inode *dir, const char *path, struct candidates *c)
{
    for (size_t k = 0; k < dir->durable_count; k++) {
        const struct inode *i = dir->durable[k].inode;
        char at[PATH_BYTES_MAX];

        (void)snprintf(at, sizeof at, "%s/%s", path, dir->durable[k].name);
        if (i->is_dir)
            find_name_in_log(i, at, c);
        else if (i == c->inode && strstr(at, "-salvage/") == NULL && strstr(at, "-delete/") == NULL)
            (void)snprintf(c->path, sizeof c->path, "%.255s", at);
    }
}

/* A batch's leader epoch lies outside its CRC: one that fits its neighbours is believed, and goes
 * on to whoever follows, as in Kafka. */
static bool is_leader_epoch(const struct inode *i, uint64_t offset)
{
    uint8_t head[12]; /* base offset, length */
    uint64_t at = 0, size = 0;

    do {
        at += size;
        inode_read(i, at, head, sizeof head);
        size = load_be32(head + 8);
        if (size == 0) /* room behind the last batch */
            return false;
        size += sizeof head;
    } while (at + size <= offset);
    return offset >= at + 12 && offset < at + 16;
}

bool volume_flip_bit(struct volume *v, const char *pattern, char what[256])
{
    struct candidates c = {.pattern = pattern, .chosen = UINT64_MAX};
    uint64_t offset;
    size_t page;
    uint8_t bit, *bytes;

    visit_files(v->root, "", &c);
    if (c.count == 0)
        return false;
    c.chosen = sim_below(v->sim, DICE_FAULTS, c.count);
    c.count = 0;
    visit_files(v->root, "", &c);
    find_name_in_log(v->root, "", &c);
    offset = sim_below(v->sim, DICE_FAULTS, c.inode->durable_size);
    bit = (uint8_t)(1u << sim_below(v->sim, DICE_FAULTS, 8));
    if (strstr(c.path, ".log") != NULL && is_leader_epoch(c.inode, offset))
        offset -= 4; /* the length */
    page = (size_t)(offset / PAGE);
    bytes = page_make(c.inode, page);
    if (c.inode->pages[page].changed && c.inode->pages[page].saved != NULL)
        bytes = c.inode->pages[page].saved;
    bytes[offset % PAGE] ^= bit;
    v->has_flipped_bit = true;
    c.inode->pages[page].written = true;
    c.inode->pages[page].cold = !c.inode->pages[page].changed;
    (void)snprintf(what, 256, "%.200s offset %llu", c.path, (unsigned long long)offset);
    return true;
}
