#include "broker/text/rows.h"

#include <stdarg.h>
#include <stdlib.h>

#include "broker/text/words.h"
#include "protocol/base/utf8.h"

json_t *json_of_text(struct str text)
{
    if (text.len <= 0)
        return str_is_null(text) ? json_null() : json_string("");

    json_t *value = json_stringn(text.ptr, (size_t)text.len);

    if (value != NULL)
        return value;

    char *valid = xmalloc((size_t)text.len * 4 + 1), *to = valid;

    while (text.len > 0) {
        uint32_t code_point;
        int32_t size = utf8_decode(text, &code_point);

        if (size > 0)
            to = mempcpy(to, text.ptr, (size_t)size);
        else
            to += snprintf(to, 5, "\\x%02x", (unsigned char)text.ptr[0]);
        text = (struct str){text.ptr + MAX(size, 1), text.len - MAX(size, 1)};
    }
    value = json_stringn(valid, (size_t)(to - valid));
    free(valid);
    return value;
}

json_t *json_of_count(int64_t number)
{
    return number < 0 ? json_null() : json_integer(number);
}

json_t *json_of_ids(struct int32_array ids)
{
    json_t *array = json_array();

    for (int32_t i = 0; i < ids.n; i++)
        json_array_append_new(array, json_integer(ids.v[i]));
    return array;
}

json_t *rows_add(json_t *rows, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);

    json_t *row = json_vpack_ex(NULL, 0, fmt, arguments);

    va_end(arguments);
    CHECK(row != NULL && json_array_append_new(rows, row) == 0);
    return row;
}

struct str row_value_text(const json_t *value)
{
    return json_is_string(value)
               ? (struct str){json_string_value(value), (int32_t)json_string_length(value)}
               : STR_NULL;
}

struct str row_text(const json_t *row, const char *key)
{
    return row_value_text(json_object_get(row, key));
}

static int compare_rows(const void *left, const void *right, void *keys)
{
    struct str rest = *(struct str *)keys, key;
    int order = 0;

    while (order == 0 && words_split(&rest, ' ', &key)) {
        const json_t *x = json_object_getn(*(json_t *const *)left, key.ptr, (size_t)key.len);
        const json_t *y = json_object_getn(*(json_t *const *)right, key.ptr, (size_t)key.len);

        order = str_cmp(row_value_text(x), row_value_text(y));
        if (order == 0)
            order = (json_integer_value(x) > json_integer_value(y)) -
                    (json_integer_value(x) < json_integer_value(y));
    }
    return order;
}

void rows_sort(json_t *rows, const char *keys)
{
    size_t count = json_array_size(rows);
    json_t **sorted = xcalloc(count + 1, sizeof *sorted);
    struct str by = str_from(keys);

    for (size_t i = 0; i < count; i++)
        sorted[i] = json_incref(json_array_get(rows, i));
    qsort_r(sorted, count, sizeof *sorted, compare_rows, &by);
    for (size_t i = 0; i < count; i++)
        json_array_set_new(rows, i, sorted[i]);
    free(sorted);
}
