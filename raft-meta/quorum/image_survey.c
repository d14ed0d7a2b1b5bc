#include "raft-meta/quorum/image_survey.h"

#include "raft-meta/fsm/command_work.h"
#include "raft-meta/quorum/raft_node_internal.h"

static void finish(struct image_survey *s)
{
    const struct raft_node *n = s->n;
    struct image *image = s->image;

    s->done(s, n->state == STATE_READY && node_leads(n) && n->raft.current_term == s->term);
    image_unref(image);
}

static void work_look(struct job *j)
{
    struct image_survey *s = CONTAINER_OF(j, struct image_survey, job);

    s->look(s);
}

static void on_looked(struct job *j)
{
    struct image_survey *s = CONTAINER_OF(j, struct image_survey, job);

    s->n->job_count--;
    finish(s);
}

void image_survey_begin(struct raft_node *n, struct image_survey *s, bool is_short)
{
    s->n = n;
    s->image = image_ref(n->image);
    s->term = n->raft.current_term;
    if (is_short || command_work_of_image(s->image) <= atomic_load(&n->queue.work_max)) {
        s->look(s);
        finish(s);
        return;
    }
    n->job_count++;
    s->job = (struct job){.work = work_look, .done = on_looked, .report_to = n->o.loop};
    env_pool_submit(n->o.env, JOB_APPLY, &s->job);
}
