#include "broker/events/demotion_text.h"

#include "protocol/base/utf8.h"

void demotion_text_add(struct sentence *s, const struct broker_image *b,
                       const struct directory_health *h)
{
    bool holds_replicas = !b->controller_only && broker_has_directory(b, &h->id);
    char path[4 * DIRECTORY_PATH_SIZE];

    (void)utf8_escape(str_from(h->path), UTF8_PLAIN, path, sizeof path);
    switch (h->state) {
    case DIRECTORY_HEALTHY:
        sentence_add(s, "has a healthy disk under %s again, so that directory is reinstated", path);
        return;
    case DIRECTORY_RECOVERING:
        if (h->was_full)
            sentence_add(s, "has free space under %s again", path);
        else
            sentence_add(s, "has a recovering disk under %s", path);
        sentence_add(s, "; that directory stays demoted until it has been healthy for ");
        if (h->relapses > 0)
            sentence_add(s, "%d times ", 1 << h->relapses);
        sentence_add(s, "log.dir.demotion.ms");
        return;
    case DIRECTORY_SLOW:
        sentence_add(s, "has a slow disk under %s: a small sync took %d ms", path, h->wait_ms);
        break;
    case DIRECTORY_STALLED:
        sentence_add(s, "has a stalled disk under %s: it completed no sync for at least %d ms",
                     path, h->wait_ms);
        break;
    case DIRECTORY_FULL:
        sentence_add(s, "has a full disk under %s", path);
        break;
    }
    sentence_add(s, "; that directory is demoted, so healthier %s take over where they can",
                 holds_replicas ? "replicas" : "voters");
}
