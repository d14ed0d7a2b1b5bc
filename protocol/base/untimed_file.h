/* protocol/base/untimed_file.h -- files whose syncs say nothing about the node's other disks. */
#ifndef FLUXMQ_BASE_UNTIMED_FILE_H
#define FLUXMQ_BASE_UNTIMED_FILE_H

/* A flag of file_open(): file_sync() does not count in the env's slow calls (slow_calls.h). */
#define FILE_UNTIMED 512U

#endif
