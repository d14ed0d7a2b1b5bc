#include "broker/links/link_patterns.h"

struct regex *link_pattern_new(struct str text)
{
    char why[128];

    return text.len > 0 ? regex_new(text.ptr, (size_t)text.len, why, sizeof why) : NULL;
}

bool link_pattern_matches(const struct regex *pattern, struct str name)
{
    return pattern != NULL && name.len > 0 && regex_matches(pattern, name.ptr, (size_t)name.len);
}

static bool begins_with(struct str s, struct str start)
{
    return s.len >= start.len && str_eq((struct str){s.ptr, start.len}, start);
}

static bool ends_with(struct str s, struct str end)
{
    return s.len >= end.len && str_eq((struct str){s.ptr + s.len - end.len, end.len}, end);
}

/* MirrorMaker 2 also writes to "heartbeats", but an application may well use that name. */
bool link_topic_is_internal(struct str name)
{
    return begins_with(name, STR_LIT("__")) || begins_with(name, STR_LIT("_confluent")) ||
           str_eq_lit(name, "_schemas") || ends_with(name, STR_LIT(".checkpoints.internal")) ||
           (begins_with(name, STR_LIT("mm2-")) && ends_with(name, STR_LIT(".internal")));
}

void link_patterns_init(struct link_patterns *p, struct env *env)
{
    *p = (struct link_patterns){0};
    mutex_init(&p->lock, env);
}

void link_patterns_deinit(struct link_patterns *p)
{
    mutex_lock(&p->lock);
    for (int k = 0; k < LINKS_MAX; k++)
        regex_free(p->links[k].topics);
    mutex_unlock(&p->lock);
    mutex_deinit(&p->lock);
}

bool link_patterns_claim(struct link_patterns *p, const struct image *i, struct str topic)
{
    const struct link_table *t = image_links(i);
    const struct link_image *l = link_table_next(t, STR_NULL);
    bool is_claimed = false;

    if (l == NULL || link_topic_is_internal(topic))
        return false;
    mutex_lock(&p->lock);
    for (int k = 0; l != NULL && k < LINKS_MAX && !is_claimed; k++) {
        if (p->links[k].id != l->id || p->links[k].revision != l->revision) {
            regex_free(p->links[k].topics);
            p->links[k].topics = link_pattern_new(l->settings.topics);
            p->links[k].id = l->id;
            p->links[k].revision = l->revision;
        }
        is_claimed = link_pattern_matches(p->links[k].topics, topic);
        l = link_table_next(t, l->name);
    }
    mutex_unlock(&p->lock);
    return is_claimed;
}
