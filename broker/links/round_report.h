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
/* False: the arena is used up. */
MUST_USE bool round_report_copy(const struct round_report *r, struct arena *a,
                                struct link_rounds_view *out);

#endif
