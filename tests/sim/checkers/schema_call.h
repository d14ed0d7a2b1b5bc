/* tests/sim/checkers/schema_call.h -- a client's call of the schema registry, and its result. */
#ifndef FLUXMQ_TESTS_SIM_SCHEMA_CALL_H
#define FLUXMQ_TESTS_SIM_SCHEMA_CALL_H

#include "protocol/base/list.h"
#include "tests/sim/checkers/schema_model.h"

/* The kinds up to CALL_SET_MODE are writes. */
enum schema_call_kind {
    CALL_REGISTER,
    CALL_DELETE,
    CALL_SET_LEVEL,
    CALL_SET_MODE,
    CALL_LOOK_UP,
    CALL_READ_VERSION,
    CALL_READ_LEVEL,
    CALL_READ_ID,
};

/* Each kind uses only some of the fields. */
struct schema_values {
    int64_t shape;
    int32_t id;      /* of a registration: 0 unless it is an import */
    int32_t version; /* 0: a read takes the latest, and a deletion all */
    int level;       /* LEVEL_UNSET deletes the config */
    enum subject_mode mode;
    bool is_permanent, is_recursive;
};

struct schema_call {
    enum schema_call_kind kind;
    struct str key;
    struct schema_values asked, got;
    int node;
    int status, error_code; /* the status is 0 if the node died first */
    uint64_t node_revision; /* the node had at least this one when the call began */
    /* Each of these excuses some results. */
    bool barrier_may_fail, node_stops, level_may_be_low;

    /* These belong to schema_history.c. */
    struct list_node open;
    uint64_t floor;    /* every write up to this revision was acknowledged before the call began */
    bool may_be_cause; /* a change has been applied that the call asks for */
    bool may_be_proposer; /* and the call's node has proposed that change */
    uint64_t caused;      /* the revision of a change that no other call asks for, or 0 */
};

#endif
