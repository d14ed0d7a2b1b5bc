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
    uint16_t
        users[TRAFFIC_NAMES_MAX]; /* a bit for each instance that has used the name, and runs */
    int32_t n;
};

/* The times are those of the last such event, or 0. */
struct traffic_progress {
    bool has_used[TRAFFIC_APIS]; /* EndTxn counts from the first record of a transaction */
    bool has_acks_all, reads_uncommitted;
    int64_t first_request_ms;
    int64_t polled_ms;     /* a Fetch or a Produce was sent */
    int64_t asked_ms;      /* a Fetch was sent */
    int64_t fetched_ms;    /* records were fetched */
    int64_t produced_ms;   /* records were acknowledged, or sent with acks=0 */
    int64_t output_ms;     /* records were sent to the output topic */
    int64_t committed_ms;  /* a transaction, or offsets after some work, were committed */
    int64_t commit_gap_ms; /* the shortest time between two commits */
    struct traffic_instance {
        int64_t polled_ms; /* an instance without partitions only sends heartbeats, which count */
        int64_t fetched_ms;
        bool has_work; /* it has read or written since its last OffsetCommit */
        bool has_transaction;
    } instances[LAB_INSTANCE_SLOTS];
    struct traffic_error {
        int64_t at_ms;
        const char *name, *api;
    } last_error;
};

/* Zero it, and set the first two fields. */
struct traffic {
    struct lab_timeline *timeline;
    const char *output; /* the topic, or NULL */
    struct traffic_progress progress;
    struct traffic_names groups, members, transactional_ids;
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
    int32_t instance;
    bool commits, reads_uncommitted;
    bool is_idle; /* an OffsetCommit that follows no work */
    int32_t batch_count;
    int64_t record_counts[TRAFFIC_BATCHES_MAX];
};

/* The caller has set `api`, `client_id` and `instance`. */
void traffic_on_request(struct traffic *t, struct traffic_request *q, void *request,
                        int64_t now_ms);
/* Returns whether the request has succeeded, which for a Fetch means that it has got records. */
bool traffic_on_response(struct traffic *t, const struct traffic_request *q, void *response,
                         int64_t now_ms);
/* The client gets this error, or whatever else `name` says. The text must be static. */
void traffic_on_error(struct traffic *t, const struct traffic_request *q, const char *name,
                      int64_t now_ms);
/* The instance has ended or is paused, so it no longer uses its names. */
void traffic_forget(struct traffic *t, int32_t instance);
/* Whether an instance that runs has used this name. */
bool traffic_is_in_use(const struct traffic_names *names, struct str name);
bool traffic_is_heartbeat(int16_t api_key);
/* Whether the message names the topic, also by its id. */
bool traffic_has_topic(const struct traffic *t, const struct codec_struct *d, void *message,
                       const char *topic);
/* `name` if it is not empty, or else the name that a Metadata response has given for the id. */
struct str traffic_topic_name(const struct traffic *t, struct str name, const struct uuid *id);

#endif
