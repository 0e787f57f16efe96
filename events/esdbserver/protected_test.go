package esdbserver

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/rooms"
)

// TestEveryEntityTypeIsProtected makes sure that the streams of a new entity type are not writable
// by external clients.
func TestEveryEntityTypeIsProtected(t *testing.T) {
	for _, k := range rooms.All() {
		if !slices.Contains(DefaultProtected(), k.Prefix()+"-") {
			t.Errorf("DefaultProtected lacks the streams of %s, so any writer may write to them", k.Prefix())
		}
	}
}
