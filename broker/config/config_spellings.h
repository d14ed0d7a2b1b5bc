/* broker/config/config_spellings.h -- one stored entry for each dynamic key of a listener.
 *
 * The letter case of a listener's name does not matter, but the metadata compares keys byte for
 * byte. So a change of listener.name.apps.KEY must also remove listener.name.APPS.KEY.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_SPELLINGS_H
#define FLUXMQ_BROKER_CONFIG_SPELLINGS_H

#include "broker/config/config.h"

/* Extends a change of this broker's configs, so that it deletes the other spellings of its keys
 * that `i` has. `i` may be NULL. The new array is in `a`. Returns
 * ERR_INVALID_REQUEST if the change sets one key in two spellings, or ERR_TOO_LARGE. */
MUST_USE enum err config_spellings_merge(const struct config *c, const struct image *i,
                                         struct config_op **ops, int32_t *count, struct arena *a,
                                         struct errmsg *why);
/* Logs each key that an older release has stored in several spellings. */
void config_spellings_warn(const struct config *c, const struct image *i, struct logger *logger);

#endif
