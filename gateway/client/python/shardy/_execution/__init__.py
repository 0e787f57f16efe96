"""Runs an executor's calls as pipelines, and delivers their outcomes to futures.

Executor encodes each call with _functions, and passes it to _scheduler. That groups calls into batches, which are chunks,
into waves, which are parts of an input, and into runs, which are pipelines. _batching chooses the sizes, _runtime and
_memory make the job template, _wave sends the batches, and _run reads their results. _outcomes and _instances decode
those, and _notices shows the text and the warnings that come with them.

Files travel on request. _declared reads them, _file_plan and _path_patterns guess which ones a call needs, _file_reports
decodes what the calls have requested and changed, and _outputs applies the changes.

- Workers may collude, so nothing in an output is trusted. A result can name only classes that the program has chosen, and
  a job can read and change only declared paths.
- The size of a batch and the guesses about files affect only the cost of a call, and never its result.
- A run's results may be held until it completes, so the end of its input MUST NOT depend on their delivery.

The following rules complete docs/reference/python-client.md. Many are implemented in _job, but are stated here because
the text of that package is sent with every job.

Calls
-----
Submitting blocks while 131,072 calls or 256 MiB wait to be sent. A call can be cancelled until it is done, so running()
is always false. If the initializer raises an exception, every call of its batch fails. Each batch that fails and is
divided remains as a dead letter. SIGTERM and SIGHUP cancel the calls if the main thread has created the executor and
the program has no handler. In the child of a fork, waiting for the parent's calls raises RuntimeError.

The client sets the attributes of a result directly, and calls only the __hash__ and __eq__ of keys. A result's
__getstate__ and __setstate__ both run in the job. Shared references are kept, so a small result can have a very long
repr. Printed text appears, with control characters escaped, when the outcome of its call or a later one is read, and
otherwise at shutdown.

State
-----
A job undoes a call's changes to self, bound arguments, closures, defaults, and the globals and classes of the user's
code. It does not undo entries of functools.cache or the state of libraries. A value with more than about 100 objects or
2,000 items is compared with its original only after calls 1, 4, 16 and so on, and after the last. If it has changed,
the calls since the previous comparison are repeated, and the rest of the batch is slower. A change that a later call
undoes exactly is not noticed. The copy of a memmap or of shared memory is compared after each call unless it has the
mode "r", and a change is a RuntimeError that the function cannot catch.

Missing packages
----------------
A statement at the top level of a module is abandoned if it uses a placeholder, or fails for lack of an environment
variable. In a plain class or a dataclass, each assignment counts by itself. The default of a parameter or a field keeps
its placeholder, and annotations are not uses. There is a warning unless the statement involves only placeholders, plain
data and functions without side effects. A class of the script or a listed package that needs a missing package is a
TransferError. Modules with placeholders, and the user's modules that are imported with them, are compiled in every job.

"is None", callable and type count as uses of a placeholder, except that an imported module is known not to be None.
Each such test costs a function call. A library's own tests of identity cannot be intercepted, so the job receives the
None, True or False of each variable that only one statement sets. There is a warning if an import stores the
placeholder of another such value, of a sentinel or of an enum's member.

There is also a warning if code looks for a missing package in sys.modules or with find_spec, if a library fails for
lack of a module, and if a library continues without one that the client has. Known accelerators, a library's own native
modules, and the imports of the runtime's libraries while they load do not count. A plugin that only changes how a
library computes is lost without a warning.

Warnings
--------
The standard library's own use of the clock raises no warning, nor do the default dates of an openpyxl workbook until it
is saved, or those of a ZIP archive unless it leaves the job. A system error that is raised or returned unchanged gets
the client's number, and comparing errno with a name of the module errno is safe. If the program ignores all warnings,
those about missing packages go to the logger shardy.platform, unless a filter names PlatformWarning.

Files
-----
These uses of declared files raise a warning, and otherwise have the stated outcome:

- A setuid, setgid or sticky bit, write access for everybody against the umask, and bits that would deny the user access
  are dropped. The other bits apply. The permissions of an existing directory do not change.
- A copied or renamed directory of the outputs has the current time.
- The time of a link, of a written file or of a directory in or above the outputs is 0, as are fields such as st_atime,
  st_ctime and st_uid. tarfile records such a time as 1970 and zipfile as 1980, and tarfile always records the owner 0.
- Other times in a ZIP archive are in UTC. That raises a warning only if the client's zone differs.

Random numbers
--------------
A call's numbers follow from the seed, the number of the submission and the item's index. Code counts as able to draw,
and so depends on the seed for reuse, if it or its packages mention NumPy, pandas or a source of random numbers. A
generator that a function creates without a seed behaves like the module random, or like os.urandom if the code mentions
uuid, secrets, urandom or SystemRandom. An unseeded global generator of an imported module or of the initializer is
created again for each call.

Pipelines
---------
A map takes the function's other waiting calls into its pipeline, whose input ends with its last batch. A further
pipeline begins in these cases:

- With a buffersize or joblib, later calls wait for earlier results. They join the pipeline while any of its batches is
  being computed, or if batches take longer than hold. Otherwise, and with a bound, each window is a pipeline.
- A loop of submit may depend on earlier results, so no pipeline waits for it. Its batches depend on timing, which
  limits reuse.
- A batch is divided after the input has ended, or a result needs several pages.
- A call needs more memory, a large or repeated argument, further code, files in common with other calls, or more than 8
  MiB of its own files. All jobs of a pipeline have the same memory and shared data.
- The input reaches 65,536 batches or 256 MiB, counting 100 bytes more for each call, because the client keeps it in
  memory.
- No batch is sent for 12 hours, because an open input expires.
- A callback takes more than a second, or the next 4,096 items do while no batch is being computed, because that code
  may be waiting for a result.

Corrections
-----------
A whole map waits for the referee before its last value, also through zip or without "with". Futures wait at the end of
the "with" block or in shutdown, and an abandoned map does not wait. After a correction, futures get their new outcomes,
but callbacks do not run again. A future that the program no longer refers to counts as read.

An executor raises a VerificationWarning once, after a pipeline has ended: when a result is next read, before the last
value of a map, or at shutdown or exit. It raises one more if a worker is caught later. A pipeline that a restore has
lost causes none, because its replacement computes all its batches again, but the statement counts it as unchecked.
"""
