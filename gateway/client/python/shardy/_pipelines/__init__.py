"""Submits WebAssembly programs as pipelines, and reads their results. It knows nothing of Python functions.

Client is the entry point. _inputs and _sweep make chunks, _options and _segments determine the specification, within the
deployment's _limits. _submit sends both, with the chunks in _content and large ones in _blocks.

A Pipeline then follows the work: _results and _download read the outcomes, _hold and _order decide when they are
delivered, and _progress and _report describe the state and the checks. The executor uses the same modules for its own
pipelines.

- A submission has a request ID, so it takes effect at most once however often it is repeated.
- Every output is checked against its hash before the program sees it.
- The referee may replace a result until its pipeline completes. Results are therefore held back for a while, and a
  correction of one that was already delivered is reported.
- A wait for calls or for an upload MUST go through _signals, so that Ctrl-C interrupts it.

The hold is longer after a worker was caught, and counts towards timeouts. SIGHUP cancels a pipeline only during its
upload. If segments are impossible, the option segment raises FailedPreconditionError, whereas a time_limit alone logs a
warning.

A statement for several pipelines takes the first one's own bound, with a risk of 5%. The bounds of the others are
widened so that they share a further 1%, and never exceed the number of unchecked chunks. All chunks of a pipeline that
has not completed count as wrong. The checks of bytecode are complete, and are not counted. The statement says that
independent workers agreed if no worker was caught, no result was replaced, and the orchestrator has said so of every
pipeline that was not checked in full.

In a Report, max_wrong_per_million is the weakest bound of any one pipeline, and confidence_percent holds for each
separately. Failed chunks count in chunks and in omitted, which includes batches that were divided and sent again.
unconfirmed_omissions is the number of them that the referee has not confirmed.
"""
