/* broker/links/dead_letter_client.h -- sends the dead letters of share groups with a link client.
 *
 * This is the transport of broker/share/dead_letter_service.h. It needs no cluster link.
 */
#ifndef FLUXMQ_BROKER_LINKS_DEAD_LETTER_CLIENT_H
#define FLUXMQ_BROKER_LINKS_DEAD_LETTER_CLIENT_H

#include "broker/share/dead_letter_service.h"

/* It must come after the services that begin dead-letter writes. */
extern const struct worker_service dead_letter_service;

#endif
