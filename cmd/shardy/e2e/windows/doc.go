// Package windows tests the binary for Windows under Wine: the worker and the client with an
// orchestrator on Linux, and the dev command.
package windows
