/* tests/support/c/model_images.h -- the real state machine for the states of model_search.h.
 *
 * A state holds the number of an image. Images with the same snapshot have the same number, and a
 * command is applied to each image only once. The Raft index rises only with a registration, so
 * that two orders of the same commands can give one image.
 */
#ifndef FLUXMQ_TESTS_MODEL_IMAGES_H
#define FLUXMQ_TESTS_MODEL_IMAGES_H

#include "protocol/base/hmap.h"
#include "tests/support/c/meta_fixture.h"
#include "tests/support/c/model_search.h"

/* It starts zeroed. */
struct model_images {
    struct model_set snapshots, commands;
    struct image **images;
    struct model_result {
        uint32_t image;
        MetaOutcome *outcome;
    } * results;
};

UNUSED static uint32_t model_images_add(struct model_images *all, struct image *i)
{
    const uint32_t count = all->snapshots.count;
    size_t size;
    uint8_t *bytes = flat(i, &size);
    const uint32_t number = model_set_number(&all->snapshots, hash_bytes(0, bytes, size));

    free(bytes);
    if (number < count)
        return number;
    if ((count & (count - 1)) == 0)
        all->images = (struct image **)xrealloc((void *)all->images,
                                                (2 * (size_t)count + 1) * sizeof(struct image *));
    all->images[number] = image_ref(i);
    return number;
}

/* `dice` decides the id of a new topic. */
UNUSED static struct model_result model_images_run(struct model_images *all, uint32_t image,
                                                   MetaCommand *c, uint8_t dice)
{
    const struct image *i = all->images[image];
    struct meta m = {.image = image_ref(all->images[image]),
                     .index = image_index(i) - (c->body_case != META_COMMAND__BODY_REGISTER_BROKER),
                     .now_ms = MAX(c->time_ms, image_time_ms(i)),
                     .dice = dice};

    m.controller = (struct controller){
        .voter_count = 1, .is_voter = meta_is_voter, .random = meta_random, .ctx = &m};
    (void)meta_do(&m, c);

    const struct model_result result = {model_images_add(all, m.image), m.outcome};

    image_unref(m.image);
    return result;
}

/* It borrows the command. The outcome lives as long as the images. */
UNUSED static MetaOutcome *model_images_apply(struct model_images *all, uint32_t *image,
                                              const MetaCommand *c, uint8_t dice)
{
    const uint32_t count = all->commands.count;
    uint8_t bytes[1024];

    assert_true(meta_command__get_packed_size(c) <= sizeof bytes);

    const size_t size = meta_command__pack(c, bytes);
    const uint32_t number =
        model_set_number(&all->commands, hash_bytes((uint64_t)*image << 8 | dice, bytes, size));

    if (number == count) {
        if ((count & (count - 1)) == 0)
            all->results = xrealloc(all->results, (2 * (size_t)count + 1) * sizeof *all->results);
        all->results[number] =
            model_images_run(all, *image, meta_command__unpack(NULL, size, bytes), dice);
    }
    *image = all->results[number].image;
    return all->results[number].outcome;
}

/* As meta_do(). */
UNUSED static enum err model_images_do(struct model_images *all, uint32_t *image, MetaCommand *c,
                                       uint8_t dice)
{
    const MetaOutcome *o = model_images_apply(all, image, c, dice);

    meta_command__free_unpacked(c, NULL);
    return (enum err)(o->error != 0 || o->n_items == 0 ? o->error : o->items[0]->error);
}

UNUSED static void model_images_deinit(struct model_images *all)
{
    for (uint32_t k = 0; k < all->snapshots.count; k++)
        image_unref(all->images[k]);
    for (uint32_t k = 0; k < all->commands.count; k++)
        meta_outcome__free_unpacked(all->results[k].outcome, NULL);
    free((void *)all->images);
    free(all->results);
    model_set_deinit(&all->snapshots);
    model_set_deinit(&all->commands);
}

#endif
