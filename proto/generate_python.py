"""Generates the package brokerd_admin, a client of the admin API, in the given directory.

It needs grpcio-tools. A plain protoc would name the package after this directory, and the package
proto-plus, which Google's cloud libraries install, has that name too.
"""
import importlib.resources
import pathlib
import sys
import tempfile

from grpc_tools import protoc

if len(sys.argv) != 2:
    sys.exit("usage: generate_python.py DIRECTORY")
out = pathlib.Path(sys.argv[1])
out.mkdir(parents=True, exist_ok=True)
with tempfile.TemporaryDirectory() as root:
    renamed = pathlib.Path(root, "brokerd_admin", "v1")
    renamed.mkdir(parents=True)
    for file in pathlib.Path(__file__).parent.glob("admin/v1/*.proto"):
        (renamed / file.name).write_bytes(file.read_bytes().replace(b'import "proto/admin/', b'import "brokerd_admin/'))
    well_known = importlib.resources.files("grpc_tools") / "_proto"
    outputs = [f"--{kind}_out={out}" for kind in ("python", "pyi", "grpc_python")]
    sys.exit(protoc.main(["protoc", f"-I{root}", f"-I{well_known}", *outputs, *map(str, renamed.iterdir())]))
