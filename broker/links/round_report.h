/* broker/links/round_report.h -- what one round has to say, for link_rounds_describe().
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_REPORT_H
#define FLUXMQ_BROKER_LINKS_ROUND_REPORT_H

#include "broker/links/link_rounds.h"

/* The budget of an arena whose content is bounded by limits on counts. */
#define ROUND_ARENA_BYTES (SIZE_MAX / 2)
/* For such an arena. */
void *round_array(struct arena *a, size_t count, size_t size);
/* A NUL follows the copy. */
char *round_text(struct arena *a, struct str s);
#define ROUND_ARRAY(arena, type, count) ((type *)round_array(arena, (size_t)(count), sizeof(type)))

struct round_report {
    struct link_rounds_view view;
    struct link_rounds_view known; /* before this round; valid until round_report_finish() */
    struct arena arena;
};

struct round_report *round_report_new(void);
void round_report_free(struct round_report *r); /* NULL is allowed */
/* The printable form of the text, truncated to the size of an errmsg. */
struct str round_report_text(struct round_report *r, struct str s);
/* Only the first problem is kept, because later ones often follow from it. */
void round_report_problem(struct round_report *r, const char *fmt, ...) PRINTF(2, 3);
/* `notes` is a list of the report's view. */
void round_report_note(struct round_report *r, struct link_notes *notes, struct str name,
                       const char *fmt, ...) PRINTF(4, 5);
/* The same with a count. Returns the finding, or NULL if the list is full. */
struct link_note *round_report_count(struct round_report *r, struct link_notes *notes,
                                     struct str name, int64_t count, const char *fmt, ...)
    PRINTF(5, 6);

/* Y19: a finding of a stored kind ends only when a round has checked it. */

/* Sets `known` to the last report, which must outlive the round, or else to the stored findings. */
void round_report_begin(struct round_report *r, const struct round_report *last,
                        const struct image *i, struct str link);
/* Repeats the known findings with this name, which the round could not check. */
void round_report_keep(struct round_report *r, struct link_notes *notes, struct str name);
/* Sorts and dates the stored kinds. Unless a list is checked, it keeps the other known names. */
void round_report_finish(struct round_report *r, int64_t now_unix_ms);

/* False: the arena is used up. */
MUST_USE bool round_report_copy(const struct round_report *r, struct arena *a,
                                struct link_rounds_view *out);

#endif
