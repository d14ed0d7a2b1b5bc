/* The parts of the S3 client that need no server: settings, pauses, times, keys and quoted text. */
#include "broker/os/s3_request.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#include "broker/os/http_time.h"

#define EXAMPLE_MS INT64_C(1369353600000) /* 2013-05-24 */
#define EXPIRY     "\"Expiration\":\"2013-05-24T00:00:00Z\""

/* `expected` is the Host header, or a part of the error. Making a client contacts nothing. */
static void assert_settings(const char *endpoint, const char *bucket, bool path_style, enum err e,
                            const char *expected)
{
    const struct s3_credentials_settings keys = {.access_key_id = "a", .secret_access_key = "b"};
    struct s3_settings s = {
        .endpoint = endpoint, .bucket = bucket, .region = "r", .path_style = path_style};
    struct s3_client *c = NULL;
    struct errmsg why;

    assert_int_equal(s3_credentials_new(&keys, &s.credentials, &why), ERR_NONE);
    assert_int_equal(s3_client_new(&s, &c, &why), e);
    if (c != NULL)
        assert_string_equal(c->authority, expected);
    else if (strstr(why.text, expected) == NULL || strstr(why.text, "hunter2") != NULL)
        fail_msg("%s", why.text);
    s3_client_free(c);
    s3_credentials_free(s.credentials);
}

static void the_host_has_the_bucket_unless_the_path_has_it(UNUSED void **state)
{
    assert_settings("http://localhost:9000/", "b.c", false, ERR_NONE, "b.c.localhost:9000");
    assert_settings("HTTP://localhost:80", "B_c", true, ERR_NONE, "localhost");
    assert_settings("http://[::1]:443", "b", true, ERR_NONE, "[::1]:443");
}

static void wrong_settings_are_refused(UNUSED void **state)
{
    assert_settings(NULL, "b", true, ERR_CONFIG, "endpoint");
    assert_settings("localhost:9000", "b", true, ERR_CONFIG, "endpoint");
    assert_settings("ftp://localhost", "b", true, ERR_CONFIG, "endpoint");
    assert_settings("http://localhost/b", "b", true, ERR_CONFIG, "path");
    assert_settings("http://user:hunter2@localhost", "b", true, ERR_CONFIG, "user");
    assert_settings("https://localhost", "b", true, ERR_CONFIG, "TLS");
    assert_settings("http://localhost", "b/c", true, ERR_CONFIG, "bucket");
    assert_settings("http://localhost", "..", true, ERR_CONFIG, "bucket");
    assert_settings("http://localhost", "B_c", false, ERR_CONFIG, "path style");
    assert_settings("http://127.0.0.1", "b", false, ERR_CONFIG, "path style");
}

static void assert_refused(struct s3_credentials_settings settings, const char *expected)
{
    struct s3_credentials *c = NULL;
    struct errmsg why;

    assert_int_equal(s3_credentials_new(&settings, &c, &why), ERR_CONFIG);
    if (strstr(why.text, expected) == NULL)
        fail_msg("%s", why.text);
}

static void no_source_of_credentials_has_a_default_address(UNUSED void **state)
{
    for (int kind = S3_CREDENTIALS_WEB_IDENTITY; kind <= S3_CREDENTIALS_INSTANCE; kind++)
        assert_refused(
            (struct s3_credentials_settings){.kind = kind, .token_file = "f", .role_arn = "r"},
            "URL of the credentials is missing");
}

static void wrong_credentials_are_refused(UNUSED void **state)
{
    struct s3_credentials_settings s = {.access_key_id = "a"};

    assert_refused(s, "missing");
    s = (struct s3_credentials_settings){.access_key_id = "a\r\nX: y", .secret_access_key = "b"};
    assert_refused(s, "not allowed");
    s = (struct s3_credentials_settings){.kind = S3_CREDENTIALS_WEB_IDENTITY,
                                         .url = "http://localhost/x"};
    assert_refused(s, "token file");
    s.kind = S3_CREDENTIALS_INSTANCE;
    assert_refused(s, "no path");
    s.kind = S3_CREDENTIALS_CONTAINER;
    s.token = "a\nb";
    assert_refused(s, "not allowed");
    s.url = "http://127.0.0.1.invalid/x";
    assert_refused(s, "must use https");
}

static void a_pause_is_random_below_a_bound_that_doubles(UNUSED void **state)
{
    struct s3_failure f = {.status = S3_UNAVAILABLE};

    assert_int_equal(s3_request_pause_ms(&f, 1, 50, 50), 50);
    assert_int_equal(s3_request_pause_ms(&f, 1, 50, 51), 0);
    assert_int_equal(s3_request_pause_ms(&f, 3, 50, 200), 200);
    assert_int_equal(s3_request_pause_ms(&f, 3, 50, 201), 0);
    f = (struct s3_failure){.status = S3_THROTTLED, .retry_after_ms = 1000};
    assert_int_equal(s3_request_pause_ms(&f, 1, 50, 500), 1500);
    assert_int_equal(s3_request_pause_ms(&f, 7, 50, 5001), 1000);
}

static void times_are_read_strictly(UNUSED void **state)
{
    static const char *const wrong[] = {NULL,
                                        "",
                                        "2013-05-24T00:00:00",
                                        "2013-02-30T00:00:00Z",
                                        "2013-05-24T24:00:00Z",
                                        "2013-05-24T00:00:00.Z",
                                        "2013-05-24T00:00:00Zx",
                                        "0001-01-01T00:00:00Z",
                                        "Fri, 24 Mai 2013 00:00:00 GMT",
                                        "Fri, 24 May 2013 00:00:00 CET"};
    int64_t ms = 0;

    assert_true(http_time_parse_date("Fri, 24 May 2013 00:00:01 GMT", &ms));
    assert_int_equal(ms, EXAMPLE_MS + 1000);
    assert_true(http_time_parse_iso("2013-05-24T01:30:00.123456789+01:30", &ms));
    assert_int_equal(ms, EXAMPLE_MS + 123);
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        assert_false(http_time_parse_iso(wrong[i], &ms) || http_time_parse_date(wrong[i], &ms));
}

static void keys_must_be_complete_and_fit_a_header(UNUSED void **state)
{
    static const char *const wrong[] = {
        "[]",
        "{\"AccessKeyId\":\"a\",\"SecretAccessKey\":\"b\"}",
        "{\"AccessKeyId\":\"a\"," EXPIRY "}",
        "{\"AccessKeyId\":\"a\",\"SecretAccessKey\":\"b\",\"Token\":\"c\\r\\nX:y\"," EXPIRY "}",
        "{\"AccessKeyId\":\"a\",\"SecretAccessKey\":\"b\",\"Code\":\"Failure\"," EXPIRY "}",
    };
    struct s3_keys k;

    assert_null(s3_keys_parse_json(
        &k, STR_LIT("{\"AccessKeyId\":\"a\",\"SecretAccessKey\":\"b\"," EXPIRY "}")));
    assert_int_equal(k.expiry_ms, EXAMPLE_MS);
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        assert_non_null(s3_keys_parse_json(&k, str_from(wrong[i])));
    assert_non_null(s3_keys_parse_xml(&k, STR_LIT("<AssumeRoleWithWebIdentityResponse/>")));
}

static void quoted_text_is_printable_and_has_no_part_of_a_secret(UNUSED void **state)
{
    const char *const secrets[S3_SECRETS_MAX] = {"0123456789/abcdefghij", NULL, "xyz"};
    char out[S3_QUOTE_SIZE];

    s3_failure_quote("a 0123456789%2Fabcdefgh, xyz\n\x1b%s", secrets, out);
    assert_string_equal(out, "a [hidden]%2F[hidden], [hidden]\\x0a\\x1b%s");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_host_has_the_bucket_unless_the_path_has_it),
        cmocka_unit_test(wrong_settings_are_refused),
        cmocka_unit_test(no_source_of_credentials_has_a_default_address),
        cmocka_unit_test(wrong_credentials_are_refused),
        cmocka_unit_test(a_pause_is_random_below_a_bound_that_doubles),
        cmocka_unit_test(times_are_read_strictly),
        cmocka_unit_test(keys_must_be_complete_and_fit_a_header),
        cmocka_unit_test(quoted_text_is_printable_and_has_no_part_of_a_secret),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
