/* storage/tools/verify.c -- one partition's folder: which files there are, the walk over them, its
 * end.
 */
#include "storage/format/link_state.h"
#include "storage/tools/verify.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "storage/tools/verify_internal.h"

/* ---- small files ---- */

static void folder_file(const struct walk *w, const char *name, char out[VERIFY_PATH_MAX])
{
    (void)snprintf(out, VERIFY_PATH_MAX, "%s/%s", w->folder, name);
}

/* The file must be what its content, written anew, would be: else a byte of it has changed. */
static bool is_canonical(const uint8_t *p, size_t size, const struct text *expected)
{
    size_t n = expected->size;

    if (size == n + 1 && p[n] == '\n')
        size--;
    return size == n && memcmp(p, expected->ptr, n) == 0;
}

static void read_epochs(struct walk *w)
{
    struct text again = {.ptr = NULL};
    struct errmsg why = {""};
    char path[VERIFY_PATH_MAX];
    size_t size;

    folder_file(w, "leader-epoch-checkpoint", path);

    uint8_t *p = walk_slurp(w, path, &size);

    if (p == NULL)
        return;
    w->has_epochs = leader_epochs_parse(p, size, &w->epochs, &why) == ERR_NONE;
    if (w->has_epochs) {
        leader_epochs_format(&w->epochs, &again);
        if (!is_canonical(p, size, &again))
            verify_report_add(w->report, FINDING_EPOCH_CHECKPOINT, FINDING_DAMAGE, path, 0, -1, -1,
                              "the file has unexpected content or formatting");
        text_deinit(&again);
    } else {
        verify_report_add(w->report, FINDING_EPOCH_CHECKPOINT, FINDING_DAMAGE, path, 0, -1, -1,
                          "%s", why.text);
        leader_epochs_deinit(&w->epochs);
    }
    free(p);
}

static void read_metadata(struct walk *w, struct partition_summary *out)
{
    struct text again = {.ptr = NULL};
    struct errmsg why = {""};
    char path[VERIFY_PATH_MAX], found[UUID_TEXT_SIZE], expected[UUID_TEXT_SIZE];
    size_t size;

    folder_file(w, "partition.metadata", path);

    uint8_t *p = walk_slurp(w, path, &size);

    if (p == NULL) {
        if (w->facts->known)
            verify_report_add(w->report, FINDING_PARTITION_METADATA, FINDING_DAMAGE, path, 0, -1,
                              -1,
                              "the file is missing, so the topic id of this partition is unknown");
        return;
    }
    out->has_id = partition_metadata_parse(p, size, &out->topic_id, &why) == ERR_NONE;
    if (!out->has_id) {
        verify_report_add(w->report, FINDING_PARTITION_METADATA, FINDING_DAMAGE, path, 0, -1, -1,
                          "%s", why.text);
    } else {
        partition_metadata_format(&again, &out->topic_id);
        if (!is_canonical(p, size, &again))
            verify_report_add(w->report, FINDING_PARTITION_METADATA, FINDING_DAMAGE, path, 0, -1,
                              -1, "the file has unexpected content or formatting");
        text_deinit(&again);
        if (w->facts->has_topic_id && !uuid_eq(&out->topic_id, &w->facts->topic_id)) {
            uuid_format(&out->topic_id, found);
            uuid_format(&w->facts->topic_id, expected);
            verify_report_add(w->report, FINDING_PARTITION_METADATA, FINDING_DAMAGE, path, 21, -1,
                              -1, "topic id: found %s, fluxmq-clean-state says %s", found,
                              expected);
        }
    }
    free(p);
}

static void read_cleaned_state(struct walk *w)
{
    struct errmsg why = {""};
    char path[VERIFY_PATH_MAX];
    enum err e = cleaned_state_read(w->env, w->folder, &w->cleaned, &why);

    if (e == ERR_NONE)
        return;
    folder_file(w, FILE_CLEANED, path);
    verify_report_add(w->report, e == ERR_CORRUPT ? FINDING_CLEANED_STATE : FINDING_IO,
                      FINDING_DAMAGE, path, 0, -1, -1, "%s",
                      e == ERR_CORRUPT ? "the file does not match its CRC" : why.text);
    w->cleaned.touched_offset = INT64_MAX; /* no gap is taken for damage, as at a start */
}

static void check_link_state(struct walk *w)
{
    struct errmsg why = {""};
    char path[VERIFY_PATH_MAX];
    int32_t writable_epoch;
    enum err e = link_state_read(w->env, w->folder, &writable_epoch, &why);

    folder_file(w, FILE_LINK, path);
    if (e != ERR_NONE)
        verify_report_add(w->report, FINDING_IO, FINDING_DAMAGE, path, 0, -1, -1, "%s",
                          e == ERR_CORRUPT ? "the file does not match its CRC" : why.text);
}

/* ---- which files there are ---- */

struct listing {
    struct walk *w;
    bool metadata_log; /* __cluster_metadata: KRaft keeps more beside it */
    int64_t *logs;
    int log_count;
    bool looks_like_partition;
};

static void note_stray(struct listing *l, const char *name, const char *what)
{
    char path[VERIFY_PATH_MAX];

    folder_file(l->w, name, path);
    verify_report_add(l->w->report, FINDING_STRAY, FINDING_NOTE, path, 0, -1, -1, "%s", what);
}

static bool ends_with(const char *name, const char *suffix)
{
    size_t n = strlen(name), m = strlen(suffix);

    return n >= m && strcmp(name + n - m, suffix) == 0;
}

static void push_snapshot(struct walk *w, int64_t offset)
{
    w->snapshots = xrealloc(w->snapshots, (size_t)(w->snapshot_count + 1) * sizeof *w->snapshots);
    w->snapshots[w->snapshot_count++] = (struct snapshot_file){.offset = offset};
}

static void push_log(struct listing *l, int64_t base)
{
    l->logs = xrealloc(l->logs, (size_t)(l->log_count + 1) * sizeof *l->logs);
    l->logs[l->log_count++] = base; /* names come sorted */
}

static void list_file(void *ctx, const struct dir_entry *e)
{
    static const struct {
        const char *suffix, *what;
    } strays[] = {
        {".deleted", "a file that is scheduled for deletion"},
        {".cleaned", "an unfinished compaction"},
        {".swap", "a compaction that was about to take effect"},
        {".cut", "data that a recovery or repair removed from the log"},
        {".tmp", "an unfinished write"},
    };
    struct listing *l = ctx;
    int64_t offset;

    if (e->is_dir && !segment_name_offset(e->name, ".log", &offset)) {
        note_stray(l, e->name, "an unexpected directory inside a partition directory");
        return;
    }
    if (segment_name_offset(e->name, ".log", &offset)) {
        if (!swap_files_replace(&l->w->swaps, offset))
            push_log(l, offset);
        return;
    }
    if (segment_name_offset(e->name, ".log" SUFFIX_SWAP, &offset) &&
        offset < l->w->swaps.first_cleaned) {
        push_log(l, offset);
        note_stray(l, e->name,
                   "a compacted segment that the next start puts in place; it is verified instead "
                   "of the segments that it replaces");
        return;
    }
    if (segment_name_offset(e->name, ".snapshot", &offset)) {
        push_snapshot(l->w, offset);
        return;
    }
    if (segment_name_offset(e->name, ".index", &offset) ||
        segment_name_offset(e->name, ".timeindex", &offset) ||
        segment_name_offset(e->name, ".txnindex", &offset)) {
        for (int i = 0; i < l->log_count; i++) {
            if (l->logs[i] == offset)
                return;
        }
        /* ".index" sorts before ".log": look again when all are known. */
        return;
    }
    if (strcmp(e->name, FILE_GAPS) == 0) {
        l->w->gaps = true;
        return;
    }
    if (strcmp(e->name, FILE_SAVED_RUNS) == 0) {
        note_stray(l, e->name,
                   "records from the journal that the segments may lack; the next start or `fluxmq "
                   "repair --yes` writes them there");
        return;
    }
    if (strcmp(e->name, FILE_LINK) == 0) {
        check_link_state(l->w);
        return;
    }
    if (strcmp(e->name, "leader-epoch-checkpoint") == 0 ||
        strcmp(e->name, "partition.metadata") == 0 || strcmp(e->name, FILE_CLEANED) == 0 ||
        strcmp(e->name, FILE_LOST_START) == 0 ||
        (l->metadata_log &&
         (strcmp(e->name, "quorum-state") == 0 || ends_with(e->name, ".checkpoint"))))
        return;
    for (size_t i = 0; i < ARRAY_COUNT(strays); i++) {
        if (ends_with(e->name, strays[i].suffix)) {
            note_stray(l, e->name, strays[i].what);
            return;
        }
    }
    note_stray(l, e->name, "an unknown file");
}

static void list_orphan(void *ctx, const struct dir_entry *e)
{
    struct listing *l = ctx;
    int64_t offset;

    if (e->is_dir || (!segment_name_offset(e->name, ".index", &offset) &&
                      !segment_name_offset(e->name, ".timeindex", &offset) &&
                      !segment_name_offset(e->name, ".txnindex", &offset)))
        return;
    for (int i = 0; i < l->log_count; i++) {
        if (l->logs[i] == offset)
            return;
    }
    if (!swap_files_replace(&l->w->swaps, offset))
        note_stray(l, e->name, "an index without a .log file");
}

static void look_for_files(void *ctx, const struct dir_entry *e)
{
    bool *found = ctx;
    int64_t offset;

    if (!e->is_dir && (strcmp(e->name, "partition.metadata") == 0 ||
                       segment_name_offset(e->name, ".log", &offset)))
        *found = true;
}

bool verify_is_partition(struct env *env, const char *path)
{
    struct errmsg why = {""};
    bool found = false;

    return dir_list(env, path, look_for_files, &found, &why) == ERR_NONE && found;
}

/* ---- the end of the log ---- */

static void check_end(struct walk *w, int64_t first, int64_t end)
{
    const struct partition_facts *f = w->facts;
    char path[VERIFY_PATH_MAX];

    folder_file(w, "", path);
    path[strlen(path) - 1] = '\0';
    if (!f->known || !w->whole)
        return;
    if (f->recovery_point > end)
        verify_report_add(w->report, FINDING_LOG_END, FINDING_DAMAGE, path, 0, -1, end,
                          "the log ends at offset %" PRId64 ", but its recovery point is %" PRId64
                          ": records are missing",
                          end, f->recovery_point);
    else if (f->clean && f->recovery_point >= 0 && f->recovery_point != end)
        verify_report_add(w->report, FINDING_CHECKPOINT, FINDING_DAMAGE, path, 0, -1, -1,
                          "stopped cleanly at recovery point %" PRId64
                          ", but the log ends at offset %" PRId64,
                          f->recovery_point, end);
    if (f->start_offset > end)
        verify_report_add(w->report, FINDING_CHECKPOINT, FINDING_DAMAGE, path, 0, -1, -1,
                          "log-start-offset-checkpoint says %" PRId64
                          ", but the log ends at offset %" PRId64,
                          f->start_offset, end);
    if (f->high_watermark > end)
        verify_report_add(w->report, FINDING_CHECKPOINT, walk_weight(w, end), path, 0, -1, -1,
                          "replication-offset-checkpoint says %" PRId64
                          ", but the log ends at offset %" PRId64,
                          f->high_watermark, end);
    if (f->first_dirty > end)
        verify_report_add(w->report, FINDING_CHECKPOINT, walk_weight(w, end), path, 0, -1, -1,
                          "cleaner-offset-checkpoint says %" PRId64
                          ", but the log ends at offset %" PRId64,
                          f->first_dirty, end);
    if (f->high_watermark >= 0 && f->high_watermark < MAX(first, f->start_offset))
        verify_report_add(w->report, FINDING_CHECKPOINT, walk_weight(w, end), path, 0, -1, -1,
                          "replication-offset-checkpoint says %" PRId64
                          ", but the log starts at offset %" PRId64,
                          f->high_watermark, MAX(first, f->start_offset));
}

/* The first epoch begins where the log does, unless its records were never numbered. */
static void check_epoch_ends(struct walk *w, int64_t start, int64_t end)
{
    char path[VERIFY_PATH_MAX];
    const struct leader_epochs *e = &w->epochs;

    folder_file(w, "leader-epoch-checkpoint", path);
    if (!w->has_epochs) {
        /* fluxmq writes it at the first sync after the second segment has begun: the epochs of one
         * segment are in its batches. */
        int64_t due = w->facts->ours ? w->second_base : start;

        if (w->last_epoch >= 0 && w->facts->known && due != INT64_MAX)
            verify_report_add(w->report, FINDING_EPOCH_CHECKPOINT, walk_weight(w, due), path, 0, -1,
                              -1, "the file is missing, but the log has leader epoch %d",
                              w->last_epoch);
        return;
    }
    if (!w->whole || w->ended || e->count == 0)
        return;
    if (e->v[e->count - 1].start_offset > end)
        verify_report_add(w->report, FINDING_EPOCH_CHECKPOINT, walk_weight(w, end), path, 0, -1, -1,
                          "epoch %d starts at offset %" PRId64
                          ", but the log ends at offset %" PRId64,
                          e->v[e->count - 1].epoch, e->v[e->count - 1].start_offset, end);
    /* A follower of a mirror may have begun in a gap, and its first epoch at the batch after it. */
    bool begins_in_gap = w->gaps && e->v[0].start_offset > start;

    if (w->facts->known && start < end && e->v[0].start_offset != start && !begins_in_gap &&
        e->v[0].start_offset < end)
        verify_report_add(w->report, FINDING_EPOCH_CHECKPOINT, walk_weight(w, end), path, 0, -1, -1,
                          "the first epoch starts at offset %" PRId64
                          ", but the log starts at offset %" PRId64,
                          e->v[0].start_offset, start);
}

/* ---- the partition ---- */

static void walk_logs(struct walk *w, const struct listing *l)
{
    char path[VERIFY_PATH_MAX];

    w->second_base = l->log_count > 1 ? l->logs[1] : INT64_MAX;
    for (int i = 0; i < l->log_count; i++) {
        w->last_segment = i + 1 == l->log_count;
        w->next_base = w->last_segment ? INT64_MAX : l->logs[i + 1];
        if (!w->ended) {
            walk_segment(w, l->logs[i]);
            continue;
        }
        walk_path(w, l->logs[i], ".log", path);
        verify_report_add(w->report, FINDING_TORN_TAIL, FINDING_CRASH, path, 0, l->logs[i],
                          l->logs[i],
                          "this segment comes after an incomplete write (normal after a crash)");
    }
}

static void walk_init(struct walk *w)
{
    w->next_offset = w->other_next = -1;
    w->last_epoch = -1;
    w->report->descent = (struct epoch_descent){.count = 0};
    w->complained_epoch = w->complained_expected = -2;
    w->whole = true;
    w->buffer_size = (size_t)1 << 20;
    w->buffer = xmalloc(w->buffer_size);
    producer_state_init(&w->producers, 0);
    decompressor_init(&w->scratch);
}

static void walk_deinit(struct walk *w)
{
    producer_state_deinit(&w->producers);
    leader_epochs_deinit(&w->epochs);
    decompressor_deinit(&w->scratch);
    swap_files_deinit(&w->swaps);
    free(w->snapshots);
    free(w->buffer);
}

void verify_partition(struct env *env, const char *path, const struct partition_facts *facts,
                      const struct verify_options *o, struct verify_report *r,
                      struct partition_summary *out)
{
    const char *slash = strrchr(path, '/');
    struct walk w = {.env = env, .folder = path, .facts = facts, .options = o, .report = r};
    struct listing l = {.w = &w};
    struct errmsg why = {""};

    *out = (struct partition_summary){.partition = -1};
    if (!partition_folder_parse(slash != NULL ? slash + 1 : path, out->topic, &out->partition))
        out->topic[0] = '\0';
    l.metadata_log = strcmp(out->topic, "__cluster_metadata") == 0;
    r->partitions++;
    walk_init(&w);
    if (swap_files_read(env, path, &w.swaps, &why) != ERR_NONE ||
        dir_list(env, path, list_file, &l, &why) != ERR_NONE ||
        dir_list(env, path, list_orphan, &l, &why) != ERR_NONE) {
        verify_report_add(r, FINDING_IO, FINDING_DAMAGE, path, 0, -1, -1, "%s", why.text);
        free(l.logs);
        walk_deinit(&w);
        return;
    }
    read_epochs(&w);
    read_metadata(&w, out);
    read_cleaned_state(&w);

    int64_t first = l.log_count > 0 ? l.logs[0] : MAX(facts->start_offset, (int64_t)0);

    /* Without its directory's checkpoints, a log begins where its epochs do. */
    w.log_start = MAX(facts->start_offset, (int64_t)0);
    if (!facts->known && w.epochs.count > 0)
        w.log_start = w.epochs.v[0].start_offset;
    if (l.log_count > 0) {
        walk_load_first_snapshot(&w, first);
        walk_logs(&w, &l);
    }
    out->end_offset = l.log_count > 0 ? w.next_offset : first;
    if (l.log_count == 0 && facts->recovery_point > first)
        first = out->end_offset = MAX(first, (int64_t)0);
    out->start_offset = MAX(first, facts->start_offset);
    if (out->end_offset >= 0) {
        walk_check_late_snapshots(&w, out->end_offset);
        check_end(&w, first, out->end_offset);
        check_epoch_ends(&w, out->start_offset, out->end_offset);
    }
    free(l.logs);
    walk_deinit(&w);
}
