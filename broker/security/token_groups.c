#include "broker/security/token_groups.h"

#include "broker/config/config_keys.h"
#include "broker/security/oauth_json.h"
#include "broker/security/sasl_text.h"

#define NOT_NAMES                                                                                  \
    "the token's groups are not a text or a list of texts; see " OAUTH_GROUPS_CLAIM_KEY
#define TOO_MANY "the token has more than 2,000 groups, or more than 30 KiB of their names"

struct group_list {
    int32_t count, size;
    char text[TOKEN_GROUPS_BYTES_MAX];
};

/* A dot leads into an object. A name may have dots too, as a URL has, so the longest one counts. */
static const json_t *claim_at(const json_t *value, struct str path)
{
    for (int32_t size = path.len; size > 0; size--) {
        const json_t *member = size == path.len || path.ptr[size] == '.'
                                   ? json_object_getn(value, path.ptr, (size_t)size)
                                   : NULL;

        if (member != NULL && size == path.len)
            return member;
        if (json_is_object(member)) {
            value = member;
            path = (struct str){path.ptr + size + 1, path.len - size - 1};
            size = path.len + 1;
        }
    }
    return NULL;
}

/* If a user has many groups, a provider may only say where to ask for them (OpenID Connect Core,
 * 5.6.2). Microsoft Entra ID does so above 200, and also has a flag of its own. */
static bool are_elsewhere(const json_t *claims, const char *name)
{
    return json_object_get(json_object_get(claims, "_claim_names"), name) != NULL ||
           (strcmp(name, "groups") == 0 && json_is_true(json_object_get(claims, "hasgroups")));
}

/* `separator` is NUL if the value is one name. */
static const char *add_names(struct group_list *l, const json_t *value, char separator)
{
    const char *text = json_string_value(value);

    if (text == NULL || !oauth_json_is_intact(text) || strchr(text, '\n') != NULL)
        return NOT_NAMES;
    for (struct str rest = str_from(text); !str_is_null(rest);) {
        const struct str name = config_trim(sasl_take_field(&rest, separator));

        if (name.len <= 0)
            continue;
        if (++l->count > TOKEN_GROUPS_MAX || name.len >= TOKEN_GROUPS_BYTES_MAX - l->size)
            return TOO_MANY;
        memcpy(l->text + l->size, name.ptr, (size_t)name.len);
        l->size += name.len;
        l->text[l->size++] = '\n';
    }
    return NULL;
}

const char *token_groups_read(const json_t *claims, const struct oauth_claims *expected,
                              struct arena *a, struct str *group_list)
{
    struct group_list l; /* its large text is not cleared */
    const char *cause = NULL;

    *group_list = STR_EMPTY;
    if (expected->groups_claim == NULL)
        return NULL;
    if (are_elsewhere(claims, expected->groups_claim))
        return "the provider has left the groups out of the token, because the user has too many; "
               "make it send only the groups of this application";

    const json_t *claim = claim_at(claims, str_from(expected->groups_claim));

    if (claim == NULL || json_is_null(claim))
        return NULL;
    l.count = l.size = 0;
    if (!json_is_array(claim))
        cause = add_names(&l, claim, expected->groups_separator);
    for (size_t i = 0; cause == NULL && i < json_array_size(claim); i++)
        cause = add_names(&l, json_array_get(claim, i), '\0');
    if (cause == NULL && !arena_str(a, (struct str){l.text, l.size}, group_list))
        return TOO_MANY;
    return cause;
}
