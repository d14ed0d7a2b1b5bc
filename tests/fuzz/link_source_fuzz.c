/* tests/fuzz/link_source_fuzz.c -- any bytes as what the source of a cluster link sends.
 *
 * If the first byte is "/", the input is a registry. Each line is a target, a space and the body of
 * its reply, and a line "/" begins the registry's next state. Any other input is an API's key, a
 * version, and a response without its length.
 */
#include <stdlib.h>

#include "broker/links/link_response.h"
#include "broker/links/link_schema_watch.h"
#include "broker/text/words.h"

#define STATES_MAX 4

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void take_response(struct link_call *call)
{
    struct link_brokers brokers = {0};
    struct link_versions versions;
    struct link_call fetch = {.api_key = API_FETCH, .version_min = 13, .version_max = 15};
    struct errmsg why;
    int32_t throttle_ms = link_response_throttle_ms(call);

    CHECK(throttle_ms >= 0 && throttle_ms <= LINK_THROTTLE_MS_MAX);
    if (call->api_key == API_API_VERSIONS) {
        link_versions_take(&versions, call->response);
        CHECK(!link_versions_choose(&versions, &fetch, &why) ||
              (fetch.version >= 13 && fetch.version <= 15));
    }
    if (call->api_key != API_METADATA)
        return;
    if (!link_brokers_take(&brokers, call->response, STR_LIT("c"), &why))
        CHECK(strpbrk(why.text, "\n\033") == NULL);
    CHECK(link_brokers_take(&brokers, call->response, STR_EMPTY, &why));
    for (const struct link_broker *b = brokers.v; b != NULL && b < brokers.v + brokers.count; b++)
        CHECK(link_brokers_find(&brokers, b->id) != NULL && b->host[0] != '\0' &&
              strpbrk(b->host, " /@\n") == NULL && b->port > 0 && b->port <= 65535);
    free(brokers.v);
}

static void fuzz_broker(const uint8_t *data, size_t size)
{
    struct link_call call = {.api_key = data[0], .version = data[1]};
    struct errmsg why;

    link_response_explain_length(data + 2, 0, &why);
    if (api_find(call.api_key) == NULL)
        return;
    if (link_response_decode(&call, 1, memcpy(xmalloc(size - 2), data + 2, size - 2), size - 2,
                             &why))
        take_response(&call);
    link_call_release(&call);
}

static enum err reply(void *ctx, const struct registry_request *q, struct arena *a,
                      struct registry_reply *out, struct errmsg *why)
{
    struct str rest = *(const struct str *)ctx, line, target;

    (void)a;
    (void)why;
    *out = (struct registry_reply){.status = 404, .body = STR_EMPTY};
    while (words_split(&rest, '\n', &line))
        if (words_split(&line, ' ', &target) && line.len >= 0 && str_eq(target, q->target))
            *out = (struct registry_reply){.status = 200, .body = line};
    return ERR_NONE;
}

static void fuzz_registry(struct str text)
{
    struct str state = {text.ptr, 0};
    struct link_schema_watch w;
    struct registry_copy copy;
    struct errmsg why;

    link_schema_watch_init(&w, 1);
    w.source = (struct registry_client){reply, &state};
    for (int i = 0; i < STATES_MAX && state.len < text.len; i++) {
        const char *end = memmem(text.ptr + state.len, (size_t)(text.len - state.len), "\n/\n", 3);

        state.len = end != NULL ? (int32_t)(end - text.ptr) + 2 : text.len;
        CHECK(link_schema_watch_look(&w, i % 2 == 1, &why) == ERR_NONE);
        (void)(link_schema_watch_read(&w, &copy, &why) == ERR_NONE);
        registry_copy_deinit(&copy);
    }
    link_schema_watch_deinit(&w);
    CHECK(w.bytes == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0 && size <= 1 << 16 && data[0] == '/')
        fuzz_registry((struct str){(const char *)data, (int32_t)size});
    else if (size >= 6)
        fuzz_broker(data, size);
    return 0;
}
