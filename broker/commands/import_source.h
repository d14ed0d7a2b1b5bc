/* broker/commands/import_source.h -- the registry that `fluxmq schema import --from URL` reads.
 *
 * It sends only GET, only to that URL, and follows no redirect. No message repeats a credential.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_IMPORT_SOURCE_H
#define FLUXMQ_BROKER_COMMANDS_IMPORT_SOURCE_H

#include "broker/cli/command.h"
#include "broker/client/registry_client.h"
#include "broker/tls/tls_context.h"

#define IMPORT_SOURCE_RESPONSE_BYTES_MAX ((size_t)32 << 20)

struct import_source {
    struct cli *cli;
    struct str url;            /* without a slash at its end */
    const char *authorization; /* NULL: none */
    struct tls_context *tls;   /* NULL for http */
    struct tls_failure tls_failure;
    bool has_responded;
};

/* Reads --from and the options that start with it. It fails with EXIT_USAGE. */
MUST_USE bool import_source_init(struct import_source *s, struct cli *cli);
void import_source_deinit(struct import_source *s);
/* A call is repeated for --timeout if the source is busy, or has responded before and fails now. */
struct registry_client import_source_client(struct import_source *s);

#endif
