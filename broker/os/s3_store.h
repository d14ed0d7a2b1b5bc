/* broker/os/s3_store.h -- a struct object_store that sends its calls to an S3 bucket.
 *
 * Each call borrows an idle client, or makes one. So there are at most as many connections as there
 * have been calls at one time. All clients share one set of credentials.
 *
 * Thread:    as in object_store.h.
 * Ownership: copies the strings of its settings. Their `network` must outlive it.
 */
#ifndef FLUXMQ_BROKER_S3_STORE_H
#define FLUXMQ_BROKER_S3_STORE_H

#include "broker/os/object_store.h"

/* Contacts nothing, and ignores `settings->credentials`. Returns ERR_CONFIG if a setting is missing
 * or malformed. */
MUST_USE enum err s3_store_new(const struct s3_settings *settings,
                               const struct s3_credentials_settings *credentials,
                               struct object_store **out, struct errmsg *why);

#endif
