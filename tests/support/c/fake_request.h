/* tests/support/c/fake_request.h -- broker/network/request.h for tests of handlers: nothing is
 * sent, and the test sees how a request ended. It defines the functions, so that the real ones are
 * not linked.
 *
 * Include it once per test, behind `struct fixture`. Of that it needs the environment `t`, the
 * request `r` and what became of it: `end`, `posted`, `posts`, `pool_jobs`.
 */
#ifndef FLUXMQ_TESTS_FAKE_REQUEST_H
#define FLUXMQ_TESTS_FAKE_REQUEST_H

#include <stdio.h>

#include "broker/network/client_quota.h"
#include "broker/network/request.h"
#include "tests/support/c/fake_authorize.h"

enum fixture_end { PENDING, SENT, SILENT, SILENT_FAILED, REJECTED };

static struct fixture *fixture_of(const struct request *r)
{
    return CONTAINER_OF((struct request *)(uintptr_t)r, struct fixture, r);
}

void *request_response(struct request *r)
{
    r->response = arena_alloc(&r->arena, r->api->response->size);
    codec_init(r->api->response, r->response);
    return r->response;
}

/* What a handler answers must be something that its version can carry. */
void request_send(struct request *r)
{
    assert_int_equal(fixture_of(r)->end, PENDING);
    assert_true(codec_size(r->api->response, r->version, r->response) != SIZE_MAX);
    fixture_of(r)->end = SENT;
}

void request_send_large(struct request *r)
{
    request_send(r);
}

void request_send_made(struct request *r, bool (*make)(struct request *r, const struct image *i))
{
    fixture_of(r)->pool_jobs++;
    assert_true(make(r, request_image(r)));
    request_send(r);
}

void request_reject(struct request *r, const char *reason)
{
    (void)reason;
    assert_int_equal(fixture_of(r)->end, PENDING);
    fixture_of(r)->end = REJECTED;
}

/* These requests have no quotas. */
bool client_quota_admit_partitions(struct request *r, int64_t count, bool may_refuse)
{
    (void)count;
    (void)may_refuse;
    return r->quotas == NULL;
}

void client_quota_refund_partitions(struct request *r, int64_t count)
{
    (void)count;
    assert_null(r->quotas);
}

void request_overflow(struct request *r)
{
    request_reject(r, "memory");
}

void request_post(struct request *r, void (*resume)(struct request *r))
{
    assert_null(fixture_of(r)->posted); /* one at a time */
    fixture_of(r)->posts++;
    fixture_of(r)->posted = resume;
}

uint64_t request_now_ns(const struct request *r)
{
    return fixture_of(r)->t.now_ns;
}

int64_t request_unix_ms(const struct request *r)
{
    return fixture_of(r)->t.unix_ms;
}

const char *request_peer_host(const struct request *r)
{
    (void)r;
    return "test";
}

const char *request_peer(const struct request *r)
{
    (void)r;
    return "192.0.2.1:4711";
}

struct str request_text(struct request *r, const char *fmt, ...)
{
    char text[1024];
    struct str out = STR_NULL;
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    assert_true(arena_str(&r->arena, str_from(text), &out));
    return out;
}

#endif
