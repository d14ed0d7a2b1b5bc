"""Kafka's codecs snappy, lz4 and zstd for kafka_wire, through the system's libraries. Each loads when first used."""

import ctypes
import functools
import struct
from ctypes import byref, c_size_t, c_void_p

XERIAL_HEADER = b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1)  # the framing of the Java client
PLAIN_BYTES_MAX = 8 << 20


@functools.cache
def _function(library, name):
    function = getattr(ctypes.CDLL(f"lib{library}.so.1"), name)
    function.restype = ctypes.c_int if library == "snappy" else ctypes.c_ssize_t
    return function


def _call(library, name, *arguments):
    """Snappy returns a status. The others return a size, which is negative after an error."""
    result = _function(library, name)(*arguments)
    if result < 0 or library == "snappy" and result:
        raise ValueError(f"{name} returned {result}")
    return result


def _room(data):
    return ctypes.create_string_buffer(2 * len(data) + 1024)


def _with_room(decompress):
    """Gives `decompress` a small buffer first, because a large one is slow to clear."""
    def attempt(data):
        try:
            return decompress(bytes(data), ctypes.create_string_buffer(64 << 10))
        except ValueError:
            return decompress(bytes(data), ctypes.create_string_buffer(PLAIN_BYTES_MAX))
    return attempt


def _snappy(name, data, out):
    size = c_size_t(len(out))
    _call("snappy", name, data, c_size_t(len(data)), out, byref(size))
    return out[:size.value]


def snappy_compress(data):
    block = _snappy("snappy_compress", data, _room(data))
    return XERIAL_HEADER + struct.pack(">i", len(block)) + block


@_with_room
def snappy_decompress(data, out):
    if not data.startswith(XERIAL_HEADER[:8]):
        return _snappy("snappy_uncompress", data, out)
    plain, at = b"", len(XERIAL_HEADER)
    while at < len(data):
        end = at + 4 + struct.unpack_from(">i", data, at)[0]
        plain += _snappy("snappy_uncompress", data[at + 4:end], out)
        at = end
    return plain


def lz4_compress(data):
    out = _room(data)
    preferences = struct.pack("=ii48x", 4, 1)  # independent blocks of 64 KiB, which the Java client requires
    return out[:_call("lz4", "LZ4F_compressFrame", out, c_size_t(len(out)), data, c_size_t(len(data)), preferences)]


@_with_room
def lz4_decompress(data, out):
    context, size = c_void_p(), c_size_t(len(out))
    _call("lz4", "LZ4F_createDecompressionContext", byref(context), 100)
    try:
        if _call("lz4", "LZ4F_decompress", context, out, byref(size), data, byref(c_size_t(len(data))), None):
            raise ValueError("the lz4 frame is incomplete or too large")
    finally:
        _function("lz4", "LZ4F_freeDecompressionContext")(context)
    return out[:size.value]


def zstd_compress(data):
    out = _room(data)
    return out[:_call("zstd", "ZSTD_compress", out, c_size_t(len(out)), data, c_size_t(len(data)), 1)]


@_with_room
def zstd_decompress(data, out):
    return out[:_call("zstd", "ZSTD_decompress", out, c_size_t(len(out)), data, c_size_t(len(data)))]
