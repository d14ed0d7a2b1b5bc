#include "raft-meta/groups/topic_pattern.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/groups/regex.h"

#define NAMES_A_LOOK 64 /* between two looks at the clock */

/* One piece of memory: the list, then the texts. */
static void own(struct topic_pattern *p, const struct str *names, int32_t n)
{
    size_t size = (size_t)n * sizeof *names;
    struct str *list;
    char *at;

    for (int32_t i = 0; i < n; i++)
        size += (size_t)names[i].len;
    list = xmalloc(size + 1);
    at = (char *)(list + n);
    for (int32_t i = 0; i < n; i++) {
        list[i] = (struct str){at, names[i].len};
        memcpy(at, names[i].ptr, (size_t)names[i].len);
        at += names[i].len;
    }
    p->topics = list;
    p->topic_count = n;
}

static bool match_all(const struct regex *r, const struct image *i, struct env *env,
                      struct str *names, int32_t *n)
{
    uint64_t count = (uint64_t)image_topic_count(i);
    uint64_t end_ns = env_now_ns(env) + TOPIC_PATTERN_NS + count * TOPIC_PATTERN_NAME_NS;
    const struct topic_image *t = image_topic_next(i, STR_NULL);

    for (int32_t seen = 1; t != NULL; t = image_topic_next(i, t->name), seen++) {
        if (regex_matches(r, t->name.ptr, (size_t)t->name.len))
            names[(*n)++] = t->name;
        if (seen % NAMES_A_LOOK == 0 && env_now_ns(env) > end_ns)
            return false;
    }
    return true;
}

enum err topic_pattern_look(struct topic_pattern *p, const struct image *i, struct env *env,
                            struct errmsg *why)
{
    char problem[200] = "matching it against the topic names takes too long";
    struct regex *r = regex_new(p->text.ptr, (size_t)MAX(p->text.len, 0), problem, sizeof problem);
    struct str *names = xcalloc((size_t)image_topic_count(i) + 1, sizeof *names);
    int32_t n = 0;
    bool ok = r != NULL && match_all(r, i, env, names, &n);

    if (ok) {
        own(p, names, n);
        p->topics_index = image_topics_index(i);
    } else {
        errmsg_set(why, "SubscribedTopicRegex `%.*s` is not a valid regular expression: %s.",
                   MIN(p->text.len, 200), p->text.ptr, problem);
    }
    if (r != NULL)
        regex_free(r);
    free(names);
    return ok ? ERR_NONE : ERR_INVALID_REGULAR_EXPRESSION;
}

void topic_pattern_clear(struct topic_pattern *p)
{
    free((struct str *)(uintptr_t)p->topics);
    p->topics = NULL;
    p->topic_count = 0;
}

void topic_pattern_copy(struct topic_pattern *p, const struct topic_pattern *from)
{
    own(p, from->topics, from->topic_count);
    p->topics_index = from->topics_index;
}

void topic_pattern_filter(struct topic_pattern *p, bool (*keep)(void *ctx, struct str topic),
                          void *ctx)
{
    struct str *list = (struct str *)(uintptr_t)p->topics;
    int32_t kept = 0;

    for (int32_t i = 0; i < p->topic_count; i++)
        if (keep(ctx, list[i]))
            list[kept++] = list[i];
    p->topic_count = kept;
}
