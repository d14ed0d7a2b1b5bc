#include "broker/cluster/disk_metrics.h"

#include "broker/context/node_context.h"
#include "raft-meta/fsm/demotion.h"
#include "storage/dir/log_dir_health.h"

#define SLOW_MS 1000

enum disk_metric { DISK_LATENCY, DISK_DEMOTED, DISK_SLOW };

static void write_each(struct node *n, struct metric_lines *out, enum disk_metric metric)
{
    struct image *image = image_slot_acquire(&n->images);
    const struct broker_image *self =
        image != NULL ? image_broker(image, n->config->node_id) : NULL;

    for (int i = 0; i < log_manager_measured_count(n->logs); i++) {
        char label[2 * METRIC_LABEL_MAX + 1];
        struct directory_vitals v;
        const char *path = log_manager_measure(n->logs, i, &v);
        int32_t latency_ms = MAX(v.stall_ms, v.sync_ms);
        const struct directory_health *h = self != NULL ? directory_health_of(self, &v.id) : NULL;
        const double values[] = {
            [DISK_LATENCY] = latency_ms / 1e3,
            [DISK_DEMOTED] = h != NULL && h->state != DIRECTORY_HEALTHY,
            [DISK_SLOW] = directory_is_slow(h) || latency_ms >= SLOW_MS,
        };

        metric_line(out, values[metric], "path=\"%s\"", metric_label(str_from(path), label));
    }
    if (image != NULL)
        image_unref(image);
}

static void write_latency(void *ctx, struct metric_lines *out)
{
    write_each(ctx, out, DISK_LATENCY);
}

static void write_demoted(void *ctx, struct metric_lines *out)
{
    write_each(ctx, out, DISK_DEMOTED);
}

static void write_slow(void *ctx, struct metric_lines *out)
{
    write_each(ctx, out, DISK_SLOW);
}

void disk_metrics_register(struct node *n)
{
    metrics_add_family(
        n->metrics, METRIC_GAUGE, "fluxmq_disk_latency_seconds",
        "Duration of the directory's last probe, which is a small sync, or of its current stall",
        write_latency, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_disk_demoted",
                       "1 if the controller has demoted the directory, otherwise 0", write_demoted,
                       n);
    metrics_add_family(
        n->metrics, METRIC_GAUGE, "fluxmq_disk_slow",
        "1 if the directory is demoted as slow or its latency is at least a second, otherwise 0",
        write_slow, n);
}
