/* tests/fuzz/dead_letter_fuzz.c -- a stored batch becomes dead letters, and a text becomes a share
 * group's settings. The first byte chooses the plan. */
#include "broker/config/config_share.h"
#include "broker/share/dead_letter_batch.h"
#include "raft-meta/image/image_edit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void make_letters(const struct record_batch *source, uint8_t choice)
{
    static const struct dead_letter_range ranges[] = {{0, 2, 1, DEAD_LETTER_REJECTED},
                                                      {5, 6, 5, DEAD_LETTER_EXHAUSTED}};
    struct dead_letter_plan plan = {.group = STR_LIT("g"),
                                    .topic = STR_LIT("t"),
                                    .ranges = ranges,
                                    .range_count = 2,
                                    .too_large_offset = -1,
                                    .bytes_max = 400 + (size_t)choice * 4,
                                    .records_max = INT32_MAX,
                                    .copies = (choice & 1) != 0,
                                    .counts_hops = (choice & 2) != 0};
    int32_t covered = 0;

    while (plan.first_offset != INT64_MAX) {
        struct dead_letter_batch b;

        dead_letter_batch_init(&b, &plan);
        dead_letter_batch_add_source(&b, source);
        dead_letter_batch_add_missing(&b, INT64_MAX);
        dead_letter_batch_finish(&b);
        CHECK(b.count > 0 ? b.bytes->len <= plan.bytes_max : b.looped > 0);
        covered += b.count + b.looped;
        plan.first_offset = b.next_offset;
        dead_letter_batch_deinit(&b);
    }
    CHECK(covered == 5);
}

static void read_settings(struct str text)
{
    struct image *i = image_new();
    struct share_settings settings;
    struct config *c = NULL;
    struct errmsg why;

    CHECK(config_load(&(struct config_arguments){0}, &c, &why) == ERR_NONE);
    image_put_config(i, CONFIG_GROUP, STR_LIT("g"), STR_LIT("share.auto.offset.reset"), text);
    config_share_settings(c, i, STR_LIT("g"), &settings);
    CHECK(settings.reset_duration_ms >= 0);
    config_free(c);
    image_unref(i);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct record_batch source;

    if (size == 0 || size > INT16_MAX)
        return 0;
    if (data[0] == 'b')
        read_settings((struct str){(const char *)data, (int32_t)size});
    else if (record_batch_parse(data + 1, size - 1, &source) == ERR_NONE)
        make_letters(&source, data[0]);
    return 0;
}
