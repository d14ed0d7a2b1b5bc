/* broker/lab/traffic.h -- what the wire shows of the application: its progress, its names and its
 * risky settings.
 *
 * Thread: one at a time; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_TRAFFIC_H
#define FLUXMQ_BROKER_LAB_TRAFFIC_H

#include "broker/lab/fault.h"
#include "broker/lab/timeline.h"

/* Beyond these, the oldest names are forgotten. */
#define TRAFFIC_TOPICS_MAX 4096
#define TRAFFIC_NAMES_MAX  64
/* The offsets of further batches in one Produce request are not put into the timeline. */
#define TRAFFIC_BATCHES_MAX 256
#define TRAFFIC_APIS        128

struct traffic_names {
    char v[TRAFFIC_NAMES_MAX][LAB_NAME_SIZE]; /* the one that was used last is first */
    int32_t n;
};

/* The times are those of the last such event, or 0. */
struct traffic_progress {
    bool has_used[TRAFFIC_APIS]; /* EndTxn counts from the first record of a transaction */
    bool has_acks_all;
    int64_t first_request_ms;
    int64_t polled_ms;     /* a Fetch or a Produce was sent */
    int64_t fetched_ms;    /* records were fetched */
    int64_t produced_ms;   /* records were acknowledged, or sent with acks=0 */
    int64_t output_ms;     /* records were sent to the output topic */
    int64_t committed_ms;  /* offsets or a transaction were committed */
    int64_t commit_gap_ms; /* the shortest time between two commits */
};

/* Zero it, and set the first two fields. */
struct traffic {
    struct lab_timeline *timeline;
    const char *output; /* the topic, or NULL */
    struct traffic_progress progress;
    struct traffic_names groups, transactional_ids;
    size_t topics_seen;
    struct traffic_topic {
        struct uuid id;
        char name[LAB_NAME_SIZE];
    } topics[TRAFFIC_TOPICS_MAX];
};

/* What is kept of a request until its response. */
struct traffic_request {
    const struct api_desc *api;
    char client_id[LAB_NAME_SIZE], group[LAB_NAME_SIZE], transactional_id[LAB_NAME_SIZE];
    int16_t acks; /* -1 unless it is a Produce */
    bool commits, reads_uncommitted;
    int32_t batch_count;
    int64_t record_counts[TRAFFIC_BATCHES_MAX];
};

/* The caller has set `api` and `client_id`. */
void traffic_on_request(struct traffic *t, struct traffic_request *q, void *request,
                        int64_t now_ms);
/* Returns whether the request has succeeded, which for a Fetch means that it has got records. */
bool traffic_on_response(struct traffic *t, const struct traffic_request *q, void *response,
                         int64_t now_ms);
/* Whether the message names the topic, also by its id. */
bool traffic_has_topic(const struct traffic *t, const struct codec_struct *d, void *message,
                       const char *topic);
/* `name` if it is not empty, or else the name that a Metadata response has given for the id. */
struct str traffic_topic_name(const struct traffic *t, struct str name, const struct uuid *id);

#endif
