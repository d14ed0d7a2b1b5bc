/* storage/os/disk_listing.h -- dir_scan() on Linux. */
#ifndef FLUXMQ_STORAGE_DISK_LISTING_H
#define FLUXMQ_STORAGE_DISK_LISTING_H

#include "protocol/base/dir_scan.h"

#define LIST_ENTRIES_MAX 10000000u

/* Returns 0, or an errno value and no entry. E2BIG: there are more than LIST_ENTRIES_MAX. */
int disk_listing_scan(const char *path, struct dir_scan *scan);

#endif
