/* The limits on the decoding of one page of the web console. */
#include "broker/console/console_decoder.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <cmocka.h>

#include "broker/schemas/schema_frame.h"

/* Each schema of its registry is Avro's "string". */
struct fixture {
    struct env env;
    uint64_t now_ns;
    int call_count, call_ms;
    bool has_references, is_closed;
    struct console_decoder *decoder;
};

static uint64_t fake_now_ns(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, env)->now_ns;
}

static enum err fake_call(void *ctx, const struct registry_request *q, struct arena *a,
                          struct registry_reply *out, struct errmsg *why)
{
    struct fixture *f = ctx;

    assert_string_equal(q->method, "GET");
    f->call_count++;
    f->now_ns += ns_of_ms(f->call_ms);
    errmsg_set(why, "the node closed the connection");
    out->status = 200;
    out->body = arena_printf(
        a, "{\"schema\":\"\\\"string\\\"\",\"references\":[%.*s]}",
        STR_ARG(f->has_references
                    ? arena_printf(a, "{\"name\":\"n%d\",\"subject\":\"s\",\"version\":%d}",
                                   f->call_count, f->call_count)
                    : STR_EMPTY));
    return f->is_closed ? ERR_CLOSED : ERR_NONE;
}

static int set_up(void **state)
{
    static const struct env_ops ops = {.now_ns = fake_now_ns};
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    f->env.ops = &ops;
    f->decoder = console_decoder_new(&f->env, (struct registry_client){fake_call, f}, STR_LIT("t"));
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    console_decoder_free(f->decoder);
    free(f);
    return 0;
}

/* Decodes a string of `size` letters. A null `reason` expects a success. */
static void expect(struct fixture *f, int32_t id, uint32_t size, const char *reason)
{
    struct buffer value;
    uint32_t zigzag = size << 1;

    buffer_init(&value, INT32_MAX);
    schema_frame_write(id, &value);
    for (; zigzag > 127; zigzag >>= 7)
        buffer_add_char(&value, (char)(zigzag | 128));
    buffer_add_char(&value, (char)zigzag);
    for (uint32_t i = 0; i < size; i++)
        buffer_add_char(&value, 'x');

    json_t *j =
        console_decoder_json(f->decoder, &(struct record){.value = buffer_bytes(&value)}, false);
    const char *error = json_string_value(json_object_get(j, "error"));

    assert_int_equal(json_integer_value(json_object_get(j, "id")), id);
    assert_int_equal(json_string_length(json_object_get(j, "json")), reason != NULL ? 0 : size + 2);
    assert_true(reason == NULL ? error == NULL : error != NULL && strstr(error, reason) != NULL);
    json_decref(j);
    buffer_deinit(&value);
}

static void a_large_field_does_not_stop_the_next(void **state)
{
    expect(*state, 1, CONSOLE_DECODE_INPUT_BYTES_MAX, "at most 1 MiB");
    expect(*state, 1, CONSOLE_DECODE_OUTPUT_BYTES_MAX - 1, "256 KiB");
    expect(*state, 1, CONSOLE_DECODE_OUTPUT_BYTES_MAX - 2, NULL);
}

static void the_output_of_a_page_is_limited(void **state)
{
    for (size_t i = 0; i < CONSOLE_DECODE_PAGE_BYTES_MAX / CONSOLE_DECODE_OUTPUT_BYTES_MAX; i++)
        expect(*state, 1, CONSOLE_DECODE_OUTPUT_BYTES_MAX - 2, NULL);
    expect(*state, 1, 1, "4 MiB");
}

static void known_schemas_decode_after_the_last_lookup(void **state)
{
    struct fixture *f = *state;

    for (int id = 1; id <= CONSOLE_DECODE_LOOKUPS_MAX; id++)
        expect(f, id, 1, NULL);
    expect(f, 1000, 1, "more than 32 schemas");
    expect(f, 1, 1, NULL);
    assert_int_equal(f->call_count, CONSOLE_DECODE_LOOKUPS_MAX);
}

static void nothing_is_decoded_after_the_time(void **state)
{
    struct fixture *f = *state;

    f->now_ns = ns_of_ms(CONSOLE_DECODE_MS - 1);
    expect(f, 1, 1, NULL);
    f->now_ns = ns_of_ms(CONSOLE_DECODE_MS);
    expect(f, 1, 1, "2 s for decoding");
}

static void a_chain_of_references_ends_at_the_time(void **state)
{
    struct fixture *f = *state;

    f->has_references = true;
    f->call_ms = CONSOLE_DECODE_MS / 4;
    expect(f, 1, 1, "2 s for decoding");
    assert_int_equal(f->call_count, 4);
    assert_false(console_decoder_lost_connection(f->decoder));
}

static void a_lost_connection_is_not_used_again(void **state)
{
    struct fixture *f = *state;

    expect(f, 1, 1, NULL);
    f->is_closed = true;
    expect(f, 2, 1, "closed the connection");
    expect(f, 3, 1, "closed the connection");
    expect(f, 1, 1, NULL);
    assert_int_equal(f->call_count, 2);
    assert_true(console_decoder_lost_connection(f->decoder));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_large_field_does_not_stop_the_next, set_up, tear_down),
        cmocka_unit_test_setup_teardown(the_output_of_a_page_is_limited, set_up, tear_down),
        cmocka_unit_test_setup_teardown(known_schemas_decode_after_the_last_lookup, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(nothing_is_decoded_after_the_time, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_chain_of_references_ends_at_the_time, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_lost_connection_is_not_used_again, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
