// Package core holds the code that all command groups share: the API client with its failover and retries, settings and
// saved contexts, text and JSON output, input and output files, flag types, and the mapping of errors to exit codes.
//
// A command is a function that takes the [App] of the current invocation and returns a cobra command. It prints through
// the methods of App, which escape control characters in untrusted text.
package core
