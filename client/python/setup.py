"""Generates segue.v1 from the repository's .proto files while the package is built."""

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

REPOSITORY = Path(__file__).resolve().parent.parent.parent
PROTO_DIR = REPOSITORY / "common" / "proto"
if not PROTO_DIR.is_dir():
    raise SystemExit(f"error: {PROTO_DIR} does not exist; build in a clone of the Segue repository")


class BuildWithSchema(build_py):
    def run(self):
        if not shutil.which("protoc"):
            raise SystemExit("error: protoc is not installed; on Debian, install protobuf-compiler")
        super().run()
        schema = ["segue/v1/client.proto", "segue/v1/shared.proto", "segue/v1/types.proto"]
        subprocess.check_call(["protoc", f"-I{PROTO_DIR}", f"--python_out={self.build_lib}", *schema])
        Path(self.build_lib, "segue", "v1", "__init__.py").touch()


# Building outside the source tree leaves nothing behind that could go stale, and lets builds run concurrently.
with tempfile.TemporaryDirectory() as scratch:
    setup(
        version=re.search(r"project\(segue VERSION (\S+)", (REPOSITORY / "CMakeLists.txt").read_text())[1],
        cmdclass={"build_py": BuildWithSchema},
        options={"build": {"build_base": scratch}, "egg_info": {"egg_base": scratch}},
    )
