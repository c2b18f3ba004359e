"""Makes a Python wheel with the binary and the pytest fixture of `fixtures/python`.

The binary is never run, so it may be one for another architecture. `readelf` tells which platforms it runs on.
"""

import base64
import hashlib
import os
import re
import stat
import subprocess
import zipfile
from pathlib import Path

from licences import licences

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[1]

ARCHITECTURES = {"Advanced Micro Devices X86-64": "x86_64", "AArch64": "aarch64"}
# What every manylinux system has, as far as a Rust program links it.
SYSTEM_LIBRARY = re.compile(r"(libc|libm|libdl|librt|libpthread|libutil|libgcc_s|ld-linux-[\w-]+)\.so\.\d+")
# The oldest glibc for which pip accepts a wheel on both architectures.
GLIBC_MIN = (2, 17)
# Packed relocations have no symbol whose version would show that they need this glibc.
GLIBC_OF_RELR = (2, 36)

METADATA = """\
Metadata-Version: 2.4
Name: coreline
Version: {version}
Summary: A Kafka-compatible broker, and a pytest fixture that starts it
License-Expression: Apache-2.0
License-File: LICENSE
License-File: third-party-licences
Classifier: Framework :: Pytest
Requires-Python: >=3.15
"""


def architecture_of(elf: str) -> str:
    machine = re.search(r"^ *Machine: *(.*)$", elf, re.MULTILINE)
    if not machine or machine[1] not in ARCHITECTURES:
        raise ValueError(f"expected a binary for x86-64 or AArch64, got {machine[1] if machine else 'no ELF header'}")
    return ARCHITECTURES[machine[1]]


def platform_tag(elf: str) -> str:
    """Returns the platform of a binary, given the output of `readelf` with its header, dynamic section and versions.

    A binary that needs further libraries, such as that of Kerberos, is not manylinux: its tag is `linux`.
    """
    architecture = architecture_of(elf)
    if not all(SYSTEM_LIBRARY.fullmatch(name) for name in re.findall(r"\(NEEDED\).*\[(.*)\]", elf)):
        return f"linux_{architecture}"
    needed = [(int(major), int(minor)) for major, minor in re.findall(r"Name: GLIBC_(\d+)\.(\d+)", elf)]
    major, minor = max([*needed, GLIBC_OF_RELR if "(RELR)" in elf else GLIBC_MIN])
    return f"manylinux_{major}_{minor}_{architecture}"


def python_version(version: str) -> str:
    """Translates a version of the Debian packages: what precedes a release has `~` there, and `.dev` here (PEP 440)."""
    if not re.fullmatch(r"\d+\.\d+\.\d+(~\d+)?", version):
        raise ValueError(f"expected a version such as 0.4.0 or 0.4.0~20260101120000, got {version!r}")
    return version.replace("~", ".dev")


def record_line(name: str, contents: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(contents).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(contents)}\n"


def build(binary: Path, out: Path, version: str) -> Path:
    """Writes the wheel to the directory `out`, and returns its path. The same input gives the same bytes."""
    readelf = ["readelf", "--wide", "--file-header", "--dynamic", "--version-info", str(binary)]
    elf = subprocess.run(readelf, check=True, stdout=subprocess.PIPE, text=True, env={**os.environ, "LC_ALL": "C"}).stdout
    version, tag = python_version(version), f"py3-none-{platform_tag(elf)}"
    name = f"coreline-{version}"
    program, info = "/".join((f"{name}.data", "scripts", "coreline")), f"{name}.dist-info"
    files = {f"coreline/{source.name}": source.read_bytes() for source in sorted((HERE / "fixtures/python/coreline").glob("*.py"))}
    files |= {
        "coreline/py.typed": b"",
        program: binary.read_bytes(),
        f"{info}/licenses/LICENSE": (TOP / "LICENSE").read_bytes(),
        f"{info}/licenses/third-party-licences": licences(TOP, architecture_of(elf)).encode(),
        f"{info}/METADATA": METADATA.format(version=version).encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: coreline\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
        f"{info}/entry_points.txt": b"[pytest11]\ncoreline = coreline.pytest_plugin\n",
    }
    files[f"{info}/RECORD"] = ("".join(record_line(*file) for file in files.items()) + f"{info}/RECORD,,\n").encode()
    out.mkdir(parents=True, exist_ok=True)
    wheel = out / f"{name}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, contents in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | (0o755 if path == program else 0o644)) << 16
            archive.writestr(entry, contents, zipfile.ZIP_DEFLATED)
    return wheel
