/* broker/os/text_file.h -- the reader of every whole text file that a person supplies.
 *
 * TF1  A byte order mark is dropped, UTF-16 with a mark becomes UTF-8, and each line end becomes
 *      LF, by the rules of lines.h. Text that may be too long for memory is fed to `struct lines`.
 * TF2  A file with a zero character or damaged UTF-16 is refused. All other bytes are kept.
 * TF3  `why` is "path: reason", and never repeats the file's content.
 * TF4  A secret that is compared with another party's keeps all its bytes, even a byte order mark,
 *      because it may be binary and that party may have read the same file. Only if it has a zero
 *      byte, which no password can hold, is it read as text.
 *
 * Thread: any. The functions that read a file block.
 */
#ifndef FLUXMQ_BROKER_TEXT_FILE_H
#define FLUXMQ_BROKER_TEXT_FILE_H

#include "broker/os/cli_machine.h"
#include "protocol/base/arena.h"

/* These give up to bytes_max + 1 bytes of text, so that a text that is too long can be seen. *out
 * is terminated and malloc'ed. Errors: ERR_IO, and ERR_MALFORMED (TF2). */
MUST_USE enum err text_file_read(const char *path, size_t bytes_max, char **out, size_t *size,
                                 struct errmsg *why);
/* It refuses a pipe or a device, which could block the thread. */
MUST_USE enum err text_file_read_regular(const char *path, size_t bytes_max, char **out,
                                         size_t *size, struct errmsg *why);
/* It follows TF4. */
MUST_USE enum err text_file_read_secret(cli_file_reader *read_bytes, const char *path,
                                        size_t bytes_max, char **out, size_t *size,
                                        struct errmsg *why);
/* For bytes that were read already. `path` only names them. */
MUST_USE enum err text_file_decode(const char *path, struct bytes content, size_t bytes_max,
                                   char **out, size_t *size, struct errmsg *why);

/* Also refuses a text that is too long or not UTF-8, and drops the last line end. */
MUST_USE bool text_file_read_utf8(struct arena *a, const char *path, size_t bytes_max,
                                  struct str *out, struct errmsg *why);

/* Whether the bytes begin with the byte order mark of UTF-8 or UTF-16. */
bool text_file_has_mark(struct str content);

/* The path of a command's argument, in which "-" is standard input. */
const char *text_file_path_of(const char *argument);

#endif
