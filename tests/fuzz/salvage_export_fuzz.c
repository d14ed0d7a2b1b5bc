/* What a node sends to `fluxmq salvage`. After a byte 0 comes a PeerSalvageResult, whose entries
 * are listed and reported. After any other byte come record batches, whose CRCs are corrected. They
 * must give the same export whatever the window is, and however many entries hold them.
 * The bytes after a 0 are also read as PeerKeptResults, from which restores are planned. */
#include <stdlib.h>

#include "broker/client/kept_drops.h"
#include "broker/client/salvage_merge.h"
#include "broker/status/salvage.h"
#include "protocol/records/crc32c.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct run {
    const uint8_t *data;
    size_t size;
    uint64_t digest;
};

/* A page has one batch. Its codec is cleared, because compress_fuzz covers those. */
static bool read_page(void *ctx, UNUSED const struct salvage_item *item, struct salvage_cursor at,
                      struct salvage_page *out, UNUSED struct errmsg *why)
{
    const struct run *r = ctx;
    size_t left = r->size - (size_t)at.position;
    struct record_batch b;
    bool is_batch = record_batch_parse(r->data + at.position, left, &b) == ERR_NONE;
    size_t size = is_batch ? (size_t)b.size_bytes : left;

    *out = (struct salvage_page){.batches = xmalloc(size + 1),
                                 .size = size,
                                 .next.position = at.position + (int64_t)size,
                                 .is_last = size == left};
    memcpy(out->batches, r->data + at.position, size);
    if (is_batch) {
        uint8_t *covered = out->batches + RECORD_BATCH_CRC_START;

        covered[1] &= (uint8_t)~RECORD_BATCH_CODEC_MASK;

        uint32_t crc = crc32c(0, covered, size - RECORD_BATCH_CRC_START);

        for (int i = 0; i < 4; i++)
            covered[-1 - i] = (uint8_t)(crc >> (8 * i));
    }
    return true;
}

static void on_problem(UNUSED void *ctx, UNUSED const struct salvage_item *item, const char *text)
{
    CHECK(text[0] != '\0');
}

static bool visit(void *ctx, UNUSED const struct salvage_item *item, const struct record *record,
                  enum salvage_outcome outcome)
{
    struct run *r = ctx;

    r->digest = (r->digest * 31 + (uint64_t)record->offset) * 31 + outcome + 1;
    return true;
}

static uint64_t digest_of(const uint8_t *data, size_t size, size_t copies, int32_t window)
{
    const struct salvage_item items[2] = {{.node = 1}, {.node = 2}};
    struct run r = {data, size, 0};
    const struct salvage_source source = {read_page, on_problem, &r, window};

    CHECK(salvage_merge(&source, items, copies, visit));
    return r.digest;
}

static void report(const uint8_t *data, size_t size)
{
    struct peer_salvage_call call = {.id = STR_EMPTY};
    struct peer_salvage_result page;
    struct cluster_status s = {0};
    struct errmsg why;
    struct arena a;
    size_t used = 0;

    arena_init(&a, 1 << 20);
    if (codec_decode(&peer_salvage_result_desc, 0, data, size, &a, &page, &used) == ERR_NONE &&
        salvage_list_add_page(&s.salvage, &call, &page, &why)) {
        salvage_list_sort(&s.salvage);

        json_t *rows = salvage_list_json(&s.salvage), *topics = status_salvage_json(&s, 2);

        CHECK(json_array_size(rows) == (size_t)page.entries.n && json_array_size(topics) <= 4);
        json_decref(topics);
        json_decref(rows);
    }
    salvage_list_deinit(&s.salvage);
    arena_deinit(&a);
}

static void plan_restores(const uint8_t *data, size_t size)
{
    const struct kept_live live = {2, 2, (const int64_t[]){5, -1}};
    struct peer_kept_result results[3];
    struct kept_survey survey = {results, 0};
    struct kept_source *sources = NULL;
    struct kept_plan plan;
    struct arena a;
    int32_t count = 0;

    arena_init(&a, 1 << 20);
    for (size_t at = 0, used = 0;
         survey.count < 3 && codec_decode(&peer_kept_result_desc, 0, data + at, size - at, &a,
                                          &results[survey.count], &used) == ERR_NONE;
         at += used)
        survey.count++;
    if (survey.count > 0 && !kept_plan_sources(&a, &survey, &sources, &count))
        count = 0;
    for (int32_t k = 0; k < 2 * count; k++) {
        if (!kept_plan_make(&a, &survey, &sources[k / 2], k % 2 == 0 ? NULL : &live, 0, &plan))
            break;
        CHECK(plan.offset_count >= 0 && plan.size_bytes >= 0 && plan.missing_count >= -1);
        CHECK(
            kept_drops_count(&survey, &sources[k / 2], (struct int32_array){&results[0].node_id, 1})
                .offset_count >= -1);
        for (int32_t p = 0; p < plan.call.partitions.n; p++)
            CHECK(plan.partitions[p].start_offset <= plan.partitions[p].end_offset);
    }
    arena_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0 && data[0] == 0) {
        report(data + 1, size - 1);
        plan_restores(data + 1, size - 1);
    } else if (size > 0) {
        CHECK(digest_of(data + 1, size - 1, 1, 1) == digest_of(data + 1, size - 1, 2, data[0]));
    }
    return 0;
}
