/* broker/text/paths.h -- compares paths by their text. Repeated slashes, slashes at the end and
 * "." do not count. Links and ".." are not resolved.
 *
 * Pure.
 */
#ifndef FLUXMQ_BROKER_TEXT_PATHS_H
#define FLUXMQ_BROKER_TEXT_PATHS_H

#include "protocol/base/bytes.h"

bool paths_is_absolute(struct str path);
bool paths_equal(struct str a, struct str b);
/* Whether `end` is relative, and is the end of `path`. If so, `before` gets the rest of `path`. */
bool paths_ends_with(struct str path, struct str end, struct str *before);

#endif
