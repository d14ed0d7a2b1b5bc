/* The input is the note in which `fluxmq link copy-back` keeps its progress. */
#include "broker/commands/link/link_copy_map.h"
#include "protocol/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct copy_note note, again;
    char text[COPY_NOTE_SIZE], text_again[COPY_NOTE_SIZE];

    if (size > INT16_MAX ||
        !copy_note_parse((struct str){(const char *)data, (int32_t)size}, &note))
        return 0;
    (void)copy_note_find_mark(&note, COPY_MARK_HERE, STR_LIT("group"), note.offset);

    struct str written = copy_note_format(&note, text);

    CHECK(copy_note_parse(written, &again));
    CHECK(str_eq(written, copy_note_format(&again, text_again)));
    return 0;
}
