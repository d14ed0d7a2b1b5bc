/* broker/os/http_time.h -- the times in HTTP headers and in the documents of AWS's services.
 *
 * Thread: any; it reads no clock.
 * Units:  milliseconds since 1970.
 */
#ifndef FLUXMQ_BROKER_HTTP_TIME_H
#define FLUXMQ_BROKER_HTTP_TIME_H

#include "protocol/base/bytes.h"

#define HTTP_TIME_BASIC_SIZE 17

/* Both take NULL, and refuse it. */
MUST_USE bool http_time_parse_date(const char *text,
                                   int64_t *ms); /* Fri, 24 May 2013 00:00:00 GMT */
MUST_USE bool http_time_parse_iso(const char *text, int64_t *ms);        /* RFC 3339 */
void http_time_format_basic(int64_t ms, char out[HTTP_TIME_BASIC_SIZE]); /* 20130524T000000Z */

#endif
