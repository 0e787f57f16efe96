package operator

import (
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// A lostContentError means that content to which the log refers is damaged or missing. Unlike other losses of data, it
// is described to the client, which can repair it.
type lostContentError struct {
	sum   []byte
	cause error // the store's error
}

func (e *lostContentError) Error() string {
	state := "missing"
	if errors.Is(e.cause, blobs.ErrCorrupt) {
		state = "damaged"
	}
	return fmt.Sprintf("the content %x is %s in the orchestrator's blob store; "+
		"submit the work again as new work, which uploads or computes that content again", e.sum, state)
}

func (e *lostContentError) Unwrap() error { return e.cause }

// isLost reports whether an error of the blob store means that a blob is damaged or missing.
func isLost(err error) bool {
	return errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt)
}

// openError converts an error from opening content to which the log refers.
func openError(sum []byte, err error) error {
	if isLost(err) {
		return &lostContentError{sum: sum, cause: err}
	}
	return err
}

// readError converts an error from reading such content.
func readError(sum []byte, err error) error {
	if isLost(err) {
		return &lostContentError{sum: sum, cause: err}
	}
	return fmt.Errorf("%w: content %x: %v", events.ErrUnavailable, sum, err) // Wrapping would expose io.EOF.
}
