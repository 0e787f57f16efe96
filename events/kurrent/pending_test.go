package kurrent

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events"
)

// TestRegisterReopensOnlyBrokenStreams uses streams that have ended before they take a request.
func TestRegisterReopensOnlyBrokenStreams(t *testing.T) {
	broken, redirect := unavailable("connection reset"), &notLeaderError{addr: "127.0.0.1:2113"}
	for _, c := range []struct {
		name  string
		ends  []error // of the first streams; later ones stay open
		opens int
		want  error
	}{
		{name: "open", opens: 1},
		{name: "broken twice", ends: []error{broken, broken}, opens: 3},
		{name: "broken three times", ends: []error{broken, broken, broken}, opens: 3, want: broken},
		{name: "ended by another request", ends: []error{events.ErrTooLarge}, opens: 2},
		{name: "unsupported", ends: []error{events.ErrUnsupported}, opens: 1, want: events.ErrUnsupported},
		{name: "not the leader", ends: []error{redirect}, opens: 1, want: redirect},
	} {
		t.Run(c.name, func(t *testing.T) {
			opens := 0
			stream, first, err := register(func() (*pendingCalls[string], error) {
				stream := new(pendingCalls[string])
				stream.init()
				if opens < len(c.ends) {
					stream.close(c.ends[opens])
				}
				opens++
				return stream, nil
			}, "request")
			if !errors.Is(err, c.want) || opens != c.opens {
				t.Fatalf("opened %d streams and returned %v, want %d and %v", opens, err, c.opens, c.want)
			}
			if _, pending := stream.remove(first); pending != (c.want == nil) {
				t.Errorf("the request is pending: %t", pending)
			}
		})
	}
}
