/* raft-meta/image/link_notes.h -- the stored findings of cluster links (Y19).
 *
 * A link has at most one list for each kind. The image does not interpret the kinds, which
 * broker/client/link_findings.h defines.
 *
 * Thread: as the image. Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_LINK_NOTES_H
#define FLUXMQ_RAFT_META_LINK_NOTES_H

#include "raft-meta/image/link_table.h"

#define LINK_NOTES_MAX      1000 /* in each list */
#define LINK_NOTE_KINDS_MAX 32   /* stored lists of one link */
#define LINK_NOTE_BYTES_MAX 512  /* of a name, and of a text */

/* Both texts may quote the source. They are valid UTF-8 without control characters. */
struct link_note {
    struct str name;       /* of a topic, a group, an ACL or a principal */
    struct str text;       /* a sentence */
    int64_t count;         /* of offsets; 0: the finding has no count */
    int64_t since_unix_ms; /* when it was first found; 0: unknown */
    bool is_harmless;      /* it needs no action, even if others of its kind do */
};

struct link_notes {
    struct link_note *items;
    int32_t count;
    int32_t total;   /* with those beyond LINK_NOTES_MAX */
    bool is_checked; /* only in a round's report: the list replaces the earlier one */
};

/* The list is empty if none is stored. A NUL follows each text. Do not change the items. */
struct link_notes link_notes_find(const struct link_table *t, struct str link, struct str kind);
/* The link's least kind that is greater than `after`. The empty string starts and ends. */
struct str link_notes_next_kind(const struct link_table *t, struct str link, struct str after);
/* The offsets that a mirror's partitions have skipped since the last `link acknowledge`. */
int64_t link_notes_skipped(const struct link_table *t, const struct uuid *topic_id,
                           int32_t partition_count);
/* At least what the list takes in a snapshot. */
int64_t link_notes_bytes(const struct link_notes *notes);

/* ---- the next table: for the state machine and the snapshot alone ---- */

/* Replaces the list with a copy of `notes`, which may lie in the table. A total of 0 removes it.
 * Both names must pass link_name_is_valid(). */
void link_notes_put(struct link_table *t, struct str link, struct str kind,
                    const struct link_notes *notes);
void link_notes_remove_all(struct link_table *t, struct str link);

#endif
