#include "raft-meta/fsm/fsm_acl.h"

#include <stdlib.h>

#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link_deletions.h"
#include "raft-meta/image/acl_table.h"

static struct str text_of(const ProtobufCBinaryData *field, bool is_null)
{
    if (is_null)
        return STR_NULL;
    return field->len > 0 ? (struct str){(const char *)field->data, (int32_t)field->len}
                          : STR_EMPTY;
}

struct acl acl_from_proto(const MetaAcl *m)
{
    return (struct acl){
        .resource = (enum acl_resource)m->resource,
        .pattern = (enum acl_pattern)m->pattern,
        .operation = (enum acl_operation)m->operation,
        .permission = (enum acl_permission)m->permission,
        .name = text_of(&m->name, m->any_name),
        .principal = text_of(&m->principal, m->any_principal),
        .host = text_of(&m->host, m->any_host),
    };
}

static ProtobufCBinaryData field_of(struct str s)
{
    return (ProtobufCBinaryData){.len = (size_t)MAX(s.len, 0), .data = (uint8_t *)s.ptr};
}

void acl_to_proto(const struct acl *a, MetaAcl *out)
{
    meta_acl__init(out);
    out->resource = a->resource;
    out->pattern = a->pattern;
    out->operation = a->operation;
    out->permission = a->permission;
    out->name = field_of(a->name);
    out->principal = field_of(a->principal);
    out->host = field_of(a->host);
    out->any_name = str_is_null(a->name);
    out->any_principal = str_is_null(a->principal);
    out->any_host = str_is_null(a->host);
}

MetaOutcome *fsm_create_acls(struct fsm_step *s, const MetaCreateAcls *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, c->n_acls);
    for (size_t i = 0; i < c->n_acls; i++) {
        struct acl a = acl_from_proto(c->acls[i]);
        struct errmsg why;
        enum err e = acl_check(&a, &why);
        bool is_new = e == ERR_NONE && !acl_table_has(image_acls(s->after), &a);

        if (e != ERR_NONE)
            item_set(o->items[i], e, "%s", why.text);
        else if (!budget_allows(s->after, BUDGET_NEW_CLIENT_STATE, 0) && is_new)
            item_set(o->items[i], ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
        else if (!acl_table_put(image_edit_acls(s->after), &a))
            item_set(o->items[i], ERR_POLICY_VIOLATION,
                     "A cluster holds at most %d ACLs with %d MiB of text. Delete some ACLs first.",
                     ACL_TABLE_COUNT_MAX, (int)(ACL_TABLE_TEXT_BYTES_MAX >> 20));
        else if (s->link == NULL || is_new) /* Y11: a user's creation ends a link's ownership */
            acl_table_set_link(image_edit_acls(s->after), &a, s->link != NULL ? s->link->id : 0);
        if (o->items[i]->error == ERR_NONE)
            acl_table_remove(&image_edit_links(s->after)->deletions.acls, &a);
    }
    return o;
}

/* ---- DeleteAcls ---- */

struct deletion {
    MetaItemOutcome *item; /* of the filter that is being matched */
    int64_t count, text_bytes, looked_at;
    const MetaLinkFence *link;
};

static bool is_within_limits(const struct deletion *d)
{
    return d->count <= ACL_DELETE_COUNT_MAX && d->text_bytes <= ACL_DELETE_TEXT_BYTES_MAX &&
           d->looked_at <= ACL_DELETE_LOOKED_AT_MAX;
}

static void own_text(ProtobufCBinaryData *field)
{
    field->data =
        field->len > 0 ? memcpy(xmalloc(field->len), field->data, field->len) : (uint8_t *)NULL;
}

static bool add_match(void *ctx, const struct acl *a)
{
    struct deletion *d = ctx;
    MetaItemOutcome *item = d->item;

    if (d->link != NULL && acl_table_link(a) != d->link->id) /* Y11 */
        return true;

    MetaAcl *m = xmalloc(sizeof *m);

    acl_to_proto(a, m);
    own_text(&m->name);
    own_text(&m->principal);
    own_text(&m->host);
    if ((item->n_acls & (item->n_acls - 1)) == 0) /* the list is full at each power of two */
        item->acls = xrealloc(item->acls, (2 * item->n_acls + 1) * sizeof(MetaAcl *));
    item->acls[item->n_acls++] = m;
    d->count++;
    d->text_bytes += a->name.len + a->principal.len + a->host.len;
    return is_within_limits(d);
}

static MetaOutcome *refuse_deletion(const struct deletion *d)
{
    if (d->looked_at > ACL_DELETE_LOOKED_AT_MAX)
        return outcome_new(ERR_INVALID_REQUEST,
                           "The filters would search more than %d ACLs. Send fewer filters in one "
                           "request, or give each a resource name or a principal.",
                           ACL_DELETE_LOOKED_AT_MAX);
    return outcome_new(ERR_INVALID_REQUEST,
                       "One request deletes at most %d ACLs with %d MiB of text. Send several "
                       "requests with narrower filters.",
                       ACL_DELETE_COUNT_MAX, (int)(ACL_DELETE_TEXT_BYTES_MAX >> 20));
}

/* All filters are matched before anything is deleted, as in Kafka. So an ACL is listed under every
 * filter that matches it, and a command that exceeds a limit deletes nothing. */
MetaOutcome *fsm_delete_acls(struct fsm_step *s, const MetaDeleteAcls *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);
    struct deletion d = {.link = c->includes_local ? NULL : s->link};
    struct acl_table *table = c->forgets_revocations ? &image_edit_links(s->after)->deletions.acls
                                                     : image_edit_acls(s->after);

    outcome_set_items(o, c->n_filters);
    for (size_t i = 0; i < c->n_filters; i++) {
        struct acl filter = acl_from_proto(c->filters[i]);

        d.item = o->items[i];
        if (!acl_filter_is_valid(&filter)) {
            item_set(d.item, ERR_INVALID_REQUEST, "The filter has an unknown value.");
            continue;
        }

        int64_t looked_at = acl_table_find(table, &filter, add_match, &d);

        d.looked_at += looked_at;
        if (!is_within_limits(&d)) {
            meta_outcome__free_unpacked(o, NULL);
            return refuse_deletion(&d);
        }
    }
    for (size_t i = 0; i < o->n_items; i++) {
        for (size_t k = 0; k < o->items[i]->n_acls; k++) {
            struct acl a = acl_from_proto(o->items[i]->acls[k]);
            const struct acl *stored = acl_table_get(image_acls(s->after), &a);

            if (stored != NULL)
                fsm_link_on_acl_deletion(s, stored);
            acl_table_remove(table, &a);
        }
    }
    return o;
}
