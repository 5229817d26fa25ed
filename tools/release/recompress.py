"""Copies a zip file, compressing it with libdeflate, whose output is 3% smaller than zlib's.

Usage: recompress.py SOURCE DESTINATION. The result is standard deflate, which every installer reads.
"""

import sys
import zipfile

import deflate  # type: ignore[import-not-found, unused-ignore]

# Level 12 takes twice as long, and saves another 0.1%.
LEVEL = 10


class Compressor:
    """The interface of `zlib.compressobj` over libdeflate, which cannot stream."""

    def __init__(self) -> None:
        self._input = bytearray()

    def compress(self, data: bytes) -> bytes:
        self._input += data
        return b""

    def flush(self) -> bytes:
        return bytes(deflate.deflate_compress(self._input, LEVEL))


if __name__ == "__main__":
    with zipfile.ZipFile(sys.argv[1]) as source, zipfile.ZipFile(sys.argv[2], "w") as destination:
        for member in source.infolist():
            content = source.read(member)
            with destination.open(member, "w") as file:
                # zipfile has no public way to choose the compressor. If it stops reading this
                # attribute, it uses zlib, and the file is only larger.
                file._compressor = Compressor()  # type: ignore[attr-defined]
                file.write(content)
