"""Tests which runtime and which installed packages a function's imports select."""

import contextlib
import importlib
import json
import os
import sys
import unittest
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import shardy
from shardy._analysis import _installed
from shardy._analysis._choice import Catalog
from shardy._analysis._packages import read_packages
from shardy._functions import _calls

from . import deployment, native

BASE = frozenset(sys.stdlib_module_names)
CATALOG = {"python": BASE, "python-pandas": BASE | {"pandas", "six"}, "python-all": BASE | {"pandas", "scipy", "six"}}
DIRECT = '{"url": "file:///src", "dir_info": {}}'
# Each of these gives an installer an index. A key is a variable, or a file below the home directory.
INDEXES = (
    ("PIP_INDEX_URL", "URL"),
    ("PIP_EXTRA_INDEX_URL", "https://pypi.org/simple URL"),
    ("PIP_FIND_LINKS", "URL"),
    ("UV_DEFAULT_INDEX", "URL"),
    ("UV_INDEX", "URL"),
    (".config/pip/pip.conf", "[global]\nextra-index-url =\n    https://pypi.org/simple\n    URL\ntimeout = 5"),
    (".pip/pip.conf", "[install]\nindex_url: URL  # ours"),
    (".config/uv/uv.toml", '[[index]]\nname = "ours"\nurl = "URL"\ndefault = true'),
    ("project/.venv/pip.conf", "[global]\nindex-url = URL"),
    ("project/pyproject.toml", '[tool.uv]\nextra-index-url = [\n  "URL",\n]'),
    ("project/pyproject.toml", '[[tool.poetry.source]]\nname = "ours"\nurl = "URL"'),
    ("project/Pipfile", '[[source]]\nurl = "URL"'),
    ("project/uv.lock", '[[package]]\nname = "pricing"\nsource = { registry = "URL" }'),
    ("project/uv.lock", 'dependencies = [\n    { name = "a", source = { registry = "URL" }, marker = "os_name == 1" },\n    { name = "b" },\n]'),
    ("project/Pipfile", '[[source]]\n  url = "URL"\n  verify_ssl = true'),
    ("project/requirements-dev.txt", "--extra-index-url=URL\npricing"),
    ("project/src/requirements.txt", "-i URL\npricing"),
)


class ImportTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = deployment.directory()
        self.site = self.root / "site-packages"
        self.site.mkdir()
        self.addCleanup(mock.patch.stopall)
        mock.patch.object(sys, "path", [str(self.root), str(self.site), *sys.path]).start()
        mock.patch.object(_installed, "_announced", set()).start()
        self.notice = mock.patch.object(_installed.log, "warning").start()

    def install(self, name: str, source: str = "", requires: str = "", url: str = "", installer: str = "pip", terms: str = "License: MIT") -> None:
        (self.site / f"{name}.py").write_text(source)
        info = self.site / f"{name}-1.dist-info"
        info.mkdir()
        (info / "METADATA").write_text(f"Name: {name}\n{terms}\n" + (requires and f"Requires-Dist: {requires}\n"))
        (info / "RECORD").write_text(f"{name}.py,,\n")
        (info / "INSTALLER").write_text(installer)
        if url:
            (info / "direct_url.json").write_text(url)

    def importer(self, module: str) -> Callable[[], Any]:
        """Return a function of a script that imports the module."""
        script = self.root / f"use_{module}.py"
        script.write_text(f"def work():\n    import {module}\n")
        importlib.invalidate_caches()
        variables: dict[str, Callable[[], Any]] = {}
        exec(compile(script.read_text(), script, "exec"), variables)
        return variables["work"]

    def code(self, module: str, *listed: str, catalog: Catalog = CATALOG) -> _calls.Code:
        installed = _installed.Installed(BASE, read_packages(listed, BASE), lambda: catalog)
        return _calls.Function(_calls.Preparer(BASE, installed), self.importer(module)).setup().code

    def test_required_imports_select_the_smallest_runtime(self) -> None:
        (self.root / "own_report.py").write_text("import pandas\n")
        self.install("declared", "import pandas\n", requires="pandas")
        self.install("undeclared", "import os, pandas\n")
        self.install("optional", "try:\n    import pandas\nexcept ImportError:\n    pass\n", requires="pandas")
        for module in ("pandas", "own_report", "declared", "undeclared"):
            self.assertEqual(self.code(module).runtime, "python-pandas", module)
        self.assertEqual(self.code("own_report", catalog={}).runtime, "python")  # It gets a placeholder.
        for module in ("pandas", "declared", "undeclared"):
            with self.assertRaisesRegex(shardy.TransferError, "build.sh .* `shardy runtime add"):
                self.code(module, catalog={})
        self.assertEqual(self.code("declared", "declared").runtime, "python-pandas")
        self.assertEqual(self.code("scipy").runtime, "python-all")
        self.assertEqual(self.code("optional").runtime, "python")
        self.install("six")
        self.assertEqual(self.code("six").runtime, "python")
        self.assertEqual(self.code("json").runtime, "python")

    def test_further_module_of_a_native_package_is_refused(self) -> None:
        self.install("matplotlib")
        (self.site / "pylab.py").write_text("")
        (self.site / "matplotlib-1.dist-info" / "RECORD").write_text("matplotlib.py,,\npylab.py,,\n")
        self.assertRaisesRegex(shardy.TransferError, "plot it on the client", self.code, "pylab")

    def test_user_is_told_once_of_the_packages(self) -> None:
        self.install("outer", requires="inner")
        self.install("inner", url=DIRECT, installer="conda")
        self.install("named")
        for _ in range(2):
            self.code("outer", "named")
        self.assertEqual([call.args[1] for call in self.notice.call_args_list], ["inner, outer"])

    def test_open_package_need_not_be_listed(self) -> None:
        declarations = (
            "License: Python Software Foundation License",
            "License: Mozilla Public License 2.0",
            "License: GNU LGPLv3+",
            "License: Copyright Ann\n        Permission is hereby granted, free of\n        charge, to any person",
            "License-Expression: Apache-2.0 OR BSD-3-Clause",
            "License: Dual\nClassifier: License :: OSI Approved :: BSD License",
        )
        for at, terms in enumerate(declarations):
            self.install(f"open{at}", terms=terms)
            self.assertEqual(self.code(f"open{at}").installed, {f"open{at}"})

    @contextlib.contextmanager
    def configured(self, place: str, text: str) -> Iterator[None]:
        home = deployment.directory()
        variables = {"HOME": str(home), "XDG_CONFIG_HOME": ""}
        if place.isupper():
            variables[place] = text
        else:
            (home / place).parent.mkdir(parents=True)
            (home / place).write_text(text)
        with mock.patch.dict(os.environ, variables), mock.patch.object(sys, "prefix", f"{home}/project/.venv"):
            with mock.patch.object(os, "getcwd", lambda: f"{home}/project/src"):
                yield

    def test_open_package_must_be_listed_if_it_may_come_from_a_private_index(self) -> None:
        self.install("pricing")
        for place, text in INDEXES:
            with self.subTest(place=place, text=text):
                with self.configured(place, text.replace("URL", "https://me:tiger@pypi.org.example/simple")):
                    with self.assertRaisesRegex(shardy.TransferError, rf"{place}.*may be private.*packages=\['pricing'\]") as caught:
                        self.code("pricing")
                    self.assertNotIn("tiger", str(caught.exception))
                    self.code("pricing", "pricing")
                with self.configured(place, text.replace("URL", "https://pypi.org/simple/")):
                    self.assertEqual(self.code("pricing").installed, {"pricing"})

    def test_channel_decides_for_a_package_from_conda(self) -> None:
        (self.root / "conda-meta").mkdir()
        for name, channel, terms in (("public", "conda-forge", "Version: 1"), ("pricing", "acme", "License: MIT")):
            self.install(name, url=DIRECT, installer="conda", terms=terms)
            record = {"url": f"https://conda.anaconda.org/{channel}/noarch/{name}.conda", "files": [f"site-packages/{name}-1.dist-info/RECORD"]}
            (self.root / "conda-meta" / f"python-{name}-1-0.json").write_text(json.dumps(record))
        self.assertRaisesRegex(shardy.TransferError, r"conda channel.*packages=\['pricing'\]", self.code, "pricing")
        with self.configured("PIP_INDEX_URL", "https://index.example"):
            self.assertEqual(self.code("public").installed, {"public"})

    def test_package_in_a_target_directory_is_not_taken_for_the_users_own(self) -> None:
        self.site = self.root
        self.install("pricing", terms="License: Proprietary")
        (self.root / "pricing-1.dist-info").rename(self.root / "acme_pricing-1.dist-info")
        self.install("tables")
        self.assertRaisesRegex(shardy.TransferError, "may be private", self.code, "pricing")
        self.assertEqual(self.code("tables").installed, {"tables"})

    def test_listed_package_in_a_target_directory_keeps_its_credentials_at_home(self) -> None:
        self.site = self.root
        self.install("billing", "API_KEY = 'tiger-tiger-tiger'\nRATE = 2\n")
        self.addCleanup(sys.modules.pop, "billing", None)
        importlib.invalidate_caches()
        billing = importlib.import_module("billing")
        sent: list[bytes] = []
        values, _ = native.run_prepared(native.prepare(lambda x: billing.RATE * x, ["billing"]), [21], sent)
        self.assertEqual(values, [42])
        self.assertFalse(any(b"tiger" in data for data in sent))

    def test_private_package_must_be_listed(self) -> None:
        self.install("pricing", url=DIRECT)
        self.install("wrapper", requires="pricing")
        (self.site / "copied.py").write_text("")
        indexed = {"bare": "Version: 1", "closed": "License: UNLICENSED, limited", "marked": "License: MIT\nClassifier: Private :: Do Not Upload"}
        closed = "Proprietary. Redistribution and use outside Acme are prohibited", "Nur mit Genehmigung", "Copyright MIT Lincoln Lab, internal", "BSL-1.1"
        indexed |= {f"closed{at}": f"License: {text}" for at, text in enumerate(closed)}
        for name, terms in indexed.items():
            self.install(name, terms=terms)
        for module, private in ({name: name for name in ("pricing", "copied", *indexed)} | {"wrapper": "pricing"}).items():
            with self.assertRaisesRegex(shardy.TransferError, rf"may be private.*packages=\['{private}'\]"):
                self.code(module)
            self.assertEqual(self.code(module, private).installed, {module} - {private})
