/* tests/fuzz/initial_users_fuzz.c -- any bytes as an argument of --add-scram, as a file of initial
 * users, and as the value of a record in such a file.
 *
 * Whatever is accepted can be written, and reads back as the same number of users.
 */
#include "broker/cluster/initial_users.h"
#include "protocol/records/record_batch.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void zeros(struct env *env, void *out, size_t size)
{
    (void)env;
    memset(out, 0, size);
}

static enum err decode(struct initial_users *u, struct iobuf *file)
{
    struct errmsg why;
    enum err e = initial_users_decode(u, (struct bytes){file->ptr, (int32_t)file->len}, &why);

    iobuf_unref(file);
    return e;
}

static struct iobuf *file_with(struct bytes value)
{
    struct record_batch_builder b;
    struct iobuf *file = NULL;

    record_batch_builder_init(&b, 0);
    record_batch_builder_add(&b, 1, (struct bytes){NULL, -1}, value, NULL, 0);
    CHECK(record_batch_builder_finish(&b, &file) == ERR_NONE);
    record_batch_builder_deinit(&b);
    return file;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct env_ops ops = {.random = zeros};
    struct env env = {.ops = &ops};
    struct bytes input = {data, (int32_t)MIN(size, INITIAL_USERS_BYTES_MAX / 2)};
    struct initial_users *u = initial_users_new(), *again = initial_users_new();
    struct errmsg why = {""};

    CHECK(initial_users_add(u, &env, (struct str){(const char *)data, input.len}, &why) ==
              ERR_NONE ||
          why.text[0] != '\0');
    CHECK(initial_users_decode(u, input, &why) == ERR_NONE || why.text[0] != '\0');
    (void)decode(u, file_with(input));
    if (u->count > 0) {
        CHECK(decode(again, initial_users_encode(u, 1)) == ERR_NONE && again->count == u->count);
        CHECK(initial_users_command(again, &env).len > 0);
    }
    initial_users_free(again);
    initial_users_free(u);
    return 0;
}
