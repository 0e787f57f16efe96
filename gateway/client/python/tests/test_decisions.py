"""Tests the decisions about retries, batch sizes and corrected results, for situations that a healthy orchestrator does not produce."""

import unittest
from unittest import mock

import shardy
from shardy._api._endpoint import NO_RESPONSE
from shardy._api._retry import TRANSFER_SECONDS, TRANSIENT_SECONDS, Outage
from shardy._api._wire import BlobRef, to_base64
from shardy._execution._batching import MAX_SIZE, TARGET_FUEL, TARGET_OUTPUT_BYTES, Sample, Sizer, split
from shardy._pipelines._order import Reorderer
from shardy._pipelines._results import Result


def unavailable(reason: str, executed: bool = True) -> shardy.APIError:
    return shardy.UnavailableError(reason, "unavailable", reason, {} if executed else {"executed": "false"})


class RetryTest(unittest.TestCase):
    def test_command_is_repeated_only_if_it_was_not_executed(self) -> None:
        outage = Outage(addresses=2, idempotent=False, patient=False, began=0)
        self.assertEqual(outage.after(unavailable("SHARD_MOVING", executed=False), 0), 0)
        with self.assertRaises(shardy.UnknownOutcomeError):
            outage.after(unavailable(NO_RESPONSE), 0)

    def test_refusal_is_not_repeated(self) -> None:
        with self.assertRaises(shardy.NotFoundError):
            Outage(2, True, True, 0).after(shardy.NotFoundError("no such job", "not_found", "JOB_UNKNOWN"), 0)

    def test_transfer_waits_longer_than_a_call(self) -> None:
        for patient, limit in ((False, TRANSIENT_SECONDS), (True, TRANSFER_SECONDS)):
            outage = Outage(1, True, patient, 0)
            self.assertGreater(outage.after(unavailable("LOG_UNAVAILABLE"), limit - 1), 0)
            with self.assertRaises(shardy.UnavailableError):
                outage.after(unavailable("LOG_UNAVAILABLE"), limit)


class BatchSizeTest(unittest.TestCase):
    def settled_size(self, fuel: int, output_bytes: int = 1, overhead: int = 10**7, limit: int = 10**12) -> int:
        sizer = Sizer(limit)
        for _ in range(5):
            sizer.observe([Sample(0, overhead, 0), Sample(sizer.size, overhead + sizer.size * fuel, sizer.size * output_bytes)])
        return sizer.size

    def test_size_follows_the_tightest_bound(self) -> None:
        self.assertEqual(self.settled_size(1000), MAX_SIZE)
        self.assertEqual(self.settled_size(TARGET_FUEL // 100), 64)
        self.assertEqual(self.settled_size(10 * TARGET_FUEL), 1)
        self.assertEqual(self.settled_size(1000, output_bytes=TARGET_OUTPUT_BYTES // 8), 8)
        self.assertEqual(self.settled_size(10**7, limit=10**9), 8)

    def test_slow_imports_make_batches_longer(self) -> None:
        self.assertEqual(self.settled_size(TARGET_FUEL, overhead=2 * TARGET_FUEL), 8)

    def test_large_shared_value_makes_batches_grow_faster(self) -> None:
        for shared_bytes, size in ((0, 16), (10**8, 256)):
            sizer = Sizer(10**12, shared_bytes=shared_bytes)
            sizer.observe([Sample(0, 10**9, 0), Sample(1, 10**9 + 10**8, 1)])
            self.assertEqual(sizer.size, size)

    def test_split_keeps_every_call_once(self) -> None:
        for calls in (2, 16, 17, 4095):
            parts = split(calls)
            self.assertEqual([call for part in parts for call in part], list(range(calls)))
            self.assertGreater(len(parts), 1)


def result(chunk: int, data: bytes, hashed: bytes | None = None) -> Result:
    output = BlobRef.of(hashed or data).message()
    return Result(mock.sentinel.channel, {"chunk": chunk, "job": "J", "output": output, "data": to_base64(data)})


class ResultTest(unittest.TestCase):
    def deliver(self, held: Reorderer, chunk: int, data: bytes) -> list[bytes]:
        held.add(result(chunk, data))
        return [ready.data for ready in held.ready(chunk)]

    def test_output_must_match_its_hash(self) -> None:
        with self.assertRaisesRegex(shardy.DataError, "does not match its hash"):
            result(0, b"forged", hashed=b"honest")

    def test_ordered_reader_gets_a_correction_or_an_error(self) -> None:
        held = Reorderer("P", ordered=True)
        self.assertEqual(self.deliver(held, 1, b"wrong") + self.deliver(held, 1, b"right"), [])
        self.assertEqual(self.deliver(held, 0, b"first"), [b"first", b"right"])
        with self.assertRaisesRegex(shardy.CorrectedError, "chunk 0"):
            self.deliver(held, 0, b"corrected")

    def test_unordered_reader_gets_the_chunk_again(self) -> None:
        held = Reorderer("P", ordered=False)
        self.assertEqual(self.deliver(held, 1, b"wrong") + self.deliver(held, 1, b"right"), [b"wrong", b"right"])
