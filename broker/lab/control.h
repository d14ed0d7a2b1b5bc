/* broker/lab/control.h -- the Unix socket by which a lab's user controls it.
 *
 * A connection carries one JSON object each way, and each ends with its stream. The response has
 * `code` and either `result` or `error`. Both sides check that the other has their user id.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_LAB_CONTROL_H
#define FLUXMQ_BROKER_LAB_CONTROL_H

#include "broker/lab/fault.h"
#include "broker/lab/verdict.h"

#define CONTROL_REQUEST_BYTES_MAX 16384

struct control_request {
    enum { CONTROL_FAULT, CONTROL_CHECK, CONTROL_DOWN } action;
    struct fault fault;
    struct verdict_options verdict; /* without `input`, there is no promise to check */
    const char *report_dir;
    json_int_t wait_ms; /* -1: the default */
    json_int_t settle_ms;
    json_t *json; /* it holds the texts; release it also after a failure */
};

MUST_USE bool control_parse(struct str text, int32_t nodes, struct control_request *out,
                            struct errmsg *why);

/* Returns the listener, or -1. */
int control_listen(int directory);
/* Returns a connection with a valid request, or -1. It responds to an invalid one by itself. */
int control_accept(int listener, int32_t nodes, struct control_request *out);
/* Takes over the connection, and `result`, which is NULL after a failure. */
void control_respond(int fd, int code, json_t *result, const char *error);

/* Asks the lab in `dir`, or else in $FLUXMQ_LAB, or else the user's only lab. It takes over the
 * request, and returns the result, or NULL after a failure. */
json_t *control_ask(struct admin *a, const char *dir, json_t *request);

#endif
