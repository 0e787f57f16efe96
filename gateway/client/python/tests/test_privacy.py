"""Tests on the bytes of all requests that a program's unrelated secrets stay with the client."""

import base64
import contextlib
import os
import re
import unittest
import warnings
from unittest import mock

import shardy

from . import deployment

SETTINGS = """
import dataclasses
RATE = 1
API_KEY = name = None
TABLE = {"rate": 1}

@dataclasses.dataclass
class Options:
    rate: int = 1
    password: str = ""

options = Options()

class Model:
    def __init__(self):
        self.key = API_KEY
    def __getstate__(self):
        return {}
    def upload(self):
        return API_KEY
    def price(self):
        return RATE * TABLE["rate"]

def upload():
    return API_KEY
"""
MAIN = """
import json, os, types, warnings, settings, shardy
from settings import options
from shardy._api._channel import Channel

def record(channel, procedure, request, *args, call=Channel.call, **keywords):
    with open("requests", "a") as file:
        file.write(json.dumps(request))
    return call(channel, procedure, request, *args, **keywords)

Channel.call = record
warnings.simplefilter("ignore", shardy.CredentialWarning)  # test_credentials examines them.
TOKEN = settings.API_KEY = settings.TABLE["token"] = options.password = os.environ["SERVICE"]
settings.RATE = settings.TABLE["rate"] = options.rate = 3
settings.name = "unrelated name"

class Session:
    def __init__(self):
        self.key = TOKEN + settings.API_KEY
    def __getstate__(self):
        return {}
    def price(self):
        return settings.RATE

def imports(row):
    from settings import RATE
    import settings as module
    return RATE + module.TABLE["rate"] + row.name

row = types.SimpleNamespace(name=1, API_KEY=1)
calls = [CALLS]
with shardy.Executor() as pool:
    for future in [pool.submit(*call) for call in calls]:
        print(future.exception() or future.result())
"""


class PrivacyTest(unittest.TestCase):
    def run_calls(self, *calls: str) -> tuple[list[str], set[str]]:
        """Return the outcomes, and which of the private values were uploaded."""
        directory = deployment.directory()
        (directory / "settings.py").write_text(SETTINGS)
        (directory / "main.py").write_text(MAIN.replace("CALLS", ",\n".join(f"[{call}]" for call in calls)))
        private = {"key": os.urandom(8).hex(), "name": "unrelated name"}
        with mock.patch.dict(os.environ, SERVICE=private["key"]):
            output = deployment.with_runtime().run_python("main.py", cwd=directory)
        uploaded = (directory / "requests").read_bytes()
        for text in re.findall(rb'"([\w+/=]+)"', uploaded):
            with contextlib.suppress(ValueError):
                uploaded += base64.b64decode(text)
        return output.splitlines(), {name for name, value in private.items() if value.encode() in uploaded}

    def test_unused_variables_are_not_sent(self) -> None:
        calls = {
            "lambda: settings.RATE + row.name + row.API_KEY": "5",
            "lambda: getattr(settings, 'RATE') * options.rate": "9",
            "imports, row": "7",
            "settings.Model().price": "9",
            "Session().price": "3",
        }
        self.assertEqual(self.run_calls(*calls), (list(calls.values()), set()))

    def test_computed_name_does_not_reach_a_credential(self) -> None:
        outcomes, sent = self.run_calls(*(f"lambda n: getattr(settings, n), '{name}'" for name in ("RATE", "API_KEY")))
        self.assertEqual((outcomes[0], sent), ("3", {"name"}))
        self.assertIn("settings.API_KEY may be a credential", outcomes[1])

    def test_credential_that_the_code_names_is_sent(self) -> None:
        uses = "settings.upload()", "settings.Model().key", "settings.TABLE['token']", "options.password", "TOKEN"
        self.assertEqual(self.run_calls(*(f"lambda: len({use})" for use in uses)), (["16"] * len(uses), {"key"}))

    def test_nothing_is_uploaded_by_a_preview_or_after_a_refusal(self) -> None:
        client = deployment.with_runtime().client()
        settings = {"api_key": "abcd1234", "password": "efgh5678"}

        def measure() -> int:
            return len(settings["api_key"])

        with mock.patch.object(
            type(client._channel), "call", autospec=True, side_effect=type(client._channel).call
        ) as call:
            with shardy.Executor(client, credentials="refuse") as pool:
                preview = pool.preview(measure)
                self.assertRaisesRegex(shardy.TransferError, "api_key", pool.submit, measure)
            with shardy.Executor(client) as pool, warnings.catch_warnings():
                warnings.simplefilter("error", shardy.CredentialWarning)
                for _ in range(2):
                    self.assertRaises(shardy.CredentialWarning, pool.submit, measure)
        self.assertEqual({one.args[1].partition("/")[0] for one in call.call_args_list}, {"RuntimeService"})
        self.assertRegex(str(preview), "(?s)source: measure.*'settings'.*withheld: password in.*is sent: api_key in")
        self.assertNotRegex(str(preview), "abcd1234|efgh5678")
