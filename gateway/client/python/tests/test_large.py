"""Tests inputs and results above the size that every release transfers in one piece."""

import contextlib
import functools
import importlib
import importlib.util
import math
import random
import tracemalloc
import unittest
import weakref
import zlib
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import shardy
from shardy._api._channel import Channel
from shardy._api._wire import Message
from shardy._execution import _memory
from shardy._pipelines import _content
from shardy._values._codec import decode, encode, encode_in_pieces

from . import deployment, native
from .program import echo
from .proxy import Proxy
from .samples import pattern

MIB = 1 << 20
FRESH = shardy.Options(reuse=False)


def noise(size: int) -> bytes:
    """Return bytes that no other test has uploaded, and that select no special behaviour of echo."""
    return b"x" + random.randbytes(size - 1)


@contextlib.contextmanager
def without_blocks() -> Iterator[None]:
    """Hide the orchestrator's support for blocks from clients, as an earlier release has none."""
    real = Channel.call

    def call(channel: Channel, procedure: str, *args: Any, **keywords: Any) -> Message:
        response = real(channel, procedure, *args, **keywords)
        return {**response, "blocks": False} if procedure.endswith("/GetStatus") else response

    with mock.patch.object(Channel, "call", call):
        yield


def peak_bytes(action: Callable[[], object]) -> int:
    """Return the most memory that this process has held for an action."""
    tracemalloc.start()
    try:
        action()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


class TransferTest(unittest.TestCase):
    site: deployment.Deployment
    program: shardy.Program
    prefix: bytes

    @classmethod
    def setUpClass(cls) -> None:
        cls.site = deployment.Deployment("dev", "--workers", "2")
        cls.addClassCleanup(cls.site.stop)
        client = cls.site.client()
        cls.program = client.admit(echo(), memory_bytes=128 * MIB)
        cls.prefix = client.run(cls.program, b"")

    def connect(self, limit: float = math.inf, breaks: float = math.inf) -> tuple[shardy.Client, Proxy]:
        proxy = Proxy(self.site.address, limit, breaks)
        self.addCleanup(proxy.close)
        client = shardy.Client(proxy.address)
        self.addCleanup(client.close)
        return client, proxy

    def test_file_travels_over_breaking_connections_in_little_memory(self) -> None:
        data = noise(40 * MIB + 5)
        source, target = deployment.directory() / "in", deployment.directory() / "out"
        source.write_bytes(data)
        client, proxy = self.connect(limit=9 * MIB)

        def run() -> None:
            (result,) = client.submit(self.program, source).results()
            result.save(target)

        self.assertLess(peak_bytes(run), 16 * MIB)
        self.assertTrue(target.read_bytes() == self.prefix + data)
        self.assertGreaterEqual(min(proxy.breaks.values()), 3)
        self.assertLess(max(proxy.bytes.values()), 1.3 * len(data))

    def test_upload_continues_in_another_client_and_is_not_repeated(self) -> None:
        data = noise(24 * MIB)
        first, interrupted = self.connect()
        real = Channel.call

        def call(channel: Channel, procedure: str, *args: Any, **keywords: Any) -> Message:
            if interrupted.bytes["up"] > 16 * MIB:
                raise KeyboardInterrupt
            return real(channel, procedure, *args, **keywords)

        with mock.patch.object(Channel, "call", call), self.assertRaises(KeyboardInterrupt):
            first.submit(self.program, data)
        second, proxy = self.connect()
        for _ in range(2):
            self.assertTrue(second.run(self.program, data) == self.prefix + data)
        self.assertLess(proxy.bytes["up"], 9 * MIB)

    def test_large_chunks_have_settings_and_a_request_id(self) -> None:
        client = self.site.client()
        program = client.admit(echo(), memory_bytes=64 * MIB, chunk_env=True)
        data = noise(17 * MIB)
        inputs = [*[shardy.Chunk(b"small")] * 20, shardy.Chunk(data, env={"A": "b"})]
        pipeline = client.submit(program, inputs, request_id="large")
        self.assertTrue([*pipeline.results(ordered=True)][-1].data == self.prefix + b"A=b\0" + data)
        self.assertEqual(client.submit(program, inputs, request_id="large").id, pipeline.id)

    def test_impossible_input_is_refused_before_the_upload(self) -> None:
        client, proxy = self.connect()
        small = client.admit(echo(), memory_bytes=16 * MIB)
        with self.assertRaisesRegex(ValueError, "16 MiB of memory.*memory_bytes"):
            client.submit(small, bytes(17 * MIB))
        with self.site.policy(max_input_bytes=16 * MIB), self.assertRaisesRegex(ValueError, "max_input_bytes is 16777216"):
            client.submit(self.program, bytes(17 * MIB))
        with without_blocks(), self.assertRaisesRegex(ValueError, "upgrade it, or split"):
            client.submit(self.program, bytes(17 * MIB))
        self.assertLess(proxy.bytes["up"], MIB)

    def test_file_that_changes_is_not_submitted(self) -> None:
        source = deployment.directory() / "in"
        source.write_bytes(noise(17 * MIB))

        def inputs() -> Iterator[Any]:
            yield source
            source.write_bytes(noise(18 * MIB))

        with self.assertRaisesRegex(shardy.DataError, "has changed"):
            self.site.client().submit(self.program, inputs())

    def test_download_from_an_earlier_release_starts_again(self) -> None:
        data = noise(8 * MIB)
        pipeline = self.site.client().submit(self.program, data)
        pipeline.wait()
        client, proxy = self.connect(limit=4 * MIB, breaks=1)
        with without_blocks():
            self.assertTrue(client.pipeline(pipeline.id).read() == self.prefix + data)
        self.assertGreater(proxy.bytes["down"], 12 * MIB)

    def test_wrong_download_leaves_the_file_unchanged(self) -> None:
        client = self.site.client()
        result, other = client.submit(self.program, [noise(MIB), noise(MIB)]).results()
        result.job = other.job
        target = deployment.directory() / "out"
        target.write_bytes(b"earlier")
        with self.assertRaisesRegex(shardy.DataError, "does not match its hash"):
            result.save(target)
        self.assertEqual([path.read_bytes() for path in target.parent.iterdir()], [b"earlier"])


class FunctionTest(unittest.TestCase):
    def run_call(self, function: Callable[..., Any], *args: Any, **settings: Any) -> tuple[Any, int]:
        """Return a call's result, and the number of jobs that it took."""
        with shardy.Executor(deployment.with_runtime().client(), options=FRESH, **settings) as pool:
            value = pool.submit(function, *args).result()
        assert pool.report
        return value, pool.report.chunks

    def test_large_result_is_computed_once(self) -> None:
        value, jobs = self.run_call(pattern, 40 * MIB)
        self.assertEqual((value == pattern(40 * MIB), jobs), (True, 1))

    def test_earlier_release_returns_pages(self) -> None:
        with without_blocks():
            value, jobs = self.run_call(pattern, 40 * MIB)
        self.assertEqual((value == pattern(40 * MIB), jobs), (True, 3))

    def test_lower_limit_of_the_policy_divides_a_result(self) -> None:
        with deployment.with_runtime().policy(max_output_bytes=24 * MIB):
            value, jobs = self.run_call(pattern, 40 * MIB)
        self.assertEqual((value == pattern(40 * MIB), jobs), (True, 2))

    def test_result_that_fixed_memory_holds_only_once_returns_in_pages(self) -> None:
        with self.assertLogs("shardy", "WARNING") as logged:
            value, _ = self.run_call(pattern, 62 * MIB, memory_bytes=128 * MIB)
        self.assertTrue(value == pattern(62 * MIB))
        self.assertIn("computed again for each 16 MiB", "".join(logged.output))

    def test_array_needs_twice_its_size_as_a_result_and_as_an_argument(self) -> None:
        deployment.require_numpy()
        np = importlib.import_module("numpy")
        array = np.arange(64 * MIB // 8)
        value, jobs = self.run_call(np.arange, len(array), memory_bytes=180 * MIB)
        self.assertEqual((np.array_equal(value, array), jobs), (True, 1))
        self.assertEqual(self.run_call(np.sum, array, memory_bytes=180 * MIB), (array.sum(), 1))

    def test_bytes_fit_the_memory_that_the_refusal_names(self) -> None:
        data = noise(40 * MIB)
        with self.assertRaisesRegex(shardy.TransferError, "at least 131 MiB") as refusal:
            self.run_call(zlib.crc32, data, memory_bytes=100 * MIB)
        least = int(str(refusal.exception).partition("at least ")[2].split()[0])
        self.assertEqual(self.run_call(zlib.crc32, data, memory_bytes=least * MIB), (zlib.crc32(data), 1))

    def test_client_holds_a_result_at_most_twice(self) -> None:
        deployment.require_numpy()
        ones = importlib.import_module("numpy").ones
        self.assertLess(peak_bytes(lambda: self.run_call(ones, 40 * MIB // 8)), 90 * MIB)

    def test_argument_that_cannot_fit_is_refused_before_the_upload(self) -> None:
        with mock.patch.object(_content, "_put", wraps=_content._put) as put:
            with self.assertRaisesRegex(shardy.TransferError, "at least 151 MiB of memory, and its jobs have 128"):
                self.run_call(len, bytes(50 * MIB), memory_bytes=128 * MIB)
            with self.assertRaisesRegex(shardy.TransferError, "at least 139 MiB"):  # A text is decoded from a copy.
                self.run_call(len, " " * 30 * MIB, memory_bytes=128 * MIB)
        self.assertLess(sum(len(blob) for call in put.call_args_list for blob in call.args[1]), MIB)


class SizeTest(unittest.TestCase):
    def test_memory_follows_the_values_and_grows_in_few_steps(self) -> None:
        sizes = [_memory.memory_for(128 * MIB, size * MIB, size * MIB) // MIB for size in (1, 20, 100, 500, 1000)]
        self.assertEqual(sizes, [128, 256, 512, 2048, 3584])
        direct = [_memory.memory_for(128 * MIB, size * MIB, size * MIB, size * MIB) // MIB for size in (300, 400, 954, 1000)]
        self.assertEqual(direct, [1024, 2048, 2048, 3584])
        steps = [[size // MIB for size in _memory.larger_sizes(memory * MIB)] for memory in (128, 512, 2048, 3584)]
        self.assertEqual(steps, [[512], [2048, 1024], [3584], []])
        self.assertRaisesRegex(shardy.TransferError, "the limit is 1024", _memory.check_fit, "f", 1100 * MIB, 0, 0)

    def test_blobs_do_not_depend_on_the_parts(self) -> None:
        parts = [b"a", b"", b"bcdefghij", b"kl"]
        self.assertEqual(list(map(bytes, _content.pieces(parts, 4))), [b"abcd", b"efgh", b"ijkl"])


@unittest.skipUnless(importlib.util.find_spec("numpy"), "this Python lacks NumPy")
class ArrayViewTest(unittest.TestCase):
    """A job copies a large array of a result only if it could change before the batch ends."""

    def setUp(self) -> None:
        self.np: Any = importlib.import_module("numpy")

    def views(self, make: Callable[[], Any]) -> int:
        pieces = encode_in_pieces(make())
        pieces.copy_shared()
        self.assertTrue(b"".join(pieces) == encode(make()))
        return sum(type(piece) is memoryview for piece in pieces)

    def test_only_arrays_without_other_references_stay_views(self) -> None:
        new = functools.partial(self.np.arange, MIB)
        kept = new()
        watched = []

        def weakly_kept() -> Any:
            array = new()
            watched.append(weakref.ref(array))
            return array

        self.assertEqual(self.views(lambda: [new(), {"a": new().reshape(4, -1).T}, new().astype(">c8")]), 3)
        self.assertEqual(self.views(lambda: [kept, kept[1:], new()[::2], self.np.frombuffer(kept.data), weakly_kept()]), 0)

    def test_array_of_a_result_can_be_changed_and_owns_its_memory(self) -> None:
        array = decode(encode(self.np.arange(6).reshape(2, 3).T))
        self.assertEqual((array.flags.writeable, array.flags.owndata, array.tolist()), (True, True, [[0, 3], [1, 4], [2, 5]]))

    def test_shared_argument_keeps_its_form_and_each_call_owns_a_copy(self) -> None:
        def change(arrays: list[Any]) -> object:
            arrays[0] += 1
            return arrays, [array.flags.owndata for array in arrays]

        cells = self.np.arange(30_000)
        records = self.np.array([(n % 9, n) for n in cells], "i2,>f8")
        arrays = [cells, cells.reshape(4, -1).T * 2, cells.astype("M8[s]"), cells.astype("U6"), records]
        values, _ = native.run_prepared(native.prepare(change, libraries=["numpy"]), [arrays] * 4, [])
        for value in values:
            self.assertTrue(encode(value) == encode(([cells + 1, *arrays[1:]], [True] * 5)))

    def test_later_call_does_not_change_an_earlier_result(self) -> None:
        shared = self.np.zeros(MIB // 4)

        def fill(n: int) -> Any:
            shared[:] = n
            return shared[1:]

        values, _ = native.run_prepared(native.prepare(fill, libraries=["numpy"]), [1, 2, 3], [])
        self.assertEqual([value.mean() for value in values], [1, 2, 3])

    def test_pickling_method_does_not_change_an_earlier_array(self) -> None:
        array = self.np.zeros(MIB)

        class Changing:
            def __getstate__(self) -> None:
                array[:] = 1

        def describe(value: Changing) -> None:
            value.__getstate__()

        expected = encode([array.copy(), object()], lambda _: None)
        self.assertTrue(b"".join(encode_in_pieces([array, Changing()], describe)) == expected)
