"""Tests that no statement rests on bytecode which the referee has not confirmed."""

import unittest
from typing import Any

import shardy
from shardy._analysis._choice import BASE
from shardy._api._stop import Stop
from shardy._api._wire import BlobRef, Message
from shardy._execution._runtime import PROTOCOL, Runtime

from . import test_corrections


class CompilingChannel(test_corrections.ScriptedChannel):
    """Compiles two chunks. It refuses bounds unless the referee checks both, and has no sample if checked is None."""

    def __init__(self, checked: int | None) -> None:
        super().__init__()
        self.checked = checked
        self.bounds: list[int] = []
        self.send(0, -1, 1)
        self.send(1, 2)
        self.script.put("COMPLETED")
        channel: Any = self
        self.runtime = Runtime(channel, shardy.Options(), 0)

    def call(self, *args: Any, **_: object) -> Message:
        if spec := args[1].get("spec"):
            self.bounds.append(spec["stages"][0]["policy"]["maxWrongPerMillion"])
            if self.bounds[-1] and self.checked != 2:
                raise shardy.InvalidArgumentError("max_wrong_per_million cannot be established")
        sample = {} if self.checked is None else {"sample": {"chunks": 2, "checked": self.checked}}
        return {
            "id": "P",
            "pipeline": {"state": self.status["state"], **sample},
            "runtime": {"protocol": PROTOCOL, "memoryBytes": 1},
            "template": {"fuelLimit": 1},
        }

    def compile(self) -> list[BlobRef]:
        return self.runtime._compile(self.runtime._resolve(BASE, 0, Stop()), [b"a", b"b"], Stop())


class BytecodeTest(unittest.TestCase):
    def test_every_chunk_is_checked_and_corrections_apply(self) -> None:
        channel = CompilingChannel(checked=2)
        self.assertEqual(channel.compile(), [BlobRef.of(test_corrections.output(n)) for n in (1, 2)])
        self.assertEqual(channel.bounds, [1])

    def test_partly_checked_bytecode_is_not_used(self) -> None:
        with self.assertLogs("shardy"):
            self.assertEqual(CompilingChannel(checked=1).compile(), [])

    def test_bytecode_without_a_sample_voids_later_bounds(self) -> None:
        channel = CompilingChannel(checked=None)
        self.assertEqual((len(channel.compile()), channel.bounds), (2, [1, 0]))
        totals = channel.runtime.totals
        totals.ended(totals.submitted(1), 1, shardy.Report(chunks=1, sampled=1, max_wrong_per_million=0))
        self.assertIn("the result rests on votes alone", totals.statement())
        self.assertEqual(totals.report().max_wrong_per_million, 1_000_000)
