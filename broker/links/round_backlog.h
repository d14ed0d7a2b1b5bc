/* broker/links/round_backlog.h -- the source's ends as the rounds know them (Y19). This is a core.
 *
 * A leader does not hear the source's end while its mirror is paused, or while a quota empties the
 * Fetch responses. So each report has the last known ends, and the image gets those of a backlog.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_BACKLOG_H
#define FLUXMQ_BROKER_LINKS_ROUND_BACKLOG_H

#include "broker/links/round_topics.h"

#define ROUND_BACKLOG_ENTRIES_MAX 10000 /* topics and partitions in one command */

/* Adds the running mirrors to the report. `read_unix_ms` is a time before this round has asked for
 * the source's ends. */
void round_backlog_report(const struct round_topics *l, int64_t read_unix_ms,
                          struct round_report *out);
/* Adds what the image lacks to the command. A mirror that keeps up with a reachable source adds
 * nothing. If not all fit, `*cursor` says where the next call goes on. */
void round_backlog_plan(const struct link_rounds_view *v, const struct image *i, int32_t *cursor,
                        struct arena *a, MetaLinkFindings *out);

#endif
