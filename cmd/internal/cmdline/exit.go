// Package cmdline holds the conventions that the command lines of shardy and shardy-worker share: exit codes, help with
// groups of flags, the syntax of numbers and addresses, the cache directory, and the escaping of untrusted text.
package cmdline

import (
	"errors"
	"fmt"
	"strings"
)

// These are the exit codes, which cmd/shardy/JSON.md documents.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitRefused     = 4
	ExitUnavailable = 5
	ExitTimeout     = 6
)

// Usage marks err as a usage error, which makes the command exit with [ExitUsage].
func Usage(err error) error { return &ExitError{Code: ExitUsage, Err: err} }

// Usagef formats a usage error.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// ExitError is an error with an explicit exit code.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string { return e.Err.Error() }

func (e *ExitError) Unwrap() error { return e.Err }

// ClassifyCobraError turns cobra's untyped errors for unknown commands and missing flags into usage errors.
// It returns other errors unchanged.
func ClassifyCobraError(err error) error {
	if _, ok := errors.AsType[*ExitError](err); !ok && isUnknownCommand(err) {
		return Usagef("%w", err)
	}
	return err
}

func isUnknownCommand(err error) bool {
	return strings.HasPrefix(err.Error(), "unknown command") || strings.HasPrefix(err.Error(), "required flag")
}

// ErrorLines returns one line for each error that [errors.Join] combined into err. It does not
// split the text of a single error, which may be untrusted, at its line breaks.
func ErrorLines(err error) []string {
	if e := errors.Unwrap(err); e != nil && e.Error() == err.Error() {
		return ErrorLines(e)
	}
	several, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []string{err.Error()}
	}
	var lines []string
	for _, e := range several.Unwrap() {
		lines = append(lines, ErrorLines(e)...)
	}
	if strings.Join(lines, "\n") != err.Error() { // err adds text of its own to the errors that it wraps.
		return []string{err.Error()}
	}
	return lines
}
