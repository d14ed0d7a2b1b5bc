"""`without_aio.py ENOSYS COMMAND...` runs a command as on a kernel that refuses AIO with that error."""

import ctypes
import errno
import os
import struct
import sys

X86_64_AIO_CALLS = range(206, 211)  # io_setup to io_cancel


def exec_without_aio(error, command):
    """Becomes `command`, under a seccomp filter that fails every AIO call with `error`."""
    load_number, jump_at_least, answer = 0x20, 0x35, 0x06
    program = [(load_number, 0, 0, 0),
               (jump_at_least, 0, 2, X86_64_AIO_CALLS.start),
               (jump_at_least, 1, 0, X86_64_AIO_CALLS.stop),
               (answer, 0, 0, 0x00050000 | error),  # SECCOMP_RET_ERRNO
               (answer, 0, 0, 0x7FFF0000)]  # SECCOMP_RET_ALLOW
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *i) for i in program))
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    no_new_privs, set_seccomp, filter_mode = 38, 22, 2
    if libc.prctl(no_new_privs, 1, 0, 0, 0) or libc.prctl(set_seccomp, filter_mode, header, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot install the seccomp filter")
    if libc.syscall(X86_64_AIO_CALLS.start, 1, None) != -1 or ctypes.get_errno() != error:
        raise AssertionError("the filter does not stop io_setup")
    os.execv(command[0], command)


if __name__ == "__main__":
    exec_without_aio(getattr(errno, sys.argv[1]), sys.argv[2:])
