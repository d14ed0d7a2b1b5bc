/* The pages of a listing. A page that could hide a key is refused, and changes nothing. */
#include "broker/os/s3_listing.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <cmocka.h>

#include "protocol/base/buffer.h"

#define PAGE(inside) "<ListBucketResult xmlns=\"urn:s3\">" inside "</ListBucketResult>"
#define TIME         "<LastModified>2013-05-24T00:00:00.250Z</LastModified>"
#define OBJECT(key)  "<Contents><Key>" key "</Key>" TIME "<Size>7</Size></Contents>"
#define PREFIX(key)  "<CommonPrefixes><Prefix>" key "</Prefix></CommonPrefixes>"
#define TOKEN(text)  "<NextContinuationToken>" text "</NextContinuationToken>"
#define MORE         "<IsTruncated>true</IsTruncated>"
#define LAST         "<IsTruncated>false</IsTruncated>"
#define ENCODED      "<EncodingType>url</EncodingType>"

static void add(struct s3_listing *l, const char *page)
{
    const char *failure = s3_listing_add_page(l, str_from(page), "p");

    if (failure != NULL)
        fail_msg("%s: %s", page, failure);
}

static void pages_are_merged_in_order_and_decoded_if_they_say_so(UNUSED void **state)
{
    static const char *const keys[] = {"pa +\xc3\xa4", "pb/", "pc", "pd+%2B&"};
    struct s3_listing l = {.entries = NULL};

    add(&l, PAGE(MORE TOKEN("a+b") OBJECT("pa+%2B%c3%A4") OBJECT("pc") PREFIX("pb%2F") ENCODED));
    assert_string_equal(l.token, "a+b");
    add(&l, "\n <?xml version=\"1.0\"?>" PAGE(MORE TOKEN("empty")));
    add(&l, PAGE(LAST TOKEN("") "<Prefix>p</Prefix><KeyCount>1</KeyCount>" OBJECT("pd+%2B&amp;")));
    assert_null(l.token);
    assert_int_equal(l.count, ARRAY_COUNT(keys));
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        assert_string_equal(l.entries[i].key, keys[i]);
        assert_int_equal(l.entries[i].is_prefix, i == 1);
    }
    assert_int_equal(l.entries[0].size, 7);
    assert_int_equal(l.entries[0].modified_ms, 1369353600250);
    s3_listing_deinit(&l);
}

static void assert_refused(const char *page, const char *expected)
{
    struct s3_listing l = {.entries = NULL};

    add(&l, PAGE(MORE TOKEN("first") OBJECT("pb")));
    add(&l, PAGE(MORE TOKEN("second")));

    const char *failure = s3_listing_add_page(&l, str_from(page), "p");

    if (failure == NULL || strstr(failure, expected) == NULL)
        fail_msg("%s: expected \"%s\"", page, expected);
    assert_int_equal(l.count, 1);
    assert_string_equal(l.token, "second");
    s3_listing_deinit(&l);
}

static void a_page_that_could_hide_a_key_is_refused(UNUSED void **state)
{
    assert_refused(PAGE(OBJECT("pc")), "whether it is complete");
    assert_refused(PAGE(MORE LAST), "whether it is complete");
    assert_refused(PAGE(MORE OBJECT("pc")), "no valid continuation token");
    assert_refused(PAGE(MORE TOKEN("first") OBJECT("pc")), "repeats a continuation token");
    assert_refused(PAGE(MORE TOKEN("second")), "repeats a continuation token");
    assert_refused(PAGE(LAST TOKEN("third")), "complete but has");
    assert_refused(PAGE(LAST "<KeyCount>2</KeyCount>" OBJECT("pc")), "fewer keys");
    assert_refused(PAGE(LAST OBJECT("pd") OBJECT("pc")), "ascending");
    assert_refused(PAGE(LAST PREFIX("pd/") PREFIX("pc/")), "ascending");
    assert_refused(PAGE(LAST OBJECT("pb")), "ascending");
    assert_refused(PAGE(LAST OBJECT("pc") PREFIX("pa/")), "ascending");
    assert_refused(PAGE(LAST OBJECT("q")), "requested prefix");
    assert_refused("<ListBucketResult>" LAST OBJECT("pc"), "incomplete");
    assert_refused("<html>" LAST "</html>", "not a listing");
    assert_refused("", "incomplete");
}

static void a_malformed_entry_is_refused(UNUSED void **state)
{
    assert_refused(PAGE(LAST ENCODED OBJECT("pc%00")), "malformed key");
    assert_refused(PAGE(LAST ENCODED OBJECT("pc%4")), "malformed key");
    assert_refused(PAGE(LAST ENCODED OBJECT("pc%")), "malformed key");
    assert_refused(PAGE(LAST OBJECT("pc</Key><Key>pd")), "repeats an element");
    assert_refused(PAGE(LAST "<Contents><Key>pc</Key><Size>1</Size></Contents>"), "lacks");
    assert_refused(PAGE(LAST "<Contents><Key>pc</Key>" TIME "<Size>-1</Size></Contents>"), "lacks");
    assert_refused(PAGE(LAST "<Contents><Size>x</Size></Contents>"), "malformed size");
    assert_refused(PAGE(LAST "<Contents><LastModified>1</LastModified></Contents>"),
                   "malformed time");
}

static void entities_and_deep_nesting_are_refused(UNUSED void **state)
{
    struct buffer deep;

    assert_refused("<!DOCTYPE a [<!ENTITY k \"pc\">]>" PAGE(LAST OBJECT("&k;")), "DTD");
    assert_refused(PAGE(LAST OBJECT("&k;")), "malformed");
    buffer_init(&deep, 4096);
    while (!deep.overflowed)
        buffer_add_text(&deep, "<a>");
    assert_refused(deep.ptr, "too deeply");
    buffer_deinit(&deep);
}

static void endless_empty_pages_are_refused(UNUSED void **state)
{
    struct s3_listing l = {.entries = NULL};
    const char *failure = NULL;

    for (int i = 0; i < S3_LISTING_PAGES_MAX && failure == NULL; i++) {
        char page[200];

        (void)snprintf(page, sizeof page, PAGE(MORE TOKEN("%d")), i);
        failure = s3_listing_add_page(&l, str_from(page), "");
    }
    assert_true(str_eq_lit(str_from(failure), "the listing has too many pages"));
    s3_listing_deinit(&l);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pages_are_merged_in_order_and_decoded_if_they_say_so),
        cmocka_unit_test(a_page_that_could_hide_a_key_is_refused),
        cmocka_unit_test(a_malformed_entry_is_refused),
        cmocka_unit_test(entities_and_deep_nesting_are_refused),
        cmocka_unit_test(endless_empty_pages_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
