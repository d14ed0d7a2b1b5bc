/* tests/fuzz/http_request_fuzz.c -- any bytes as a request to the schema registry's listener.
 *
 * The first byte chooses the method, and the rest of the first line is the target. Each further
 * line is a header, "NAME:VALUE". The only valid credentials are alice's, because the input cannot
 * know a key. SCRAM is off, because its key derivation would take all of the time.
 */
#include <event2/http.h>
#include <event2/http_struct.h>
#include <stdlib.h>

#include "broker/http/http_registry_request.h"
#include "broker/security/http_credentials.h"
#include "broker/security/sasl_text.h"

#define INPUT_BYTES_MAX 32768
#define METHOD_COUNT    9

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static char *text_of(struct str s)
{
    char *text = xcalloc((size_t)MAX(s.len, 0) + 1, 1);

    if (s.len > 0)
        memcpy(text, s.ptr, (size_t)s.len);
    return text;
}

static void log_in(struct str header)
{
    const struct jaas_option alice = {.name = "alice", .value = "secret"};
    const struct sasl_server_settings settings = {
        .enabled = {[SASL_PLAIN] = true, [SASL_OAUTHBEARER] = true}, .plain_users = &alice};
    const struct user_table users = {.decoy_key = {0}};
    struct http_credentials c;

    http_credentials_verify(
        &(struct http_credentials_source){.settings = &settings, .users = &users}, header, &c);
    CHECK(c.user[0] == '\0' || strcmp(c.user, "alice") == 0);
    if (c.cause == NULL) /* the base64 of "alice:secret" */
        CHECK(memmem(header.ptr, (size_t)header.len, "YWxpY2U6c2VjcmV0", 16) != NULL);
}

static void check_request(struct evhttp_request *r, const struct config *config)
{
    struct http_refusal refusal = http_registry_check(r, config);

    CHECK(strstr(http_registry_response_type(r), "json") != NULL);
    if (refusal.status != 0) {
        CHECK(refusal.status / 100 == 4 && refusal.message != NULL);
        return;
    }
    CHECK(http_registry_target(r).len <= REGISTRY_TARGET_BYTES_MAX);
    CHECK(http_registry_method(r) == REGISTRY_GET ||
          evhttp_find_header(r->input_headers, "Origin") == NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct config *config;
    struct errmsg why;

    if (config == NULL)
        CHECK(config_load(&(struct config_arguments){.hostname = "node"}, &config, &why) ==
              ERR_NONE);
    if (size == 0)
        return 0;

    struct str input = {(const char *)data + 1, (int32_t)MIN(size - 1, INPUT_BYTES_MAX)};
    struct evhttp_request *r = evhttp_request_new(NULL, NULL);

    CHECK(r != NULL);
    r->type = (enum evhttp_cmd_type)(1U << data[0] % METHOD_COUNT);
    r->uri = text_of(sasl_take_field(&input, '\n'));
    while (!str_is_null(input)) {
        struct str rest = sasl_take_field(&input, '\n');
        char *name = text_of(sasl_take_field(&rest, ':')), *value = text_of(rest);

        (void)evhttp_add_header(r->input_headers, name, value);
        if (strcmp(name, "Authorization") == 0)
            log_in(rest);
        free(name);
        free(value);
    }
    check_request(r, config);
    evhttp_request_free(r);
    return 0;
}
