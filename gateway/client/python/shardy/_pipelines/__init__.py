"""Submits WebAssembly programs as pipelines, and reads their results. It knows nothing of Python functions.

Client is the entry point. _inputs and _sweep make chunks, _options and _segments determine the specification, and _submit
sends both. A Pipeline then follows the work: _results reads the outcomes, _hold and _order decide when they are delivered,
and _progress and _report describe the state and the checks. The executor uses the same modules for its own pipelines.

- A submission has a request ID, so it takes effect at most once however often it is repeated.
- Every output is checked against its hash before the program sees it.
- The referee may replace a result until its pipeline completes. Results are therefore held back for a while, and a
  correction of one that was already delivered is reported.
- A wait for calls or for an upload MUST go through _signals, so that Ctrl-C interrupts it.
"""
