"""The labels of binaries, including those that this machine cannot build."""

import struct
import unittest

from binary_platform import read_platform


def elf(machine: int, *segments: int, abi: int = 0) -> bytes:
    header = struct.pack(
        "<7sB10xH12xQ14xHH6x", b"\x7fELF\2\1\1", abi, machine, 64, 56, len(segments)
    )
    return header + b"".join(struct.pack("<I52x", segment) for segment in segments)


def mach_o(cpu: int, *command: int) -> bytes:
    header = struct.pack("<II8xI12x", 0xFEEDFACF, cpu, 2)
    uuid = struct.pack("<II16x", 0x1B, 24)
    return header + uuid + struct.pack(f"<{len(command)}I", *command)


class BinaryPlatformTest(unittest.TestCase):
    def test_a_static_linux_binary_is_portable(self) -> None:
        tag = "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64"
        self.assertEqual(read_platform(elf(183, 1, 2)), ("linux-aarch64", True, tag))

    def test_a_dynamically_linked_linux_binary_is_not_portable(self) -> None:
        self.assertEqual(read_platform(elf(62, 6, 3, 1)), ("linux-x86_64", False, "linux_x86_64"))

    def test_a_macos_tag_is_never_older_than_the_binary_needs(self) -> None:
        for binary, name, tag in [
            (mach_o(0x0100000C, 0x32, 24, 1, 0x0B0000), "macos-aarch64", "macosx_11_0_arm64"),
            (mach_o(0x0100000C, 0x32, 24, 1, 0x0E0200), "macos-aarch64", "macosx_15_0_arm64"),
            (mach_o(0x01000007, 0x24, 16, 0x0A0C00), "macos-x86_64", "macosx_10_12_x86_64"),
        ]:
            self.assertEqual(read_platform(binary), (name, True, tag))

    def test_other_files_are_rejected(self) -> None:
        risc_v, free_bsd, truncated = elf(243, 1), elf(62, 1, abi=9), elf(62, 1)[:64]
        for binary in [b"", b"#!/bin/sh\n", risc_v, free_bsd, truncated, mach_o(18)]:
            with self.assertRaisesRegex(ValueError, "expected a Linux or macOS executable"):
                read_platform(binary)
