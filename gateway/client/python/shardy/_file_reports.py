"""Decodes the reports of a run's jobs on their files, and turns them into changes and errors on the client."""

import os
from collections.abc import Sequence
from typing import Any

from ._calls import call_text
from ._codec import DecodeError, decode
from ._declared import advice, may_exist, shown
from ._errors import TransferError
from ._file_protocol import CONTENT, LISTING, SETUP, STATUS, FileReport, Need, absolute
from ._future import Future
from ._outputs import Journal, Outputs, Writer
from ._pages import split_last

MAX_PATH = 4096


def split_reports(output: bytes, calls: int) -> tuple[bytes, dict[int, FileReport], set[Need]]:
    """Return the rest of a batch's output, its reports by position, and the needs that it has used."""
    rest, last = split_last(output)
    part = decode(last)
    if not _has_types(part, dict, list) or not all(map(_is_need, part[1])):
        raise DecodeError("the output has no report on files")
    reports, used = part
    if not all(type(at) is int and SETUP <= at < calls and _is_report(report) for at, report in reports.items()):
        raise DecodeError("the output has a malformed report on files")
    return rest, {at: FileReport(*report) for at, report in reports.items()}, set(used)


def _has_types(value: Any, *types: type) -> bool:
    return type(value) is tuple and tuple(map(type, value)) == types


def _is_path(path: Any) -> bool:
    try:
        return type(path) is str and len(os.fsencode(path)) <= MAX_PATH and "\0" not in path and absolute("/", path) == path
    except UnicodeError:
        return False


def _is_need(need: Any) -> bool:
    return _has_types(need, str, int) and _is_path(need[0]) and need[1] in (STATUS, CONTENT, LISTING)


def _is_report(report: Any) -> bool:
    if not _has_types(report, list, dict, dict):
        return False
    requests, undeclared, changes = report
    are_changes = all(type(c) is bool or (_has_types(c, bytes, int) and abs(c[1]) < 1 << 63) for c in changes.values())
    are_flags = all(type(flag) is bool for flag in undeclared.values())
    return are_changes and are_flags and all(map(_is_need, requests)) and all(map(_is_path, (*undeclared, *changes)))


class Deliveries:
    """The files of one run's batches. Only the run's thread uses it."""

    def __init__(self, outputs: Outputs, function: str) -> None:
        self.final = False  # No correction can follow.
        self.refusals: dict[tuple[str, int], str] = {}  # why requests were not granted, by job and position
        self.changing: set[int] = set()  # the chunks that have changed files
        self._outputs = outputs
        self._function = function
        self._writers: dict[int, list[Writer | None]] = {}  # by chunk; a correction also concerns the futures that are gone
        self._journals: dict[int, Journal] = {}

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
            _check(report, self.refusals.get((job, position), "its result was wrong: repeat the call"))
            self._outputs.apply(writer, report.changes, None if self.final else self._journals.setdefault(chunk, Journal()))
        except TransferError as error:
            return TransferError(f"{writer.text} failed in job {job}: {error}")
        return None

    def close(self) -> None:
        for journal in self._journals.values():
            journal.close()


def _check(report: FileReport, refusal: str) -> None:
    for path, writing in report.undeclared.items():
        if may_exist(path):
            writes = writing or report.changes.get(path) is True
            raise TransferError(f"it has used {shown(path)}, which is not declared: {advice('outputs' if writes else 'inputs', path)}")
    if report.requests:
        raise TransferError(refusal)
