/* broker/console/console_call.h -- one API request of a browser, while it waits for brokers.
 *
 * Thread: the one that has the call (console.h).
 */
#ifndef FLUXMQ_BROKER_CONSOLE_CALL_H
#define FLUXMQ_BROKER_CONSOLE_CALL_H

#include <jansson.h>

#include "broker/console/console_link.h"

#define CONSOLE_KAFKA_BYTES_MAX    ((size_t)64 << 20) /* of a broker's response, decoded */
#define CONSOLE_RESPONSE_BYTES_MAX ((size_t)32 << 20)

enum console_status {
    CONSOLE_OK = 200,
    CONSOLE_BAD_REQUEST = 400,
    CONSOLE_NEEDS_LOGIN = 401,
    CONSOLE_FORBIDDEN = 403,
    CONSOLE_NOT_FOUND = 404,
    CONSOLE_BAD_METHOD = 405,
    CONSOLE_TOO_MANY = 429,
    CONSOLE_NODE_FAILED = 502,
    CONSOLE_UNAVAILABLE = 503,
};

typedef void console_action(struct console_call *call);

struct console_call {
    const struct console_options *options;
    console_action *action;
    json_t *arguments;
    char peer[IP_ADDRESS_SIZE];
    struct console_link *link; /* NULL in a probe */
    struct arena arena;
    struct console_response response; /* status 0: the call has not run */
};

console_action console_call_login, console_call_status, console_call_kafka, console_call_records,
    console_call_registry, console_call_share_offsets, console_call_traffic;

/* Sends a request to the call's node. Returns NULL after it has set the call's response. */
void *console_call_ask(struct console_call *call, int16_t api_key, const void *request);

/* Takes the reference to `body`. */
struct console_response console_json(int status, json_t *body);
/* {"error": TEXT} */
struct console_response console_error(int status, const char *fmt, ...) PRINTF(2, 3);

#endif
