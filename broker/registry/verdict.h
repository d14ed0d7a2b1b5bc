/* broker/registry/verdict.h -- whether a candidate is compatible with a subject's versions. */
#ifndef FLUXMQ_BROKER_REGISTRY_VERDICT_H
#define FLUXMQ_BROKER_REGISTRY_VERDICT_H

#include "broker/registry/candidate.h"

struct verdict {
    struct schema_findings findings;
    int32_t old_version; /* the version that the candidate conflicts with, or 0 */
    const char *level;
};

/* Compares the parsed candidate with the live versions that the subject's level asks for. If `only`
 * is not NULL, it is compared with that version alone. The verdict lies in the arena. */
MUST_USE bool verdict_reach(struct route *r, const struct candidate *c,
                            const struct subject_version *only, struct verdict **out);
/* The response of a check. */
void verdict_put(struct route *r, const struct verdict *v);
/* The error of a registration. */
bool verdict_fail(struct route *r, const struct verdict *v);

#endif
