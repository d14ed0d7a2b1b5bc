#include "broker/lab/fault.h"

#include <strings.h>

#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/base/buffer.h"

#define AIM             "api nth topic client-id when"
#define DURATION_MS_MAX 86400000
#define CHOICES_BYTES   340 /* one more name of an error still fits into a message */

static const struct {
    const char *name, *keys;
} kinds[] = {
    [FAULT_KILL] = {"kill", "node for " AIM},
    [FAULT_STOP] = {"stop", "node for " AIM},
    [FAULT_PAUSE] = {"pause", "node for " AIM},
    [FAULT_ISOLATE] = {"isolate", "node for " AIM},
    [FAULT_DELAY] = {"delay", "node for by " AIM},
    [FAULT_ROLLING_RESTART] = {"rolling-restart", AIM},
    [FAULT_MOVE_LEADER] = {"move-leader", "node " AIM},
    [FAULT_MOVE_COORDINATOR] = {"move-coordinator", "for " AIM},
    [FAULT_LOST_RESPONSE] = {"lost-response", "node for " AIM},
    [FAULT_ERROR] = {"error", "error node for " AIM},
    [FAULT_REBALANCE] = {"rebalance", AIM},
    [FAULT_FENCE_PRODUCER] = {"fence-producer", AIM},
    [FAULT_KILL_APP] = {"kill-app", "for " AIM},
    [FAULT_STOP_APP] = {"stop-app", "for " AIM},
    [FAULT_PAUSE_APP] = {"pause-app", "for " AIM},
    [FAULT_ABORTED_INPUT] = {"aborted-input", AIM},
    [FAULT_BAD_INPUT] = {"bad-input", AIM},
    [FAULT_HEAL] = {"heal", ""},
};

#define COORDINATOR                                                                                \
    ERR_NOT_COORDINATOR, ERR_COORDINATOR_NOT_AVAILABLE, ERR_COORDINATOR_LOAD_IN_PROGRESS

/* LB2: an error after the request is one that leaves the outcome open. Errors that claim a state,
 * such as a fenced producer, are missing, because other faults bring that state about. The first
 * error of a row is the default, and clients retry it. */
static const struct error_row {
    int16_t api_key;
    enum fault_moment when;
    enum err errors[12];
} error_rows[] = {
    {API_PRODUCE,
     FAULT_BEFORE,
     {ERR_NOT_ENOUGH_REPLICAS, ERR_NOT_LEADER_OR_FOLLOWER, ERR_UNKNOWN_TOPIC_OR_PARTITION,
      ERR_KAFKA_STORAGE_ERROR, ERR_CORRUPT_MESSAGE, ERR_MESSAGE_TOO_LARGE,
      ERR_RECORD_LIST_TOO_LARGE, ERR_INVALID_RECORD, ERR_INVALID_TIMESTAMP,
      ERR_TOPIC_AUTHORIZATION_FAILED, ERR_UNKNOWN_SERVER_ERROR}},
    {API_PRODUCE,
     FAULT_AFTER,
     {ERR_REQUEST_TIMED_OUT, ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND, ERR_NOT_LEADER_OR_FOLLOWER}},
    {API_FETCH,
     FAULT_AFTER,
     {ERR_NOT_LEADER_OR_FOLLOWER, ERR_KAFKA_STORAGE_ERROR, ERR_TOPIC_AUTHORIZATION_FAILED}},
    {API_OFFSET_COMMIT,
     FAULT_BEFORE,
     {COORDINATOR, ERR_REBALANCE_IN_PROGRESS, ERR_OFFSET_METADATA_TOO_LARGE,
      ERR_GROUP_AUTHORIZATION_FAILED, ERR_UNKNOWN_SERVER_ERROR}},
    {API_OFFSET_COMMIT, FAULT_AFTER, {ERR_COORDINATOR_NOT_AVAILABLE, ERR_NOT_COORDINATOR}},
    {API_TXN_OFFSET_COMMIT, FAULT_BEFORE, {COORDINATOR, ERR_GROUP_AUTHORIZATION_FAILED}},
    {API_TXN_OFFSET_COMMIT, FAULT_AFTER, {ERR_COORDINATOR_NOT_AVAILABLE, ERR_NOT_COORDINATOR}},
    {API_END_TXN, FAULT_BEFORE, {COORDINATOR, ERR_CONCURRENT_TRANSACTIONS}},
    {API_END_TXN, FAULT_AFTER, {ERR_COORDINATOR_NOT_AVAILABLE, ERR_NOT_COORDINATOR}},
    {API_ADD_OFFSETS_TO_TXN, FAULT_BEFORE, {COORDINATOR, ERR_CONCURRENT_TRANSACTIONS}},
    {API_INIT_PRODUCER_ID, FAULT_BEFORE, {ERR_COORDINATOR_LOAD_IN_PROGRESS}},
    {API_JOIN_GROUP, FAULT_BEFORE, {COORDINATOR, ERR_GROUP_AUTHORIZATION_FAILED}},
    {API_SYNC_GROUP, FAULT_BEFORE, {ERR_NOT_COORDINATOR, ERR_REBALANCE_IN_PROGRESS}},
    {API_HEARTBEAT, FAULT_BEFORE, {ERR_NOT_COORDINATOR, ERR_REBALANCE_IN_PROGRESS}},
    {API_CONSUMER_GROUP_HEARTBEAT, FAULT_BEFORE, {COORDINATOR, ERR_GROUP_AUTHORIZATION_FAILED}},
};

const char *fault_name(enum fault_kind kind)
{
    return kinds[kind].name;
}

int32_t fault_nodes_min(enum fault_kind kind)
{
    if (kind == FAULT_MOVE_COORDINATOR)
        return 3; /* the quorum must outlive the coordinator's node */
    return kind == FAULT_MOVE_LEADER ? 2 : 1;
}

bool fault_is_on_wire(const struct fault *f)
{
    return f->kind == FAULT_DELAY || f->kind == FAULT_LOST_RESPONSE || f->kind == FAULT_ERROR;
}

bool fault_hits_app(const struct fault *f)
{
    return f->kind == FAULT_KILL_APP || f->kind == FAULT_STOP_APP || f->kind == FAULT_PAUSE_APP;
}

bool fault_is_aimed(const struct fault *f)
{
    return fault_is_on_wire(f) || f->api != NULL || f->nth > 0 || f->when != FAULT_ANY_TIME ||
           f->client_id[0] != '\0' || (f->topic[0] != '\0' && f->kind != FAULT_MOVE_LEADER);
}

static bool row_fits(const struct error_row *row, const struct fault *f)
{
    return (f->api == NULL || f->api->key == row->api_key) &&
           (f->when == FAULT_ANY_TIME || f->when == row->when);
}

enum err fault_error(const struct fault *f, int16_t api_key, enum fault_moment when)
{
    for (size_t i = 0; i < ARRAY_COUNT(error_rows); i++) {
        const struct error_row *row = &error_rows[i];

        if (row->api_key != api_key || !row_fits(row, f))
            continue;
        for (const enum err *e = row->errors; *e != ERR_NONE; e++)
            if (f->error == ERR_NONE || f->error == *e)
                return row->when == when ? *e : ERR_NONE;
    }
    return ERR_NONE;
}

static bool is_named(struct str text, const char *name)
{
    return (size_t)text.len == strlen(name) && strncasecmp(text.ptr, name, strlen(name)) == 0;
}

static bool choose_error(struct fault *f, struct str name, struct errmsg *why)
{
    struct buffer choices;
    bool is_found = false;

    buffer_init(&choices, sizeof why->text);
    for (size_t i = 0; i < ARRAY_COUNT(error_rows); i++) {
        if (!row_fits(&error_rows[i], f))
            continue;
        for (const enum err *e = error_rows[i].errors; *e != ERR_NONE; e++) {
            if (is_named(name, err_name(*e)))
                f->error = *e;
            if (choices.size < CHOICES_BYTES && !words_have(choices.ptr, str_from(err_name(*e))))
                buffer_printf(&choices, " %s", err_name(*e));
        }
        is_found = str_is_null(name) || f->error != ERR_NONE;
    }
    if (choices.size == 0)
        errmsg_set(why, "error: the lab has no error for this API at this moment");
    else if (!is_found)
        errmsg_set(why,
                   "error: found \"%.*s\", expected an error that fits the request, such as:%s",
                   MIN(name.len, 60), name.ptr, choices.ptr);
    buffer_deinit(&choices);
    return is_found;
}

/* Returns what was expected, or NULL if the value is valid. */
static const char *set_key(struct fault *f, struct str key, struct str value, int32_t nodes)
{
    if (str_eq_lit(key, "node"))
        return parse_int32(value, &f->node) && f->node >= 1 && f->node <= nodes
                   ? NULL
                   : "the id of one of the lab's nodes, from 1";
    if (str_eq_lit(key, "nth"))
        return parse_int32(value, &f->nth) && f->nth >= 1 ? NULL : "a number from 1";
    if (str_eq_lit(key, "when")) {
        f->when = str_eq_lit(value, "after") ? FAULT_AFTER : FAULT_BEFORE;
        if (f->kind == FAULT_LOST_RESPONSE && f->when != FAULT_AFTER)
            return "after";
        return words_have("before after", value) ? NULL : "before or after";
    }
    if (str_eq_lit(key, "api")) {
        f->api = NULL;
        for (size_t i = 0; i < api_count; i++)
            if (is_named(value, api_at(i)->name))
                f->api = api_at(i);
        return f->api != NULL ? NULL : "one of Kafka's APIs, such as Produce or OffsetCommit";
    }
    if (words_have("for by", key)) {
        int64_t *ms = str_eq_lit(key, "for") ? &f->for_ms : &f->by_ms;

        return units_parse_duration(value, ms) && *ms >= 1 && *ms <= DURATION_MS_MAX
                   ? NULL
                   : "a duration with its unit, from 1ms to 1d";
    }
    if (value.len < 1 || value.len >= LAB_NAME_SIZE)
        return "a name of 1 to 255 bytes";

    char *name = str_eq_lit(key, "topic") ? f->topic : f->client_id;

    memcpy(name, value.ptr, (size_t)value.len);
    name[value.len] = '\0';
    return NULL;
}

static bool parse_kind(struct str name, enum fault_kind *out, struct errmsg *why)
{
    struct nearest nearest = {.typed = name};

    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        *out = (enum fault_kind)i;
        if (str_eq_lit(name, kinds[i].name))
            return true;
        nearest_offer(&nearest, str_from(kinds[i].name));
    }
    errmsg_set(why, "there is no fault \"%.*s\"%s", MIN(name.len, 60), name.ptr,
               nearest.found ? nearest_hint(&nearest) : "; see `fluxmq lab fault --help`");
    return false;
}

bool fault_parse(struct str text, int32_t nodes, struct fault *out, struct errmsg *why)
{
    struct str part = STR_EMPTY, error = STR_NULL;

    *out = (struct fault){0};
    words_split(&text, ':', &part);
    if (!parse_kind(part, &out->kind, why))
        return false;
    while (words_split(&text, ':', &part)) {
        struct str key = STR_EMPTY, value = part;
        const char *expected = NULL, *keys = kinds[out->kind].keys;

        words_split(&value, '=', &key);
        if (key.len == 0 || str_is_null(value) || !words_have(keys, key)) {
            errmsg_set(why, "%s: found \"%.*s\", expected %s%s", fault_name(out->kind),
                       MIN(part.len, 60), part.ptr,
                       keys[0] != '\0' ? "KEY=VALUE with one of: " : "no key", keys);
            return false;
        }
        if (str_eq_lit(key, "error"))
            error = value;
        else
            expected = set_key(out, key, value, nodes);
        if (expected != NULL) {
            errmsg_set(why, "%s: found \"%.*s\", expected %s", fault_name(out->kind),
                       MIN(part.len, 60), part.ptr, expected);
            return false;
        }
    }
    return out->kind != FAULT_ERROR || choose_error(out, error, why);
}
