/* tests/fuzz/token_groups_fuzz.c -- any bytes as the name of a claim, a newline, and the claims.
 *
 * If the groups are accepted, they are within the limits, and the principal is in each of them.
 */
#include "broker/security/oauth_json.h"
#include "broker/security/principal.h"
#include "broker/security/sasl_text.h"
#include "broker/security/token_groups.h"

#define INPUT_BYTES_MAX ((size_t)1 << 16)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str text = {size > 0 ? (const char *)data : "", (int32_t)MIN(size, INPUT_BYTES_MAX)};
    struct str name = sasl_take_field(&text, '\n'), list;
    json_t *claims = oauth_json_parse(str_is_null(text) ? STR_EMPTY : text, 0);
    struct arena a;

    arena_init(&a, 4 * INPUT_BYTES_MAX);

    const struct oauth_claims expected = {.groups_claim =
                                              arena_printf(&a, "%.*s", STR_ARG(name)).ptr,
                                          .groups_separator = ", "[size % 3]};

    if (token_groups_read(claims, &expected, &a, &list) == NULL) {
        struct principal *p = principal_new_in_groups(STR_LIT("alice"), list, "::1");

        CHECK(p->group_count <= TOKEN_GROUPS_MAX && list.len <= TOKEN_GROUPS_BYTES_MAX);
        for (int32_t g = 0; g < p->group_count; g++)
            CHECK(principal_names_group(p->groups[g]) && principal_is(p, p->groups[g]));
        principal_unref(p);
    }
    arena_deinit(&a);
    json_decref(claims);
    return 0;
}
