/* Joins two manifests. The bucket exists only as the bounds of their objects. */
#include "broker/tier/tier_chain.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum layout { DIRECT, PAGED, PAGE_MISSING };

struct version {
    int64_t start_offset;
    int64_t bounds[3]; /* of two objects */
    enum layout layout;
    int32_t second_epoch; /* of the second object; the first has the epoch 0 */
};

struct tier_bucket {
    struct version v[2]; /* the generations 1 and 2 */
};

static void add_objects(const struct version *v, struct tier_name name, struct tier_entries *out)
{
    for (int k = 0; k < 2; k++)
        tier_entries_add(out, &(struct tier_entry){.name = name,
                                                   .base_offset = v->bounds[k],
                                                   .end_offset = v->bounds[k + 1],
                                                   .footer_bytes = 1});
}

enum s3_status tier_bucket_manifest(struct tier_bucket *b, UNUSED const struct tier_place *place,
                                    struct tier_name name, struct tier_manifest *out,
                                    UNUSED struct s3_failure *f)
{
    const struct version *v = &b->v[name.generation - 1];

    *out = (struct tier_manifest){
        .name = name, .start_offset = v->start_offset, .end_offset = v->bounds[2]};
    leader_epochs_assign(&out->epochs, 0, v->start_offset);
    leader_epochs_assign(&out->epochs, v->second_epoch, MAX(v->bounds[1], v->start_offset));
    if (v->layout == DIRECT)
        add_objects(v, name, &out->objects);
    else
        tier_entries_add(&out->pages, &(struct tier_entry){.name = name,
                                                           .base_offset = v->bounds[0],
                                                           .end_offset = v->bounds[2]});
    return S3_OK;
}

enum s3_status tier_bucket_page(struct tier_bucket *b, UNUSED const struct tier_place *place,
                                const struct tier_entry *page, struct tier_page *out,
                                UNUSED struct s3_failure *f)
{
    const struct version *v = &b->v[page->name.generation - 1];

    *out = (struct tier_page){.objects = {NULL, 0}};
    if (v->layout == PAGE_MISSING)
        return S3_NO_SUCH_KEY;
    add_objects(v, page->name, &out->objects);
    return S3_OK;
}

/* `expected` has each object's generation and bounds, and then the gap and the last epoch. */
static void expect(struct version older, struct version later, const char *expected)
{
    const struct tier_chain chain = {.names = {{1, 1}, {2, 2}}, .count = 2};
    struct tier_bucket b = {{older, later}};
    struct tier_manifest m;
    struct s3_failure f;
    char text[256];
    size_t n = 0;

    assert_int_equal(tier_chain_read(&b, &chain, &m, &f), S3_OK);
    for (const struct tier_entry *e = m.objects.v; e < m.objects.v + m.objects.count; e++)
        n += (size_t)snprintf(text + n, sizeof text - n, "%d:%d-%d ", (int)e->name.generation,
                              (int)e->base_offset, (int)e->end_offset);
    (void)snprintf(text + n, sizeof text - n, "gap %d-%d epoch %d", (int)m.gap_offset,
                   (int)m.gap_end_offset, leader_epochs_latest(&m.epochs));
    tier_manifest_deinit(&m);
    assert_string_equal(text, expected);
}

static void a_replaced_object_hides_no_later_one(UNUSED void **state)
{
    for (enum layout l = DIRECT; l <= PAGED; l++)
        for (int64_t start = 3; start < 7; start++)
            expect((struct version){0, {0, 3, 6}, l, 0}, (struct version){start, {3, 7, 9}, l, 0},
                   "1:0-3 2:3-7 2:7-9 gap 0-0 epoch 0");
}

static void a_replaced_epoch_hides_no_later_one(UNUSED void **state)
{
    expect((struct version){0, {0, 3, 6}, DIRECT, 5}, (struct version){3, {3, 6, 9}, DIRECT, 2},
           "1:0-3 2:3-6 2:6-9 gap 0-0 epoch 2");
}

static void an_object_that_reaches_into_a_later_one_leaves_a_gap(UNUSED void **state)
{
    expect((struct version){0, {0, 2, 5}, DIRECT, 0}, (struct version){3, {3, 7, 9}, DIRECT, 0},
           "1:0-2 2:3-7 2:7-9 gap 2-3 epoch 0");
}

static void deleted_objects_of_a_later_page_come_from_the_older_manifest(UNUSED void **state)
{
    expect((struct version){0, {0, 3, 6}, DIRECT, 0}, (struct version){6, {3, 6, 9}, PAGED, 0},
           "1:0-3 1:3-6 2:6-9 gap 0-0 epoch 0");
}

static void a_missing_page_stands_only_for_what_no_other_manifest_lists(UNUSED void **state)
{
    expect((struct version){0, {0, 3, 6}, PAGE_MISSING, 0},
           (struct version){3, {3, 6, 9}, DIRECT, 0}, "1:0-3 2:3-6 2:6-9 gap 0-0 epoch 0");
    expect((struct version){0, {0, 3, 6}, DIRECT, 0},
           (struct version){3, {3, 6, 9}, PAGE_MISSING, 0}, "1:0-3 1:3-6 2:6-9 gap 0-0 epoch 0");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_replaced_object_hides_no_later_one),
        cmocka_unit_test(a_replaced_epoch_hides_no_later_one),
        cmocka_unit_test(an_object_that_reaches_into_a_later_one_leaves_a_gap),
        cmocka_unit_test(deleted_objects_of_a_later_page_come_from_the_older_manifest),
        cmocka_unit_test(a_missing_page_stands_only_for_what_no_other_manifest_lists),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
