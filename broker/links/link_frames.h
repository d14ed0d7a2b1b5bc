/* broker/links/link_frames.h -- keeps the memory of large responses for the next ones.
 *
 * malloc() maps a large block anew each time, and the page faults cost more CPU time than receiving
 * the bytes. Memory that stays unused for a second is freed.
 *
 * Thread: the loop's.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_FRAMES_H
#define FLUXMQ_BROKER_LINKS_LINK_FRAMES_H

#include "protocol/base/env.h"

#define LINK_FRAMES_SPARE_BYTES_MAX ((size_t)36 << 20) /* two responses of the default size */

struct link_frames;

struct link_frames *link_frames_new(struct loop *loop);
/* It keeps no more memory, and is freed when its last frame has been returned. */
void link_frames_end(struct link_frames *f);

/* Returns memory for `size` bytes, which is at most a quarter larger. free() may free it. */
uint8_t *link_frames_take(struct link_frames *f, size_t size, size_t *capacity);
/* Announces one call of link_frames_return(). */
struct link_frames *link_frames_ref(struct link_frames *f);
/* If `f` is NULL, it frees the frame. */
void link_frames_return(struct link_frames *f, uint8_t *frame, size_t capacity);

#endif
