/* The source's responses in one round of a link, through the cores that plan mirrors, offsets and
 * ACLs. The input is a Metadata v12, a DescribeConfigs v4, an OffsetFetch v8 and a DescribeAcls v3
 * response, without headers. A DescribeShareGroupOffsets v1 response may follow. The link has the
 * mirror "a". */
#include "broker/config/config_sources.h"
#include "broker/links/round_acls.h"
#include "broker/links/round_shares.h"
#include "broker/share/dead_letter_rights.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/image_edit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct responses {
    struct metadata_response metadata;
    struct describe_configs_response configs;
    struct offset_fetch_response offsets;
    struct describe_acls_response acls;
    struct describe_share_group_offsets_response starts;
};

static bool decode(struct bytes *rest, struct arena *a, const struct codec_struct *d,
                   int16_t version, void *out)
{
    size_t used = 0;

    if (codec_decode(d, version, rest->ptr, (size_t)rest->len, a, out, &used) != ERR_NONE)
        return false;
    *rest = (struct bytes){rest->ptr + used, rest->len - (int32_t)used};
    return true;
}

static struct image *image_with_mirror(void)
{
    const struct uuid id = {{1}};
    struct image *i = image_new();

    image_put_feature(i, STR_LIT("fluxmq.version"), LINKED_SHARES_LEVEL);
    image_put_topic(i, &id, STR_LIT("a"), 1);
    image_add_partition(i, &id, &(struct partition_image){.leader = -1});
    link_table_put_mirror(
        image_edit_links(i),
        &(struct mirror_image){.topic_id = id, .link = STR_LIT("old"), .source_topic_id = id});
    return i;
}

static void plan_share_configs(const struct describe_configs_response_describe_configs_result *in,
                               const struct image *i, struct round_report *report)
{
    struct config *c = NULL;
    struct errmsg why;

    CHECK(config_load(&(struct config_arguments){0}, &c, &why) == ERR_NONE);

    const MetaSetConfigs__Resource *change = round_share_plan_configs(
        &(struct round_share_input){c, i, in, false}, &report->arena, report);

    for (size_t k = 0; change != NULL && k < change->n_entries; k++) /* SH9 */
        CHECK(strcmp(change->entries[k]->key, DEAD_LETTER_USER_KEY) != 0 ||
              strcmp(change->entries[k]->value, DEAD_LETTER_USER_LINK) == 0);
    config_free(c);
}

static void plan(const struct responses *in, const struct image *i, struct round_report *report)
{
    struct link_pattern *all = link_pattern_new(STR_LIT(".*"), STR_EMPTY);
    struct round_topics *l = round_topics_new(
        &(struct round_topics_input){&in->metadata, i, STR_LIT("old"), all, NULL}, report);
    struct round_offsets *copy = round_offsets_new(l, 1, 1);
    struct round_topic *mirror = round_topics_find(l, STR_LIT("a"));
    struct round_acls acls = {0};

    round_topics_confirm(l, &in->metadata);
    if (in->configs.results.n > 0)
        round_topic_take_configs(l, mirror, i, in->configs.results.v);
    if (in->configs.results.n > 1)
        plan_share_configs(&in->configs.results.v[1], i, report);
    for (int32_t k = 0; k < in->offsets.groups.n; k++)
        if (link_pattern_matches(all, in->offsets.groups.v[k].group_id))
            round_offsets_add_group(copy, in->offsets.groups.v[k].group_id, false);
    for (int32_t k = 0; k < in->starts.groups.n; k++)
        if (link_pattern_matches(all, in->starts.groups.v[k].group_id))
            round_offsets_add_group(copy, in->starts.groups.v[k].group_id, true);
    round_offsets_end_listing(copy, i, all);
    for (int32_t k = 0; k < in->starts.groups.n; k++)
        round_offsets_take_starts(copy, &in->starts.groups.v[k]);
    for (int32_t k = 0; k < in->offsets.groups.n; k++)
        round_offsets_take(copy, &in->offsets.groups.v[k]);
    mirror->partitions[0].ends[END_LOCAL_STABLE] = mirror->partitions[0].ends[END_LOCAL] = 5;
    CHECK(round_offsets_take_ends(copy, l));
    mirror->partitions[0].ends[END_LOCAL_START] = 2;
    (void)round_offsets_obstacles(copy, l, i, report);
    (void)round_offsets_plan(copy, &(struct round_offsets_input){.list = l, .image = i});
    for (int32_t k = 0; k < copy->change_count; k++) /* Y7 */
        CHECK(copy->changes[k].value.partition == 0 && copy->changes[k].value.offset <= 5);
    (void)round_acls_plan(&acls, &(struct round_acls_input){&in->acls, i, 1, l, all, all, copy},
                          report);
    for (int32_t k = 0; k < acls.phases[ACLS_ADD_DENIALS].count; k++)
        CHECK(acls.phases[ACLS_ADD_DENIALS].acls[k]->resource != ACL_CLUSTER);
    round_topics_report(l, i, report);
    round_offsets_report(copy, NULL, report);
    round_acls_clear(&acls);
    round_offsets_free(copy);
    round_topics_free(l);
    link_pattern_free(all);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes rest = {data, (int32_t)MIN(size, (size_t)1 << 20)};
    struct responses in;
    struct arena a;

    arena_init(&a, (size_t)1 << 20);
    if (decode(&rest, &a, &metadata_response_desc, 12, &in.metadata) &&
        decode(&rest, &a, &describe_configs_response_desc, 4, &in.configs) &&
        decode(&rest, &a, &offset_fetch_response_desc, 8, &in.offsets) &&
        decode(&rest, &a, &describe_acls_response_desc, 3, &in.acls)) {
        struct image *i = image_with_mirror();
        struct round_report *report = round_report_new();

        if (!decode(&rest, &a, &describe_share_group_offsets_response_desc, 1, &in.starts))
            in.starts.groups.n = 0;
        plan(&in, i, report);
        round_report_free(report);
        image_unref(i);
    }
    arena_deinit(&a);
    return 0;
}
