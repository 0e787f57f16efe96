"""Examines the user's source code and the installed packages, to decide which code a job needs.

- _syntax, _definitions and _source find the text of a function, and the names that it refers to.
- _modules decides how each module reaches a job: in a runtime, in a package, or as one of the user's files. _installed,
  _packages, _native, _origin and _choice supply the facts about packages and runtimes.
- _effects and _reach remove the statements that a call cannot reach. _changes and _singletons find what a program may have
  changed since an import, and _traits what its jobs must prepare for.
- _secrets recognises credentials.

No analysis of Python is exact. A variable or a package that is left out therefore becomes a placeholder in the job, where
a use that the analysis has missed causes an error or a warning.

A user's module is sent without its comments and its main block. Its other parts are sent by these rules:

- A variable, a function or a class is sent if code that is sent has its name, also as an attribute or a string.
- A statement that uses one of those is sent with it, because it might change it. That excludes a statement which only
  reads a plain constant or path, or calls a function without state.
- Imports, and statements that may have another effect, such as random.seed(1), are always sent.
- All functions and classes are sent if the code uses __subclasses__, pickle or a similar library.
- The whole module is sent if the code uses it as a value, or uses globals, eval, import_module, query with a computed
  text or the like, or if packages lists it. The logger shardy.packages then marks it "(whole)".

A call that looks up an omitted variable, lists the module with vars or dir, or reads its file fails even if it catches
the exception. Code that reads the globals of a function or a frame gets a placeholder instead, which fails every use
but "is", type and callable. So do unittest.mock, attrs, pydantic and other libraries that are known to look up names in
a module.

An installed package is sent with its requirements even if only an uncalled function imports it. A native module is
omitted if the package can be imported without it. An optional import inside a package does not select a runtime. A
package that may be private must be listed, which covers its requirements. The first rule that applies decides, without
a network request:

1. A package from conda is private unless its channel is conda-forge, bioconda or pkgs/main.
2. One from a path or a URL is private.
3. Any other is private if a setting names an index other than PyPI, also a mirror or find-links, because pip and uv do
   not record the index. The settings are the variables PIP_* and UV_*, the configuration of pip, uv and PDM, and
   pyproject.toml, uv.toml, uv.lock, pdm.toml, Pipfile, requirements*.txt and requirements/*.txt in or above the working
   directory, the script's directory and the environment.
4. It is private if it has a classifier "Private ::", or no known licence. A licence is known from a classifier for OSI
   approval, the public domain or CC0, or if the field License or License-Expression has the text of the MIT or BSD
   licence or begins with a name such as MIT, BSD, Apache, GPL or MPL.

A job imports the user's files as they are now, so there is a warning if the body or a constant default of a function in
use was edited after the client's import. A function that travels without its module runs as it was defined, or raises
TransferError if its file has lost that definition. Other defaults, and code that pytest has rewritten, are not checked.
The warning is false if the program assigns to __defaults__, or defines a function twice and assigns the first one back.

The manual lists what counts as a credential. In a copy of the environment, every entry of eight or more characters
counts too, and so does a text that contains such an entry whose name has "key", "token", "secret" or a similar word. In
a dict of more than 16 plain words, "password" is an ordinary word. Installed packages are searched only for private
keys and known prefixes.
"""
