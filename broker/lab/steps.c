#include "broker/lab/steps.h"

/* A step aims at an API's key, or at one of these. */
enum {
    AT_WORK = -1,
    AT_COMMIT = -2,
    AT_OFFSETS = -3,
    AT_HEARTBEAT = -4,
    AT_INPUT = -5,  /* a Fetch, or else a Produce */
    AT_OUTPUT = -6, /* a Produce, or else a Fetch */
};

#define FATAL (STEP_SETTLES | STEP_FAILS_BATCH)

/* clang-format off */
const struct step steps[] = {
    {"at any request", STAGE_CHEAP, FAULT_LOST_RESPONSE, AT_WORK, FAULT_AFTER,
     .flags = STEP_RIDDEN_OUT | STEP_SUITE_ONLY},
    {"at a write", STAGE_CHEAP, FAULT_LOST_RESPONSE, API_PRODUCE, FAULT_AFTER,
     .flags = STEP_BURSTS},
    {"after a write", STAGE_CHEAP, FAULT_ERROR, API_PRODUCE, FAULT_AFTER,
     .flags = STEP_RIDDEN_OUT | STEP_BURSTS},
    {"during the work", STAGE_CHEAP, FAULT_ABORTED_INPUT, AT_OUTPUT, FAULT_BEFORE, .flags = 0},

    {"before a write", STAGE_HARSH, FAULT_KILL_APP, API_PRODUCE, FAULT_BEFORE,
     .flags = STEP_HOLDS | STEP_BURSTS},
    {"after a read", STAGE_HARSH, FAULT_KILL_APP, API_FETCH, FAULT_AFTER,
     .flags = STEP_SINK_ONLY | STEP_LEADS | STEP_BURSTS},
    {"before a commit", STAGE_HARSH, FAULT_KILL_APP, AT_COMMIT, FAULT_BEFORE, .flags = 0},
    {"after a commit", STAGE_HARSH, FAULT_KILL_APP, AT_COMMIT, FAULT_AFTER, .flags = 0},
    {"with UNKNOWN_SERVER_ERROR", STAGE_HARSH, FAULT_ERROR, API_PRODUCE, FAULT_BEFORE,
     .flags = FATAL, .error = ERR_UNKNOWN_SERVER_ERROR},
    {"at a heartbeat", STAGE_HARSH, FAULT_REBALANCE, AT_HEARTBEAT, FAULT_BEFORE,
     .flags = STEP_SETTLES | STEP_NEEDS_WORK},

    {"at a read", STAGE_FURTHER, FAULT_STOP_APP, API_FETCH, FAULT_AFTER,
     .flags = STEP_BURSTS, .for_ms = 2000},
    {"after a read", STAGE_FURTHER, FAULT_STOP_APP, API_FETCH, FAULT_AFTER,
     .flags = STEP_SINK_ONLY | STEP_LEADS | STEP_BURSTS},
    {"before a write", STAGE_FURTHER, FAULT_STOP_APP, API_PRODUCE, FAULT_BEFORE,
     .flags = STEP_BURSTS, .for_ms = 2000},
    {"with INVALID_RECORD", STAGE_FURTHER, FAULT_ERROR, API_PRODUCE, FAULT_BEFORE,
     .flags = FATAL | STEP_BURSTS, .error = ERR_INVALID_RECORD},
    {"with MESSAGE_TOO_LARGE", STAGE_FURTHER, FAULT_ERROR, API_PRODUCE, FAULT_BEFORE,
     .flags = FATAL, .error = ERR_MESSAGE_TOO_LARGE},
    {"before a write", STAGE_FURTHER, FAULT_ERROR, API_PRODUCE, FAULT_BEFORE,
     .flags = STEP_BURSTS},
    {"with REBALANCE_IN_PROGRESS", STAGE_FURTHER, FAULT_ERROR, API_HEARTBEAT, FAULT_BEFORE,
     .flags = STEP_SETTLES | STEP_NEEDS_WORK, .error = ERR_REBALANCE_IN_PROGRESS},
    {"before a commit", STAGE_FURTHER, FAULT_REBALANCE, AT_OFFSETS, FAULT_BEFORE,
     .flags = STEP_SETTLES},
    {"at a commit", STAGE_FURTHER, FAULT_LOST_RESPONSE, AT_COMMIT, FAULT_AFTER, .flags = 0},
    {"before a commit", STAGE_FURTHER, FAULT_FENCE_PRODUCER, API_END_TXN, FAULT_BEFORE,
     .flags = STEP_SETTLES},
    {"during the work", STAGE_FURTHER, FAULT_BAD_INPUT, AT_OUTPUT, FAULT_BEFORE,
     .flags = STEP_OPTIONAL | STEP_SETTLES},
    {"of a node", STAGE_FURTHER, FAULT_KILL, AT_WORK, FAULT_AFTER,
     .flags = STEP_RIDDEN_OUT, .for_ms = 1000},
    {"during the work", STAGE_FURTHER, FAULT_MOVE_LEADER, AT_WORK, FAULT_BEFORE,
     .flags = STEP_RIDDEN_OUT},
    /* These two last longer than a node's session, so that its partitions get other leaders. */
    {"of a node", STAGE_FURTHER, FAULT_ISOLATE, AT_WORK, FAULT_BEFORE,
     .flags = STEP_RIDDEN_OUT, .for_ms = 5000},
    {"of a node", STAGE_MILD, FAULT_PAUSE, AT_WORK, FAULT_AFTER,
     .flags = STEP_RIDDEN_OUT, .for_ms = 4000},
    {"of a node", STAGE_MILD, FAULT_STOP, AT_WORK, FAULT_AFTER,
     .flags = STEP_RIDDEN_OUT, .for_ms = 500},
    /* An application may wait 5 to 15 s for its writes, and then commit whatever their state is. */
    {"after a slow write", STAGE_MILD, FAULT_KILL_APP, API_PRODUCE, FAULT_BEFORE,
     .flags = STEP_HOLDS, .for_ms = 16000},
    {"with TOPIC_AUTHORIZATION_FAILED", STAGE_MILD, FAULT_ERROR, API_PRODUCE, FAULT_BEFORE,
     .flags = FATAL, .error = ERR_TOPIC_AUTHORIZATION_FAILED},
    {"before any request", STAGE_MILD, FAULT_ERROR, AT_WORK, FAULT_BEFORE,
     .flags = STEP_RIDDEN_OUT},
    {"of any request", STAGE_MILD, FAULT_DELAY, AT_WORK, FAULT_BEFORE,
     .flags = STEP_RIDDEN_OUT, .for_ms = 1000},
    {"before a commit", STAGE_MILD, FAULT_MOVE_COORDINATOR, AT_COMMIT, FAULT_BEFORE,
     .flags = STEP_RIDDEN_OUT},
    {"of the nodes", STAGE_MILD, FAULT_ROLLING_RESTART, AT_WORK, FAULT_AFTER,
     .flags = STEP_RIDDEN_OUT},

    {"at a read", STAGE_LAST, FAULT_PAUSE_APP, AT_INPUT, FAULT_AFTER, .flags = 0},
};
/* clang-format on */

const int32_t steps_count = ARRAY_COUNT(steps);

/* Returns the key of the API by which this application does what the step aims at, or AT_WORK. */
static int key_of(const struct step *step, const struct traffic_progress *p, bool writes)
{
    const bool *has_used = p->has_used;

    switch (step->aim) {
    case AT_WORK: /* Only a leader that is cut off can acknowledge a record and lose it. */
        if (step->kind == FAULT_ISOLATE && has_used[API_PRODUCE])
            return API_PRODUCE;
        return p->fetched_ms > 0 && !writes && p->committed_ms == 0 ? API_FETCH : AT_WORK;
    case AT_COMMIT:
        return has_used[API_END_TXN] ? API_END_TXN : API_OFFSET_COMMIT;
    case AT_OFFSETS:
        return has_used[API_TXN_OFFSET_COMMIT] ? API_TXN_OFFSET_COMMIT : API_OFFSET_COMMIT;
    case AT_HEARTBEAT:
        if (has_used[API_STREAMS_GROUP_HEARTBEAT])
            return API_STREAMS_GROUP_HEARTBEAT;
        if (has_used[API_SHARE_GROUP_HEARTBEAT])
            return API_SHARE_GROUP_HEARTBEAT;
        return has_used[API_JOIN_GROUP] ? API_HEARTBEAT : API_CONSUMER_GROUP_HEARTBEAT;
    case AT_INPUT:
        return p->fetched_ms > 0 ? API_FETCH : API_PRODUCE;
    case AT_OUTPUT:
        return writes ? API_PRODUCE : API_FETCH;
    default:
        return step->aim;
    }
}

const char *step_aim(const struct step *step, const struct traffic_progress *p, bool expects_output,
                     struct fault *f)
{
    const bool *has_used = p->has_used;
    bool writes = expects_output || has_used[API_PRODUCE];
    bool is_member = has_used[API_JOIN_GROUP] || has_used[API_CONSUMER_GROUP_HEARTBEAT] ||
                     has_used[API_STREAMS_GROUP_HEARTBEAT] || has_used[API_SHARE_GROUP_HEARTBEAT];
    int key = key_of(step, p, writes);

    f->api = key != AT_WORK ? api_find((int16_t)key) : NULL;
    f->when = key == API_FETCH ? FAULT_AFTER : step->when;
    if (step->aim == AT_INPUT && key == API_PRODUCE)
        f->when = FAULT_BEFORE;
    if ((step->kind == FAULT_REBALANCE || key == API_HEARTBEAT) && !is_member)
        return "the application is in no group";
    switch (key) {
    case AT_WORK:
        return NULL;
    case API_PRODUCE:
        if (!writes)
            return "the application writes to no topic";
        if ((step->flags & STEP_HOLDS) != 0 && step->for_ms > 0 && !has_used[API_OFFSET_COMMIT])
            return "no commit of offsets could overtake it";
        return step->kind == FAULT_ERROR && f->when == FAULT_AFTER && !p->has_acks_all
                   ? "only acks=all has such an error"
                   : NULL;
    case API_FETCH:
        return p->fetched_ms > 0 ? NULL : "the application has fetched no record";
    case API_HEARTBEAT:
        return has_used[API_JOIN_GROUP] ? NULL : "only a classic group has that error";
    case API_END_TXN:
        return has_used[key] ? NULL : "the application has no transactions";
    default:
        return has_used[key] ? NULL : "the application has committed no offset";
    }
}
