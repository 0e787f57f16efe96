package orchestrator

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
)

func TestPipelinesWaitForAnUnavailableStoreButNotForAMissingBlob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := []error{blobs.ErrUnavailable, events.ErrUnavailable, blobs.ErrNotFound, nil}
		_, err := whenAvailable(t.Context(), func() (_ []byte, err error) {
			err, answers = answers[0], answers[1:]
			return nil, err
		})
		if !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("got %v", err)
		}
	})
}
