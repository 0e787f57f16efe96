package orchestrator

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// Other members begin transfers between the first and the second part of this one.
func TestStateIsNeverJoinedFromTwoExports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2*statePartBytes + 1
		for others, want := range []error{nil, nil, errNoState} {
			var x exports
			version := byte(0)
			current := func() ([]byte, error) {
				version++
				return bytes.Repeat([]byte{version}, size), nil
			}
			got, err := fetchState("p", func(q *clusterv1.StateQuery) (*clusterv1.StatePart, error) {
				for i := 0; i < others && q.Offset == statePartBytes; i++ {
					time.Sleep(exportLifetime)
					if part, err := x.part(&clusterv1.StateQuery{}, current); err != nil || part.Data[0] == 1 {
						t.Fatalf("a later transfer got the first export, or %v", err)
					}
				}
				return x.part(q, current)
			})
			if !errors.Is(err, want) || err == nil && !bytes.Equal(got, bytes.Repeat([]byte{1}, size)) {
				t.Errorf("with %d other transfers: got %d bytes and %v, want the first export or %v", others, len(got), err, want)
			}
		}
	})
}
