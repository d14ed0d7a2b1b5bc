/* Any bytes as the source's response to the call `inspect`, a PeerLinkResult. It is merged twice,
 * as if two brokers had sent it. Its first log is then compared with its second, as this cluster's.
 */
#include "broker/links/link_reverse_match.h"
#include "broker/links/safe_offsets.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct link_log logs[2] = {0};
    struct peer_link_result result;
    struct errmsg why;
    struct arena a;
    size_t used = 0;

    arena_init(&a, (size_t)1 << 20);
    if (codec_decode(&peer_link_result_desc, 0, data, size, &a, &result, &used) == ERR_NONE &&
        link_logs_add(&a, logs, 2, &result) && link_logs_add(&a, logs, 2, &result)) {
        const struct peer_link_result_peer_topic_log *there = &logs[0].topic,
                                                     *here = &logs[1].topic;
        struct reverse_facts f = {.topic_id = here->topic_id, .here = &logs[1], .there = &logs[0]};
        size_t bytes = 0;
        struct safe_offsets safe = safe_offsets_take(&a, result.logs.v, &bytes);

        CHECK(bytes <= SAFE_OFFSETS_BYTES_MAX);
        for (size_t k = 0; k < safe.count; k++)
            CHECK(meta_safe_offsets__get_packed_size(safe.groups[k]) <= bytes);
        /* RV3: without consent, a topic is ready only if nothing would be truncated. */
        if (reverse_match(&f, &why) == REVERSE_READY)
            for (int32_t p = 0; p < here->partitions.n; p++)
                CHECK(here->partitions.v[p].end_offset <= there->partitions.v[p].cut);
    }
    arena_deinit(&a);
    return 0;
}
