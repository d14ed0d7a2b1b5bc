/* Compares what a clean stop wrote down with what is in a partition directory now.
 *
 * An operator may have moved, replaced or deleted files while the node was stopped. The files
 * outrank the clean state (D7), so an entry of the clean state is used only if the listing of its
 * directory agrees with it. No segment is opened for that.
 */
#include <string.h>

#include "protocol/base/dir_scan.h"
#include "storage/dir/log_manager.h"
#include "storage/format/swap_files.h"

struct wanted_entry {
    const char *name;
    struct dir_entry *out;
    bool found;
};

static void take_wanted(void *ctx, const struct dir_entry *e)
{
    struct wanted_entry *w = ctx;

    if (strcmp(e->name, w->name) != 0)
        return;
    *w->out = *e;
    w->out->name = NULL;
    w->found = true;
}

bool log_dir_find_entry(const struct log_dir *d, const char *name, struct dir_entry *out)
{
    struct wanted_entry w = {.name = name, .out = out};
    struct errmsg ignored;

    *out = (struct dir_entry){.name = NULL};
    return dir_list(d->env, d->path, take_wanted, &w, &ignored) == ERR_NONE && w.found;
}

struct comparison {
    const struct log *log;
    int segments_seen; /* the listing is sorted, as the segments are */
    int indexes_seen;
    bool has_topic_id;
    struct uuid topic_id;
    bool has_epochs, has_cleaned_state, has_link_state;
    int64_t changed_ms; /* the latest change of the directory or of partition.metadata */
    struct errmsg difference;
};

static void compare_segment(struct comparison *c, const struct dir_entry *e, int64_t base)
{
    const struct log *l = c->log;
    const struct segment *s =
        c->segments_seen < l->segment_count ? l->segments[c->segments_seen] : NULL;

    c->segments_seen++;
    if (s == NULL || base < s->base_offset)
        errmsg_set(&c->difference, "%s is new", e->name);
    else if (base > s->base_offset)
        errmsg_set(&c->difference, "%020lld.log is missing", (long long)s->base_offset);
    else if (e->is_dir || e->size_bytes != s->size_bytes)
        errmsg_set(&c->difference, "%s no longer has %llu bytes", e->name,
                   (unsigned long long)s->size_bytes);
}

/* The segment that begins at `base`, or NULL. */
static const struct segment *segment_at(const struct log *l, int64_t base)
{
    int low = 0, high = l->segment_count;

    while (low < high) {
        int middle = low + (high - low) / 2;

        if (l->segments[middle]->base_offset < base)
            low = middle + 1;
        else
            high = middle;
    }
    return low < l->segment_count && l->segments[low]->base_offset == base ? l->segments[low]
                                                                           : NULL;
}

static void compare_entry(void *ctx, const struct dir_entry *e)
{
    struct comparison *c = ctx;
    const struct segment *s;
    int64_t base;

    if (c->difference.text[0] != '\0')
        return;
    if (e->is_link)
        atomic_store(&c->log->dir->shared->spans_file_systems, true);
    if (segment_name_offset(e->name, ".log", &base)) {
        compare_segment(c, e, base);
    } else if (segment_name_offset(e->name, ".index", &base)) {
        s = segment_at(c->log, base);
        c->indexes_seen += s != NULL && s->offsets.stored_count > 0;
    } else if (segment_name_offset(e->name, ".timeindex", &base)) {
        s = segment_at(c->log, base);
        c->indexes_seen += s != NULL && s->times.stored_count > 0;
    } else if (strcmp(e->name, "leader-epoch-checkpoint") == 0) {
        c->has_epochs = true;
    } else if (swap_file_name(e->name)) {
        errmsg_set(&c->difference, "compaction has left %s", e->name);
    } else if (strcmp(e->name, FILE_LOST_START) == 0) {
        errmsg_set(&c->difference, "it still lacks its oldest segments");
    } else if (strcmp(e->name, FILE_CLEANED) == 0) {
        c->has_cleaned_state = true;
    } else if (strcmp(e->name, FILE_LINK) == 0) {
        c->has_link_state = true;
    } else if (strcmp(e->name, "partition.metadata") == 0) {
        c->changed_ms = MAX(c->changed_ms, e->changed_unix_ms);
    }
}

static int count_indexes(const struct log *l)
{
    int count = 0;

    for (int i = 0; i < l->segment_count; i++)
        count +=
            (l->segments[i]->offsets.stored_count > 0) + (l->segments[i]->times.stored_count > 0);
    return count;
}

/* Of the other files, compare_entry() uses only the names. */
static enum dir_interest interest_in_file(const char *name)
{
    const char *suffix = strrchr(name, '.');

    return suffix != NULL && (strcmp(suffix, ".log") == 0 || strcmp(suffix, ".metadata") == 0)
               ? DIR_DETAILS
               : DIR_NAME;
}

static void take_topic_id(void *ctx, const uint8_t *p, size_t size)
{
    struct comparison *c = ctx;
    struct errmsg ignored;

    c->has_topic_id = partition_metadata_parse(p, size, &c->topic_id, &ignored) == ERR_NONE;
}

void log_dir_note_device(struct log_dir *d, uint64_t device)
{
    if (device != 0 && device != d->format_device)
        atomic_store(&d->shared->spans_file_systems, true);
}

bool log_matches_folder(struct log *l, int64_t folder_changed_ms, int64_t stopped_ms,
                        struct errmsg *why)
{
    struct comparison c = {.log = l, .changed_ms = folder_changed_ms};
    struct dir_scan scan = {.on_entry = compare_entry,
                            .ctx = &c,
                            .interest = interest_in_file,
                            .content_name = "partition.metadata",
                            .on_content = take_topic_id};

    if (dir_scan(l->env, log_folder(l).text, &scan, why) != ERR_NONE || !c.has_topic_id) {
        why->text[0] = '\0'; /* recovery reports the cause */
        return false;
    }
    log_dir_note_device(l->dir, scan.device);
    c.changed_ms = MAX(c.changed_ms, scan.changed_unix_ms);
    if (!uuid_eq(&c.topic_id, &l->id.topic_id))
        errmsg_set(why, "partition.metadata has another topic id");
    else if (c.difference.text[0] != '\0')
        *why = c.difference;
    else if (c.segments_seen < l->segment_count)
        errmsg_set(why, "%020lld.log is missing",
                   (long long)l->segments[c.segments_seen]->base_offset);
    else if (c.indexes_seen < count_indexes(l))
        errmsg_set(why, "an index is missing");
    else if (l->epochs_saved && !c.has_epochs)
        errmsg_set(why, "leader-epoch-checkpoint is missing");
    else if (c.changed_ms > stopped_ms) /* a copy may have the same names and sizes */
        errmsg_set(why, "the directory was copied, moved or modified");
    else
        return (!c.has_cleaned_state || log_load_cleaned(l, why) == ERR_NONE) &&
               (!c.has_link_state || log_load_link(l, why) == ERR_NONE);
    return false;
}

bool log_continues(struct log *now, struct log *then)
{
    int64_t end = log_end_offset(then);

    if (!uuid_eq(&now->id.topic_id, &then->id.topic_id) || log_end_offset(now) < end)
        return false;
    if (log_start_offset(then) == end)
        return true; /* it held no record */
    /* Two logs with the same leader epoch at one offset have the same records up to there. */
    return log_start_offset(now) < end &&
           log_leader_epoch_at(now, end - 1) == log_leader_epoch_at(then, end - 1);
}
