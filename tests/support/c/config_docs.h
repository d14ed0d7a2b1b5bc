/* tests/support/c/config_docs.h -- docs/reference/configuration.md and
 * docs/reference/ignored-keys.md, made from the tables of keys.
 *
 * The unit test compares the files with this; `./dev docs` writes them.
 */
#ifndef FLUXMQ_TESTS_CONFIG_DOCS_H
#define FLUXMQ_TESTS_CONFIG_DOCS_H

#include <stdio.h>

void config_docs_write(FILE *out);
void config_docs_write_ignored(FILE *out);
/* The dynamic broker keys as JSON, for broker/operator/kafka/cluster_dynamic.go. */
void config_docs_write_dynamic(FILE *out);

#endif
