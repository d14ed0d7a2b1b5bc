/* SCRAM: RFC 7677's example, both sides against each other, and users that do not exist. */
#include "broker/security/scram.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "broker/security/sasl_text.h"
#include "protocol/base/base64.h"

#define RFC_NONCE "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
#define RFC_SALT  "W22ZaJ0SNY7soEsUEjb6gQ=="

static const uint8_t decoy_key[USER_DECOY_KEY_BYTES] = {1};
static const uint8_t entropy[SCRAM_RANDOM_BYTES] = {1, 2, 3};

struct fixture {
    struct arena a;
    struct user_table users;
    struct scram client, server;
    struct str challenge;
};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    arena_init(&f->a, (size_t)1 << 20);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    user_table_drop(&f->users);
    arena_deinit(&f->a);
    free(f);
    return 0;
}

static void add_user(struct fixture *f, int32_t mechanism, const char *user, const char *salt,
                     int32_t iterations)
{
    struct scram_keys keys;
    struct scram_credential c = {.user = str_from(user),
                                 .mechanism = mechanism,
                                 .iterations = iterations,
                                 .salt = sasl_bytes_of(str_from(salt)),
                                 .stored_key = {keys.stored, scram_key_bytes(mechanism)},
                                 .server_key = {keys.server, scram_key_bytes(mechanism)}};

    scram_keys_of_password(mechanism, STR_LIT("pencil"), c.salt, iterations, &keys);
    user_table_put(&f->users, &c, decoy_key);
}

static const char *send_first(struct fixture *f, int32_t mechanism, struct str message)
{
    f->server = (struct scram){.mechanism = mechanism};
    return scram_server_first(&f->server, &f->a, &f->users, entropy, message, &f->challenge);
}

static void begin(struct fixture *f, int32_t mechanism, const char *user)
{
    f->client = (struct scram){.mechanism = mechanism};
    assert_null(
        send_first(f, mechanism, scram_client_first(&f->client, &f->a, str_from(user), entropy)));
    assert_null(scram_client_read_challenge(&f->client, &f->a, f->challenge));
}

static struct str prove(struct fixture *f, const char *password)
{
    struct scram *c = &f->client;

    scram_keys_of_password(c->mechanism, str_from(password), c->salt, c->iterations, &c->keys);
    return scram_client_final(c, &f->a);
}

static void the_client_sends_what_rfc_7677_shows(void **state)
{
    struct fixture *f = *state;

    f->client = (struct scram){.mechanism = SCRAM_SHA_256,
                               .nonce = STR_LIT("rOprNGfwEbeRWgbNEkqO"),
                               .transcript = STR_LIT("n=user,r=rOprNGfwEbeRWgbNEkqO")};
    assert_null(scram_client_read_challenge(&f->client, &f->a,
                                            STR_LIT("r=" RFC_NONCE ",s=" RFC_SALT ",i=4096")));
    assert_string_equal(prove(f, "pencil").ptr,
                        "c=biws,r=" RFC_NONCE ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    assert_null(scram_client_read_signature(
        &f->client, &f->a, STR_LIT("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")));
    assert_non_null(scram_client_read_signature(
        &f->client, &f->a, STR_LIT("v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")));
}

static void only_the_password_is_accepted(void **state)
{
    struct fixture *f = *state;
    struct str reply;

    for (int32_t m = SCRAM_SHA_256; m <= SCRAM_SHA_512; m++) {
        add_user(f, m, "a,b=c", "salt", 4096);
        begin(f, m, "a,b=c");
        assert_null(scram_server_final(&f->server, &f->a, &f->users, prove(f, "pencil"), &reply));
        assert_null(scram_client_read_signature(&f->client, &f->a, reply));
        assert_true(str_eq_lit(f->server.user, "a,b=c"));
        begin(f, m, "a,b=c");
        assert_string_equal(
            scram_server_final(&f->server, &f->a, &f->users, prove(f, "pen"), &reply),
            "the password is wrong");
        begin(f, m, "eve");
        assert_non_null(
            scram_server_final(&f->server, &f->a, &f->users, prove(f, "pencil"), &reply));
    }
}

/* The proof is right for what was sent, so only the check of the nonce can refuse it. */
static void the_final_nonce_must_end_with_the_servers(void **state)
{
    struct fixture *f = *state;
    struct str reply;

    add_user(f, SCRAM_SHA_256, "alice", "salt", 4096);
    begin(f, SCRAM_SHA_256, "alice");
    f->client.nonce = arena_printf(&f->a, "old-librdkafka%.*s", STR_ARG(f->client.nonce));
    assert_null(scram_server_final(&f->server, &f->a, &f->users, prove(f, "pencil"), &reply));
    begin(f, SCRAM_SHA_256, "alice");
    f->client.nonce.len--;
    assert_non_null(scram_server_final(&f->server, &f->a, &f->users, prove(f, "pencil"), &reply));
}

static void the_proof_must_be_for_the_current_credential(void **state)
{
    struct fixture *f = *state;
    struct str reply;

    add_user(f, SCRAM_SHA_256, "alice", "salt", 4096);
    begin(f, SCRAM_SHA_256, "alice");
    add_user(f, SCRAM_SHA_256, "alice", "pepper", 4096);
    assert_non_null(scram_server_final(&f->server, &f->a, &f->users, prove(f, "pencil"), &reply));
    assert_true(f->server.is_outdated);
    begin(f, SCRAM_SHA_256, "alice");
    assert_true(user_table_remove(&f->users, SCRAM_SHA_256, STR_LIT("alice")));
    assert_non_null(scram_server_final(&f->server, &f->a, &f->users, prove(f, "pencil"), &reply));
    assert_false(f->server.is_outdated);
}

/* The proof is wrong here, so a binding that is accepted leads to the check of the password. */
static void the_binding_must_repeat_the_header(void **state)
{
    static const char *const cases[][3] = {
        {"n,,", "n,,", "password"},
        {"y,,", "y,,", "password"},
        {"n,a=a,", "n,a=a,", "password"},
        {"n,a=a,", "n,,", "password"}, /* franz-go */
        {"y,,", "n,,", "c="},
        {"n,,", "y,,", "c="},
        {"n,,", "n,a=a,", "c="},
        {"n,,", "n,,more", "c="},
        {"n,,", "p=tls-unique,,1", "c="},
        {"n,,", "", "c="},
    };
    struct fixture *f = *state;

    add_user(f, SCRAM_SHA_256, "a", "salt", 4096);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct str binding = base64_encode(&f->a, sasl_bytes_of(str_from(cases[i][1]))), reply;

        assert_null(send_first(f, SCRAM_SHA_256, arena_printf(&f->a, "%sn=a,r=x", cases[i][0])));

        struct str last =
            arena_printf(&f->a, "c=%s,r=%s,p=%043d=", binding.ptr, f->server.nonce.ptr, 0);
        const char *cause = scram_server_final(&f->server, &f->a, &f->users, last, &reply);

        if (cause == NULL || strstr(cause, cases[i][2]) == NULL)
            fail_msg("%s and then %s: %s", cases[i][0], cases[i][1],
                     cause != NULL ? cause : "accepted");
    }
}

static void an_unknown_user_looks_like_a_real_one(void **state)
{
    struct fixture *f = *state;
    const char *salt = "A SALT THAT IS LONGER THAN ONE DIGEST, AS SOME CLIENTS MAY WELL CHOOSE IT";

    add_user(f, SCRAM_SHA_512, "alice", salt, 5000);
    begin(f, SCRAM_SHA_512, "eve");

    struct str first = f->challenge;

    assert_int_equal(f->client.iterations, 5000);
    assert_int_equal(f->client.salt.len, strlen(salt));
    assert_memory_not_equal(f->client.salt.ptr, salt, strlen(salt));
    begin(f, SCRAM_SHA_512, "eve");
    assert_true(str_eq(f->challenge, first));
    begin(f, SCRAM_SHA_512, "mallory");
    assert_false(str_eq(f->challenge, first));
    f->users.decoy_key[0]++; /* in another cluster */
    begin(f, SCRAM_SHA_512, "eve");
    assert_false(str_eq(f->challenge, first));
}

static void malformed_first_messages_are_refused(void **state)
{
    static const char *const messages[] = {"",
                                           "n,,",
                                           "n,,n=a",
                                           "n,,n=,r=x",
                                           "n,,n=a,r=",
                                           "n,,r=x,n=a",
                                           "n,,n=a=,r=x",
                                           "p=tls,,n=a,r=x",
                                           "n,a=bob,n=a,r=x",
                                           "n,,m=x,n=a,r=x",
                                           "n,x,n=a,r=x",
                                           "n,,n=a,r=x y",
                                           "n,,n=a,r=x,tokenauth=true"};
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(messages); i++)
        if (send_first(f, SCRAM_SHA_256, str_from(messages[i])) == NULL)
            fail_msg("accepted: %s", messages[i]);
    assert_null(send_first(f, SCRAM_SHA_256, STR_LIT("y,a=a,n=a,r=x,other=extension")));
}

static void the_client_refuses_a_weak_or_foreign_challenge(void **state)
{
    static const char *const challenges[] = {"r=ab,s=AA==,i=4095", "r=ab,s=AA==,i=16385",
                                             "r=ba,s=AA==,i=4096", "r=a,s=AA==,i=4096",
                                             "r=ab,s=*,i=4096"};
    struct fixture *f = *state;

    f->client = (struct scram){.mechanism = SCRAM_SHA_256, .nonce = STR_LIT("a")};
    for (size_t i = 0; i < ARRAY_COUNT(challenges); i++)
        assert_non_null(scram_client_read_challenge(&f->client, &f->a, str_from(challenges[i])));
    assert_null(scram_client_read_challenge(&f->client, &f->a, STR_LIT("r=ab,s=AA==,i=4096")));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_client_sends_what_rfc_7677_shows),
        TEST(only_the_password_is_accepted),
        TEST(the_final_nonce_must_end_with_the_servers),
        TEST(the_proof_must_be_for_the_current_credential),
        TEST(the_binding_must_repeat_the_header),
        TEST(an_unknown_user_looks_like_a_real_one),
        TEST(malformed_first_messages_are_refused),
        TEST(the_client_refuses_a_weak_or_foreign_challenge),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
