/* sasl.kerberos.principal.to.local.rules, with the default realm HOME. */
#include "broker/security/kerberos_rules.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <cmocka.h>

#define NO_USER "(none)"

static void assert_maps(const char *text, const char *principal, const char *expected)
{
    struct kerberos_rules *rules = NULL;
    struct errmsg why;

    if (kerberos_rules_new(str_from(text), &rules, &why) != ERR_NONE)
        fail_msg("%s: %s", text, why.text);

    char *user = kerberos_rules_apply(rules, "HOME", str_from(principal));

    assert_string_equal(user != NULL ? user : NO_USER, expected);
    free(user);
    kerberos_rules_free(rules);
}

static void the_first_rule_that_applies_decides(void **state)
{
    (void)state;
    assert_maps("DEFAULT", "alice@HOME", "alice");
    assert_maps("DEFAULT", "kafka/one@HOME", "kafka");
    assert_maps("DEFAULT, RULE:[1:$1.$0]", "alice@AWAY", "alice.AWAY");
    assert_maps("RULE:[1:one],RULE:[2:$2-$1],DEFAULT", "kafka/host@HOME", "host-kafka");
    assert_maps("RULE:[1:$1](lic)s/a/b/,DEFAULT", "alice@HOME", "alice");
    assert_maps("RULE:[1:$1@$0](.*@AWAY)s/@.*///L", "Alice@AWAY", "alice");
    assert_maps("RULE:[1:$1]s/a/o/", "banana@HOME", "bonana");
    assert_maps("RULE:[1:$1]s/a/o/g/U", "banana@HOME", "BONONO");
    assert_maps("RULE:[1:$1]s/(.*)\\.(.*)/$2_$1/", "a.b@HOME", "b_a");
    assert_maps("RULE:[1:$1]s/x/y/L", "Bob@HOME", "bob");
}

static void other_principals_get_no_user(void **state)
{
    char name[PRINCIPAL_NAME_BYTES_MAX] = "";

    (void)state;
    assert_maps("DEFAULT", "alice@AWAY", NO_USER);
    assert_maps("DEFAULT", "alice@home", NO_USER);
    assert_maps("DEFAULT", "alice", NO_USER);
    assert_maps("DEFAULT", "a/b/c@HOME", NO_USER);
    assert_maps("DEFAULT", "admin\\/x@HOME", NO_USER);
    assert_maps("RULE:[1:$1]", "admin\\@HOME@AWAY", NO_USER);
    assert_maps("RULE:[1:$1@$0],DEFAULT", "alice@HOME", NO_USER);
    assert_maps("RULE:[1:$1]s/.*//,DEFAULT", "alice@HOME", NO_USER);
    memset(name, 'a', sizeof name - 1);
    name[1] = '@';
    assert_maps("RULE:[1:$0$0]", name, NO_USER);
}

static void invalid_rules_are_refused(void **state)
{
    static const char *const texts[] = {"",
                                        "default",
                                        "DEFAULT/L",
                                        "DEFAULT,",
                                        "RULE:[:$1]",
                                        "RULE:[1:$1",
                                        "RULE:[1:$2]",
                                        "RULE:[1:$]",
                                        "RULE:[1:$1](a",
                                        "RULE:[1:$1]((a|b))",
                                        "RULE:[1:$1]s/a/b",
                                        "RULE:[1:$1]s/(a)/$2/",
                                        "RULE:[1:$1]s/(?=a)//",
                                        "RULE:[1:$1]/LU",
                                        "RULE:[1:$1]/g"};
    struct kerberos_rules *rules = NULL;
    struct errmsg why;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
        if (kerberos_rules_new(str_from(texts[i]), &rules, &why) != ERR_CONFIG)
            fail_msg("accepted: %s", texts[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_rule_that_applies_decides),
        cmocka_unit_test(other_principals_get_no_user),
        cmocka_unit_test(invalid_rules_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
