/* raft-meta/groups/regex.h -- regular expressions that clients write, by RE2: linear in the text,
 * in bounded memory, whatever they are.
 *
 * Thread: one at a time for each.
 */
#ifndef FLUXMQ_RAFT_META_REGEX_H
#define FLUXMQ_RAFT_META_REGEX_H

#include <stdbool.h>
#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

struct regex;

/* NULL: it is none, or takes more memory than a MiB; `why` says which. */
struct regex *regex_new(const char *pattern, size_t size, char *why, size_t why_size);
void regex_free(struct regex *r);
/* All of the text. */
bool regex_matches(const struct regex *r, const char *text, size_t size);

#ifdef __cplusplus
}
#endif

#endif
