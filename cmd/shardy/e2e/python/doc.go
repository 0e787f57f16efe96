// Package python tests "shardy runtime" and Python scripts as jobs. The tests that run scripts need the directory that
// cmd/python-runtime/build.sh writes in the environment variable PYTHON_RUNTIME, and are skipped without it.
package python
