/* broker/os/xml_reader.h -- the elements of an XML document in UTF-8, read by Expat.
 *
 * A document with a DTD is refused, so there are no entities but the five predefined ones.
 * Attributes are ignored. The caller bounds the size of the document.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_XML_READER_H
#define FLUXMQ_BROKER_XML_READER_H

#include "protocol/base/bytes.h"

#define XML_READER_PATH_BYTES_MAX 512

/* Is called at the end of each element. `path` has the form "/Error/Code". `text` is what follows
 * the element's last child. Returns NULL to go on, or a constant that says what is wrong. */
typedef const char *xml_visitor(void *ctx, const char *path, const char *text);

/* Returns NULL, or a constant that says what is wrong. */
MUST_USE const char *xml_reader_read(struct str document, xml_visitor *visit, void *ctx);

#endif
