#include "broker/schemas/json_value.h"

#include <stdlib.h>

#include "protocol/base/utf8.h"

#define EXPONENT_MAX   1000000000000000
#define KEY_SHOWN_SIZE 64

/* ---- numbers ---- */

/* The value is the digits from `first` to `last`, times ten to the power of `exponent`. Neither of
 * these two digits is 0, and a decimal point may lie between them. Zero has no digits. */
struct decimal {
    int sign;
    const char *first, *last;
    int64_t digit_count, exponent;
};

static int64_t read_exponent(const char *p, const char *end)
{
    bool is_negative = p < end && *p == '-';
    int64_t exponent = 0;

    for (; p < end; p++) {
        if (*p != '-' && *p != '+')
            exponent = MIN(exponent * 10 + (*p - '0'), EXPONENT_MAX);
    }
    return is_negative ? -exponent : exponent;
}

static struct decimal decimal_of(const struct json_node *number)
{
    const char *p = number->text.ptr, *end = p + number->text.len, *point = NULL;
    struct decimal d = {.sign = *p == '-' ? -1 : 1};

    for (; p < end && *p != 'e' && *p != 'E'; p++) {
        if (*p == '.') {
            point = p;
        } else if (*p >= '1' && *p <= '9') {
            d.first = d.first != NULL ? d.first : p;
            d.last = p;
        }
    }
    if (d.first == NULL)
        return (struct decimal){0};
    point = point != NULL ? point : p;
    d.digit_count = d.last - d.first + 1 - (d.first < point && point < d.last);
    d.exponent = point - d.last - (d.last < point) + (p < end ? read_exponent(p + 1, end) : 0);
    return d;
}

static int order_of(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int compare_numbers(const struct json_node *left, const struct json_node *right)
{
    struct decimal a = decimal_of(left), b = decimal_of(right);

    if (a.sign != b.sign || a.first == NULL || b.first == NULL)
        return order_of(a.sign, b.sign);

    int order = order_of(a.digit_count + a.exponent, b.digit_count + b.exponent);

    for (const char *p = a.first, *q = b.first; order == 0 && p <= a.last && q <= b.last;) {
        p += *p == '.';
        q += *q == '.';
        order = order_of(*p++, *q++);
    }
    return a.sign * (order != 0 ? order : order_of(a.digit_count, b.digit_count));
}

/* The digits alone, as an integer. */
static uint64_t digits_modulo(const struct decimal *d, uint64_t modulus)
{
    uint64_t rest = 0;

    for (const char *p = d->first; p != NULL && p <= d->last; p++) {
        if (*p != '.')
            rest = (rest * 10 + (uint64_t)(*p - '0')) % modulus;
    }
    return rest;
}

bool json_value_is_integer(const struct json_node *number)
{
    return decimal_of(number).exponent >= 0;
}

int json_value_sign(const struct json_node *number)
{
    return decimal_of(number).sign;
}

bool json_value_is_divisor(const struct json_node *number)
{
    struct decimal d = decimal_of(number);

    return d.sign > 0 && d.digit_count <= JSON_VALUE_DIVISOR_DIGITS_MAX;
}

bool json_value_is_multiple(const struct json_node *number, const struct json_node *divisor)
{
    struct decimal n = decimal_of(number), d = decimal_of(divisor);
    uint64_t modulus = digits_modulo(&d, UINT64_MAX);

    CHECK(modulus > 0);
    if (n.sign == 0 || n.exponent < d.exponent)
        return n.sign == 0;

    uint64_t rest = digits_modulo(&n, modulus);

    /* The modulus has fewer than 64 factors 2 or 5, so further zeros change nothing. */
    for (int64_t zeros = MIN(n.exponent - d.exponent, 64); zeros > 0 && rest != 0; zeros--)
        rest = rest * 10 % modulus;
    return rest == 0;
}

int32_t json_value_count(const struct json_node *number)
{
    struct decimal d = decimal_of(number);

    if (d.digit_count + d.exponent > 10)
        return INT32_MAX;

    uint64_t value = digits_modulo(&d, UINT64_MAX);

    for (int64_t i = 0; i < d.exponent; i++)
        value *= 10;
    return (int32_t)MIN(value, (uint64_t)INT32_MAX);
}

/* ---- order ---- */

static int by_key(const void *a, const void *b)
{
    return str_cmp(((const struct json_node *)a)->key, ((const struct json_node *)b)->key);
}

int32_t json_value_sort_members(const struct json_node *n)
{
    int32_t depth = 0;

    if (n->kind == JSON_NODE_OBJECT && n->count > 1)
        qsort(n->children, (size_t)n->count, sizeof *n->children, by_key);
    for (int32_t i = 0; i < n->count; i++)
        depth = MAX(depth, json_value_sort_members(&n->children[i]));
    return depth + (n->kind == JSON_NODE_OBJECT || n->kind == JSON_NODE_ARRAY);
}

const struct json_node *json_value_member(const struct json_node *object, struct str key)
{
    const struct json_node wanted = {.key = key};

    if (object == NULL || object->kind != JSON_NODE_OBJECT || object->count == 0)
        return NULL;
    return bsearch(&wanted, object->children, (size_t)object->count, sizeof wanted, by_key);
}

static int compare_texts(struct str a, struct str b, int64_t *steps_left)
{
    *steps_left -= MIN(a.len, b.len) / JSON_VALUE_BYTES_PER_STEP;
    return str_cmp(a, b);
}

int json_value_compare(const struct json_node *a, const struct json_node *b, int64_t *steps_left)
{
    *steps_left -= 1;
    if (a->kind != b->kind)
        return order_of(a->kind, b->kind);
    if (a->kind == JSON_NODE_STRING)
        return compare_texts(a->text, b->text, steps_left);
    if (a->kind == JSON_NODE_NUMBER) {
        *steps_left -= (a->text.len + b->text.len) / JSON_VALUE_BYTES_PER_STEP;
        return compare_numbers(a, b);
    }

    int order = order_of(a->count, b->count);

    for (int32_t i = 0; order == 0 && i < a->count; i++) {
        order = compare_texts(a->children[i].key, b->children[i].key, steps_left);
        if (order == 0)
            order = json_value_compare(&a->children[i], &b->children[i], steps_left);
    }
    return order;
}

/* When the steps have run out, the order no longer matters. */
static int by_value(const void *a, const void *b, void *context)
{
    int64_t *steps_left = context;

    return *steps_left < 0 ? 0 : json_value_compare(a, b, steps_left);
}

void json_value_sort(struct json_node *values, int32_t count, int64_t *steps_left)
{
    if (count > 1)
        qsort_r(values, (size_t)count, sizeof *values, by_value, steps_left);
}

bool json_value_is_in(const struct json_node *value, const struct json_node *array,
                      int64_t *steps_left)
{
    for (int32_t low = 0, high = array->count; low < high;) {
        int32_t middle = low + (high - low) / 2;
        int order = json_value_compare(value, &array->children[middle], steps_left);

        if (order == 0)
            return true;
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return false;
}

/* ---- for messages ---- */

void json_value_add_step(struct str key, struct buffer *out)
{
    char shown[KEY_SHOWN_SIZE];
    bool is_whole = utf8_escape(key, UTF8_PLAIN, shown, sizeof shown);

    buffer_add_char(out, '/');
    for (const char *p = shown; *p != '\0'; p++) {
        if (*p == '~' || *p == '/')
            buffer_add_text(out, *p == '~' ? "~0" : "~1");
        else
            buffer_add_char(out, *p);
    }
    if (!is_whole)
        buffer_add_text(out, "...");
}

/* Returns the length of the way from `root` to `n`, or -1. */
static int32_t find_way(const struct json_node *root, const struct json_node *n, int32_t *indexes)
{
    if (root == n)
        return 0;
    for (int32_t i = 0; i < root->count; i++) {
        int32_t length = find_way(&root->children[i], n, indexes + 1);

        if (length >= 0) {
            *indexes = i;
            return length + 1;
        }
    }
    return -1;
}

bool json_value_add_path(const struct json_node *root, const struct json_node *n,
                         struct buffer *out)
{
    int32_t indexes[JSON_NODE_DEPTH_MAX + 1] = {0};
    int32_t length = find_way(root, n, indexes);

    for (int32_t i = 0; i < length; i++) {
        if (root->kind == JSON_NODE_OBJECT)
            json_value_add_step(root->children[indexes[i]].key, out);
        else
            buffer_printf(out, "/%d", indexes[i]);
        root = &root->children[indexes[i]];
    }
    return length >= 0;
}

void json_value_excerpt(const struct json_node *n, char *out, size_t size)
{
    struct buffer text;

    buffer_init(&text, 4096);
    json_node_print(n, JSON_NODE_COMPACT, &text);
    if (!utf8_escape(buffer_str(&text), UTF8_PLAIN, out, size - 3) || text.overflowed)
        memcpy(out + strlen(out), "...", 4);
    buffer_deinit(&text);
}
