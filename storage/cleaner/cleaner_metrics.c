/* storage/cleaner/cleaner_metrics.c -- the metrics of the cleaner. Those of Kafka's LogCleaner and
 * LogCleanerManager keep their names and units. */
#include "protocol/base/elapsed.h"
#include "storage/cleaner/cleaner_internal.h"
#include "storage/log/log_internal.h"

struct readings {
    double max_dirty_percent, since_last_run_ms, max_delay_seconds;
    double buffer_percent, recopy_percent, clean_seconds;
    double missing, map_bytes, rounds, read_bytes, written_bytes;
};

static struct readings read_all(struct cleaner *c)
{
    mutex_lock(&c->lock);
    const struct round_progress *last = &c->last_round;
    struct readings r = {
        .max_dirty_percent = 100 * c->survey.max_dirty_ratio,
        .since_last_run_ms = (double)elapsed_ns(env_now_ns(c->env), c->scanned_ns) / 1e6,
        .max_delay_seconds = (double)c->survey.max_delay_ms / 1e3,
        .buffer_percent = 100 * last->map_utilization,
        .recopy_percent =
            100 * (double)last->output_bytes / (double)MAX(last->input_bytes, (uint64_t)1),
        .clean_seconds = (double)c->last_round_ns / 1e9,
        .missing = cleaner_is_on(c) ? 0 : (double)c->survey.compacted_partitions,
        .rounds = (double)c->rounds,
        .read_bytes = (double)c->read_bytes,
        .written_bytes = (double)c->written_bytes,
    };

    for (int i = 0; i < CLEANER_THREADS_MAX; i++)
        r.map_bytes += (double)c->slots[i].map_bytes;
    mutex_unlock(&c->lock);
    return r;
}

#define READER(field)                                                                              \
    static double read_##field(void *ctx)                                                          \
    {                                                                                              \
        return read_all(ctx).field;                                                                \
    }
READER(max_dirty_percent)
READER(since_last_run_ms)
READER(max_delay_seconds)
READER(buffer_percent)
READER(recopy_percent)
READER(clean_seconds)
READER(missing)
READER(map_bytes)
READER(rounds)
READER(read_bytes)
READER(written_bytes)

static double read_dead_threads(void *ctx)
{
    (void)ctx;
    return 0;
}

static void write_uncleanable(struct cleaner *c, struct metric_lines *out, bool in_bytes)
{
    for (int i = 0; i < c->owner.dir_count; i++) {
        char label[2 * METRIC_LABEL_MAX + 1];

        mutex_lock(&c->lock);
        struct uncleanable u = c->survey.uncleanable[i];

        mutex_unlock(&c->lock);
        metric_line(out, (double)(in_bytes ? u.bytes : u.partitions), "logdirectory=\"%s\"",
                    metric_label(str_from(c->owner.dirs[i].path), label));
    }
}

static void write_uncleanable_partitions(void *ctx, struct metric_lines *out)
{
    write_uncleanable(ctx, out, false);
}

static void write_uncleanable_bytes(void *ctx, struct metric_lines *out)
{
    write_uncleanable(ctx, out, true);
}

static const struct {
    enum metric_kind kind;
    const char *name, *help;
    double (*read)(void *ctx);
} single_metrics[] = {
    {METRIC_GAUGE, "kafka_log_logcleanermanager_max_dirty_percent",
     "Highest dirty ratio of a compacted partition", read_max_dirty_percent},
    {METRIC_GAUGE, "kafka_log_logcleanermanager_time_since_last_run_ms",
     "Time since the cleaner looked at all partitions", read_since_last_run_ms},
    {METRIC_GAUGE, "kafka_log_logcleaner_max_compaction_delay_secs",
     "Longest time beyond max.compaction.lag.ms", read_max_delay_seconds},
    {METRIC_GAUGE, "kafka_log_logcleaner_max_buffer_utilization_percent",
     "Part of its key map that the last round used", read_buffer_percent},
    {METRIC_GAUGE, "kafka_log_logcleaner_cleaner_recopy_percent",
     "Part of the bytes that the last round kept", read_recopy_percent},
    {METRIC_GAUGE, "kafka_log_logcleaner_max_clean_time_secs", "Duration of the last round",
     read_clean_seconds},
    {METRIC_GAUGE, "kafka_log_logcleaner_deadthreadcount",
     "Always 0, because a failed round ends no thread", read_dead_threads},
    {METRIC_GAUGE, "fluxmq_log_cleaner_missing",
     "Compacted partitions while the cleaner is disabled or fluxmq.version is below 8",
     read_missing},
    {METRIC_GAUGE, "fluxmq_log_cleaner_map_bytes", "Memory of the key maps of running rounds",
     read_map_bytes},
    {METRIC_COUNTER, "fluxmq_log_cleaner_rounds_total", "Completed rounds of compaction",
     read_rounds},
    {METRIC_COUNTER, "fluxmq_log_cleaner_read_bytes_total", "Bytes that the cleaner has read",
     read_read_bytes},
    {METRIC_COUNTER, "fluxmq_log_cleaner_written_bytes_total", "Bytes that the cleaner has written",
     read_written_bytes},
};

void cleaner_register_metrics(struct cleaner *c, struct metrics *metrics)
{
    for (size_t i = 0; i < ARRAY_COUNT(single_metrics); i++)
        metrics_add_callback(metrics, single_metrics[i].kind, single_metrics[i].name, "",
                             single_metrics[i].help, single_metrics[i].read, c);
    metrics_add_family(metrics, METRIC_GAUGE,
                       "kafka_log_logcleanermanager_uncleanable_partitions_count",
                       "Partitions whose last round failed", write_uncleanable_partitions, c);
    metrics_add_family(metrics, METRIC_GAUGE, "kafka_log_logcleanermanager_uncleanable_bytes",
                       "Dirty bytes of those partitions", write_uncleanable_bytes, c);
}
