/* tests/fuzz/id_note_fuzz.c -- any bytes as `fluxmq-raft.ids` without its checksum. A note that is
 * accepted must be written back as it was. */
#include <string.h>

#include "broker/cluster/id_note.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char again[ID_NOTE_TEXT_SIZE];
    struct id_note note;

    if (size > INT32_MAX || !id_note_parse((struct str){(const char *)data, (int32_t)size}, &note))
        return 0;
    id_note_format(&note, again);
    CHECK(strlen(again) == size && memcmp(again, data, size) == 0);
    return 0;
}
