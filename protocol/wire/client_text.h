/* protocol/wire/client_text.h -- strings that are not UTF-8, on their way between clients.
 *
 * The protocol's strings are UTF-8, and many clients fail on a response that holds anything else.
 * Yet a C or Go client can send any bytes, for example a group id in Latin-1. Kafka replaces them
 * with U+FFFD, which merges different ids. We store the bytes and give responses a wire form:
 *
 *  T1  The wire form of any text is valid UTF-8 of at most CLIENT_TEXT_MAX bytes. An invalid byte
 *      becomes the marker U+FDD0 (a noncharacter) and two upper-case hex digits. Valid text is its
 *      own wire form, unless it has a marker that would be read as one of ours.
 *  T2  Different texts have different wire forms, and in a request a wire form stands for its
 *      text. So an id from ListGroups can be described and deleted.
 *  T3  If the wire form would be too long, it is the start of that form, the marker, '~' and a hash
 *      of the text. Only a search among the stored texts leads back from it (`expand`).
 *  T4  With `echoes`, a string of the request returns in the response as the client spelled it.
 *      Clients match responses to requests by group id.
 *
 * Thread: one at a time per struct client_text.
 */
#ifndef FLUXMQ_CLIENT_TEXT_H
#define FLUXMQ_CLIENT_TEXT_H

#include "protocol/base/arena.h"
#include "protocol/base/bytes.h"

#define CLIENT_TEXT_MAX INT16_MAX
/* A text of at most this many bytes is never shortened (T3). */
#define CLIENT_TEXT_WHOLE_MAX (CLIENT_TEXT_MAX / 5)
/* In one request. Further strings return in their wire form, or are not searched for. */
#define CLIENT_TEXT_ECHOES_MAX   64
#define CLIENT_TEXT_SEARCHES_MAX 8

/* What one request and its response share. All zero is a valid start. */
struct client_text {
    bool echoes;
    /* Returns the stored text with this shortened wire form, or the null string. May be NULL. */
    struct str (*expand)(struct client_text *t, struct str shortened);
    struct str *sent; /* strings of the request that are not their own wire form */
    int32_t sent_count, search_count;
};

/* Replaces a string of a request by the text that it stands for. False: the arena is used up. */
MUST_USE bool client_text_read(struct client_text *t, struct arena *a, struct str *s);
/* Whether a response carries `s` unchanged. */
bool client_text_is_verbatim(const struct client_text *t, struct str s);
/* Returns the size of the wire form, and writes it to `out` unless that is NULL. */
int32_t client_text_write(struct str s, char *out);
/* Whether `shortened` is the wire form of `s` under T3. */
bool client_text_shortens_to(struct str s, struct str shortened);

#endif
