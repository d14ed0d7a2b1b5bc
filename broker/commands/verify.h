/* broker/commands/verify.h -- the survey of log directories that verify and repair share. */
#ifndef FLUXMQ_BROKER_COMMANDS_VERIFY_H
#define FLUXMQ_BROKER_COMMANDS_VERIFY_H

#include <limits.h>

#include "raft-meta/libraft/raft_files.h"
#include "storage/tools/verify.h"

struct work_item {
    struct job job;
    struct env *env;
    char *path;
    struct partition_facts facts;
    const struct verify_options *options;
    struct verify_report report;
    struct partition_summary summary;
};

struct survey {
    struct env *env;
    struct verify_options options;
    bool strict, compare;
    struct log_dir_facts *dirs; /* of each argument: its own, or its parent's */
    size_t dir_count;
    struct work_item **items;
    size_t item_count;
    struct verify_report report;
};

struct raft_look {
    char directory[PATH_MAX];
    struct raft_files_report report;
};

char *survey_resolve(const char *path);
bool survey_add_directory(struct survey *s, const char *argument);
bool survey_is_locked(struct env *env, const char *directory, struct file **lock);
void survey_verify_one(struct job *j);
void survey_run(struct survey *s);
void survey_deinit(struct survey *s);
bool survey_look_at_raft(struct survey *s, const char *log_dir, struct raft_look *l);
bool survey_check_raft(struct survey *s);
void survey_print_findings(const struct verify_report *r);
int survey_print_summary(const struct survey *s, double seconds);
double survey_seconds_now(void);

#endif
