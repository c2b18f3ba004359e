"""Runs a program that may not use io_uring, as in a container with Docker's default profile.

    without_io_uring.py PROGRAM [ARGUMENT...]

The program and all that it starts get EPERM from the three system calls of io_uring, and from epoll_pwait2, which
older profiles do not know.
"""

import ctypes
import errno
import os
import sys

# io_uring_setup, io_uring_enter, io_uring_register, epoll_pwait2: the same numbers on x86-64, ARM and RISC-V.
FORBIDDEN = (425, 426, 427, 441)

# Operations of a filter, from linux/bpf_common.h: load a word, compare with a constant, return a constant.
LOAD, IS_EQUAL, RETURN = 0x20, 0x15, 0x06
# Results of a filter, from linux/seccomp.h.
ALLOW, FAIL_WITH = 0x7FFF0000, 0x00050000
# Options of prctl, from linux/prctl.h, and the mode of linux/seccomp.h that takes a filter.
SET_SECCOMP, SET_NO_NEW_PRIVILEGES, MODE_FILTER = 22, 38, 2


class Instruction(ctypes.Structure):
    _fields_ = [
        ("code", ctypes.c_uint16),
        ("if_true", ctypes.c_uint8),
        ("if_false", ctypes.c_uint8),
        ("constant", ctypes.c_uint32),
    ]


class Filter(ctypes.Structure):
    _fields_ = [("length", ctypes.c_ushort), ("instructions", ctypes.POINTER(Instruction))]


def prctl(*arguments):
    libc = ctypes.CDLL(None, use_errno=True)
    numbers = [ctypes.c_ulong(argument) for argument in arguments[1:]]
    if libc.prctl(ctypes.c_int(arguments[0]), *numbers) != 0:
        sys.exit(f"prctl {arguments[0]}: {os.strerror(ctypes.get_errno())}")


def forbid():
    # The number of the system call is the first word. A jump skips that many instructions.
    comparisons = [Instruction(IS_EQUAL, len(FORBIDDEN) - at, 0, number) for at, number in enumerate(FORBIDDEN)]
    instructions = [Instruction(LOAD, 0, 0, 0), *comparisons, Instruction(RETURN, 0, 0, ALLOW)]
    instructions.append(Instruction(RETURN, 0, 0, FAIL_WITH | errno.EPERM))
    array = (Instruction * len(instructions))(*instructions)
    whole = Filter(len(instructions), array)
    # Without this, only root may set a filter.
    prctl(SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
    prctl(SET_SECCOMP, MODE_FILTER, ctypes.addressof(whole), 0, 0)


if len(sys.argv) < 2:
    sys.exit(__doc__)
forbid()
os.execvp(sys.argv[1], sys.argv[1:])
