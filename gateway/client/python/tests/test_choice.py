"""Tests that the client follows the orchestrator's choice of a runtime, and works without one."""

import unittest
from unittest import mock

import shardy
from shardy._analysis._installed import Installed
from shardy._api._wire import Message
from shardy._execution._runtime import PROTOCOL, Runtime
from shardy._values._codec import EncodeError


def described(name: str, provides: str) -> Message:
    return {"name": name, "protocol": PROTOCOL, "memoryBytes": 1, "provides": provides.split()}


def installed_with(choice: Message | Exception) -> Installed:
    """Return the packages of an executor whose orchestrator answers ChooseRuntime once."""
    listed = [described("python", "os"), described("python-a", "os a"), described("python-b", "os b")]
    channel = mock.Mock()
    channel.call.side_effect = [{"runtime": listed[0], "template": {"fuelLimit": 1}}, {"runtimes": listed}, choice]
    runtime = Runtime(channel, shardy.Options(), 0)
    return Installed(runtime.provides, {}, runtime.catalog, runtime.choose)


class ChoiceTest(unittest.TestCase):
    def test_choice_is_followed_and_remembered(self) -> None:
        installed = installed_with({"runtime": described("python-new", "b c")})
        self.assertEqual([installed.runtime({"b"}) for _ in range(2)], ["python-new"] * 2)
        self.assertEqual(installed.provided_by("python-new"), {"b", "c"})

    def test_earlier_orchestrator_needs_no_choice(self) -> None:
        self.assertEqual(installed_with(shardy.APIError("404", "unimplemented", "")).runtime({"b"}), "python-b")

    def test_imports_of_different_runtimes_are_refused(self) -> None:
        with self.assertRaisesRegex(EncodeError, "no single runtime provides a, b:"):
            installed_with({"runtime": described("python-a", "os a")}).runtime({"a", "b", "c"})
