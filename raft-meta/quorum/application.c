#include "raft-meta/quorum/application.h"

#include <stdlib.h>

#include "raft-meta/fsm/command_work.h"
#include "raft-meta/quorum/feed_concerns.h"

/* A large entry is not even decoded within a limit. */
#define DECODED_BYTES_PER_WORK 32

void application_init(struct application *a, const struct image *base, uint64_t index,
                      struct bytes entry, int32_t node_id)
{
    *a = (struct application){.index = index, .node_id = node_id, .step = fsm_begin(base, index)};
    entry_reader_init(&a->reader, entry.ptr, (size_t)entry.len);
}

static void keep_own(struct application *a, MetaCommand *c, MetaOutcome *o)
{
    if ((a->own_count & (a->own_count - 1)) == 0) /* the list is full at each power of two */
        a->own = xrealloc(a->own, (2 * (size_t)a->own_count + 1) * sizeof *a->own);
    a->own[a->own_count++] = (struct own_command){c, o};
}

/* A node finds its own commands by their request ids, whichever leader has stored them. */
static void apply_command(struct application *a, MetaCommand *c)
{
    bool is_watched = command_is_watched(c);
    MetaOutcome *o =
        is_watched ? watched_entry_apply(&a->watched, a->step, c) : fsm_apply(a->step, c);

    a->command_count++;
    feed_concerns_add(&a->concerns, c);
    if (c->node == a->node_id) {
        keep_own(a, c, o);
        return;
    }
    meta_outcome__free_unpacked(o, NULL);
    if (!is_watched)
        meta_command__free_unpacked(c, NULL);
}

bool application_run(struct application *a, int64_t work_max)
{
    if ((int64_t)a->reader.size / DECODED_BYTES_PER_WORK > work_max)
        return false;
    if (a->notes_concerns)
        fsm_note_concerns(a->step, &a->concerns);
    for (;;) {
        if (a->next == NULL)
            a->error = entry_reader_next(&a->reader, &a->next);
        if (a->next == NULL)
            break;

        int64_t work = work_max < INT64_MAX ? command_work(fsm_step_image(a->step), a->next) : 0;

        if (a->work + work > work_max)
            return false;
        a->work += work;
        apply_command(a, a->next);
        a->next = NULL;
    }
    if (a->error == ERR_NONE)
        a->delta = fsm_finish(a->step);
    return true;
}

void application_deinit(struct application *a)
{
    for (int k = 0; k < a->own_count; k++) {
        if (!command_is_watched(a->own[k].command))
            meta_command__free_unpacked(a->own[k].command, NULL);
        if (a->own[k].outcome != NULL)
            meta_outcome__free_unpacked(a->own[k].outcome, NULL);
    }
    free(a->own);
    if (a->next != NULL)
        meta_command__free_unpacked(a->next, NULL);
    watched_entry_clear(&a->watched);
    fsm_step_free(a->step);
}
