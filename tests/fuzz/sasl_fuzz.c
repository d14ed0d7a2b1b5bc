/* tests/fuzz/sasl_fuzz.c -- any bytes as the messages of a SASL exchange, separated by newlines.
 *
 * They are given to the server of PLAIN, SCRAM and OAUTHBEARER, and to the client of SCRAM. The
 * server accepts only PLAIN's one password, because the input cannot know the SCRAM keys.
 */
#include "broker/security/sasl_server.h"
#include "broker/security/sasl_text.h"

#define INPUT_BYTES_MAX ((size_t)1 << 20)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const uint8_t entropy[SCRAM_RANDOM_BYTES] = {0}; /* which makes the nonce "0" */

static void serve(enum sasl_mechanism mechanism, const struct user_table *users, struct str input)
{
    const struct jaas_option plain_users = {.name = "alice", .value = "secret"};
    struct sasl_server *s = sasl_server_new(mechanism);
    struct sasl_step step;
    struct str message;

    do {
        message = sasl_text_of(sasl_bytes_of(sasl_take_field(&input, '\n')));
        step = sasl_server_step(s, &plain_users, users, entropy, message);
    } while (step.outcome == SASL_CONTINUE);
    if (step.outcome == SASL_ACCEPT)
        CHECK(mechanism == SASL_PLAIN && (str_eq(message, STR_LIT("\0alice\0secret")) ||
                                          str_eq(message, STR_LIT("alice\0alice\0secret"))));
    else if (step.outcome == SASL_VERIFY)
        CHECK(step.text.len > 0 && step.text.ptr > message.ptr &&
              step.text.ptr + step.text.len < message.ptr + message.len);
    else
        CHECK(step.outcome == SASL_REJECT && step.cause != NULL);
    sasl_server_free(s);
}

static void log_in(struct str input)
{
    struct scram s = {.mechanism = SCRAM_SHA_256};
    struct arena a;

    arena_init(&a, INPUT_BYTES_MAX);
    CHECK(!str_is_null(scram_client_first(&s, &a, STR_LIT("alice"), entropy)));
    if (scram_client_read_challenge(&s, &a, sasl_take_field(&input, '\n')) == NULL) {
        CHECK(!str_is_null(scram_client_final(&s, &a)));
        CHECK(scram_client_read_signature(&s, &a, input) != NULL);
    }
    arena_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint8_t key[SCRAM_KEY_BYTES_MAX] = {1};
    const struct scram_credential alice = {.user = STR_LIT("alice"),
                                           .mechanism = SCRAM_SHA_256,
                                           .iterations = SCRAM_ITERATIONS_MIN,
                                           .salt = {key, 40},
                                           .stored_key = {key, 32},
                                           .server_key = {key, 32}};
    struct str input = {(const char *)data, (int32_t)MIN(size, INPUT_BYTES_MAX)};
    struct user_table users = {.decoy_key = {0}};

    user_table_put(&users, &alice, key);
    for (int m = 0; m <= SASL_OAUTHBEARER; m++)
        serve((enum sasl_mechanism)m, &users, input);
    log_in(input);
    user_table_drop(&users);
    return 0;
}
