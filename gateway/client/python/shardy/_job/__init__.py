"""Runs a batch of calls inside a job. The client sends these modules as source, under the same names that they have here.

_main reads the batch, and _rebuild builds the function from the steps that the client has captured. Around each call:

- _snapshot and _state undo its changes and _random seeds it, so that its result does not depend on its batch.
- _withheld, _omitted and _missing fail it if it uses something that only the client has. _imports, _guards and _checks
  import the user's modules in spite of such gaps.
- _watch, _numpy and _pandas note where it depends on the job's machine.
- _files and _os give it a view of the declared files.
- _results and _text collect its outcome, and _pages divides the output.

The client imports most of these modules too, for the formats and limits that both sides share.

- A module that the client imports MUST NOT change the interpreter at its import. Hooks are installed when a batch begins.
- A module may import only _job and _values from shardy, and MUST be listed in _execution._runtime.
- Every job pays for the imports of _main, so a module that few jobs need is imported on first use.
- The sources are part of each job's input. After any edit, earlier verdicts are no longer reused.

Several modules tell this code from the user's by the names of the modules on the stack, and by the directory shardy.
"""
