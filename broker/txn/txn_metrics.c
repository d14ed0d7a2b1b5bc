/* broker/txn/txn_metrics.c -- metrics of the transaction table, read from the image at a scrape. */
#include "broker/txn/txn_service.h"

#include "broker/context/node_context.h"

static double read_table(struct node *n,
                         double (*read)(const struct node *n, const struct txn_table *t))
{
    struct image *i = image_slot_acquire(&n->images);
    double value = read(n, image_txns(i));

    image_unref(i);
    return value;
}

static double id_count(const struct node *n, const struct txn_table *t)
{
    (void)n;
    return pmap_count(&t->ids);
}

static double open_count(const struct node *n, const struct txn_table *t)
{
    (void)n;
    return pmap_count(&t->ongoing);
}

static double marker_count(const struct node *n, const struct txn_table *t)
{
    (void)n;
    return (double)t->marker_count;
}

static double table_bytes(const struct node *n, const struct txn_table *t)
{
    (void)n;
    return (double)t->bytes;
}

static double oldest_age(const struct node *n, const struct txn_table *t)
{
    int64_t start_ms = INT64_MAX;

    for (const struct txn_image *x = txn_table_next_ongoing(t, -1); x != NULL;
         x = txn_table_next_ongoing(t, x->producer_id))
        start_ms = MIN(start_ms, x->start_ms);
    if (start_ms == INT64_MAX)
        return 0;
    return (double)cluster_time_age_ms(&n->images.time, start_ms, env_now_ns(n->env)) / 1000;
}

static double read_ids(void *node)
{
    return read_table(node, id_count);
}

static double read_open(void *node)
{
    return read_table(node, open_count);
}

static double read_markers(void *node)
{
    return read_table(node, marker_count);
}

static double read_bytes(void *node)
{
    return read_table(node, table_bytes);
}

static double read_oldest(void *node)
{
    return read_table(node, oldest_age);
}

static void write_results(void *node, struct metric_lines *out)
{
    static const char *const names[TXN_RESULT_COUNT] = {
        [TXN_RESULT_COMMITTED] = "committed",
        [TXN_RESULT_ABORTED] = "aborted",
        [TXN_RESULT_TIMED_OUT] = "timed_out",
        [TXN_RESULT_FENCED] = "fenced",
    };
    struct node *n = node;
    struct image *i = image_slot_acquire(&n->images);

    for (int r = 0; r < TXN_RESULT_COUNT; r++)
        metric_line(out, (double)image_txns(i)->results[r], "result=\"%s\"", names[r]);
    image_unref(i);
}

void txn_metrics_register(struct node *n)
{
    metrics_add_callback(n->metrics, METRIC_GAUGE, "fluxmq_transactional_ids", "",
                         "Transactional ids that the cluster remembers", read_ids, n);
    metrics_add_callback(n->metrics, METRIC_GAUGE, "fluxmq_transactions_open", "",
                         "Open transactions in the cluster", read_open, n);
    metrics_add_callback(n->metrics, METRIC_GAUGE, "fluxmq_transaction_oldest_open_seconds", "",
                         "Age of the cluster's oldest open transaction, or 0", read_oldest, n);
    metrics_add_callback(n->metrics, METRIC_GAUGE, "fluxmq_transaction_markers_due", "",
                         "Markers in the cluster that are not yet replicated and synced",
                         read_markers, n);
    metrics_add_callback(n->metrics, METRIC_GAUGE, "fluxmq_transaction_state_bytes", "",
                         "Estimated memory of transactional ids, enrolments and due markers",
                         read_bytes, n);
    metrics_add_family(n->metrics, METRIC_COUNTER, "fluxmq_transactions_total",
                       "Transactions that have ended since the cluster was formed, by result",
                       write_results, n);
}
