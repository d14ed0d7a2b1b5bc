/* SCRAM users from `format --add-scram` to the image and its snapshot. */
#include "broker/cluster/initial_users.h"

#include "broker/security/scram.h"
#include "tests/support/c/meta_fixture.h"
#include "tests/support/c/test_env.h"

#define SECRET "hunter2"

struct fixture {
    struct test_env env;
    struct initial_users *users;
    struct meta meta; /* of a cluster that has not formed */
};

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    test_env_init(&f->env);
    f->users = initial_users_new();
    f->meta.image = image_new();
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    if (f->meta.outcome != NULL)
        meta_outcome__free_unpacked(f->meta.outcome, NULL);
    image_unref(f->meta.image);
    initial_users_free(f->users);
    test_env_deinit(&f->env);
    free(f);
    return 0;
}

static void add(struct fixture *f, const char *argument)
{
    struct errmsg why = {""};

    if (initial_users_add(f->users, &f->env.env, str_from(argument), &why) != ERR_NONE)
        fail_msg("%s: %s", argument, why.text);
}

static MetaAlterUsers *changes_of(struct fixture *f)
{
    struct bytes packed = initial_users_command(f->users, &f->env.env);

    return meta_alter_users__unpack(NULL, (size_t)packed.len, packed.ptr);
}

static void form(struct fixture *f, int32_t level)
{
    MetaCommand *c = form_cluster("id");
    MetaFeatureLevel *feature = xmalloc(sizeof *feature);

    meta_feature_level__init(feature);
    feature->name = xstrdup("fluxmq.version");
    feature->level = level;
    c->form_cluster->features = xcalloc(1, sizeof(void *));
    c->form_cluster->features[c->form_cluster->n_features++] = feature;
    c->form_cluster->users = changes_of(f);
    assert_int_equal(meta_do(&f->meta, c), ERR_NONE);
}

/* The salted password is the one of RFC 7677's example. */
static void a_salted_password_gives_the_keys_of_the_password(void **state)
{
    struct fixture *f = *state;

    add(f, "SCRAM-SHA-256=[name=a,password=\"pencil\",salt=W22ZaJ0SNY7soEsUEjb6gQ==]");
    add(f, " SCRAM-SHA-256=[name=b, iterations=4096, salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\","
           "saltedpassword=xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=]");
    assert_memory_equal(f->users->v[0].stored_key.ptr, f->users->v[1].stored_key.ptr, 32);
    assert_memory_equal(f->users->v[0].server_key.ptr, f->users->v[1].server_key.ptr, 32);
}

static void a_wrong_argument_is_refused_without_its_text(void **state)
{
    static const char *const arguments[] = {
        SECRET,
        "PLAIN=[name=a,password=" SECRET "]",
        "SCRAM-SHA-256=[name=a,password=" SECRET,
        "SCRAM-SHA-256=[name=a,password=x," SECRET "]",
        "SCRAM-SHA-256=[password=" SECRET "]",
        "SCRAM-SHA-256=[name=a,saltedpassword=" SECRET "]",
        "SCRAM-SHA-256=[name=a,password=" SECRET ",iterations=4095]",
        "SCRAM-SHA-256=[name=a,password=" SECRET ",salt=*]",
    };
    struct fixture *f = *state;
    struct errmsg why;

    for (size_t i = 0; i < ARRAY_COUNT(arguments); i++) {
        assert_int_equal(initial_users_add(f->users, &f->env.env, str_from(arguments[i]), &why),
                         ERR_CONFIG);
        assert_null(strstr(why.text, SECRET));
    }
    assert_int_equal(f->users->count, 0);
}

static void a_truncated_file_is_refused(void **state)
{
    struct fixture *f = *state;
    struct errmsg why;

    add(f, "SCRAM-SHA-512=[name=a,password=b]");

    struct iobuf *file = initial_users_encode(f->users, 1);

    for (int32_t size = 0; size <= (int32_t)file->len; size++)
        assert_int_equal(initial_users_decode(f->users, (struct bytes){file->ptr, size}, &why),
                         size < (int32_t)file->len ? ERR_CORRUPT : ERR_NONE);
    assert_int_equal(f->users->count, 2);
    assert_memory_equal(f->users->v[0].server_key.ptr, f->users->v[1].server_key.ptr, 64);
    iobuf_unref(file);
}

static void users_and_their_decoy_key_survive_a_snapshot(void **state)
{
    struct fixture *f = *state;
    struct image *restored = NULL;
    struct snapshot s;
    struct errmsg why;

    add(f, "SCRAM-SHA-256=[name=a,password=b]");
    add(f, "SCRAM-SHA-512=[name=a,password=b,iterations=5000]");
    form(f, SECURITY_LEVEL);
    snapshot_encode(f->meta.image, &s);

    uint8_t *bytes = xmalloc(s.bytes_total), *at = bytes;

    for (size_t i = 0; i < s.part_count; i++)
        at = mempcpy(at, s.parts[i].bytes, s.parts[i].size);
    assert_int_equal(snapshot_decode(bytes, s.bytes_total, &restored, &why), ERR_NONE);
    assert_int_equal(user_table_count(image_users(restored)), 2);
    assert_int_equal(
        user_table_find(image_users(restored), SCRAM_SHA_512, STR_LIT("a"))->iterations, 5000);
    assert_memory_equal(image_users(restored)->decoy_key, image_users(f->meta.image)->decoy_key,
                        USER_DECOY_KEY_BYTES);
    assert_int_equal(snapshot_digest(restored), snapshot_digest(f->meta.image));
    image_unref(restored);
    snapshot_deinit(&s);
    free(bytes);
}

/* Otherwise the salts of unknown users would change, and those of real ones would not. */
static void a_later_change_keeps_the_decoy_key(void **state)
{
    struct fixture *f = *state;
    MetaCommand *c = command_new(META_COMMAND__BODY_ALTER_USERS);

    add(f, "SCRAM-SHA-256=[name=a,password=b]");
    form(f, SECURITY_LEVEL);

    struct image *before = image_ref(f->meta.image);

    add(f, "SCRAM-SHA-256=[name=c,password=d]");
    c->alter_users = changes_of(f);
    assert_int_equal(command_level(c), SECURITY_LEVEL);
    assert_int_equal(meta_do(&f->meta, c), ERR_NONE);
    assert_int_equal(user_table_count(image_users(before)), 1);
    assert_int_equal(user_table_count(image_users(f->meta.image)), 2);
    assert_memory_equal(image_users(before)->decoy_key, image_users(f->meta.image)->decoy_key,
                        USER_DECOY_KEY_BYTES);
    image_unref(before);
}

static void a_cluster_below_level_10_has_no_users(void **state)
{
    struct fixture *f = *state;

    add(f, "SCRAM-SHA-256=[name=a,password=b]");
    form(f, SECURITY_LEVEL - 1);
    assert_int_equal(user_table_count(image_users(f->meta.image)), 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_salted_password_gives_the_keys_of_the_password),
        TEST(a_wrong_argument_is_refused_without_its_text),
        TEST(a_truncated_file_is_refused),
        TEST(users_and_their_decoy_key_survive_a_snapshot),
        TEST(a_later_change_keeps_the_decoy_key),
        TEST(a_cluster_below_level_10_has_no_users),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
