/* raft-meta/groups/regex.h -- regular expressions that clients write, by RE2: linear in the text,
 * in bounded memory, whatever they are.
 *
 * Thread: any.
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

/* The same as regex_new(), but the groups capture. Only the functions below need that. */
struct regex *regex_new_with_groups(const char *pattern, size_t size, char *why, size_t why_size);
int regex_group_count(const struct regex *r);
int regex_group_named(const struct regex *r, const char *name, size_t size); /* -1: none */

struct regex_span {
    size_t begin, end; /* equal for a group that took no part */
};
/* Finds the first match at or after `from`. Fills regex_group_count() + 1 spans, of which the first
 * is the whole match. */
bool regex_find(const struct regex *r, const char *text, size_t size, size_t from,
                struct regex_span *spans);

#ifdef __cplusplus
}
#endif

#endif
