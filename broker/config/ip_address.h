/* broker/config/ip_address.h -- IP addresses as text.
 *
 * Thread: any; nothing here has state.
 */
#ifndef FLUXMQ_BROKER_IP_ADDRESS_H
#define FLUXMQ_BROKER_IP_ADDRESS_H

#include "protocol/base/bytes.h"

#define IP_ADDRESS_SIZE 46

/* Writes the address as stream_peer_host() gives it. Returns the null string for any other text. */
struct str ip_address_canonical(struct str text, char out[IP_ADDRESS_SIZE]);

#endif
