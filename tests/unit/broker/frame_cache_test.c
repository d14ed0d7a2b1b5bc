#include "broker/network/frame_cache.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define MIB ((size_t)1 << 20)

static void use_once(struct frame_cache *c, size_t size)
{
    struct iobuf *frame = frame_cache_take(c, size);

    assert_int_equal(frame->len, size);
    assert_true(frame_cache_capacity(frame) >= size);
    frame_cache_bytes(frame)[frame_cache_capacity(frame) - 1] = 1;
    iobuf_unref(frame);
}

static void large_frames_share_one_buffer(UNUSED void **state)
{
    struct frame_cache c;

    frame_cache_init(&c, SIZE_MAX);
    for (size_t size = 10 * MIB; size > 2 * MIB; size -= 100000) {
        use_once(&c, size);
        assert_int_equal(c.large_bytes, 10 * MIB);
    }
    assert_int_equal(c.small_bytes, 0);
    frame_cache_deinit(&c);
}

/* RB1 */
static void unused_small_buffers_are_bounded(UNUSED void **state)
{
    struct iobuf *frames[20];
    struct frame_cache c;

    frame_cache_init(&c, 0);
    for (size_t i = 0; i < ARRAY_COUNT(frames); i++)
        frames[i] = frame_cache_take(&c, 2 * MIB - i);
    for (size_t i = 0; i < ARRAY_COUNT(frames); i++)
        iobuf_unref(frames[i]);
    assert_int_equal(c.small_bytes, FRAME_CACHE_BYTES_MIN);
    frame_cache_deinit(&c);
}

/* RB2 */
static void large_buffers_in_use_count_for_the_bound(UNUSED void **state)
{
    struct frame_cache c;

    frame_cache_init(&c, 16 * MIB);

    struct iobuf *held = frame_cache_take(&c, 9 * MIB);

    use_once(&c, 3 * MIB);
    assert_int_equal(c.large_bytes, 14 * MIB);
    use_once(&c, 7 * MIB); /* it does not fit, so it displaces nothing */
    assert_int_equal(c.large_bytes, 14 * MIB);
    use_once(&c, 5 * MIB); /* it displaces the unused buffer */
    assert_int_equal(c.large_bytes, 16 * MIB);
    iobuf_unref(held);
    frame_cache_deinit(&c);
    assert_int_equal(c.large_bytes, 0);

    frame_cache_init(&c, SIZE_MAX);
    use_once(&c, FRAME_CACHE_BYTES_MAX + 1);
    assert_int_equal(c.large_bytes, 0);
}

/* RB3 */
static void idle_buffers_are_freed(UNUSED void **state)
{
    struct frame_cache c;

    frame_cache_init(&c, SIZE_MAX);
    use_once(&c, MIB);
    use_once(&c, 4 * MIB);
    use_once(&c, 20 * MIB);
    for (int i = 0; i < FRAME_CACHE_IDLE_TICKS; i++) {
        assert_int_equal(c.small_bytes + c.large_bytes, 25 * MIB);
        use_once(&c, 3 * MIB);
        frame_cache_tick(&c);
    }
    assert_int_equal(c.small_bytes, 0);
    assert_int_equal(c.large_bytes, 4 * MIB);
    for (int i = 0; i < FRAME_CACHE_IDLE_TICKS; i++)
        frame_cache_tick(&c);
    assert_int_equal(c.large_bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(large_frames_share_one_buffer),
        cmocka_unit_test(unused_small_buffers_are_bounded),
        cmocka_unit_test(large_buffers_in_use_count_for_the_bound),
        cmocka_unit_test(idle_buffers_are_freed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
