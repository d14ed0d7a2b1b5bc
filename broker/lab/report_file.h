/* broker/lab/report_file.h -- a file in the directory of --report.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LAB_REPORT_FILE_H
#define FLUXMQ_BROKER_LAB_REPORT_FILE_H

#include <stdbool.h>
#include <stdio.h>

#include "protocol/base/err.h"

/* Creates the directory and its parents, and empties the file. Returns NULL after a failure. */
FILE *report_file_open(const char *dir, const char *name, struct errmsg *why);
/* Returns false if any write has failed. */
MUST_USE bool report_file_close(FILE *file, const char *dir, const char *name, struct errmsg *why);
void report_file_remove(const char *dir, const char *name);

#endif
