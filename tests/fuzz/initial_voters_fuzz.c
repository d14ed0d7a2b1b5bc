/* tests/fuzz/initial_voters_fuzz.c -- any bytes as the file of initial voters, and as the argument
 * of --initial-controllers.
 *
 * Whatever is accepted can be written, and reads back as the same voters. The bytes are also tried
 * with the CRC of each batch put right, so that the fuzzer gets past it.
 */
#include <stdlib.h>
#include <string.h>

#include "broker/cluster/initial_voters.h"
#include "protocol/records/crc32c.h"

#define LISTENER      "CONTROLLER"
#define LENGTH_AT     8
#define LENGTH_END    12
#define CRC_AT        17
#define CHECKED_FROM  21
#define LOOPBACK_JAVA "0:0:0:0:0:0:0:1" /* is read as ::1 */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(const struct initial_voters *voters)
{
    struct initial_voters again;
    struct errmsg why;
    uint8_t *bytes;
    size_t size;

    for (int i = 0; i < voters->count; i++) {
        if (strcmp(voters->v[i].address.host, LOOPBACK_JAVA) == 0)
            return;
    }
    bytes = initial_voters_encode(voters, LISTENER, 1, &size);
    CHECK(initial_voters_decode(bytes, size, LISTENER, &again, &why) == ERR_NONE);
    CHECK(again.count == voters->count);
    for (int i = 0; i < again.count; i++) {
        CHECK(again.v[i].address.node_id == voters->v[i].address.node_id);
        CHECK(again.v[i].address.port == voters->v[i].address.port);
        CHECK(strcmp(again.v[i].address.host, voters->v[i].address.host) == 0);
        CHECK(uuid_eq(&again.v[i].directory_id, &voters->v[i].directory_id));
    }
    free(bytes);
}

static void decode(const uint8_t *data, size_t size)
{
    struct initial_voters voters;
    struct errmsg why = {""};

    if (initial_voters_decode(data, size, LISTENER, &voters, &why) == ERR_NONE)
        check_round_trip(&voters);
    else
        CHECK(why.text[0] != '\0');
}

static void correct_checksums(uint8_t *p, size_t size)
{
    while (size >= CHECKED_FROM) {
        size_t batch = LENGTH_END + (size_t)load_be32(p + LENGTH_AT);

        if (batch < CHECKED_FROM || batch > size)
            return;
        store_be32(p + CRC_AT, crc32c(0, p + CHECKED_FROM, batch - CHECKED_FROM));
        p += batch;
        size -= batch;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct initial_voters voters;
    struct errmsg why;
    uint8_t *copy;

    if (size == 0 || size > INITIAL_VOTERS_BYTES_MAX)
        return 0;
    decode(data, size);
    copy = xmalloc(size);
    memcpy(copy, data, size);
    correct_checksums(copy, size);
    decode(copy, size);
    free(copy);
    if (initial_voters_parse((struct str){(const char *)data, (int32_t)size}, &voters, &why) ==
        ERR_NONE)
        check_round_trip(&voters);
    return 0;
}
