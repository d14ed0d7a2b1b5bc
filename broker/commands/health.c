/* broker/commands/health.c -- `fluxmq health`: a health check for images that have no curl. */
#include "broker/cli/older.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "broker/os/http_client.h"
#include "protocol/base/utf8.h"

#define DEFAULT_URL "http://127.0.0.1:9644/ready"
#define TIMEOUT_MS  3000
#define LINE_BYTES  256

static const char *printable(struct str text, char out[LINE_BYTES])
{
    (void)utf8_escape(text, UTF8_PLAIN, out, LINE_BYTES);
    return out;
}

int cli_health(int argc, char **argv)
{
    const struct http_call call = {.url = argc > 1 ? argv[1] : DEFAULT_URL,
                                   .timeout_ms = TIMEOUT_MS};
    struct http_result result;
    struct errmsg why;
    char line[LINE_BYTES];

    for (int i = 1; i < argc; i++)
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0)
            return cli_print_help(stdout, "health");
    if (argc > 2 || strncmp(call.url, "http://", strlen("http://")) != 0) {
        (void)fprintf(stderr, "fluxmq health: expected one URL that starts with http://, such "
                              "as " DEFAULT_URL "\n");
        return EXIT_USAGE;
    }
    (void)signal(SIGPIPE, SIG_IGN); /* libevent writes to the socket without MSG_NOSIGNAL */
    if (http_client_call(&call, &result, &why) != ERR_NONE) {
        (void)fprintf(stderr,
                      "fluxmq health: %s: %s; check that the node runs, and its metrics.listener\n",
                      printable(str_from(call.url), line), why.text);
        return EXIT_UNREACHABLE;
    }
    (void)puts(printable((struct str){result.body, (int32_t)strcspn(result.body, "\n")}, line));
    free(result.body);
    return result.status == 200 ? EXIT_OK : EXIT_FINDING;
}
