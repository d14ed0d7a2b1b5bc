/* broker/moves/report.h -- a plan in words and as JSON, and the flags of commands that move
 * replicas.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_MOVES_REPORT_H
#define FLUXMQ_BROKER_MOVES_REPORT_H

#include "broker/cli/command.h"
#include "broker/moves/throttles.h"

#define MOVE_FLAGS                                                                                 \
    {"--throttle", "RATE",                                                                         \
     .help = "the bytes per second that each node may send and fetch for the moves, such as "      \
             "200MB, or 0 for no limit (default: 50MiB)"},                                         \
        {"--max-moves", "N", "how many partitions move at the same time (default: 10)", .min = 1,  \
         .max = 500},                                                                              \
    {                                                                                              \
        "--verbose", NULL, "list every partition of the plan, and not only the first 20",          \
            .aliases = "-v"                                                                        \
    }

struct move_limits {
    int64_t rate;
    int32_t moves_max;
};

MUST_USE bool plan_report_read_flags(struct cli *cli, struct move_limits *out);

/* Makes the plan `a->result`, and prints it with its warnings. `throttles` is NULL for a command
 * that copies nothing. If the plan is refused, this fails with the reason, unless --force was
 * given. It also fails if the plan would take the throttle from a running move. */
MUST_USE bool plan_report(struct cli *cli, const struct plan *plan,
                          const struct move_throttles *throttles);
/* Records that this partition's running move is in the way, and returns false. */
bool plan_report_still_moving(struct admin *a, const struct plan *plan,
                              const struct layout_partition *p);

#endif
