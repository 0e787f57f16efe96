"""Sends waves of batches as the parts of one pipeline's input."""

import itertools
import threading
from collections.abc import Iterable
from typing import Any

from .._analysis._modules import locations
from .._api._channel import Channel
from .._api._stop import Stop, Stopped
from .._api._wire import Message
from .._errors import APIError
from .._functions._calls import Code
from .._job._file_protocol import CHUNK_INDEX, SHARED_INDEX, STORE
from .._pipelines import _submit
from .._pipelines._inputs import Chunk
from .._pipelines._report import Totals
from .._values._codec import encode
from ._batching import SAMPLES, Sample
from ._declared import Declared, Item, pack
from ._future import Future

Batch = list[Future[Any]]

ANY_FAILURES = (1 << 31) - 1


def encode_batch(batch: Batch, last: Batch) -> bytes:
    """Encode a batch. An empty one measures the cost of starting a job, so it gets the setup of the wave's last one."""
    groups: list[tuple[Any, ...]] = []
    if not batch and last and (shared := last[0]._setup):
        groups.append((list(shared.steps), shared.initializer, shared.function, [], []))
    for setup, members in itertools.groupby(batch, lambda call: call._setup):
        assert setup is not None
        calls = list(members)
        ordinals = [call._ordinal for call in calls]
        arguments = [call._argument for call in calls]
        groups.append((list(setup.steps), setup.initializer, setup.function, ordinals, arguments))
    return encode((0, groups))


def shared_files(code: Code, declared: Declared, items: Iterable[Item]) -> dict[str, bytes]:
    if not code.cwd:
        return {}
    index, files = pack(items)
    return files | {f"{STORE}/{SHARED_INDEX}": encode((code.cwd, declared.home, declared.umask, sorted(declared.roots), locations(dict(code.files)), index))}


def chunk_files(items: Iterable[Item] | None) -> dict[str, bytes]:
    if items is None:
        return {}
    index, files = pack(items)
    return files | {f"{STORE}/{CHUNK_INDEX}": encode(index)}


class Wave:
    """Batches that are sent together. first is the chunk of the first one."""

    def __init__(self, first: int, batches: list[Batch], files: list[set[Item] | None], sampled: bool) -> None:
        self.first = first
        self.probe = not batches[0]  # The first batch is the empty one.
        measured = batches[: SAMPLES + self.probe] if sampled else []
        self.unmeasured = dict(enumerate(map(len, measured), first))  # the number of calls in each pending sample, by chunk
        self.samples: list[Sample] = []
        self._batches = batches
        self._files = files
        self._chunks: list[Chunk] = []

    def chunks(self) -> list[Chunk]:
        """Encode the batches once. After that, the wave does not keep their calls in memory."""
        if self._batches:
            pairs = zip(self._batches, self._files, strict=True)
            self._chunks = [Chunk(encode_batch(batch, self._batches[-1]), files=chunk_files(items)) for batch, items in pairs]
            self._files = []
            self._batches = []
        return self._chunks


class Input:
    """The waves of a pipeline. changed is the scheduler's lock, which guards the other fields."""

    def __init__(self, changed: threading.Condition) -> None:
        self.changed = changed
        self.waves: list[Wave] = []
        self.more = True  # Further waves may follow.

    def end(self) -> None:
        with self.changed:
            self.more = False
            self.changed.notify_all()

    def part(self, index: int, stop: Stop) -> tuple[list[Chunk], bool]:
        """Wait for a wave, and return its chunks and whether more may follow. There are none if the input ends instead."""
        with self.changed:
            self.changed.wait_for(lambda: index < len(self.waves) or not self.more or stop.is_set())
            stop.check()
            if index == len(self.waves):
                return [], False
            wave = self.waves[index]
            more = self.more or wave is not self.waves[-1]
        return wave.chunks(), more


class Upload:
    """Submits a pipeline with the first wave of an input, and adds the others in a thread."""

    def __init__(self, channel: Channel, spec: Message, source: Input, totals: Totals) -> None:
        self._channel = channel
        self._source = source
        self._totals = totals
        self._stop = Stop()
        self._error: BaseException | None = None
        self.refusal: APIError | None = None  # the reason why the pipeline lacks the last waves
        chunks, more = source.part(0, self._stop)
        # Files can be stored singly only once there is a pipeline with which they are deleted.
        self._postponed = chunks[1:] if chunks[0].files else []
        if self._postponed:
            chunks = chunks[:1]
            more = True
        spec = {**spec, "moreChunks": more, "maxFailures": ANY_FAILURES if more else len(chunks)}
        # The submission is not interrupted, because only its response tells which pipeline to cancel.
        self.pipeline: str = _submit.submit(channel, spec, chunks, Stop(), patient=True)["id"]
        self.chunks = len(chunks)  # the number that the orchestrator has accepted
        self.complete = not more  # The orchestrator knows that the input has ended.
        self.number = totals.submitted(len(chunks))
        self._thread = threading.Thread(target=self._run, name="shardy-upload", daemon=True)
        if more:
            self._thread.start()

    def check(self) -> None:
        """Raise the error that has left the pipeline waiting for input, if there is one."""
        if self._error:
            raise self._error

    def close(self) -> None:
        self._stop.set()
        if self._thread.is_alive():
            with self._source.changed:
                self._source.changed.notify_all()
            self._thread.join()

    def _run(self) -> None:
        try:
            self._add_waves()
        except Stopped:
            pass
        except BaseException as error:
            if not (isinstance(error, APIError) and error.reason == "PIPELINE_ENDED"):  # The reader reports why it has ended.
                self._error = self.refusal or error

    def _add_waves(self) -> None:
        indexes = itertools.count(1)
        try:
            if self._postponed:
                self._add(self._postponed, more=True)
            while not self.complete:
                self._add(*self._source.part(next(indexes), self._stop))
        except APIError as error:  # If a quota refuses this wave, for example, the earlier ones can still complete.
            self.refusal = error
            self._source.end()
            self._add([], more=False)

    def _add(self, chunks: list[Chunk], more: bool) -> None:
        _submit.add(self._channel, self.pipeline, self.chunks, chunks, more, self._stop)
        self._totals.added(len(chunks))
        self.chunks += len(chunks)
        self.complete = not more
