/* The file of initial voters, against one that Kafka 4.3.1's storage tool wrote for LIST. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "broker/cluster/initial_voters.h"

#define KAFKA_FILE "tests/fuzz/corpus/initial_voters/kafka-three-voters"
#define A          "JEXY6aqzQY-32P5TStzaFg"
#define B          "MvDxzVmcRsaTz33bUuRU6A"
#define C          "07R5amHmR32VDA6jHkGbTA"
#define LIST       "1@localhost:9093:" A ",2@localhost:9193:" B ",3@[::1]:9293:" C

static size_t read_kafka_file(uint8_t out[1024])
{
    FILE *f = fopen(KAFKA_FILE, "re");
    size_t size;

    assert_non_null(f);
    size = fread(out, 1, 1024, f);
    assert_int_equal(fclose(f), 0);
    return size;
}

static void kafkas_file_gives_the_voters_of_its_command_line(void **state)
{
    struct initial_voters read, given;
    struct errmsg why;
    uint8_t bytes[1024];
    size_t size = read_kafka_file(bytes);

    (void)state;
    assert_int_equal(initial_voters_decode(bytes, size, "OTHER", &read, &why), ERR_NONE);
    assert_int_equal(initial_voters_parse(STR_LIT(LIST), &given, &why), ERR_NONE);
    assert_int_equal(read.count, 3);
    assert_int_equal(given.count, 3);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(read.v[i].address.node_id, i + 1);
        assert_int_equal(read.v[i].address.port, 9093 + 100 * i);
        assert_string_equal(read.v[i].address.host, given.v[i].address.host);
        assert_true(uuid_eq(&read.v[i].directory_id, &given.v[i].directory_id));
    }
}

/* A part of the list would form another quorum than the one that was asked for. */
static void a_truncated_or_changed_file_is_refused(void **state)
{
    struct initial_voters read;
    struct errmsg why;
    uint8_t bytes[1024];
    size_t size = read_kafka_file(bytes);

    (void)state;
    for (size_t part = 0; part < size; part++)
        assert_int_equal(initial_voters_decode(bytes, part, "", &read, &why), ERR_CORRUPT);
    bytes[size / 2] ^= 1;
    assert_int_equal(initial_voters_decode(bytes, size, "", &read, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.text, "CRC"));
}

static void a_wrong_list_is_refused_with_its_cause(void **state)
{
    static const char *const cases[][2] = {
        {"", "found no voter"},
        {"1@host:9093", "expected ID@HOST:PORT:DIRECTORY-ID"},
        {"host:9093:" A, "expected ID@HOST:PORT:DIRECTORY-ID"},
        {"1@host:0:" A, "expected ID@HOST:PORT:DIRECTORY-ID"},
        {"-1@host:9093:" A, "a node id of at least 0"},
        {"1@a:9093:" A ",1@b:9093:" B, "the same node id"},
        {"1@a:9093:" A ",2@b:9093:" A, "the same directory id"},
        {"1@a:9093:" A ",2@A:9093:" B, "the same address"},
    };
    struct initial_voters voters;
    struct errmsg why;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_int_equal(initial_voters_parse(str_from(cases[i][0]), &voters, &why), ERR_CONFIG);
        assert_non_null(strstr(why.text, cases[i][1]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(kafkas_file_gives_the_voters_of_its_command_line),
        cmocka_unit_test(a_truncated_or_changed_file_is_refused),
        cmocka_unit_test(a_wrong_list_is_refused_with_its_cause),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
