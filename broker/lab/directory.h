/* broker/lab/directory.h -- a lab's directory, which only its user can enter.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_LAB_DIRECTORY_H
#define FLUXMQ_BROKER_LAB_DIRECTORY_H

#include <limits.h>

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

#define DIRECTORY_PREFIX "fluxmq-lab-"
#define DIRECTORY_SOCKET "fluxmq-lab.socket"

/* Where labs are if --dir does not say so. */
const char *directory_parent(void);
/* Makes a temporary directory, or takes `wanted` if that is new, empty or left by a lab that has
 * died. Returns a descriptor that holds its lock, or -1. */
int directory_claim(const char *wanted, char path[PATH_MAX], struct errmsg *why);
/* Deletes the directory with its contents. It follows no link. */
bool directory_remove(const char *path);

#endif
