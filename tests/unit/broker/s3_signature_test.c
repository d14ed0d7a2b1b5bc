/* The examples in "Signature Calculations for the Authorization Header" of the S3 API reference. */
#include "broker/os/s3_signature.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#define EXAMPLE_MS INT64_C(1369353600000) /* 2013-05-24 */

/* Returns the head, which the caller releases. */
static struct buffer assert_signature(struct s3_message m, const char *body, const char *expected)
{
    char hash[S3_SIGNATURE_HEX_SIZE], signature[S3_SIGNATURE_HEX_SIZE];
    struct s3_keys keys;
    struct buffer head;

    assert_null(s3_keys_set(&keys, "AKIAIOSFODNN7EXAMPLE",
                            "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", NULL));
    s3_signature_hash(body, strlen(body), hash);
    m.host = "examplebucket.s3.amazonaws.com";
    m.payload_hash = hash;
    buffer_init(&head, 4096);
    s3_signature_write(&head, &m, &keys, "us-east-1", EXAMPLE_MS, signature);
    assert_string_equal(signature, expected);
    return head;
}

static void assert_start(struct buffer head, const char *start)
{
    assert_memory_equal(head.ptr, start, strlen(start));
    buffer_deinit(&head);
}

static void a_ranged_get(UNUSED void **state)
{
    const struct s3_message m = {
        .method = "GET", .path = "/test.txt", .headers = {{"range", "bytes=0-9"}}};

    assert_start(
        assert_signature(m, "", "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"),
        "GET /test.txt HTTP/1.1\r\nhost: examplebucket.s3.amazonaws.com\r\nrange: bytes=0-9\r\n"
        "x-amz-content-sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\r\n"
        "x-amz-date: 20130524T000000Z\r\n"
        "authorization: AWS4-HMAC-SHA256 "
        "Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, "
        "SignedHeaders=host;range;x-amz-content-sha256;x-amz-date, Signature=f0e8");
}

static void a_put_encodes_its_path_and_sorts_its_headers(UNUSED void **state)
{
    const struct s3_message m = {
        .method = "PUT",
        .path = "/test$file.text",
        .headers = {{"x-amz-storage-class", "REDUCED_REDUNDANCY"},
                    {"date", "Fri, 24 May 2013 00:00:00 GMT"}},
    };

    assert_start(
        assert_signature(m, "Welcome to Amazon S3.",
                         "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"),
        "PUT /test%24file.text HTTP/1.1\r\n");
}

static void an_empty_parameter_keeps_its_equals_sign(UNUSED void **state)
{
    const struct s3_message m = {.method = "GET", .path = "/", .query = {{"lifecycle", ""}}};

    assert_start(
        assert_signature(m, "", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"),
        "GET /?lifecycle= HTTP/1.1\r\n");
}

static void a_listing_sorts_its_query(UNUSED void **state)
{
    const struct s3_message m = {
        .method = "GET",
        .path = "/",
        .query = {{"prefix", "J"}, {"delimiter", NULL}, {"max-keys", "2"}}};

    assert_start(
        assert_signature(m, "", "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"),
        "GET /?max-keys=2&prefix=J HTTP/1.1\r\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_ranged_get),
        cmocka_unit_test(a_put_encodes_its_path_and_sorts_its_headers),
        cmocka_unit_test(an_empty_parameter_keeps_its_equals_sign),
        cmocka_unit_test(a_listing_sorts_its_query),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
