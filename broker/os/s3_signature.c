#include "broker/os/s3_signature.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/os/http_time.h"

#define ALGORITHM   "AWS4-HMAC-SHA256"
#define UNRESERVED  "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"
#define DAY_LENGTH  8
#define OWN_HEADERS 4

struct fields {
    struct s3_field at[S3_SIGNATURE_FIELDS_MAX + OWN_HEADERS];
    size_t count;
};

static void write_hex(const uint8_t digest[SHA256_DIGEST_LENGTH], char out[S3_SIGNATURE_HEX_SIZE])
{
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH; i++)
        (void)snprintf(out + 2 * i, 3, "%02x", digest[i]);
}

void s3_signature_hash(const void *bytes, size_t size, char out[S3_SIGNATURE_HEX_SIZE])
{
    uint8_t digest[SHA256_DIGEST_LENGTH];

    CHECK(EVP_Digest(bytes, size, digest, NULL, EVP_sha256(), NULL) == 1);
    write_hex(digest, out);
}

void s3_signature_encode(struct buffer *out, const char *text, const char *kept)
{
    for (; *text != '\0'; text++) {
        if (strchr(UNRESERVED, *text) != NULL || strchr(kept, *text) != NULL)
            buffer_add_char(out, *text);
        else
            buffer_printf(out, "%%%02X", (uint8_t)*text);
    }
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct s3_field *)a)->name, ((const struct s3_field *)b)->name);
}

static void add_sorted(struct fields *to, const struct s3_field *fields, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (fields[i].name != NULL && fields[i].value != NULL)
            to->at[to->count++] = fields[i];
    }
    qsort(to->at, to->count, sizeof to->at[0], compare_names);
}

static void write_query(struct buffer *out, const struct fields *query)
{
    for (size_t i = 0; i < query->count; i++) {
        buffer_printf(out, "%s%s=", i > 0 ? "&" : "", query->at[i].name);
        s3_signature_encode(out, query->at[i].value, "");
    }
}

static void write_names(struct buffer *out, const struct fields *headers)
{
    for (size_t i = 0; i < headers->count; i++)
        buffer_printf(out, "%s%s", i > 0 ? ";" : "", headers->at[i].name);
}

static void hash_canonical_request(const struct s3_message *m, const struct fields *query,
                                   const struct fields *headers, char out[S3_SIGNATURE_HEX_SIZE])
{
    struct buffer b;

    buffer_init(&b, INT32_MAX);
    buffer_printf(&b, "%s\n", m->method);
    s3_signature_encode(&b, m->path, "/");
    buffer_add_char(&b, '\n');
    write_query(&b, query);
    buffer_add_char(&b, '\n');
    for (size_t i = 0; i < headers->count; i++)
        buffer_printf(&b, "%s:%s\n", headers->at[i].name, headers->at[i].value);
    buffer_add_char(&b, '\n');
    write_names(&b, headers);
    buffer_printf(&b, "\n%s", m->payload_hash);
    s3_signature_hash(b.ptr, b.size, out);
    buffer_deinit(&b);
}

/* Each HMAC is the key of the next one. */
static void sign(const char *secret, const struct str *texts, size_t count,
                 char out[S3_SIGNATURE_HEX_SIZE])
{
    uint8_t key[sizeof "AWS4" + S3_KEY_TEXT_SIZE], digest[SHA256_DIGEST_LENGTH] = {0};
    int key_size = snprintf((char *)key, sizeof key, "AWS4%s", secret);

    for (size_t i = 0; i < count; i++) {
        CHECK(HMAC(EVP_sha256(), key, key_size, (const uint8_t *)texts[i].ptr, (size_t)texts[i].len,
                   digest, NULL) != NULL);
        memcpy(key, digest, sizeof digest);
        key_size = sizeof digest;
    }
    write_hex(digest, out);
    OPENSSL_cleanse(key, sizeof key);
}

static void sign_hash(const char *hash, const char *secret, const char *region, const char *stamp,
                      char out[S3_SIGNATURE_HEX_SIZE])
{
    struct buffer text;

    buffer_init(&text, INT32_MAX);
    buffer_printf(&text, ALGORITHM "\n%s\n%.*s/%s/s3/aws4_request\n%s", stamp, DAY_LENGTH, stamp,
                  region, hash);

    const struct str steps[] = {{stamp, DAY_LENGTH},
                                str_from(region),
                                STR_LIT("s3"),
                                STR_LIT("aws4_request"),
                                buffer_str(&text)};

    sign(secret, steps, ARRAY_COUNT(steps), out);
    buffer_deinit(&text);
}

void s3_signature_write(struct buffer *out, const struct s3_message *m, const struct s3_keys *keys,
                        const char *region, int64_t unix_ms, char signature[S3_SIGNATURE_HEX_SIZE])
{
    char stamp[HTTP_TIME_BASIC_SIZE], hash[S3_SIGNATURE_HEX_SIZE];
    const struct s3_field own[OWN_HEADERS] = {
        {"host", m->host},
        {"x-amz-content-sha256", m->payload_hash},
        {"x-amz-date", stamp},
        {"x-amz-security-token", keys->token[0] != '\0' ? keys->token : NULL},
    };
    struct fields query = {.count = 0}, headers = {.count = 0};

    http_time_format_basic(unix_ms, stamp);
    add_sorted(&query, m->query, ARRAY_COUNT(m->query));
    add_sorted(&headers, m->headers, ARRAY_COUNT(m->headers));
    add_sorted(&headers, own, ARRAY_COUNT(own));
    hash_canonical_request(m, &query, &headers, hash);
    sign_hash(hash, keys->secret, region, stamp, signature);

    buffer_printf(out, "%s ", m->method);
    s3_signature_encode(out, m->path, "/");
    buffer_add_text(out, query.count > 0 ? "?" : "");
    write_query(out, &query);
    buffer_add_text(out, " HTTP/1.1\r\n");
    for (size_t i = 0; i < headers.count; i++)
        buffer_printf(out, "%s: %s\r\n", headers.at[i].name, headers.at[i].value);
    buffer_printf(out, "authorization: " ALGORITHM " Credential=%s/%.*s/%s/s3/aws4_request, ",
                  keys->access_key_id, DAY_LENGTH, stamp, region);
    buffer_add_text(out, "SignedHeaders=");
    write_names(out, &headers);
    buffer_printf(out, ", Signature=%s\r\n", signature);
}
