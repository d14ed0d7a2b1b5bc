/* tests/support/c/streams_topologies.h -- builds the topologies that streams members send. */
#ifndef FLUXMQ_TESTS_STREAMS_TOPOLOGIES_H
#define FLUXMQ_TESTS_STREAMS_TOPOLOGIES_H

#include <stdlib.h>

#include "raft-meta/groups/streams_topology.h"

enum { SKETCH_SUBTOPOLOGIES_MAX = 8, SKETCH_TOPICS_MAX = 8 };

struct sketch_lists {
    struct str sources[SKETCH_TOPICS_MAX], sinks[SKETCH_TOPICS_MAX];
    struct streams_group_heartbeat_request_topic_info repartitions[SKETCH_TOPICS_MAX],
        changelogs[SKETCH_TOPICS_MAX];
    struct streams_group_heartbeat_request_copartition_group copartition;
};

struct sketch {
    struct streams_group_heartbeat_request_topology sent;
    struct streams_group_heartbeat_request_subtopology subtopologies[SKETCH_SUBTOPOLOGIES_MAX];
    struct sketch_lists lists[SKETCH_SUBTOPOLOGIES_MAX];
    int16_t indexes[SKETCH_TOPICS_MAX];
};

static inline struct streams_group_heartbeat_request_subtopology *sketch_add(struct sketch *s)
{
    int32_t n = s->sent.subtopologies.n++;
    struct streams_group_heartbeat_request_subtopology *sub = &s->subtopologies[n];

    sub->subtopology_id = (struct str){&"01234567"[n], 1};
    sub->source_topics.v = s->lists[n].sources;
    sub->repartition_sink_topics.v = s->lists[n].sinks;
    sub->repartition_source_topics.v = s->lists[n].repartitions;
    sub->state_changelog_topics.v = s->lists[n].changelogs;
    sub->copartition_groups.v = &s->lists[n].copartition;
    return sub;
}

/* Topics have names of one letter. In `text`, `|` begins the next subtopology, `a` is a source
 * topic, `<r` a repartition source, `<r4` one with 4 partitions, `>r` a sink and `*c` a changelog.
 * `=` puts all inputs so far into a copartition group. */
static inline void sketch_init(struct sketch *s, const char *text)
{
    *s = (struct sketch){.indexes = {0, 1, 2, 3, 4, 5, 6, 7}};
    s->sent.subtopologies.v = s->subtopologies;

    struct streams_group_heartbeat_request_subtopology *sub = sketch_add(s);

    for (const char *c = text; *c != '\0'; c++) {
        if (*c == '|') {
            sub = sketch_add(s);
        } else if (*c == '<') {
            sub->repartition_source_topics.v[sub->repartition_source_topics.n++].name =
                (struct str){++c, 1};
        } else if (*c >= '1' && *c <= '9' && sub->repartition_source_topics.n > 0) {
            sub->repartition_source_topics.v[sub->repartition_source_topics.n - 1].partitions =
                *c - '0';
        } else if (*c == '>') {
            sub->repartition_sink_topics.v[sub->repartition_sink_topics.n++] = (struct str){++c, 1};
        } else if (*c == '*') {
            sub->state_changelog_topics.v[sub->state_changelog_topics.n++].name =
                (struct str){++c, 1};
        } else if (*c == '=') {
            sub->copartition_groups.n = 1;
            sub->copartition_groups.v->source_topics =
                (struct int16_array){s->indexes, sub->source_topics.n};
            sub->copartition_groups.v->repartition_source_topics =
                (struct int16_array){s->indexes, sub->repartition_source_topics.n};
        } else if (*c != ' ') {
            sub->source_topics.v[sub->source_topics.n++] = (struct str){c, 1};
        }
    }
}

#endif
