/* broker/lab/message.h -- reads and changes decoded messages of any API, by their schemas.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_MESSAGE_H
#define FLUXMQ_BROKER_LAB_MESSAGE_H

#include "protocol/wire/api.h"

/* A string at the top of the message, such as "groupId", or the null string. */
struct str message_text(const struct codec_struct *d, const void *message, const char *field);
/* Whether the message has the topic's name, or its id unless that is NULL. */
bool message_has_topic(const struct codec_struct *d, void *message, const char *name,
                       const struct uuid *id);
/* The first error code of the response, or 0. */
int16_t message_error(const struct codec_struct *d, void *response);
/* A response with the request's partitions, for message_fail(). NULL means that `a` is used up. */
void *message_response_to(const struct api_desc *api, const void *request, struct arena *a);
/* Gives each part of the response this error, and removes its results. */
void message_fail(const struct api_desc *api, void *response, enum err error);

struct message_batch {
    int64_t base_offset, count, producer_id;
    int32_t sequence;
    bool is_transactional, is_control;
};

/* Takes the header of the next whole batch off `rest`. It does not validate the records. */
bool message_next_batch(struct records *rest, struct message_batch *out);

#endif
