"""Reads from an executable's headers where it runs.

Usage: binary_platform.py BINARY prints the platform, whether the binary is portable, and its wheel
tag: `linux-x86_64 false linux_x86_64`.
"""

import struct
import sys
from pathlib import Path
from typing import NamedTuple

ELF_64_LITTLE_ENDIAN = b"\x7fELF\x02\x01"
ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
ELF_SYSTEM_V_AND_LINUX_ABIS = (0, 3)
PT_INTERP = 3

MACH_O_64 = b"\xcf\xfa\xed\xfe"
MACH_O_CPUS = {0x01000007: "x86_64", 0x0100000C: "aarch64"}
# The offset of the minimum macOS version in LC_VERSION_MIN_MACOSX and in LC_BUILD_VERSION.
MINIMUM_VERSION_OFFSETS = {0x24: 8, 0x32: 12}

SUPPORTED = "expected a Linux or macOS executable for x86-64 or ARM64"


class Platform(NamedTuple):
    name: str
    portable: bool
    """False if the binary needs the C library of the machine that built it."""
    wheel_tag: str


def read_platform(binary: bytes) -> Platform:
    try:
        if binary.startswith(ELF_64_LITTLE_ENDIAN) and binary[7] in ELF_SYSTEM_V_AND_LINUX_ABIS:
            return _linux(binary)
        if binary.startswith(MACH_O_64):
            return _macos(binary)
    except LookupError, struct.error:
        pass
    raise ValueError(SUPPORTED)


def _linux(binary: bytes) -> Platform:
    machine, table, entry_bytes, entries = struct.unpack_from("<18xH12xQ14xHH", binary)
    cpu = ELF_MACHINES[machine]
    segments = [
        struct.unpack_from("<I", binary, table + n * entry_bytes)[0] for n in range(entries)
    ]
    if PT_INTERP in segments:
        return Platform(f"linux-{cpu}", False, f"linux_{cpu}")
    # A static binary uses no C library, so it claims the oldest glibc and musl in common use.
    policies = ("manylinux2014", "manylinux_2_17", "musllinux_1_1")
    return Platform(f"linux-{cpu}", True, ".".join(f"{policy}_{cpu}" for policy in policies))


def _macos(binary: bytes) -> Platform:
    cpu_type, commands = struct.unpack_from("<4xI8xI", binary)
    cpu, position = MACH_O_CPUS[cpu_type], 32
    for _ in range(commands):
        command, size_bytes = struct.unpack_from("<II", binary, position)
        if offset := MINIMUM_VERSION_OFFSETS.get(command):
            minor, major = struct.unpack_from("<xBH", binary, position + offset)
            if major >= 11 and minor > 0:
                # From macOS 11 on, pip matches only major versions.
                major, minor = major + 1, 0
            tag = f"macosx_{major}_{minor}_{cpu.replace('aarch64', 'arm64')}"
            return Platform(f"macos-{cpu}", True, tag)
        position += size_bytes
    raise ValueError("the executable names no minimum macOS version")


if __name__ == "__main__":
    try:
        platform = read_platform(Path(sys.argv[1]).read_bytes())
    except (OSError, ValueError) as error:
        sys.exit(f"error: {sys.argv[1]}: {error}")
    print(platform.name, str(platform.portable).lower(), platform.wheel_tag)
