package core

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/mesh/verify"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// These are the exit codes of shardy. They are documented in cmd/shardy/JSON.md and in the help of the
// root command.
const (
	ExitOK          = cmdline.ExitOK
	ExitFailed      = cmdline.ExitFailed
	ExitUsage       = cmdline.ExitUsage
	ExitNotFound    = cmdline.ExitNotFound
	ExitRefused     = cmdline.ExitRefused
	ExitUnavailable = cmdline.ExitUnavailable
	ExitTimeout     = cmdline.ExitTimeout
)

// Usagef formats an error that makes the command exit with [ExitUsage].
func Usagef(format string, args ...any) error {
	return &cmdline.ExitError{Code: ExitUsage, Err: fmt.Errorf(format, args...)}
}

// Exitf formats an error that makes the command exit with the given code.
func Exitf(code int, format string, args ...any) error {
	return &cmdline.ExitError{Code: code, Err: fmt.Errorf(format, args...)}
}

// A Status is the exit status of another program, which shardy passes on without a message.
type Status int

func (s Status) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// inTimeError is a timeout that ended a command before --timeout had expired.
type inTimeError struct{ error }

func (e inTimeError) Unwrap() error { return e.error }

// endedInTime keeps the error of a command whose --timeout has not expired from being reported as that
// timeout. Unless the command has chosen the exit code, something else has not answered in time.
func endedInTime(err error) error {
	if ExitCode(err) != ExitTimeout {
		return err
	}
	if _, chosen := chosenCode(err); chosen {
		return inTimeError{err}
	}
	return &cmdline.ExitError{Code: ExitUnavailable, Err: err}
}

var exitCodes = map[connect.Code]int{
	connect.CodeNotFound:           ExitNotFound,
	connect.CodeInvalidArgument:    ExitRefused,
	connect.CodeAlreadyExists:      ExitRefused,
	connect.CodePermissionDenied:   ExitRefused,
	connect.CodeUnauthenticated:    ExitRefused,
	connect.CodeFailedPrecondition: ExitRefused,
	connect.CodeResourceExhausted:  ExitRefused,
	connect.CodeUnavailable:        ExitUnavailable,
	connect.CodeDeadlineExceeded:   ExitTimeout,
}

var kindCodes = map[submit.ErrorKind]int{
	submit.Invalid: ExitUsage,
	submit.Refused: ExitRefused,
	submit.Failed:  ExitFailed,
}

// chosenCode returns the code of the first error in err's tree that determines one. Two types do that, and either may
// wrap the other, so errors.As cannot tell which is the first.
func chosenCode(err error) (code int, ok bool) {
	switch e := err.(type) {
	case *cmdline.ExitError:
		return e.Code, true
	case *submit.Error:
		return kindCodes[e.Kind], true
	case interface{ Unwrap() error }:
		return chosenCode(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			if code, ok := chosenCode(inner); ok {
				return code, true
			}
		}
	}
	return 0, false
}

// ExitCode returns the exit code for a non-nil error. A code that was attached with [Exitf],
// [Usagef] or [Usage], or that follows from a [submit.Error], takes precedence. Otherwise the code
// follows from the error's type or its Connect code.
func ExitCode(err error) int {
	if code, ok := chosenCode(err); ok {
		return code
	}
	if errors.Is(err, client.ErrUnavailable) {
		return ExitUnavailable
	}
	if _, ok := errors.AsType[*dataset.InputError](err); ok {
		return ExitUsage
	}
	if _, ok := errors.AsType[*verify.RejectedError](err); ok {
		return ExitRefused
	}
	if Reason(err) == "BAD_POSITION" { // Only a flag can supply a position that the log does not have.
		return ExitUsage
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return ExitTimeout
	}
	if code, ok := exitCodes[connect.CodeOf(err)]; ok {
		return code
	}
	switch {
	case errors.Is(err, storage.ErrMismatch):
		return ExitRefused
	case errors.Is(err, blobs.ErrUnavailable):
		return ExitUnavailable
	case errors.Is(err, fs.ErrNotExist):
		return ExitNotFound
	}
	return ExitFailed
}

// jsonError is the form in which --json prints an error.
type jsonError struct {
	Error  string `json:"error"`
	Exit   int    `json:"exit"`
	Code   string `json:"code,omitempty"`   // Connect code, for example not_found
	Reason string `json:"reason,omitempty"` // typed reason from the API or the ledger, for example JOB_DECIDED
	// Statement says how well the partial output of a failed or cancelled pipeline was checked.
	Statement string `json:"statement,omitempty"`
}

// A reasoner is an error that supplies the reason field of a [jsonError].
type reasoner interface {
	error
	FailureReason() string
}

// ReportError prints err to stderr and returns its exit code.
func (a *App) ReportError(err error) int {
	if status, ok := errors.AsType[Status](err); ok {
		return int(status)
	}
	message := safetext.RedactText(err.Error())
	f := jsonError{Error: message, Exit: ExitCode(err)}
	_, inTime := errors.AsType[inTimeError](err)
	switch {
	case f.Exit == ExitTimeout && a.Timeout > 0 && !inTime:
		f.Error = fmt.Sprintf("timed out after %s", a.Timeout)
	case errors.Is(err, context.Canceled) || connect.CodeOf(err) == connect.CodeCanceled:
		f.Error = "interrupted"
	}
	if e, ok := errors.AsType[repeatError](err); ok && f.Error != message {
		f.Error += "; " + safetext.RedactText(e.outcome+"; "+e.remedy)
	}
	if e, ok := errors.AsType[*connect.Error](err); ok {
		f.Code, f.Reason = e.Code().String(), Reason(e)
	}
	if e, ok := errors.AsType[reasoner](err); ok {
		f.Reason = e.FailureReason()
	}
	if e, ok := errors.AsType[*client.EndedError](err); ok {
		f.Statement = e.Pipeline.GetStatement()
	}
	if !a.JSON {
		if f.Error == message {
			for _, text := range cmdline.ErrorLines(err) {
				a.LogLine("shardy: " + text)
			}
		} else {
			a.LogLine("shardy: " + f.Error)
		}
		if f.Exit == ExitUsage {
			a.LogLine("shardy: see --help for usage")
		}
		return f.Exit
	}
	line, jerr := json.Marshal(f)
	if jerr != nil {
		line = []byte(`{"error":"unprintable","exit":1}`)
	}
	a.LogLine(string(line))
	return f.Exit
}

// Reason returns the typed reason that the orchestrator gave for err, such as JOB_DECIDED, or "".
func Reason(err error) string { return client.Reason(err) }

// RejectedJobError converts the rejection of one job in a batch to a Connect error.
func RejectedJobError(j *operatorv1.SubmittedJob) error {
	return connect.NewError(connect.Code(j.Code), errors.New(j.Detail))
}

// Usage marks err as a usage error, which makes the command exit with code 2.
func Usage(err error) error { return &cmdline.ExitError{Code: ExitUsage, Err: err} }
