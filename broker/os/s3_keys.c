#include "broker/os/s3_keys.h"

#include <jansson.h>
#include <openssl/crypto.h>

#include "broker/os/http_time.h"
#include "broker/os/xml_reader.h"

#define STS_KEYS  "/AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/"
#define TOO_LONG  "a key or the session token is too long"
#define NO_EXPIRY "the time of expiry is missing or malformed"

bool s3_keys_fits_header(const char *text)
{
    while (*text >= ' ' && *text <= '~')
        text++;
    return *text == '\0';
}

static bool copy(char *to, size_t size, const char *text)
{
    return memccpy(to, text != NULL ? text : "", '\0', size) != NULL;
}

static const char *check(const struct s3_keys *k)
{
    if (k->access_key_id[0] == '\0' || k->secret[0] == '\0')
        return "the access key id or the secret access key is missing";
    if (!s3_keys_fits_header(k->access_key_id) || strpbrk(k->access_key_id, " ,/") != NULL)
        return "the access key id has a character that is not allowed";
    if (!s3_keys_fits_header(k->token) || strchr(k->token, ' ') != NULL)
        return "the session token has a character that is not allowed";
    return NULL;
}

const char *s3_keys_set(struct s3_keys *k, const char *access_key_id, const char *secret,
                        const char *token)
{
    k->expiry_ms = INT64_MAX;
    if (!copy(k->access_key_id, sizeof k->access_key_id, access_key_id) ||
        !copy(k->secret, sizeof k->secret, secret) || !copy(k->token, sizeof k->token, token))
        return TOO_LONG;
    return check(k);
}

static const char *member(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

const char *s3_keys_parse_json(struct s3_keys *k, struct str document)
{
    json_t *o = json_loadb(document.ptr, (size_t)document.len, JSON_REJECT_DUPLICATES, NULL);
    const char *code = member(o, "Code"), *failure;

    if (!json_is_object(o))
        failure = "the response is not a JSON object";
    else if (code != NULL && strcmp(code, "Success") != 0)
        failure = "the service could not assume the role";
    else
        failure = s3_keys_set(k, member(o, "AccessKeyId"), member(o, "SecretAccessKey"),
                              member(o, "Token"));
    if (failure == NULL && !http_time_parse_iso(member(o, "Expiration"), &k->expiry_ms))
        failure = NO_EXPIRY;
    json_decref(o);
    return failure;
}

static const char *on_element(void *keys, const char *path, const char *text)
{
    struct s3_keys *k = keys;

    if (strcmp(path, STS_KEYS "AccessKeyId") == 0)
        return copy(k->access_key_id, sizeof k->access_key_id, text) ? NULL : TOO_LONG;
    if (strcmp(path, STS_KEYS "SecretAccessKey") == 0)
        return copy(k->secret, sizeof k->secret, text) ? NULL : TOO_LONG;
    if (strcmp(path, STS_KEYS "SessionToken") == 0)
        return copy(k->token, sizeof k->token, text) ? NULL : TOO_LONG;
    if (strcmp(path, STS_KEYS "Expiration") == 0)
        return http_time_parse_iso(text, &k->expiry_ms) ? NULL : NO_EXPIRY;
    return NULL;
}

const char *s3_keys_parse_xml(struct s3_keys *k, struct str document)
{
    *k = (struct s3_keys){.expiry_ms = INT64_MAX};

    const char *failure = xml_reader_read(document, on_element, k);

    if (failure == NULL)
        failure = check(k);
    return failure == NULL && k->expiry_ms == INT64_MAX ? NO_EXPIRY : failure;
}

void s3_keys_wipe(struct s3_keys *k)
{
    OPENSSL_cleanse(k, sizeof *k);
}
