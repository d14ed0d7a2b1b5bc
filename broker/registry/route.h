/* broker/registry/route.h -- one run of a call against one image, and what all routes share.
 *
 * This is a core. A run reads the call and the image, and yields a response or a change to propose.
 * It has no other effect, so registry.c can repeat it with a newer image or a larger budget.
 *
 * A function that returns bool returns false after it has set the run's result. Its caller then
 * returns too.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_REGISTRY_ROUTE_H
#define FLUXMQ_BROKER_REGISTRY_ROUTE_H

#include "broker/registry/registry.h"
#include "broker/registry/schema_cache.h"
#include "broker/registry/target.h"
#include "broker/schemas/json_node.h"
#include "broker/security/audit.h"
#include "raft-meta/image/acl.h"

/* Confluent's error codes. The first three digits are the HTTP status. */
enum api_error {
    API_BAD_REQUEST = 400,
    API_NO_ROUTE = 404,
    API_WRONG_METHOD = 405,
    API_DENIED = 40301,
    API_SUBJECT_NOT_FOUND = 40401,
    API_VERSION_NOT_FOUND = 40402,
    API_SCHEMA_NOT_FOUND = 40403,
    API_SUBJECT_SOFT_DELETED = 40404,
    API_SUBJECT_NOT_SOFT_DELETED = 40405,
    API_VERSION_SOFT_DELETED = 40406,
    API_VERSION_NOT_SOFT_DELETED = 40407,
    API_CONFIG_NOT_SET = 40408,
    API_MODE_NOT_SET = 40409,
    API_INCOMPATIBLE = 40901,
    API_INVALID_SCHEMA = 42201,
    API_INVALID_VERSION = 42202,
    API_INVALID_CONFIG = 42203,
    API_INVALID_MODE = 42204,
    API_NOT_PERMITTED = 42205,
    API_REFERENCE_EXISTS = 42206,
    API_INVALID_SUBJECT = 42208,
    API_TOO_LARGE = 42209,
    API_INVALID_RULE_SET = 42210,
    API_CONTEXT_NOT_EMPTY = 42211,
    API_STORE_ERROR = 50001,
    API_TIMED_OUT = 50002,
    API_UNAVAILABLE = 50301,
};

/* How much work a run may do. Expensive calls then cannot take all threads from the cheap ones. */
enum route_effort { ROUTE_AT_ONCE, ROUTE_LIGHT, ROUTE_HEAVY };

enum route_result {
    ROUTE_FOUND,     /* a response that a newer image might change (SR4) */
    ROUTE_MISS,      /* the same, but it must not be sent unless the image was current */
    ROUTE_FINAL,     /* a response that needs no barrier */
    ROUTE_CHANGE,    /* `change` must be proposed, and then the response is sent */
    ROUTE_TOO_HEAVY, /* the run must be repeated with more effort */
};

struct route {
    /* The caller sets these. */
    struct registry_call *call;
    const struct image *image;
    struct schema_cache *cache;
    const struct authorizer *authorizer; /* NULL: everything is allowed */
    enum route_effort effort;

    /* The results, beside the call's status and response. */
    enum route_result result;
    MetaChangeSubject *change;
    bool has_next_change;     /* if the change succeeds, the route must run again */
    struct audit_event audit; /* if `audit.operation` is set; the caller adds the client */
    struct errmsg audit_detail, audit_reason;
    struct subject_key audit_name;

    /* These are valid during the run. */
    const struct schema_table *table;
    int level;         /* of fluxmq.version */
    struct str global; /* the key of the settings that all contexts inherit (SR7) */
    struct arena arena;
    struct buffer text; /* scratch space for one schema */
    struct buffer *out; /* the call's response */
    int64_t budget;
    struct call_target target;
    struct str context;       /* of the path's prefix, or the default one */
    bool has_context;         /* the path or the subject names one */
    struct str subject;       /* the key of the path's subject, or null */
    bool names_default;       /* the path means the settings of the default context */
    struct str alias;         /* the key by which the path named it, if that is another one */
    struct str variable;      /* the path's version, id, GUID or context */
    const char *api;          /* the route's name in the audit log */
    int64_t to_skip, to_list; /* by `offset` and `limit` */
};

/* Sets the results. The call's response must be initialized. */
void route_run(struct route *r);
/* Turns the outcome of the proposed change into the response. Returns false if the change was
 * stale, so that the route must run again. */
bool route_finish(struct route *r, const MetaOutcome *outcome);
/* Frees the change, if there is one. */
void route_release(struct route *r);

/* ---- for the routes ---- */

/* Replaces the response with an error, and returns false. */
bool route_fail(struct route *r, enum api_error code, const char *fmt, ...) PRINTF(3, 4);
bool route_fail_subject(struct route *r);

/* Work is counted in about the time that it takes to parse one byte. */
#define ROUTE_ITEM_COST 64 /* a step in the table */
MUST_USE bool route_spend(struct route *r, int64_t work);
/* Ends the run at its limit of work or memory. */
bool route_give_up(struct route *r);
MUST_USE void *route_alloc(struct route *r, size_t count, size_t size);
/* Copies `s` into the arena. */
MUST_USE bool route_keep(struct route *r, struct str s, struct str *out);

static inline bool route_flag(const struct route *r, const char *name)
{
    return call_target_flag(&r->target, name);
}
static inline struct str route_parameter(const struct route *r, const char *name)
{
    return call_target_parameter(&r->target, name, 0);
}
/* The key of a subject that the client named. The name may be empty. */
MUST_USE bool route_key(struct route *r, struct str context, struct str subject, struct str *out);
/* The body, which must be a JSON object. */
MUST_USE bool route_body(struct route *r, const struct json_node **out);
/* A member of an object. Clients send null for what they leave out, so that gives NULL too. */
const struct json_node *route_member(const struct json_node *object, const char *key);
/* JSON that the registry has stored. The empty text gives NULL. */
MUST_USE bool route_stored_json(struct route *r, struct str text, const struct json_node **out);
/* Prints `n` with sorted keys into the arena. NULL gives the empty text. */
MUST_USE bool route_json_text(struct route *r, const struct json_node *n, struct str *out);

/* Gives a reference to the parsed schema. If the schema does not parse, `*out` is NULL and `why`
 * is set, but the run goes on. */
MUST_USE bool route_parse(struct route *r, const struct stored_schema *s, struct schema **out,
                          struct errmsg *why);

/* The subject's last live version, or with `deleted` its last one. It may give NULL. */
MUST_USE bool route_latest(struct route *r, struct str subject, bool deleted,
                           const struct subject_version **out);
/* Reads the path's version. "latest" gives -1. */
MUST_USE bool route_version_number(struct route *r, int32_t *out);
/* Finds that version of the path's subject. */
MUST_USE bool route_version(struct route *r, bool deleted, const struct subject_version **out);
/* Whether the subject has a live version, or with `deleted` any version. */
bool route_has_subject(const struct route *r, struct str subject, bool deleted);
/* If the path's subject is unknown and names no context, takes the first context that has it. */
MUST_USE bool route_search_contexts(struct route *r);

/* ---- changes ---- */

/* Begins a change of the path's subject, which depends on that subject and its settings (SR3). */
MetaChangeSubject *route_change(struct route *r, const char *fmt, ...) PRINTF(2, 3);
/* The change also depends on this subject. */
void route_change_reads(struct route *r, struct str subject);

#endif
