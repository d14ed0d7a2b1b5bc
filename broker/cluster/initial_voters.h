/* broker/cluster/initial_voters.h -- the first voters of a dynamic quorum (KIP-853), as formatting
 * has recorded them.
 *
 * `kafka-storage format --standalone` or `--initial-controllers` writes the file
 * INITIAL_VOTERS_FILE into the metadata directory, and `fluxmq format` does the same. The file is a
 * KRaft snapshot: a batch of control records (snapshot header, kraft.version, voters) and a batch
 * with the footer.
 *
 * Thread: any; nothing here keeps state or touches a disk.
 */
#ifndef FLUXMQ_BROKER_INITIAL_VOTERS_H
#define FLUXMQ_BROKER_INITIAL_VOTERS_H

#include "raft-meta/transport/raft_transport.h"

#define INITIAL_VOTERS_FOLDER    "__cluster_metadata-0"
#define INITIAL_VOTERS_NAME      "00000000000000000000-0000000000.checkpoint"
#define INITIAL_VOTERS_FILE      INITIAL_VOTERS_FOLDER "/" INITIAL_VOTERS_NAME
#define INITIAL_VOTERS_BYTES_MAX ((size_t)1 << 20)
#define INITIAL_VOTERS_MAX       15

struct initial_voters {
    struct initial_voter {
        struct voter address;
        struct uuid directory_id;
    } v[INITIAL_VOTERS_MAX];
    int count;
};

/* Reads the file. Of a voter's endpoints it takes the one called `listener`, or else the first.
 * A snapshot without a voters record gives a count of 0. Errors: ERR_CORRUPT. */
MUST_USE enum err initial_voters_decode(const uint8_t *p, size_t size, const char *listener,
                                        struct initial_voters *out, struct errmsg *why);
/* The bytes of the file, malloc'ed. */
uint8_t *initial_voters_encode(const struct initial_voters *voters, const char *listener,
                               int64_t unix_ms, size_t *size);
/* Reads the argument of --initial-controllers: ID@HOST:PORT:DIRECTORY-ID, separated by commas.
 * Errors: ERR_CONFIG. */
MUST_USE enum err initial_voters_parse(struct str list, struct initial_voters *out,
                                       struct errmsg *why);
/* NULL: that node is none of them. */
const struct initial_voter *initial_voters_find(const struct initial_voters *voters,
                                                int32_t node_id);

#endif
