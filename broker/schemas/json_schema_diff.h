/* broker/schemas/json_schema_diff.h -- the state of one comparison of two JSON schemas.
 *
 * The rules decide whether the reader's shape `r` accepts all that the writer's shape `w` accepts.
 * They run in two ways. A trial only finds that verdict, and stops at the first error. Otherwise
 * each finding is reported with its path.
 *
 * The errors are Confluent's. If Confluent accepts a change that makes some old values invalid, the
 * finding is a warning.
 */
#ifndef FLUXMQ_BROKER_JSON_SCHEMA_DIFF_H
#define FLUXMQ_BROKER_JSON_SCHEMA_DIFF_H

#include "broker/schemas/json_schema_shape.h"
#include "protocol/base/hmap.h"

/* Pairs inside each other. References can make this deeper than any document. */
#define JSON_DIFF_DEPTH_MAX      1000
#define JSON_DIFF_LENIENT_REMEDY "set compatibilityPolicy=LENIENT in the subject's config"

struct json_pair;

struct json_diff {
    const char *reader, *writer; /* "the new schema" and "the old schema", in either order */
    bool is_lenient;
    int64_t *steps_left;
    struct schema_findings *findings;
    struct buffer path;
    bool is_trial, trial_has_failed;
    int32_t depth;
    struct arena arena;
    struct json_shapes shapes[2];
    struct hmap pairs;
    struct json_pair *fitting; /* the pairs that were found to fit, newest first */
};

/* ---- json_schema_diff.c ---- */

/* Returns false if the steps ran out or the trial has failed, so that a loop can end. */
bool json_diff_proceed(struct json_diff *d, int64_t steps);
const struct json_shape *json_diff_shape(struct json_diff *d, const struct json_subschema *s);
/* Runs a trial. */
bool json_diff_fits(struct json_diff *d, const struct json_shape *w, const struct json_shape *r);
/* Applies the rules to a pair, as a part of the current trial or report. */
void json_diff_descend(struct json_diff *d, const struct json_shape *w, const struct json_shape *r);

/* Both add a step to the path, and return what json_diff_leave() needs to remove it. */
size_t json_diff_enter(struct json_diff *d, struct str key);
size_t json_diff_enter_index(struct json_diff *d, int32_t index);
void json_diff_leave(struct json_diff *d, size_t size);

/* The description follows "At PATH, ". */
void json_diff_error(struct json_diff *d, const char *type, const char *fmt, ...) PRINTF(3, 4);
void json_diff_warning(struct json_diff *d, const char *type, const char *fmt, ...) PRINTF(3, 4);

/* ---- json_schema_diff_rules.c ---- */

void json_diff_apply_rules(struct json_diff *d, const struct json_shape *w,
                           const struct json_shape *r);
/* For a keyword that Confluent does not compare: warns unless the reader's subschema accepts all
 * that the writer's does. NULL accepts everything. */
void json_diff_unchecked(struct json_diff *d, const struct json_subschema *w,
                         const struct json_subschema *r, struct str key);

/* ---- json_schema_diff_children.c ---- */

void json_diff_objects(struct json_diff *d, const struct json_subschema *w,
                       const struct json_subschema *r);
void json_diff_arrays(struct json_diff *d, const struct json_subschema *w,
                      const struct json_subschema *r);

/* The subschema of a keyword that has one, or NULL. */
static inline const struct json_subschema *json_diff_child(const struct json_subschema *s,
                                                           enum json_keyword_id id)
{
    const struct json_keyword *k = json_schema_keyword(s, id);

    return k != NULL ? k->schemas[0] : NULL;
}

#endif
