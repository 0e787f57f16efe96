"""Examines the user's source code and the installed packages, to decide which code a job needs.

- _syntax, _definitions and _source find the text of a function, and the names that it refers to.
- _modules decides how each module reaches a job: in a runtime, in a package, or as one of the user's files. _installed,
  _packages, _native, _origin and _choice supply the facts about packages and runtimes.
- _effects and _reach remove the statements that a call cannot reach. _changes and _singletons find what a program may have
  changed since an import, and _traits what its jobs must prepare for.
- _secrets recognises credentials.

No analysis of Python is exact. A variable or a package that is left out therefore becomes a placeholder in the job, where
a use that the analysis has missed causes an error or a warning.
"""
