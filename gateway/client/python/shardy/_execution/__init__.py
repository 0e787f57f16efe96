"""Runs an executor's calls as pipelines, and delivers their outcomes to futures.

Executor encodes each call with _functions, and passes it to _scheduler. That groups calls into batches, which are chunks,
into waves, which are parts of an input, and into runs, which are pipelines. _batching chooses the sizes, _runtime makes the
job template, _wave sends the batches, and _run reads their results. _outcomes and _instances decode those, and _notices
shows the text and the warnings that come with them.

Files travel on request. _declared reads them, _file_plan and _path_patterns guess which ones a call needs, _file_reports
decodes what the calls have requested and changed, and _outputs applies the changes.

- Workers may collude, so nothing in an output is trusted. A result can name only classes that the program has chosen, and
  a job can read and change only declared paths.
- The size of a batch and the guesses about files affect only the cost of a call, and never its result.
- A run's results may be held until it completes, so the end of its input MUST NOT depend on their delivery.
"""
