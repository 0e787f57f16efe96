package orchestrator

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

// The host retries a pipeline's step after events.ErrUnavailable, and fails the pipeline after any other error.
func TestOnlyAnOutageOfTheBlobStoreCountsAsUnavailable(t *testing.T) {
	for cause, want := range map[error]bool{blobs.ErrUnavailable: true, blobs.ErrNotFound: false, blobs.ErrCorrupt: false} {
		err := asLogError(cause)
		if errors.Is(err, events.ErrUnavailable) != want || !errors.Is(err, cause) {
			t.Errorf("%v became %v; unavailable should be %v", cause, err, want)
		}
	}
}
