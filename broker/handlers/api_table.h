/* broker/handlers/api_table.h -- the handler of each API. node.c gives this table to the workers.
 */
#ifndef FLUXMQ_BROKER_API_TABLE_H
#define FLUXMQ_BROKER_API_TABLE_H

#include "broker/network/dispatch.h"

extern const struct api_table api_table;

/* The caches that the handlers keep for the whole node. */
void api_table_new_caches(struct node *n);
void api_table_free_caches(struct node *n);

#endif
