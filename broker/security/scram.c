#include "broker/security/scram.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "broker/security/sasl_text.h"
#include "protocol/base/base64.h"

#define BASE_36      "0123456789abcdefghijklmnopqrstuvwxyz"
#define SALT_LIMBS   17 /* bytes that hold 130 bits */
#define MALFORMED    "a SCRAM message is malformed"
#define PROBE_LENGTH 8

/* ---- keys ---- */

static const EVP_MD *digest_of(int32_t mechanism)
{
    return mechanism == SCRAM_SHA_256 ? EVP_sha256() : EVP_sha512();
}

static struct bytes key_of(int32_t mechanism, const uint8_t *key)
{
    return (struct bytes){key, scram_key_bytes(mechanism)};
}

static void sign(int32_t mechanism, struct bytes key, struct str text, uint8_t *out)
{
    struct bytes data = sasl_bytes_of(text);

    CHECK(HMAC(digest_of(mechanism), key.ptr, key.len, data.ptr, (size_t)data.len, out, NULL) !=
          NULL);
}

static void hash_key(int32_t mechanism, const uint8_t *key, uint8_t *out)
{
    CHECK(EVP_Digest(key, (size_t)scram_key_bytes(mechanism), out, NULL, digest_of(mechanism),
                     NULL) == 1);
}

void scram_keys_of_salted_password(int32_t mechanism, struct bytes salted, struct scram_keys *out)
{
    sign(mechanism, salted, STR_LIT("Client Key"), out->client);
    sign(mechanism, salted, STR_LIT("Server Key"), out->server);
    hash_key(mechanism, out->client, out->stored);
}

/* As in Kafka, the password is not normalized with SASLprep. */
void scram_keys_of_password(int32_t mechanism, struct str password, struct bytes salt,
                            int32_t iterations, struct scram_keys *out)
{
    uint8_t salted[SCRAM_KEY_BYTES_MAX];

    CHECK(PKCS5_PBKDF2_HMAC(password.ptr, password.len, salt.ptr, salt.len, iterations,
                            digest_of(mechanism), scram_key_bytes(mechanism), salted) == 1);
    scram_keys_of_salted_password(mechanism, key_of(mechanism, salted), out);
    OPENSSL_cleanse(salted, sizeof salted);
}

struct bytes scram_salt(const uint8_t entropy[SCRAM_RANDOM_BYTES], char out[SCRAM_SALT_TEXT_SIZE])
{
    char *end = out + SCRAM_SALT_TEXT_SIZE - 1, *start = end;
    uint8_t number[SALT_LIMBS];

    memcpy(number, entropy, sizeof number);
    number[0] &= 3;
    while (start > out) {
        unsigned remainder = 0;

        for (size_t i = 0; i < sizeof number; i++) {
            unsigned part = remainder << 8 | number[i];

            number[i] = (uint8_t)(part / 36);
            remainder = part % 36;
        }
        *--start = BASE_36[remainder];
    }
    *end = '\0';
    while (*start == '0' && start < end - 1)
        start++;
    return (struct bytes){(const uint8_t *)start, (int32_t)(end - start)};
}

/* ---- the salt of a user that does not exist ---- */

/* Bytes that depend on the user and on the cluster's decoy key. */
static void decoy_bytes(const struct scram *s, const struct user_table *users, uint8_t purpose,
                        uint8_t out[SCRAM_KEY_BYTES_MAX])
{
    uint8_t key[USER_DECOY_KEY_BYTES + 2] = {purpose, (uint8_t)s->mechanism};

    memcpy(key + 2, users->decoy_key, USER_DECOY_KEY_BYTES);
    sign(SCRAM_SHA_512, (struct bytes){key, sizeof key}, s->user, out);
}

/* The credential whose form is imitated. The choice is secret, so the form says nothing about the
 * names that are near the user's. */
static const struct scram_credential *decoy_model(const struct scram *s,
                                                  const struct user_table *users)
{
    uint8_t bytes[SCRAM_KEY_BYTES_MAX];
    char probe[PROBE_LENGTH];

    decoy_bytes(s, users, 0, bytes);
    for (int i = 0; i < PROBE_LENGTH; i++)
        probe[i] = (char)('0' + bytes[i] % ('z' - '0' + 1));

    const struct scram_credential *model =
        user_table_next(users, s->mechanism, (struct str){probe, PROBE_LENGTH});

    return model != NULL ? model : user_table_next(users, s->mechanism, STR_EMPTY);
}

static bool is_salt_of_kafka(struct bytes salt)
{
    for (int32_t i = 0; i < salt.len; i++)
        if (salt.ptr[i] == '\0' || strchr(BASE_36, salt.ptr[i]) == NULL)
            return false;
    return salt.len >= 20 && salt.len < SCRAM_SALT_TEXT_SIZE;
}

static struct scram_credential decoy(const struct scram *s, const struct user_table *users,
                                     uint8_t salt[SCRAM_SALT_BYTES_MAX])
{
    const struct scram_credential *model = decoy_model(s, users);
    struct scram_credential c = {.iterations = SCRAM_ITERATIONS_MIN};
    uint8_t bytes[SCRAM_KEY_BYTES_MAX];

    if (model != NULL)
        c.iterations = model->iterations;
    if (model == NULL || is_salt_of_kafka(model->salt)) {
        decoy_bytes(s, users, 1, bytes);
        c.salt = scram_salt(bytes, (char *)salt);
        return c;
    }
    c.salt = (struct bytes){salt, model->salt.len};
    for (int32_t at = 0; at < c.salt.len; at += SCRAM_KEY_BYTES_MAX)
        decoy_bytes(s, users, (uint8_t)(1 + at / SCRAM_KEY_BYTES_MAX), salt + at);
    return c;
}

bool scram_password_is_right(const struct user_table *users, int32_t mechanism, struct str user,
                             struct str password)
{
    struct scram s = {.mechanism = mechanism, .user = user};
    uint8_t decoy_salt[SCRAM_SALT_BYTES_MAX];
    struct scram_credential c = decoy(&s, users, decoy_salt);
    const struct scram_credential *real = user_table_find(users, mechanism, user);

    if (real != NULL)
        c = *real;
    scram_keys_of_password(mechanism, password, c.salt, c.iterations, &s.keys);

    bool is_right = real != NULL &&
                    CRYPTO_memcmp(s.keys.stored, c.stored_key.ptr, (size_t)c.stored_key.len) == 0;

    OPENSSL_cleanse(&s.keys, sizeof s.keys);
    return is_right;
}

/* ---- what both sides share ---- */

static bool is_message(struct str text)
{
    return text.len > 0 && text.len <= SCRAM_MESSAGE_BYTES_MAX &&
           memchr(text.ptr, '\0', (size_t)text.len) == NULL;
}

/* Takes "NAME=VALUE" and the comma after it. `prefix` is "NAME=". */
static bool take_attribute(struct str *rest, const char *prefix, struct str *value)
{
    *value = sasl_take_field(rest, ',');
    return str_take_prefix(value, prefix);
}

static bool take_nonce(struct str *rest, struct str *nonce)
{
    return take_attribute(rest, "r=", nonce) && sasl_is_visible(*nonce);
}

static bool extend_transcript(struct scram *s, struct arena *a, struct str message)
{
    if (str_is_null(message))
        return false;
    s->transcript = arena_printf(a, "%.*s%s%.*s", STR_ARG(s->transcript),
                                 s->transcript.len > 0 ? "," : "", STR_ARG(message));
    return !str_is_null(s->transcript);
}

/* The proof is the client key XOR a signature, so this turns each into the other. */
static void toggle_proof(const struct scram *s, const uint8_t *in, uint8_t *out)
{
    sign(s->mechanism, key_of(s->mechanism, s->keys.stored), s->transcript, out);
    for (int32_t i = 0; i < scram_key_bytes(s->mechanism); i++)
        out[i] ^= in[i];
}

static struct str encode_key(const struct scram *s, struct arena *a, const uint8_t *key)
{
    return base64_encode(a, key_of(s->mechanism, key));
}

static bool decode_key(const struct scram *s, struct arena *a, struct str text, struct bytes *out)
{
    return base64_decode(a, text, out) && out->len == scram_key_bytes(s->mechanism);
}

/* ---- the server ---- */

static const char *read_client_first(struct scram *s, struct arena *a, struct str message,
                                     struct str *client_nonce)
{
    struct str whole = message, authorization_id, name;

    if (!is_message(message) || !sasl_take_gs2_header(&message, a, &authorization_id) ||
        !arena_str(a, (struct str){whole.ptr, whole.len - message.len}, &s->header) ||
        !extend_transcript(s, a, message) || !take_attribute(&message, "n=", &name) ||
        !take_nonce(&message, client_nonce))
        return MALFORMED;
    s->user = sasl_unescape_name(a, name);
    if (s->user.len <= 0)
        return MALFORMED;
    if (authorization_id.len > 0 && !str_eq(authorization_id, s->user))
        return "the authorization id differs from the user name";
    while (!str_is_null(message))
        if (str_eq_lit(sasl_take_field(&message, ','), "tokenauth=true"))
            return "the client has a delegation token, and fluxmq does not support those";
    return NULL;
}

const char *scram_server_first(struct scram *s, struct arena *a, const struct user_table *users,
                               const uint8_t entropy[SCRAM_RANDOM_BYTES], struct str message,
                               struct str *reply)
{
    uint8_t decoy_salt[SCRAM_SALT_BYTES_MAX];
    char nonce_text[SCRAM_SALT_TEXT_SIZE];
    struct str client_nonce;
    const char *cause = read_client_first(s, a, message, &client_nonce);

    if (cause != NULL)
        return cause;

    /* The decoy is made for every user, so that both kinds take the same time. */
    struct scram_credential c = decoy(s, users, decoy_salt);
    const struct scram_credential *real = user_table_find(users, s->mechanism, s->user);

    s->user_exists = real != NULL;
    if (real != NULL) {
        c = *real;
        memcpy(s->keys.stored, c.stored_key.ptr, (size_t)c.stored_key.len);
        memcpy(s->keys.server, c.server_key.ptr, (size_t)c.server_key.len);
    }

    struct str salt = base64_encode(a, c.salt);
    struct str server_nonce = sasl_text_of(scram_salt(entropy, nonce_text));

    s->nonce = arena_printf(a, "%.*s%.*s", STR_ARG(client_nonce), STR_ARG(server_nonce));
    *reply = arena_printf(a, "r=%.*s,s=%.*s,i=%d", STR_ARG(s->nonce), STR_ARG(salt), c.iterations);
    return str_is_null(salt) || str_is_null(s->nonce) || !extend_transcript(s, a, *reply)
               ? MALFORMED
               : NULL;
}

/* librdkafka before 2.6.1 puts its own nonce before the whole one once more, and Kafka allows it.
 */
static bool ends_with(struct str text, struct str end)
{
    return text.len >= end.len && str_eq((struct str){text.ptr + text.len - end.len, end.len}, end);
}

/* The proof does not cover the first message's header, so c= repeats it (RFC 5802, 6). franz-go
 * leaves its authorization id out. That hides nothing, because the id must equal the user name,
 * which the proof covers. */
static bool repeats_header(const struct scram *s, struct arena *a, struct str binding)
{
    struct bytes header;

    return base64_decode(a, binding, &header) &&
           (str_eq(sasl_text_of(header), s->header) ||
            (str_eq_lit(sasl_text_of(header), "n,,") && s->header.ptr[0] == 'n'));
}

static const char *check_credential_is_current(struct scram *s, const struct user_table *users)
{
    const struct scram_credential *c = user_table_find(users, s->mechanism, s->user);

    if (c == NULL)
        return "the user's credential was deleted during the exchange";
    s->is_outdated =
        CRYPTO_memcmp(c->stored_key.ptr, s->keys.stored, (size_t)c->stored_key.len) != 0;
    return s->is_outdated ? "the user's credential was replaced during the exchange" : NULL;
}

const char *scram_server_final(struct scram *s, struct arena *a, const struct user_table *users,
                               struct str message, struct str *reply)
{
    const char *comma = is_message(message) ? memrchr(message.ptr, ',', (size_t)message.len) : NULL;
    uint8_t client_key[SCRAM_KEY_BYTES_MAX], key[SCRAM_KEY_BYTES_MAX];
    struct str binding, nonce;
    struct bytes proof;

    if (comma == NULL)
        return MALFORMED;

    struct str signed_part = {message.ptr, (int32_t)(comma - message.ptr)}, rest = signed_part;
    struct str last = {comma + 1, message.len - signed_part.len - 1};

    if (!take_attribute(&rest, "c=", &binding) || !take_nonce(&rest, &nonce) ||
        !str_take_prefix(&last, "p=") || !decode_key(s, a, last, &proof) ||
        !extend_transcript(s, a, signed_part))
        return MALFORMED;
    if (!repeats_header(s, a, binding))
        return "the c= attribute of SCRAM's last message does not repeat the first one's header";
    if (!ends_with(nonce, s->nonce))
        return "the SCRAM nonce is not the one of this exchange, as in a replayed message";
    toggle_proof(s, proof.ptr, client_key);
    hash_key(s->mechanism, client_key, key);
    OPENSSL_cleanse(client_key, sizeof client_key);

    bool is_proved = CRYPTO_memcmp(key, s->keys.stored, (size_t)proof.len) == 0;

    if (!s->user_exists)
        return "the user has no credential for this mechanism";
    if (!is_proved)
        return "the password is wrong";

    const char *cause = check_credential_is_current(s, users);

    if (cause != NULL)
        return cause;
    sign(s->mechanism, key_of(s->mechanism, s->keys.server), s->transcript, key);

    struct str signature = encode_key(s, a, key);

    *reply = arena_printf(a, "v=%.*s", STR_ARG(signature));
    return str_is_null(signature) || str_is_null(*reply) ? MALFORMED : NULL;
}

/* ---- the client ---- */

struct str scram_client_first(struct scram *s, struct arena *a, struct str user,
                              const uint8_t entropy[SCRAM_RANDOM_BYTES])
{
    char nonce[SCRAM_SALT_TEXT_SIZE];
    struct str name = sasl_escape_name(a, user);

    if (str_is_null(name) || !arena_str(a, sasl_text_of(scram_salt(entropy, nonce)), &s->nonce) ||
        !extend_transcript(s, a,
                           arena_printf(a, "n=%.*s,r=%.*s", STR_ARG(name), STR_ARG(s->nonce))))
        return STR_NULL;
    return arena_printf(a, "n,,%.*s", STR_ARG(s->transcript));
}

const char *scram_client_read_challenge(struct scram *s, struct arena *a, struct str message)
{
    struct str rest = message, nonce, salt, iterations;

    if (!is_message(message) || !take_nonce(&rest, &nonce) || !take_attribute(&rest, "s=", &salt) ||
        !take_attribute(&rest, "i=", &iterations) || !base64_decode(a, salt, &s->salt) ||
        s->salt.len > SCRAM_SALT_BYTES_MAX || !parse_int32(iterations, &s->iterations))
        return MALFORMED;
    if (nonce.len <= s->nonce.len || !str_eq((struct str){nonce.ptr, s->nonce.len}, s->nonce))
        return "the server's SCRAM nonce does not extend the client's";
    /* Fewer would make the password easier to guess for a false server. */
    if (s->iterations < SCRAM_ITERATIONS_MIN || s->iterations > SCRAM_ITERATIONS_MAX)
        return "the server asks for fewer than 4096 or more than 16384 SCRAM iterations";
    return arena_str(a, nonce, &s->nonce) && extend_transcript(s, a, message) ? NULL : MALFORMED;
}

struct str scram_client_final(struct scram *s, struct arena *a)
{
    struct str signed_part = arena_printf(a, "c=biws,r=%.*s", STR_ARG(s->nonce)); /* "n,," */
    uint8_t proof[SCRAM_KEY_BYTES_MAX];

    if (!extend_transcript(s, a, signed_part))
        return STR_NULL;
    toggle_proof(s, s->keys.client, proof);

    struct str text = encode_key(s, a, proof);

    return str_is_null(text) ? text
                             : arena_printf(a, "%.*s,p=%.*s", STR_ARG(signed_part), STR_ARG(text));
}

const char *scram_client_read_signature(struct scram *s, struct arena *a, struct str message)
{
    uint8_t expected[SCRAM_KEY_BYTES_MAX];
    struct bytes signature;
    struct str text;

    if (!is_message(message) || !take_attribute(&message, "v=", &text) ||
        !decode_key(s, a, text, &signature))
        return MALFORMED;
    sign(s->mechanism, key_of(s->mechanism, s->keys.server), s->transcript, expected);
    return CRYPTO_memcmp(expected, signature.ptr, (size_t)signature.len) == 0
               ? NULL
               : "the server's SCRAM signature is wrong, so it does not have this user's "
                 "credential";
}
