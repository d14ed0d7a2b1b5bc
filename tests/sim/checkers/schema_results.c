#include "tests/sim/checkers/schema_results.h"

#include "tests/sim/checkers/excuses.h"

enum {
    STATUS_OK = 200,
    STATUS_UNAVAILABLE = 503,
    NO_SUBJECT = 40401,
    NO_VERSION = 40402,
    NO_SCHEMA = 40403,
    SUBJECT_SOFT_DELETED = 40404,
    SUBJECT_NOT_SOFT_DELETED = 40405,
    VERSION_SOFT_DELETED = 40406,
    VERSION_NOT_SOFT_DELETED = 40407,
    INCOMPATIBLE = 40901,
    INVALID_SCHEMA = 42201,
    NOT_PERMITTED = 42205,
    REFERENCED = 42206,
    TIMED_OUT = 50002,
};

static struct subject subject_in(const struct schema_table *t, const struct schema_call *c)
{
    const struct subject *s = schema_table_subject(t, c->key);

    return s != NULL ? *s : (struct subject){.config = STR_EMPTY};
}

static bool has_live(const struct schema_table *t, const struct schema_call *c, int32_t version,
                     int64_t shape)
{
    EACH_VERSION (v, t, c->key)
        if (!v->is_deleted && v->id == c->got.id && (version == 0 || v->version == version) &&
            shape_of(schema_table_schema_of(t, v)) == shape)
            return true;
    return false;
}

static bool explains_registration(const struct schema_table *t, const struct schema_call *c)
{
    const struct stored_schema *holder =
        schema_table_schema(t, subject_key_context(c->key), c->asked.id);

    switch (c->error_code) {
    case 0:
        return has_live(t, c, c->got.version, c->asked.shape) &&
               (c->asked.id == 0 || c->asked.id == c->got.id);
    case INCOMPATIBLE:
        return !model_is_compatible(t, c->key, c->asked.shape);
    case INVALID_SCHEMA:
        return !model_has_reference(t, c->key, c->asked.shape);
    case NOT_PERMITTED:
        return model_mode(t, c->key) !=
                   (c->asked.id != 0 ? SUBJECT_MODE_IMPORT : SUBJECT_MODE_READWRITE) ||
               (holder != NULL && shape_of(holder) != c->asked.shape);
    default:
        return false;
    }
}

static bool explains_deletion(const struct schema_table *t, const struct schema_call *c)
{
    const struct subject s = subject_in(t, c);
    const struct subject_version *v = schema_table_version(t, c->key, c->asked.version);
    const bool is_all = c->asked.version == 0, is_permanent = c->asked.is_permanent;
    const bool exists = is_all ? s.version_count > 0 : v != NULL;
    const bool is_live = is_all ? s.live_count > 0 : v != NULL && !v->is_deleted;

    switch (c->error_code) {
    case 0:
        return c->may_be_cause && (is_permanent ? !exists : exists && !is_live);
    case NO_SUBJECT:
        return is_permanent ? s.version_count == 0 : s.live_count == 0;
    case NO_VERSION:
        return !exists;
    case SUBJECT_SOFT_DELETED:
    case VERSION_SOFT_DELETED:
        return !is_permanent && exists && !is_live;
    case SUBJECT_NOT_SOFT_DELETED:
    case VERSION_NOT_SOFT_DELETED:
        return is_permanent && is_live;
    case NOT_PERMITTED:
        return model_is_read_only(t, c->key);
    case REFERENCED:
        return model_is_referenced(t, c->key, c->asked.version, is_permanent);
    default:
        return false;
    }
}

static bool explains_setting(const struct schema_table *t, const struct schema_call *c)
{
    const struct subject s = subject_in(t, c);
    const bool is_level = c->kind == CALL_SET_LEVEL;
    const bool deletes =
        is_level ? c->asked.level == LEVEL_UNSET : c->asked.mode == SUBJECT_MODE_NONE;

    if (c->error_code == NOT_PERMITTED)
        return is_level && model_is_read_only(t, c->key);
    if (c->error_code != 0 && !(deletes && c->error_code == NO_SUBJECT))
        return false;
    return is_level ? level_in(s.config) == c->asked.level : s.mode == c->asked.mode;
}

static bool explains_version(const struct schema_table *t, const struct schema_call *c)
{
    const struct subject_version *v =
        c->kind == CALL_LOOK_UP ? model_find(t, c->key, c->asked.shape)
        : c->asked.version == 0 ? model_latest(t, c->key)
                                : schema_table_version(t, c->key, c->asked.version);

    switch (c->error_code) {
    case 0:
        return v != NULL && v->version == c->got.version &&
               has_live(t, c, v->version, c->got.shape);
    case NO_SUBJECT:
        return subject_in(t, c).live_count == 0;
    case NO_VERSION:
    case NO_SCHEMA:
    case INVALID_SCHEMA: /* its reference is missing */
        return v == NULL || v->is_deleted;
    default:
        return false;
    }
}

static bool explains(const struct schema_table *t, const struct schema_call *c)
{
    const struct stored_schema *s =
        schema_table_schema(t, subject_key_context(c->key), c->asked.id);

    switch (c->kind) {
    case CALL_REGISTER:
        return explains_registration(t, c);
    case CALL_DELETE:
        return explains_deletion(t, c);
    case CALL_SET_LEVEL:
    case CALL_SET_MODE:
        return explains_setting(t, c);
    case CALL_READ_LEVEL:
        return c->error_code == 0 && c->got.level == model_level(t, c->key);
    case CALL_READ_ID:
        return c->error_code == 0 ? s != NULL && shape_of(s) == c->got.shape
                                  : c->error_code == NO_SCHEMA && s == NULL;
    default:
        return explains_version(t, c);
    }
}

static bool is_write(const struct schema_call *c)
{
    return c->kind <= CALL_SET_MODE;
}

static _Noreturn void complain(struct sim *s, const struct schema_call *c, const char *problem)
{
    sim_violation(s, "SR4",
                  "node %d answers a call of kind %d for %.*s with %d (%d), after revision %llu "
                  "was acknowledged: %s",
                  c->node, (int)c->kind, STR_ARG(c->key), c->status, c->error_code,
                  (unsigned long long)c->floor, problem);
}

/* Returns the first revision from `first` on that explains the result, or UINT64_MAX. */
static uint64_t find_revision(const struct schema_history *h, const struct schema_call *c,
                              uint64_t first)
{
    for (uint64_t r = first; r <= schema_history_newest(h); r++)
        if (explains(schema_history_at(h, r), c))
            return r;
    return UINT64_MAX;
}

static bool node_has_schema(const struct schema_history *h, const struct schema_call *c)
{
    for (uint64_t r = c->node_revision; r <= schema_history_newest(h); r++)
        if (schema_table_schema(schema_history_at(h, r), subject_key_context(c->key),
                                c->asked.id) == NULL)
            return false;
    return true;
}

static void count_result(struct sim *s, const struct schema_call *c)
{
    if (c->kind == CALL_REGISTER && c->caused != 0)
        sim_count(s, c->asked.id != 0 ? "schema imported" : "schema registered");
    else if (c->kind == CALL_DELETE && c->caused != 0 && c->asked.is_permanent)
        sim_count(s, "schema version deleted permanently");
    else if (c->error_code == INCOMPATIBLE)
        sim_count(s, "schema refused as incompatible");
    else if (c->error_code == REFERENCED)
        sim_count(s, "schema deletion refused for a reference");
}

/* Returns the revision that later calls must see. */
static uint64_t check_answer(struct sim *s, const struct schema_history *h,
                             const struct schema_call *c)
{
    const uint64_t revision = find_revision(h, c, c->floor);
    const bool may_be_older = c->status == STATUS_OK && !c->may_be_proposer &&
                              (c->kind == CALL_READ_ID || c->barrier_may_fail || c->node_stops) &&
                              (!is_write(c) || c->kind == CALL_REGISTER);

    sim_checked(s, "SR4");
    count_result(s, c);
    if (revision != UINT64_MAX)
        return is_write(c) && c->status == STATUS_OK ? MAX(revision, c->caused) : 0;
    if (find_revision(h, c, 0) == UINT64_MAX)
        complain(s, c, "that was never true");
    if (!excused(s, EXCUSE_STALE_SCHEMA, may_be_older))
        complain(s, c, "that was true only of an older revision");
    sim_count(s, "schema read without a barrier");
    return 0;
}

void schema_results_check(struct sim *s, struct schema_history *h, struct schema_call *c)
{
    uint64_t acknowledged = 0;

    if (is_write(c) && (c->status == 0 || c->error_code == TIMED_OUT)) {
        sim_count(s, "schema write with an unknown outcome");
        return;
    }
    if (c->status != STATUS_OK && c->caused != 0)
        complain(s, c, "the change was made nevertheless");
    if (c->status == STATUS_UNAVAILABLE || c->error_code == TIMED_OUT) {
        if (c->kind == CALL_READ_ID && node_has_schema(h, c) && !c->node_stops)
            complain(s, c, "the node has the schema");
        if (!c->barrier_may_fail && !c->node_stops)
            complain(s, c, "it has not waited for the quorum");
    } else if (c->status != 0 && !excused(s, EXCUSE_LEVEL_TOO_LOW,
                                          c->level_may_be_low && c->error_code == NOT_PERMITTED)) {
        acknowledged = check_answer(s, h, c);
    }
    schema_history_end(h, c, acknowledged);
}
