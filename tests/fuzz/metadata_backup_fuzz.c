/* tests/fuzz/metadata_backup_fuzz.c -- any bytes as a file of `fluxmq metadata backup`.
 *
 * The first byte chooses what the rest is: a whole file (even), or the records of a snapshot's only
 * chunk, which get a manifest and a header with the right checksums (odd). A backup that decodes is
 * recovered, and the result must load as a snapshot.
 */
#include <stdlib.h>
#include <string.h>

#include "raft-meta/fsm/backup_file.h"
#include "raft-meta/fsm/recovery.h"
#include "tests/fuzz/snapshot_bytes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_loads(const struct image *recovered)
{
    struct errmsg why = {""};
    struct image *again;
    size_t size;
    uint8_t *bytes = snapshot_bytes_of(recovered, &size);

    CHECK(snapshot_decode(bytes, size, &again, &why) == ERR_NONE);
    image_unref(again);
    free(bytes);
}

static void check(const uint8_t *bytes, size_t size)
{
    struct errmsg why = {""};
    struct recovery r;
    struct backup b;

    if (backup_decode(bytes, size, &b, &why) != ERR_NONE) {
        CHECK(why.text[0] != 0);
        return;
    }

    struct recovery_options o = {.node_id = 1, .term = b.term, .unix_ms = b.unix_ms};

    if (recovery_make(b.image, &o, &r, &why) == ERR_NONE) {
        check_loads(r.image);
        image_unref(r.image);
    }
    image_unref(b.image);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || size > (256 << 10))
        return 0;
    if (data[0] % 2 == 0) {
        check(data + 1, size - 1);
        return 0;
    }

    size_t snapshot_size;
    uint8_t *snapshot = snapshot_bytes_around(data + 1, size - 1, &snapshot_size);
    uint8_t *file = xmalloc(BACKUP_HEADER_SIZE + snapshot_size);

    backup_encode_header(file, 3, 0, snapshot_size);
    memcpy(file + BACKUP_HEADER_SIZE, snapshot, snapshot_size);
    check(file, BACKUP_HEADER_SIZE + snapshot_size);
    free(file);
    free(snapshot);
    return 0;
}
