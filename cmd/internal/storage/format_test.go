package storage

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestStoresOfNewerReleaseAreRefused(t *testing.T) {
	write := func(s Stores, stream, fact string, rules uint32) {
		origin := events.Origin{ID: events.NewCommandID([]byte(rand.Text())), Rules: rules}
		drafts, err := events.Encode(origin, []events.Fact{new(eventv1.MemberLeft)})
		must(t, err)
		drafts[0].Type = fact
		_, err = s.Log.Append(t.Context(), stream, events.Any, drafts...)
		must(t, err)
	}
	mark := func(s Stores, text string) {
		must(t, os.WriteFile(filepath.Join(s.Dir, formatFile), []byte(text), 0o600))
	}
	for name, upgrade := range map[string]func(Stores){
		"rules of the directory": func(s Stores) { mark(s, fmt.Sprintf(`{"rules":%d}`, actors.Rules+1)) },
		"fact of the directory":  func(s Stores) { mark(s, `{"rules":1,"facts":["TokenSuspended"]}`) },
		"rules in the log":       func(s Stores) { write(s, "shard-1", "MemberLeft", actors.Rules+1) },
		"fact in the log":        func(s Stores) { write(s, "shard-1", "ShardSplit", actors.Rules) },
		"before foreign events": func(s Stores) {
			write(s, membersAddress.Stream(), "MemberLeft", actors.Rules+1)
			for range sampleEvents {
				write(s, "orders", "Placed", 0)
			}
		},
	} {
		s := used(t)
		must(t, RecordFormat(s.Dir))
		write(s, "orders", "Placed", actors.Rules+1)
		must(t, serve(t, s))
		upgrade(s)
		_, verifyErr := s.Verify(t.Context())
		_, adoptErr := s.Adopt(t.Context())
		for i, err := range []error{verifyErr, adoptErr, serve(t, s)} {
			if !errors.Is(err, errNewer) {
				t.Errorf("%s: call %d returned %v", name, i, err)
			}
		}
	}
}
