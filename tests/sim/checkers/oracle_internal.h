/* tests/sim/checkers/oracle_internal.h -- what oracle.c (records) and oracle_topic.c (metadata)
 * share. */
#ifndef FLUXMQ_TESTS_SIM_ORACLE_INTERNAL_H
#define FLUXMQ_TESTS_SIM_ORACLE_INTERNAL_H

#include "tests/sim/checkers/oracle.h"

#define CUTS_MAX   256
#define TOPICS_MAX 512

/* What is known of one offset. */
struct entry {
    uint64_t value;    /* 0: nothing */
    uint64_t known_ns; /* since when somebody knows that it is committed */
    int32_t cuts;      /* it was there after so many cuts */
    int32_t epoch;     /* of its batch, + 1; 0: not known */
    bool final;        /* and in the last read */
};

/* After a cut the log ended somewhere in [least, most]. */
struct bounds {
    int64_t least, most;
    int64_t resent; /* the lowest offset of a record that was sent again after the cut */
};

/* What a node has told of a partition in its present life. */
struct told {
    int64_t acked_end; /* greatest end acknowledged with acks=all, or high watermark */
    int64_t start;
    uint64_t bucket_ns; /* when a bucket last began while the node followed; 0: never */
    int64_t bucket_start;
};

/* A flipped bit in a batch's leader epoch can raise the partition's epoch by millions. */
struct epoch_leader {
    int32_t epoch, node;
};

struct part {
    struct entry *entries;
    int64_t entry_count, entry_capacity;
    struct bounds cuts[CUTS_MAX]; /* [i]: of cut number i + 1 */
    int cut_count;
    int64_t durable_end; /* below it nothing may be lost */
    int64_t kept_end;    /* greatest end acknowledged or read, since the last cut */
    int64_t start_floor;
    int64_t tiered_end;
    int64_t delete_asked; /* someone has asked to delete up to here, or retention may have been */
    int deletions_open;   /* up to the high watermark, wherever that is */
    uint64_t deletion_ns; /* when the last of them was asked for */
    int retentions_over;  /* of the topic's: what they took is below delete_asked */
    int64_t expired_end;  /* what retention took below it was old enough */
    bool damaged;         /* nothing is believed any more */
    bool read_at_end;
    bool deletion_undone; /* deleted records may have returned since the last DeleteRecords began */
    struct told told[ORACLE_NODES_MAX + 1]; /* by node */
    int seen_offline[ORACLE_NODES_MAX + 1]; /* how often, by node */
    uint32_t replicas;                      /* bits by node; 0: not known */
    uint32_t wounded;                       /* of them */
    uint32_t damaged_on;                    /* of the wounded: for ever */
    uint32_t ever_damaged_on;               /* also of who is no replica any more */
    uint32_t diverged;                      /* not seen in the ISR since the last cut */
    uint32_t eligible;                      /* in the ISR or the ELR; 0: not known, or nobody */
    int left_eligible;                      /* by oracle_elr_dropped(); 0: enough are again */
    uint32_t movers;                        /* who may have come, or gone */
    uint32_t target;                        /* where they are in the end; 0: not certain */
    int moves_open;                         /* asked for without an answer */
    int wounded_in[ORACLE_NODES_MAX + 1];   /* by node: in which of its lives */
    struct epoch_leader *leaders;           /* in the order of their epochs */
    int32_t leader_count;
};

#define GROWN_MAX 256 /* growths of one topic in one run */

/* The nanosecond from which on a node must show something; 0: it need not yet. */
struct shown_since {
    uint64_t ns[ORACLE_NODES_MAX + 1];
    uint64_t first_ns; /* somebody has */
};

struct topic {
    char name[ORACLE_TOPIC_NAME_SIZE];
    struct uuid id;
    enum oracle_topic_state state;
    struct shown_since there, gone;
    int partitions, partitions_asked;
    int replicas, min_isr;
    bool is_apart; /* see oracle_set_apart() */
    bool was_tiered, had_retention_ms;
    bool unclean; /* any replica may lead it, whatever the others had */
    /* Since when there are at least how many: an answer may be much older than its arrival. */
    struct {
        struct shown_since since;
        int count;
    } grown[GROWN_MAX];
    int grown_count;
    bool setting_on[SETTING_COUNT];
    int retentions;            /* how often one was asked for */
    int retentions_by_bytes;   /* the last of them that was for retention.bytes */
    uint64_t retention_off_ns; /* when the last was acknowledged to be over */
    int flush_version;         /* changes with each change of SETTING_FLUSH */
    bool shown;                /* by the Metadata answer that is being looked at */
    struct part *parts[ORACLE_PARTITIONS_MAX];
};

/* One record. */
struct sent {
    int64_t producer_id;
    int64_t offset;  /* -1: not known */
    int64_t born_ns; /* from when retention may count, as virtual time */
    int32_t offset_cuts;
    int32_t topic, partition;
    int32_t sequence;
    int32_t first_cuts, last_cuts; /* when it was sent first, and last */
    int32_t flush_version;         /* then; -1: flush was off */
    int16_t producer_epoch;
    int16_t acks;
    uint16_t attempts, refused;
    bool acked, by_name;
};

struct oracle {
    struct sim *sim;
    int nodes;
    struct topic *topics[TOPICS_MAX];
    int topic_count;
    struct sent *sent; /* by value; 0 is none */
    uint64_t sent_count, sent_capacity;
    int lives[ORACLE_NODES_MAX + 1];
    bool disk_failing[ORACLE_NODES_MAX + 1], sync_failing[ORACLE_NODES_MAX + 1];
    bool has_lost_disks[ORACLE_NODES_MAX + 1]; /* ever, or one of two log directories */
    uint64_t disturbed_ns;                     /* until when; UINT64_MAX: it is being disturbed */
    bool counts_arrival;                       /* AG1 holds */
    bool clock_moved;                          /* ever */
    bool final;
    int64_t *producer_ids;
    size_t producer_id_count;
};

static inline struct topic *topic_at(const struct oracle *o, int topic)
{
    CHECK(topic >= 0 && topic < o->topic_count);
    return o->topics[topic];
}

/* Asked by name at `asked_ns`, the node may have told of an earlier topic that was called so. */
bool oracle_may_mean_predecessor(const struct oracle *o, int topic, int node, uint64_t asked_ns);

#endif
