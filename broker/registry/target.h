/* broker/registry/target.h -- the path and the query of a call, split and decoded.
 *
 * Thread: any; no state. Ownership: the strings lie in the arena, or in the target's text.
 */
#ifndef FLUXMQ_BROKER_REGISTRY_TARGET_H
#define FLUXMQ_BROKER_REGISTRY_TARGET_H

#include "protocol/base/arena.h"

#define TARGET_SEGMENTS_MAX   8
#define TARGET_PARAMETERS_MAX 32

struct call_target {
    int segment_count, parameter_count;
    struct str segments[TARGET_SEGMENTS_MAX];
    struct {
        struct str name, value;
    } parameters[TARGET_PARAMETERS_MAX];
};

/* The path is split before it is decoded, so a segment may hold a slash. Empty segments are
 * skipped. A plus sign is a blank only in the query. Returns false for a bad escape or at a limit.
 */
MUST_USE bool call_target_parse(struct arena *a, struct str text, struct call_target *out);
/* The value of the `index`-th parameter of that name, or the null string. */
struct str call_target_parameter(const struct call_target *t, const char *name, int index);
/* Whether the parameter is "true", in any letter case. */
bool call_target_flag(const struct call_target *t, const char *name);

#endif
