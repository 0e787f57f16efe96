package core

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client"
)

// A repeatError says how to repeat a submission whose outcome is unknown.
type repeatError struct {
	error
	outcome, remedy string
}

func (e repeatError) Error() string { return e.error.Error() + "; " + e.remedy }

func (e repeatError) Unwrap() error { return e.error }

// ExplainRepeat adds a remedy to the error of a submission whose outcome is unknown, unless it has one.
// The function remedy receives the request ID. Other errors are returned unchanged.
func ExplainRepeat(err error, remedy func(requestID string) string) error {
	e, unknown := errors.AsType[*client.UnknownOutcomeError](err)
	if _, explained := errors.AsType[repeatError](err); explained || !unknown {
		return err
	}
	return repeatError{err, e.Outcome(), remedy(e.RequestIDs[0])}
}

// ExplainOutcome adds the possible outcome of a failed submission, and a remedy, to err. Both are also shown after a
// timeout or an interruption.
func ExplainOutcome(err error, outcome, remedy string) error {
	return repeatError{error: fmt.Errorf("%w; %s", err, outcome), outcome: outcome, remedy: remedy}
}

// repeatWithFlag returns the remedy for a command whose submission may have been accepted.
func repeatWithFlag(c *cobra.Command) func(string) string {
	return func(requestID string) string {
		if c.Flags().Lookup("request-id") == nil {
			return "look for it with `shardy pipeline list` before you repeat the command"
		}
		return "to repeat it safely, run the command again with --request-id " + safetext.QuoteShell(requestID)
	}
}
