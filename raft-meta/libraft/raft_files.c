/* raft-meta/libraft/raft_files.c -- checks libraft's files before it loads them; see raft_files.h.
 */
#include "raft-meta/libraft/raft_files_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/descriptors.h"
#include "raft-meta/libraft/raft_snapshot_file.h"

#define BATCH_COUNT_MAX   262144 /* as libraft */
#define SECTOR_BYTES      512u   /* what a disk writes whole or not at all */
#define SNAPSHOT_META_MAX (1u << 21)
#define FILES_MAX         65536
#define ZEROS_CHUNK       (64u << 10)
#define FORMING_NAME      "forming"
#define END_MARK          "closed-"
#define BEFORE_CUT        "a crash interrupted a truncation of the log"
#define ENTRY_CHANGE      3 /* libraft's: its data is a configuration */

/* ---- small readers ---- */

/* Eight bytes a step: the whole log is read at each start. t[0] is the plain table; t[k] advances
 * a byte past k more. */
struct crc_tables {
    uint32_t t[8][256];
};

/* MSB first, polynomial 04C11DB7. */
static void crc_tables_init(struct crc_tables *c)
{
    for (uint32_t i = 0; i < 256; i++) {
        uint32_t v = i << 24;

        for (int k = 0; k < 8; k++)
            v = (v & 0x80000000u) != 0 ? (v << 1) ^ 0x04c11db7u : v << 1;
        c->t[0][i] = v;
    }
    for (int k = 1; k < 8; k++) {
        for (uint32_t i = 0; i < 256; i++)
            c->t[k][i] = (c->t[k - 1][i] << 8) ^ c->t[0][c->t[k - 1][i] >> 24];
    }
}

static uint32_t crc_of(const struct crc_tables *c, const uint8_t *p, size_t size, uint32_t crc)
{
    for (; size >= 8; size -= 8, p += 8) {
        crc ^= load_be32(p);
        crc = c->t[7][crc >> 24] ^ c->t[6][(crc >> 16) & 255] ^ c->t[5][(crc >> 8) & 255] ^
              c->t[4][crc & 255] ^ c->t[3][p[4]] ^ c->t[2][p[5]] ^ c->t[1][p[6]] ^ c->t[0][p[7]];
    }
    while (size-- > 0)
        crc = (crc << 8) ^ c->t[0][(crc >> 24) ^ *p++];
    return crc;
}

/* Decimal digits up to `end` or a character that is none; false without any or on overflow. */
static bool take_number(const char **at, uint64_t *out)
{
    const char *p = *at;

    *out = 0;
    if (*p < '0' || *p > '9')
        return false;
    for (; *p >= '0' && *p <= '9'; p++) {
        if (*out > (UINT64_MAX - 9) / 10)
            return false;
        *out = *out * 10 + (uint64_t)(*p - '0');
    }
    *at = p;
    return true;
}

static bool take_text(const char **at, const char *text)
{
    size_t size = strlen(text);

    if (strncmp(*at, text, size) != 0)
        return false;
    *at += size;
    return true;
}

/* The first byte is zero, and each is like the one before it. */
static bool all_zero(const uint8_t *p, size_t size)
{
    return size == 0 || (p[0] == 0 && memcmp(p, p + 1, size - 1) == 0);
}

void checker_path(const struct checker *c, const char *name, char out[PATH_BYTES_MAX])
{
    (void)snprintf(out, PATH_BYTES_MAX, "%s/%s", c->o->dir, name);
}

/* ---- findings ---- */

void checker_add_finding(struct checker *c, enum raft_finding_kind kind, const char *file,
                         uint64_t offset, const char *what)
{
    struct raft_finding f = {.kind = kind, .offset = offset};

    (void)snprintf(f.file, sizeof f.file, "%s", file);
    (void)snprintf(f.what, sizeof f.what, "%s", what);
    if (kind == RAFT_TORN) {
        c->report->torn_count++;
    } else if (c->report->corrupt_count++ == 0) {
        c->report->first = f;
    }
    if (c->o->on_finding != NULL)
        c->o->on_finding(c->o->ctx, &f);
}

/* ---- what is there ---- */

static struct snapshot_name *snapshot_named(struct checker *c, const char *name, size_t size)
{
    struct snapshot_name *s;

    for (int i = 0; i < c->snapshot_count; i++) {
        if (strlen(c->snapshots[i].name) == size && strncmp(c->snapshots[i].name, name, size) == 0)
            return &c->snapshots[i];
    }
    c->snapshots = xrealloc(c->snapshots, ((size_t)c->snapshot_count + 1) * sizeof *s);
    s = &c->snapshots[c->snapshot_count++];
    *s = (struct snapshot_name){.has_meta = false};
    memcpy(s->name, name, size);
    return s;
}

static bool note_snapshot(struct checker *c, const char *name)
{
    const char *at = name;
    uint64_t term, index, time;
    struct snapshot_name *s;
    size_t size;

    if (!take_text(&at, "snapshot-") || !take_number(&at, &term) || !take_text(&at, "-") ||
        !take_number(&at, &index) || !take_text(&at, "-") || !take_number(&at, &time))
        return false;
    size = (size_t)(at - name);
    if (*at != 0 && strcmp(at, ".meta") != 0)
        return false;
    s = snapshot_named(c, name, size);
    s->term = term;
    s->index = index;
    s->time = time;
    if (*at == 0)
        s->has_data = true;
    else
        s->has_meta = true;
    return true;
}

static bool note_segment(struct checker *c, const char *name)
{
    struct segment s = {.is_open = false};
    const char *at = name;

    if (take_text(&at, "open-")) {
        s.is_open = true;
        if (!take_number(&at, &s.counter) || *at != 0)
            return false;
    } else if (!take_number(&at, &s.first) || !take_text(&at, "-") || !take_number(&at, &s.last) ||
               *at != 0 || s.first == 0 || s.last < s.first) {
        return false;
    }
    (void)snprintf(s.name, sizeof s.name, "%s", name);
    c->segments = xrealloc(c->segments, ((size_t)c->segment_count + 1) * sizeof s);
    c->segments[c->segment_count++] = s;
    return true;
}

static bool note_end_mark(struct checker *c, const char *name)
{
    uint64_t end;

    if (!take_text(&name, END_MARK) || *name == '0' || !take_number(&name, &end) || *name != 0)
        return false;
    c->marked_end = MAX(c->marked_end, end);
    return true;
}

static void end_mark_name(uint64_t end, char out[NAME_BYTES_MAX])
{
    (void)snprintf(out, NAME_BYTES_MAX, END_MARK "%" PRIu64, end);
}

static uint64_t closed_end(const struct checker *c)
{
    uint64_t end = 0;

    for (int i = 0; i < c->segment_count; i++)
        end = MAX(end, c->segments[i].last);
    return end;
}

static void on_dir_entry(void *ctx, const struct dir_entry *e)
{
    struct checker *c = ctx;

    if (e->is_dir || strlen(e->name) >= NAME_BYTES_MAX ||
        c->segment_count + c->snapshot_count >= FILES_MAX)
        return;
    if (strcmp(e->name, FORMING_NAME) == 0) {
        c->report->forming = true;
        return;
    }
    if (note_end_mark(c, e->name))
        return;
    if (strcmp(e->name, "metadata1") == 0 || strcmp(e->name, "metadata2") == 0)
        c->metadata[e->name[8] - '1'] = true;
    else if (!note_snapshot(c, e->name) && !note_segment(c, e->name))
        return;
    c->report->any = true;
    c->report->bytes_total += e->size_bytes;
}

/* Closed ones by index, then open ones by counter. */
static int by_order(const void *a, const void *b)
{
    const struct segment *x = a, *y = b;

    if (x->is_open != y->is_open)
        return x->is_open ? 1 : -1;
    if (x->is_open)
        return (x->counter > y->counter) - (x->counter < y->counter);
    return x->first != y->first ? (x->first > y->first) - (x->first < y->first)
                                : (x->last > y->last) - (x->last < y->last);
}

bool snapshot_name_is_newer(const struct snapshot_name *a, const struct snapshot_name *b)
{
    if (a->term != b->term)
        return a->term > b->term;
    if (a->index != b->index)
        return a->index > b->index;
    return a->time > b->time;
}

/* A new file: what the old one has in the page cache counts no more. */
static enum err write_again(const struct checker *c, const char *name, const uint8_t *p,
                            size_t size, struct errmsg *why)
{
    char path[PATH_BYTES_MAX];

    checker_path(c, name, path);
    return file_replace(c->o->env, path, p, size, why);
}

/* ---- who votes ---- */

/* A configuration: u8 1, u64 count, count times (u64 raft id, address and a zero, u8 role). */
static void take_configuration(struct checker *c, uint64_t index, const uint8_t *p, size_t size)
{
    if (size < 9 || index < c->configuration_index)
        return;
    c->configuration_index = index;
    c->configuration_read = true;
    c->configuration = xrealloc(c->configuration, size);
    c->configuration_size = size;
    memcpy(c->configuration, p, size);
    c->configuration_is_ours = load_le64(p + 1) == 1 && c->o->voter != NULL &&
                               size > 17 + strlen(c->o->voter) &&
                               memcmp(p + 17, c->o->voter, strlen(c->o->voter) + 1) == 0;
}

/* By the note of whom it dials. One that never had to dial has none. */
static bool dials_nobody_else(const struct checker *c)
{
    size_t node = strcspn(c->o->voter, "@") + 1;
    struct errmsg ignored;
    bool alone = true;
    char *text;
    enum err e = raft_note_read(c->o->env, c->o->dir, "voters", &text, &ignored);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND;
    for (const char *line = text; *line != 0; line += strspn(line, "\n")) {
        alone = alone && strncmp(line, c->o->voter, node) == 0;
        line += strcspn(line, "\n");
    }
    free(text);
    return alone;
}

static bool votes_alone(const struct checker *c)
{
    if (c->o->voter == NULL || (c->configuration_read && !c->configuration_is_ours))
        return false;
    if (c->report->corrupt_count == 0)
        return c->configuration_read;
    return dials_nobody_else(c); /* the newest configuration may lie in the damage, or behind it */
}

/* ---- metadata ---- */

static enum err check_metadata(struct checker *c, struct errmsg *why)
{
    uint64_t best = 0;

    for (int i = 0; i < 2; i++) {
        char path[PATH_BYTES_MAX], name[] = "metadata1";
        uint8_t *p;
        size_t size;
        enum err e;

        name[8] = (char)('1' + i);
        if (!c->metadata[i])
            continue;
        checker_path(c, name, path);
        e = file_slurp(c->o->env, path, METADATA_SIZE + 1, &p, &size, why);
        if (e == ERR_TOO_LARGE) {
            checker_add_finding(c, RAFT_CORRUPT_FILE, name, METADATA_SIZE, "the file is too long");
            c->corrupt_metadata = true;
            continue;
        }
        if (e != ERR_NONE)
            return e;
        /* The first write may have reached the disk as its size alone; a later one leaves the bytes
         * of the one before. The versions take turns: the first of metadata2 is version 2. */
        if (size < METADATA_SIZE ||
            (size == METADATA_SIZE && all_zero(p, size) && (i == 0 ? !c->metadata[1] : best < 2))) {
            checker_add_finding(c, RAFT_TORN, name, size,
                                "a crash interrupted the write of this file");
            if (c->o->cut_torn)
                e = disk_unlink(c->o->env, path, why);
        } else if (size > METADATA_SIZE || load_le64(p) != DISK_FORMAT || load_le64(p + 8) == 0) {
            checker_add_finding(c, RAFT_CORRUPT_FILE, name,
                                size > METADATA_SIZE ? METADATA_SIZE : 0,
                                "not a metadata file of format 1");
            c->corrupt_metadata = true;
        } else {
            if (load_le64(p + 8) > best) {
                best = load_le64(p + 8);
                c->report->term = load_le64(p + 16);
            }
            if (c->o->rewrite)
                e = write_again(c, name, p, size, why);
        }
        free(p);
        if (e != ERR_NONE)
            return e;
    }
    if (best == 0 && !c->corrupt_metadata && (c->segment_count > 0 || c->snapshot_count > 0)) {
        checker_add_finding(c, RAFT_CORRUPT_FILE, "metadata1", 0, "term and vote are missing");
        c->corrupt_metadata = true;
    }
    return ERR_NONE;
}

/* ---- snapshots ---- */

static bool meta_is_whole(const uint8_t *p, size_t size)
{
    struct crc_tables table;
    uint32_t crc;
    uint64_t length;

    if (size < 32 || load_le64(p) != DISK_FORMAT)
        return false;
    length = load_le64(p + 24);
    if (length == 0 || length > size - 32)
        return false;
    crc_tables_init(&table);
    crc = crc_of(&table, p + 16, 16, 0);
    return crc_of(&table, p + 32, (size_t)length, crc) == (uint32_t)load_le64(p + 8);
}

/* `kind`: what a bad one is. */
static enum err check_snapshot(struct checker *c, const struct snapshot_name *s,
                               enum raft_finding_kind kind, bool *sound, struct errmsg *why)
{
    char path[PATH_BYTES_MAX], meta[NAME_BYTES_MAX + 8];
    struct checked_snapshot *kept = c->o->newest;
    struct image *image = NULL;
    struct errmsg problem;
    uint8_t *p;
    size_t size;
    enum err e;

    *sound = false;
    (void)snprintf(meta, sizeof meta, "%s.meta", s->name);
    checker_path(c, meta, path);
    e = file_slurp(c->o->env, path, SNAPSHOT_META_MAX, &p, &size, why);
    if (e != ERR_NONE && e != ERR_TOO_LARGE)
        return e;

    bool whole = e == ERR_NONE && meta_is_whole(p, size);

    if (whole)
        take_configuration(c, load_le64(p + 16), p + 32, (size_t)load_le64(p + 24));
    if (!whole)
        checker_add_finding(c, kind, meta, 0, "it does not match its checksum");
    if (e == ERR_NONE)
        free(p);

    checker_path(c, s->name, path);
    if (kept != NULL && kept->image != NULL)
        e = snapshot_file_check_hashes(c->o->env, path, &problem);
    else
        e = snapshot_file_decode(c->o->env, path, &image, &problem);
    if (e == ERR_UNSUPPORTED_VERSION) { /* no damage, and nothing to cut */
        errmsg_set(why, "%s: %s: run the newer software that wrote it", path, problem.text);
        return ERR_CONFIG;
    }
    if (e == ERR_CORRUPT || e == ERR_TOO_LARGE) {
        checker_add_finding(c, kind, s->name, e == ERR_CORRUPT ? 0 : SNAPSHOT_BYTES_MAX,
                            problem.text);
        return ERR_NONE;
    }
    if (e != ERR_NONE) {
        errmsg_set(why, "%s: %s", path, problem.text);
        return e;
    }
    if (whole && kept != NULL && image != NULL && !c->corrupt_snapshot) {
        kept->image = image_ref(image);
        (void)snprintf(kept->name, sizeof kept->name, "%s", s->name);
    }
    image_unref(image);
    *sound = whole;
    return ERR_NONE;
}

/* The newest of those that are older than `than`, or of all; NULL: none. */
static struct snapshot_name *newest_snapshot(struct checker *c, const struct snapshot_name *than)
{
    struct snapshot_name *newest = NULL;

    for (int i = 0; i < c->snapshot_count; i++) {
        struct snapshot_name *s = &c->snapshots[i];

        /* A lone half is a snapshot that was never finished; libraft ignores and removes it. */
        if (s->has_meta && s->has_data && s != than &&
            (than == NULL || snapshot_name_is_newer(than, s)) &&
            (newest == NULL || snapshot_name_is_newer(s, newest)))
            newest = s;
    }
    return newest;
}

/* Whether the log goes on from the snapshot before this one, or from its own beginning: what it
 * covers goes only when this one is on the disk. What follows the closed segments is in open ones,
 * which do not say where they begin. */
static bool is_needless(struct checker *c, const struct snapshot_name *s)
{
    const struct snapshot_name *before = newest_snapshot(c, s);
    uint64_t next = before != NULL ? before->index + 1 : 1;
    bool goes_on = c->segment_count > 0 && c->segments[c->segment_count - 1].is_open;

    for (int i = 0; i < c->segment_count; i++)
        if (!c->segments[i].is_open && c->segments[i].first <= next &&
            (c->segments[i].last >= next || goes_on))
            return true;
    return false;
}

static enum err remove_snapshot(struct checker *c, const struct snapshot_name *s,
                                struct errmsg *why)
{
    char path[PATH_BYTES_MAX], meta[NAME_BYTES_MAX + 8];
    enum err e;

    (void)snprintf(meta, sizeof meta, "%s.meta", s->name);
    checker_path(c, s->name, path);
    e = disk_unlink(c->o->env, path, why);
    checker_path(c, meta, path);
    return e == ERR_NONE ? disk_unlink(c->o->env, path, why) : e;
}

/* raft_uv names a snapshot when it is synced; a damaged one goes if the log can do without it. */
static enum err check_newest_snapshot(struct checker *c, struct snapshot_name **newest,
                                      struct errmsg *why)
{
    while ((*newest = newest_snapshot(c, NULL)) != NULL) {
        bool needless = is_needless(c, *newest), sound;
        enum err e =
            check_snapshot(c, *newest, needless ? RAFT_TORN : RAFT_CORRUPT_FILE, &sound, why);

        if (e != ERR_NONE)
            return e;
        if (sound || !needless) {
            c->corrupt_snapshot = !sound;
            return ERR_NONE;
        }
        if (c->o->cut_torn && (e = remove_snapshot(c, *newest, why)) != ERR_NONE)
            return e;
        (*newest)->has_data = false;
    }
    return ERR_NONE;
}

/* Nothing needs an older one beside a sound newest one: what is wrong with it is no loss. */
static enum err check_older_snapshot(struct checker *c, const struct snapshot_name *s,
                                     struct errmsg *why)
{
    bool needless = !c->corrupt_snapshot, sound;
    enum err e = check_snapshot(c, s, needless ? RAFT_TORN : RAFT_CORRUPT_FILE, &sound, why);

    if (e != ERR_NONE || sound || !needless || !c->o->cut_torn)
        return e;
    return remove_snapshot(c, s, why);
}

static enum err check_snapshots(struct checker *c, struct errmsg *why)
{
    struct snapshot_name *newest;
    enum err e = check_newest_snapshot(c, &newest, why);

    for (int i = 0; i < c->snapshot_count && e == ERR_NONE; i++) {
        const struct snapshot_name *s = &c->snapshots[i];

        if (!s->has_meta || !s->has_data)
            continue;
        c->report->snapshot_count++;
        if (s != newest)
            e = check_older_snapshot(c, s, why);
    }
    if (newest != NULL) {
        c->report->snapshot_index = newest->index;
        c->last_term = newest->term;
    }
    return e;
}

/* ---- segments ---- */

enum batch_result { BATCH_OK, BATCH_BAD_HEADER, BATCH_BAD_DATA };

struct batch {
    uint64_t count;
    size_t header_at, data_at, end;
};

static enum batch_result read_batch(const struct crc_tables *table, const uint8_t *p, size_t size,
                                    size_t at, struct batch *b)
{
    size_t header_size, data_size = 0;

    if (size - at < 16)
        return BATCH_BAD_HEADER;
    b->header_at = at + 8;
    b->count = load_le64(p + b->header_at);
    if (b->count == 0 || b->count > BATCH_COUNT_MAX)
        return BATCH_BAD_HEADER;
    header_size = 8 + 16 * (size_t)b->count;
    if (header_size > size - b->header_at ||
        crc_of(table, p + b->header_at, header_size, 0) != load_le32(p + at))
        return BATCH_BAD_HEADER;
    b->data_at = b->header_at + header_size;
    for (uint64_t i = 0; i < b->count; i++)
        data_size += load_le32(p + b->header_at + 8 + 16 * i + 12);
    if (data_size > size - b->data_at ||
        crc_of(table, p + b->data_at, data_size, 0) != load_le32(p + at + 4))
        return BATCH_BAD_DATA;
    b->end = b->data_at + data_size;
    return BATCH_OK;
}

/* Where the next whole batch header is behind `at`, 0: nowhere. Blocks are written anew by each
 * append, so batches begin at multiples of 8. */
static size_t next_batch(const struct crc_tables *table, const uint8_t *p, size_t size, size_t at)
{
    struct batch b;

    for (at += 8; at + 16 <= size; at += 8) {
        uint64_t count = load_le64(p + at + 8);

        if (count != 0 && count <= BATCH_COUNT_MAX &&
            read_batch(table, p, size, at, &b) != BATCH_BAD_HEADER)
            return at;
    }
    return 0;
}

/* One write holds all batches that waited for it, and a power failure may keep its end without its
 * front. The disk lacks whole sectors then, which are the zeros that were there before. */
static bool lacks_sector(const uint8_t *p, size_t at, size_t next)
{
    while (at < next) {
        size_t end = at / SECTOR_BYTES * SECTOR_BYTES + SECTOR_BYTES;

        if (end <= next && all_zero(p + at, end - at))
            return true;
        at = end;
    }
    return false;
}

static void note_entries(struct checker *c, const struct segment *s, const uint8_t *p,
                         const struct batch *b)
{
    size_t at = b->data_at;

    for (uint64_t i = 0; i < b->count; i++) {
        const uint8_t *h = p + b->header_at + 8 + 16 * i;
        uint64_t term = load_le64(h);
        uint32_t length = load_le32(h + 12);

        if (term < c->last_term && c->next_index > c->report->snapshot_index + 1)
            checker_add_finding(c, RAFT_CORRUPT_FILE, s->name, b->header_at,
                                "an entry has a lower term than the entry before it");
        c->last_term = MAX(c->last_term, term);
        if (h[8] == ENTRY_CHANGE)
            take_configuration(c, c->next_index, p + at, length);
        if (c->o->on_entry != NULL)
            c->o->on_entry(c->o->ctx, c->next_index, term, h[8],
                           (struct bytes){p + at, (int32_t)length});
        c->report->last_index = c->next_index++;
        at += length;
    }
}

static void find_corrupt_segment(struct checker *c, struct segment *s, uint64_t offset,
                                 const char *what)
{
    checker_add_finding(c, RAFT_CORRUPT_FILE, s->name, offset, what);
    if (c->corrupt_segment == NULL) {
        c->corrupt_segment = s;
        c->corrupt_offset = offset;
        c->corrupt_kept_last = c->next_index - 1;
    }
}

enum err checker_cut_segment(struct checker *c, const struct segment *s, uint64_t at, bool durably,
                             struct errmsg *why)
{
    char path[PATH_BYTES_MAX];
    struct file *f;
    enum err e;

    checker_path(c, s->name, path);
    if (at <= 8) { /* no batch at all: libraft wants no such file */
        e = disk_unlink(c->o->env, path, why);
    } else {
        e = file_open(c->o->env, path, 0, &f, why);
        if (e != ERR_NONE)
            return e;
        e = file_truncate(f, at, why);
        if (e == ERR_NONE && durably)
            e = file_sync(f, why);
        file_unref(f);
    }
    return e != ERR_NONE || !durably ? e : dir_sync(c->o->env, c->o->dir, why);
}

/* Reads all batches; *end is behind the last good one. False: this segment is the last that can
 * be read. */
static bool scan_batches(struct checker *c, struct segment *s, const struct crc_tables *table,
                         const uint8_t *p, size_t size, bool later_data, size_t *end, bool *torn)
{
    enum batch_result r = BATCH_BAD_HEADER;
    struct batch b;
    size_t at = 8;

    *torn = false;
    *end = 8;
    if (size < 8 || load_le64(p) != DISK_FORMAT)
        at = 0;
    while (at >= 8 && at < size && (r = read_batch(table, p, size, at, &b)) == BATCH_OK) {
        note_entries(c, s, p, &b);
        at = b.end;
        *end = at;
    }
    if (at == size && at > 8)
        return true;
    if (!s->is_open) {
        find_corrupt_segment(c, s, at,
                             at == 0 ? "not a segment of format 1"
                             : r == BATCH_BAD_DATA
                                 ? "the data of a batch do not match their checksum"
                                 : "a batch header does not match its checksum");
        return false;
    }
    if (all_zero(p + at, size - at))
        return true; /* preallocated, not yet used */

    size_t next = next_batch(table, p, size, at);

    if (later_data || (next > 0 && !lacks_sector(p, at, next))) {
        find_corrupt_segment(c, s, at,
                             "a batch does not match its checksum, and later batches follow it");
        return false;
    }
    checker_add_finding(c, RAFT_TORN, s->name, at, "a crash interrupted the last write");
    *torn = true;
    return true;
}

static enum err slurp_segment(struct checker *c, const struct segment *s, uint8_t **p, size_t *size,
                              struct errmsg *why)
{
    char path[PATH_BYTES_MAX];

    checker_path(c, s->name, path);
    return file_slurp(c->o->env, path, SEGMENT_BYTES_MAX, p, size, why);
}

/* Whether the segment holds more than zeros; one that is too large is not looked through. */
static enum err holds_data(struct checker *c, const struct segment *s, bool *out,
                           struct errmsg *why)
{
    uint8_t *chunk;
    char path[PATH_BYTES_MAX];
    struct file *f;
    size_t n = 1;
    enum err e;

    checker_path(c, s->name, path);
    e = file_open(c->o->env, path, FILE_READ_ONLY, &f, why);
    if (e != ERR_NONE)
        return e;
    *out = file_size(f) > SEGMENT_BYTES_MAX;
    chunk = xmalloc(ZEROS_CHUNK);
    for (uint64_t at = 0; e == ERR_NONE && !*out && n > 0 && at < file_size(f); at += n) {
        e = file_read(f, at, chunk, ZEROS_CHUNK, &n);
        if (e == ERR_NONE)
            *out = !all_zero(chunk, n);
        else
            errmsg_set(why, "%s: cannot be read", path);
    }
    free(chunk);
    file_unref(f);
    return e;
}

/* Preallocated segments wait behind the one that is written: each start after a crash finds two. */
static enum err find_last_with_data(struct checker *c, struct errmsg *why)
{
    bool found = false;
    enum err e = ERR_NONE;
    int i = c->segment_count;

    while (e == ERR_NONE && !found && i > 0 && c->segments[i - 1].is_open)
        e = holds_data(c, &c->segments[--i], &found, why);
    c->last_with_data = found ? i : -1;
    return e;
}

static enum err check_segment(struct checker *c, int i, const struct crc_tables *table, bool *go_on,
                              struct errmsg *why)
{
    struct segment *s = &c->segments[i];
    bool torn;
    uint8_t *p = NULL;
    size_t size, end;
    enum err e;

    *go_on = s->is_open && i > c->last_with_data;
    if (*go_on) { /* zeros only */
        c->report->segment_count++;
        return c->o->cut_torn ? checker_cut_segment(c, s, 0, false, why) : ERR_NONE;
    }
    e = slurp_segment(c, s, &p, &size, why);
    if (e == ERR_TOO_LARGE) {
        find_corrupt_segment(c, s, 0, "the segment is too large");
        return ERR_NONE;
    }
    if (e != ERR_NONE)
        return e;
    c->report->segment_count++;
    *go_on = scan_batches(c, s, table, p, size, i < c->last_with_data, &end, &torn);
    if (*go_on && !s->is_open && c->next_index != s->last + 1) {
        find_corrupt_segment(c, s, end, "it holds more or fewer entries than its name says");
        *go_on = false;
    }
    /* libraft would read the zeros twice more and then cut them off. */
    if (*go_on && (torn || end < size) && c->o->cut_torn)
        e = checker_cut_segment(c, s, end, torn, why);
    if (*go_on && e == ERR_NONE && s->is_open && end > 8 && c->o->rewrite)
        e = write_again(c, s->name, p, end, why);
    free(p);
    return e;
}

/* ---- a cut that did not end ---- */

/* Where libraft was about to cut the log; 0: nowhere. A note that cannot be read now may not wait
 * for a later start: the log would have gone on behind it. (A damaged one is for the repair.) */
static enum err read_cut(struct checker *c, struct errmsg *why)
{
    const char *at;
    char *text;
    enum err e = raft_note_read(c->o->env, c->o->dir, "cutting", &text, why);

    if (e != ERR_NONE)
        return e == ERR_NOT_FOUND || e == ERR_CORRUPT ? ERR_NONE : e;
    at = text;
    if (!take_number(&at, &c->cut))
        c->cut = 0;
    free(text);
    return ERR_NONE;
}

static bool begins_behind_cut(const struct checker *c, uint64_t first)
{
    return c->cut != 0 && first > c->cut;
}

static enum err drop_segments(struct checker *c, int from, int count, const char *reason,
                              struct errmsg *why)
{
    char path[PATH_BYTES_MAX];
    enum err e = ERR_NONE;

    for (int i = from + count - 1; i >= from && e == ERR_NONE; i--) {
        checker_add_finding(c, RAFT_TORN, c->segments[i].name, 0, reason);
        checker_path(c, c->segments[i].name, path);
        if (c->o->cut_torn)
            e = disk_unlink(c->o->env, path, why);
    }
    if (count == 0) /* a log that is only a snapshot has no array of segments */
        return e;
    memmove(c->segments + from, c->segments + from + count,
            (size_t)(c->segment_count - from - count) * sizeof *c->segments);
    c->segment_count -= count;
    if (c->last_with_data >= from + count)
        c->last_with_data -= count;
    return e;
}

/* libraft cuts a closed segment by writing its front as a new one, and removes the old one and
 * those behind it afterwards, the oldest first. Nobody relies on what was to go, nor on its
 * absence: the front goes while the whole is there, and what begins behind the cut goes. (Of open
 * segments check_segments() sees where they begin.) */
static enum err end_cut(struct checker *c, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < c->segment_count && !c->segments[i].is_open && e == ERR_NONE;) {
        const struct segment *s = &c->segments[i], *next = s + 1;
        bool is_front = i + 1 < c->segment_count && !next->is_open && s->first == next->first;

        if (is_front || begins_behind_cut(c, s->first))
            e = drop_segments(c, i, 1, BEFORE_CUT, why);
        else
            i++;
    }
    return e;
}

/* Before the log goes on: from here on others rely on what follows. */
static enum err forget_cut(const struct checker *c, struct errmsg *why)
{
    enum err e = dir_sync(c->o->env, c->o->dir, why);

    return e == ERR_NONE ? raft_note_remove(c->o->env, c->o->dir, "cutting", why) : e;
}

/* ---- an installed snapshot whose log is still there ---- */

/* Whether the segment, if it can be read that far, holds the entry in that term. */
static enum err holds_entry(struct checker *c, const struct segment *s, uint64_t index,
                            uint64_t term, bool *out, struct errmsg *why)
{
    struct crc_tables table;
    uint64_t next = s->first;
    struct batch b = {.end = 8};
    uint8_t *p;
    size_t size;
    enum err e = slurp_segment(c, s, &p, &size, why);

    *out = true;
    if (e != ERR_NONE)
        return e == ERR_TOO_LARGE ? ERR_NONE : e;
    crc_tables_init(&table);
    for (; next <= index && b.end < size; next += b.count) {
        if (read_batch(&table, p, size, b.end, &b) != BATCH_OK)
            break;
        if (index < next + b.count)
            *out = load_le64(p + b.header_at + 8 + 16 * (index - next)) == term;
    }
    free(p);
    return e;
}

/* A snapshot of this voter's own covers entries that stay behind it, closed. One that was installed
 * takes the place of the whole log, whose segments are removed afterwards. What a crash has left of
 * them does not lead to the open ones, which go on from the snapshot. */
static enum err end_install(struct checker *c, struct errmsg *why)
{
    uint64_t index = c->report->snapshot_index;
    bool goes_on = false;
    enum err e = ERR_NONE;
    int count = 0;

    if (index == 0 || c->corrupt_snapshot)
        return ERR_NONE;
    for (; e == ERR_NONE && count < c->segment_count && !goes_on; count++) {
        const struct segment *s = &c->segments[count];

        if (s->is_open || s->first > index)
            break;
        if (s->last >= index)
            e = holds_entry(c, s, index, c->last_term, &goes_on, why);
    }
    return e != ERR_NONE || goes_on
               ? e
               : drop_segments(c, 0, count,
                               "a crash interrupted its replacement by a snapshot from the leader",
                               why);
}

/* The first closed segment that libraft would use: the longest run without gaps up to the last. */
static int first_used_segment(const struct checker *c)
{
    int closed = 0, first;

    while (closed < c->segment_count && !c->segments[closed].is_open)
        closed++;
    first = closed > 0 ? closed - 1 : 0;
    while (first > 0 && c->segments[first - 1].last + 1 == c->segments[first].first)
        first--;
    return first;
}

/* A cut that is under way beside a mark is that of older software, which knows no marks. */
static bool lacks_closed_end(const struct checker *c)
{
    return c->marked_end > MAX(closed_end(c), c->report->snapshot_index) && c->cut == 0 &&
           !c->corrupt_snapshot;
}

/* The open segments, from `open` on, belong behind the one that is missing. */
static void find_missing_end(struct checker *c, int open)
{
    char name[NAME_BYTES_MAX];

    end_mark_name(c->marked_end, name);
    checker_add_finding(c, RAFT_CORRUPT_FILE, name, 0,
                        "the segment that ends at this index is missing");
    if (c->corrupt_segment == NULL && open < c->segment_count)
        c->corrupt_segment = &c->segments[open];
}

static enum err check_segments(struct checker *c, struct errmsg *why)
{
    int first = first_used_segment(c), i = first;
    bool lacks_end = lacks_closed_end(c);
    uint64_t start = c->report->snapshot_index + 1;
    struct crc_tables table;
    enum err e = ERR_NONE;
    bool go_on = c->segment_count > 0;

    crc_tables_init(&table);
    c->next_index = start;
    if (go_on && !c->segments[first].is_open) {
        c->next_index = c->segments[first].first;
        if (c->next_index > start)
            find_corrupt_segment(c, &c->segments[first], 0, "the segment before it is missing");
    }
    c->report->first_index = c->next_index;
    c->last_term = c->next_index > start ? c->last_term : 0;
    for (; go_on && e == ERR_NONE && i < c->segment_count; i++) {
        if (c->segments[i].is_open && lacks_end)
            break;
        if (c->segments[i].is_open && begins_behind_cut(c, c->next_index))
            e = drop_segments(c, i, c->segment_count - i, BEFORE_CUT, why);
        else
            e = check_segment(c, i, &table, &go_on, why);
    }
    if (lacks_end)
        find_missing_end(c, i);
    if (e == ERR_NONE && c->report->corrupt_count == 0 && c->last_term > c->report->term) {
        checker_add_finding(c, RAFT_CORRUPT_FILE, "metadata1", 16,
                            "its term is less than that of the log");
        c->corrupt_metadata = true;
    }
    return e;
}

/* ---- the whole ---- */

enum err checker_run(struct checker *c, struct errmsg *why)
{
    enum err e = dir_list(c->o->env, c->o->dir, on_dir_entry, c, why);

    if (e == ERR_NOT_FOUND)
        return ERR_NONE;
    if (e != ERR_NONE)
        return e;
    if (!c->report->any)
        return ERR_NONE;
    if (c->segment_count > 0)
        qsort(c->segments, (size_t)c->segment_count, sizeof *c->segments, by_order);
    if ((e = read_cut(c, why)) != ERR_NONE || (e = find_last_with_data(c, why)) != ERR_NONE ||
        (e = end_cut(c, why)) != ERR_NONE)
        return e;
    if ((e = check_metadata(c, why)) != ERR_NONE || (e = check_snapshots(c, why)) != ERR_NONE ||
        (e = end_install(c, why)) != ERR_NONE || (e = check_segments(c, why)) != ERR_NONE)
        return e;
    c->report->votes_alone = votes_alone(c);
    if (!c->o->cut_torn)
        return checker_check_member(c, why);
    return c->cut != 0 && c->report->corrupt_count == 0 ? forget_cut(c, why) : ERR_NONE;
}

void checker_deinit(struct checker *c)
{
    free(c->configuration);
    free(c->segments);
    free(c->snapshots);
}

enum err raft_files_check(const struct raft_files_options *o, struct raft_files_report *report,
                          struct errmsg *why)
{
    struct checker c = {.o = o, .report = report};
    enum err e;

    *report = (struct raft_files_report){.any = false};
    e = checker_run(&c, why);
    checker_deinit(&c);
    return e;
}

/* ---- the mark of the closed segments' end ---- */

static void end_mark_path(const struct checker *c, uint64_t end, char out[PATH_BYTES_MAX])
{
    char name[NAME_BYTES_MAX];

    end_mark_name(end, name);
    checker_path(c, name, out);
}

/* The names that it vouches for are on the disk before it. */
static void move_end_mark(const struct checker *c, uint64_t end)
{
    char from[PATH_BYTES_MAX], to[PATH_BYTES_MAX];
    struct errmsg ignored;
    struct file *f;

    if (dir_sync(c->o->env, c->o->dir, &ignored) != ERR_NONE)
        return;
    end_mark_path(c, c->marked_end, from);
    end_mark_path(c, end, to);
    if (c->marked_end != 0)
        (void)!disk_rename(c->o->env, from, to, &ignored);
    else if (file_open(c->o->env, to, FILE_CREATE, &f, &ignored) == ERR_NONE)
        file_unref(f);
}

enum err checker_remove_end_mark(const struct checker *c, struct errmsg *why)
{
    char path[PATH_BYTES_MAX];

    if (c->marked_end == 0)
        return ERR_NONE;
    end_mark_path(c, c->marked_end, path);

    enum err e = disk_unlink(c->o->env, path, why);

    if (e != ERR_NONE)
        return e;
    do {
        e = dir_sync(c->o->env, c->o->dir, why);
    } while (descriptors_awaited(c->o->env, e));
    return e;
}

void raft_files_mark_end(struct env *env, const char *dir)
{
    struct raft_files_report report = {.any = false};
    struct checker c = {.o = &(struct raft_files_options){.env = env, .dir = dir},
                        .report = &report};
    struct errmsg ignored;

    if (dir_list(env, dir, on_dir_entry, &c, &ignored) == ERR_NONE && closed_end(&c) != 0 &&
        closed_end(&c) != c.marked_end)
        move_end_mark(&c, closed_end(&c));
    checker_deinit(&c);
}

enum err raft_files_unmark_end(struct env *env, const char *dir, struct errmsg *why)
{
    struct raft_files_report report = {.any = false};
    struct checker c = {.o = &(struct raft_files_options){.env = env, .dir = dir},
                        .report = &report};
    enum err e;

    do {
        e = dir_list(env, dir, on_dir_entry, &c, why);
    } while (descriptors_awaited(env, e));
    if (e == ERR_NONE)
        e = checker_remove_end_mark(&c, why);
    checker_deinit(&c);
    return e;
}
