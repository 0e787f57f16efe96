"""Decodes the reports of a run's jobs on their files, and turns them into changes and errors on the client."""

import os
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

from .._errors import DataError, TransferError
from .._functions._calls import call_text
from .._job._file_protocol import CONTENT, LISTING, PARENT, SETUP, STATUS, Change, FileReport, Need, absolute, root_of
from .._job._pages import split_last
from .._values._codec import DecodeError, decode, has_types
from ._declared import advice, is_plain_directory, may_exist, shown
from ._file_plan import Planner
from ._future import Future
from ._outputs import Journal, Outputs, Writer

MAX_PATH = 4096


def read_requests(output: bytes | memoryview, calls: int) -> tuple[dict[int, list[Need]], set[Need]]:
    """Return the requests in a batch's output by position, and the needs that the batch has used."""
    part = decode(split_last(output)[1])
    if not has_types(part, dict, list) or not _has_positions(part[0], calls):
        raise DecodeError("the output has no requests for files")
    requests, used = part
    if not all(type(needs) is list and all(map(_is_need, needs)) for needs in (used, *requests.values())):
        raise DecodeError("the output has a malformed request for a file")
    return requests, set(used)


def split_reports(output: bytes | memoryview, calls: int) -> tuple[memoryview, dict[int, FileReport]]:
    """Return a batch's output without its parts on files, and its reports by position."""
    rest, last = split_last(split_last(output)[0])
    reports = decode(last)
    if not _has_positions(reports, calls) or not all(map(_is_report, reports.values())):
        raise DecodeError("the output has a malformed report on files")
    for at, (has_requests, undeclared, changes, namesakes) in reports.items():
        reports[at] = FileReport(has_requests, undeclared, {path: Change(*change) for path, change in changes.items()}, namesakes)
    return rest, reports


def _has_positions(value: Any, calls: int) -> bool:
    return type(value) is dict and all(type(at) is int and SETUP <= at < calls for at in value)


def _is_path(path: Any) -> bool:
    try:
        return type(path) is str and len(os.fsencode(path)) <= MAX_PATH and "\0" not in path and absolute("/", path) == path
    except UnicodeError:
        return False


def _is_need(need: Any) -> bool:
    return has_types(need, str, int) and _is_path(need[0]) and need[1] in (STATUS, CONTENT, LISTING)


def _is_change(change: Any) -> bool:
    if type(change) is not tuple or len(change) != len(Change._fields):
        return False
    content, permissions, *times = change
    are_times = all(time is None or (type(time) is int and abs(time) < 1 << 63) for time in times)
    are_permissions = permissions is None or _is_path(permissions) or (type(permissions) is int and 0 <= permissions <= 0o7777)
    return type(content) in (bytes, bool) and are_times and are_permissions


def _is_report(report: Any) -> bool:
    if not has_types(report, bool, dict, dict, list):
        return False
    _, undeclared, changes, namesakes = report
    are_uses = all(has_types(use, str, bool) and _is_path(use[0].removesuffix(PARENT)) for use in undeclared.items())
    return are_uses and all(map(_is_path, (*changes, *namesakes))) and all(map(_is_change, changes.values()))


class Grant(NamedTuple):
    """The answer to a batch's requests."""

    asking: Collection[int] = ()  # the positions with requests, which may include SETUP
    repeated: Sequence[int] = ()  # those whose calls must be sent again


class Deliveries:
    """The files of one run's batches. Only the run's thread uses it."""

    def __init__(self, outputs: Outputs, planner: Planner, function: str) -> None:
        self.final = False  # No correction can follow.
        self._refusals: dict[tuple[str, int], str] = {}  # why requests were not granted, by job and position
        self.changing: set[int] = set()  # the chunks that have changed files
        self._outputs = outputs
        self._planner = planner
        self._function = function
        self._writers: dict[int, list[Writer | None]] = {}  # by chunk; a correction also concerns the futures that are gone
        self._journals: dict[int, Journal] = {}

    def grant(self, job: str, batch: Sequence[Future[Any]], read_output: Callable[[], memoryview]) -> Grant:
        """Decide on the requests in a result that has just arrived.

        This need not wait for the referee, because a false request costs only work, and can name only declared files.
        """
        try:
            requests, used = read_requests(read_output(), len(batch))
        except (DecodeError, DataError):  # The delivery deals with such an output, unless it has been corrected.
            return Grant()
        repeated = []
        for at, call in enumerate(batch):
            if call.done() or not call._wishes:
                continue
            needs = requests.get(at, [])
            if needs and (refusal := self._planner.refusal(call._wishes, needs)):
                self._refusals[job, at] = refusal
                continue
            self._planner.learn(call._wishes, needs, used)
            if needs:
                repeated.append(at)
        return Grant(requests.keys(), repeated)

    def begin(self, chunk: int, calls: Sequence[Future[Any] | None]) -> None:
        """Prepare for an outcome of a chunk, and take back the changes of an earlier one."""
        if chunk not in self._writers:
            self._writers[chunk] = list(map(self._writer, calls))
        if journal := self._journals.pop(chunk, None):
            self._outputs.undo(journal)

    def _writer(self, call: Future[Any] | None) -> Writer | None:
        if not call or call.done() or not call._wishes:
            return None
        return Writer(call._ordinal, call._series, call._wishes.submitted, call_text(self._function, call.item, call.keywords))

    def deliver(self, chunk: int, job: str, position: int, report: FileReport) -> TransferError | None:
        """Apply the changes of a call, or return the error that replaces its outcome."""
        writer = self._writers[chunk][position]
        if not writer:
            return None
        if report.changes:
            self.changing.add(chunk)
        try:
            _check(report, self._outputs.declared.roots, self._refusals.get((job, position), "its result was wrong: repeat the call"))
            self._outputs.apply(writer, report.changes, None if self.final else self._journals.setdefault(chunk, Journal()))
        except TransferError as error:
            return TransferError(f"{writer.text} failed in job {job}: {error}")
        return None

    def close(self) -> None:
        for journal in self._journals.values():
            journal.close()


def _check(report: FileReport, roots: Collection[str], refusal: str) -> None:
    for path, writing in report.undeclared.items():
        if path.endswith(PARENT):
            if not is_plain_directory(left := path.removesuffix(PARENT)):
                cause = f"it has used '..' after {shown(left)}, which is not declared, and is a link or no directory"
                raise TransferError(f"{cause}: apply os.path.realpath to the path on the client")
        elif may_exist(path):
            writes = writing or (path in report.changes and report.changes[path].content is True)
            raise TransferError(f"it has used {shown(path)}, which is not declared: {advice('outputs' if writes else 'inputs', path)}")
    changes = {os.path.realpath(path): path for path in report.changes if report.namesakes and root_of(path, roots)}
    for path in report.namesakes:
        if root_of(path, roots) and (changed := changes.get(os.path.realpath(path), path)) != path:
            raise TransferError(f"it has changed {shown(changed)}, and also used that file as {shown(path)}: apply os.path.realpath to both")
    if report.has_requests:
        raise TransferError(refusal)
