/* broker/schemas/avro_number.h -- floating-point numbers, written as Java writes them.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_BROKER_AVRO_NUMBER_H
#define FLUXMQ_BROKER_AVRO_NUMBER_H

#include <stdbool.h>

#ifdef __cplusplus
extern "C" {
#endif

#define AVRO_NUMBER_SIZE 32

/* Writes the fewest digits that read back as the same float or double, as in 0.1, 100.0 and 1.0E10,
 * or else NaN, Infinity or -Infinity. Returns `out`, which is terminated. */
const char *avro_number_format(double value, bool is_float, char out[AVRO_NUMBER_SIZE]);

#ifdef __cplusplus
}
#endif

#endif
