"""Tests which files the argument packages selects."""

import contextlib
import os
import sys
import unittest
from unittest import mock

import shardy
from shardy._analysis._packages import read_packages

from . import deployment

FILES = """
    geo/__init__.py geo/data/zones.txt geo/__pycache__/x.pyc geo/.env space/a.py one.py other/one.py deps/six.py deps/six-1.dist-info/METADATA
    project/pyproject.toml my-lib/a.py empty/.keep x.tar.gz broken.whl fast/__init__.py fast/_c.SO json.py loop/__init__.py
    site/dates/__init__.py site/report.py quick/_c.so strict/_c.abi3.so
""".split()
METADATA = {
    "python_dates-2.dist-info": ("Name: python-dates\n", "dates/__init__.py"),
    "report-1.dist-info": ("Name: report\nRequires-Dist: python-dates>=2\nRequires-Dist: numpy\nRequires-Dist: pytest; extra == 'test'\n", "report.py"),
}


class PackagesTest(unittest.TestCase):
    def setUp(self) -> None:
        root = deployment.directory()
        contents = {name: name for name in FILES}
        contents["fast/__init__.py"] = "from . import _c"
        contents["quick/__init__.py"] = "try:\n    from . import _c\nexcept ImportError:\n    _c = None"
        contents["strict/__init__.py"] = "try:\n    from ._c import f\nexcept ImportError:\n    raise"
        for directory, (metadata, file) in METADATA.items():
            contents |= {f"site/{directory}/METADATA": metadata, f"site/{directory}/RECORD": f"{file},,\n../bin/tool,,\n"}
        for name, text in contents.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        (root / "loop/again").symlink_to(root / "loop")
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(mock.patch.object(sys, "path", [str(root / "site"), *sys.path]))
        stack.callback(os.chdir, os.getcwd())
        os.chdir(root)

    def read(self, packages: str) -> str:
        return " ".join(sorted(read_packages(packages.split(), {"json", "numpy"})))

    def test_paths_and_names(self) -> None:
        for packages, files in {
            "./geo geo/": "geo/__init__.py geo/data/zones.txt",
            "./space one.py": "one.py space/a.py",
            "./quick": "quick/__init__.py",
            "./deps": "six-1.dist-info/METADATA six.py",
            "dates numpy": "dates/__init__.py",
            "report": "dates/__init__.py report.py",
        }.items():
            with self.subTest(packages):
                self.assertEqual(self.read(packages), files)

    def test_refusal_names_the_cause(self) -> None:
        for packages, message in {
            "./fast": r"native code \(fast/_c.SO\)",
            "./strict": r"native code \(strict/_c.abi3.so\)",
            "sklearn": "shardy infer",
            "broken.whl": "not a zip file",
            "./x.tar.gz": "neither a directory, a .py file nor a wheel",
            "./project": "is a project",
            "./my-lib": "cannot be imported",
            "./empty": "has no files",
            "./loop": "again is neither a file",
            "one.py other/one.py": "different files one.py",
            "json.py": "would replace the runtime's",
            "absent": "absent is not installed",
            "ssl": "a part of the standard library",
        }.items():
            with self.subTest(packages), self.assertRaisesRegex(shardy.TransferError, message):
                self.read(packages)
