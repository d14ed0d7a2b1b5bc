#include "broker/share/share_store_service.h"

#include "broker/share/share_client.h"
#include "broker/share/share_server.h"
#include "broker/share/share_stores.h"

static void do_nothing(UNUSED struct worker *w)
{
}

static void close_parts(struct worker *w)
{
    share_server_close(w);
    share_client_close(w);
    if (w->index == 0)
        share_stores_close(w->node);
}

static bool is_quiet(const struct worker *w)
{
    return share_client_is_quiet(w) && (w->index != 0 || share_stores_are_quiet(w->node));
}

static void destroy(struct worker *w)
{
    share_client_free(w);
    if (w->index == 0)
        share_stores_free(w->node);
}

const struct worker_service share_store_service = {.create = do_nothing,
                                                   .start = do_nothing,
                                                   .close = close_parts,
                                                   .is_quiet = is_quiet,
                                                   .destroy = destroy};
