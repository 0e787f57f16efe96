"""Delivers results before a first check that needs hours more. Their pipeline is still running then."""

import time

from .._api._wire import Message
from .._errors import CorrectedError
from ._progress import Progress

UNCHECKED = "results are not checked yet"
CHANGED = "the results have changed since they were offered unchecked, so any that were read at that time may be wrong"


class Unchecked:
    """Lets the reading of one pipeline's results end before its check, and remembers whether it has."""

    def __init__(self, pipeline: str, *, accepted: bool) -> None:
        self.accepted = accepted
        self._pipeline = pipeline
        self._taken = False

    def request(self) -> Message:
        """Return the fields for WatchResults."""
        return {"acceptUnchecked": True} if self.accepted else {}

    def note(self, message: Message) -> None:
        """Follow a response of WatchResults."""
        self._taken = self._taken or message.get("unchecked", False)

    def pending(self, status: Progress) -> bool:
        """Report whether the results are complete although the pipeline is running."""
        return self._taken and status.state == "running"

    def check(self, status: Progress) -> None:
        """Raise CorrectedError, once, if the results that were read have changed since."""
        if self._taken and status.unchecked_output_changed:
            self._taken = False
            raise CorrectedError(f"pipeline {self._pipeline}: {CHANGED}: discard them, and read them again after wait()")

    def warning(self, status: Progress) -> str:
        hours = round((status.check_due - time.time()) / 3600)
        needs = f"needs about {hours} hours more" if hours > 1 else "has not ended"
        return (
            f"{UNCHECKED}, and rest on votes alone, because the referee's first check {needs}: "
            f'"shardy pipeline watch {self._pipeline}" waits for it and says whether they have changed; '
            "options=shardy.Options(wait_for_check=True) waits from the start"
        )
