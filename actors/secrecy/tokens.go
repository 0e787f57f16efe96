package secrecy

import (
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// CutTokenHashes redacts the hashes of API tokens from a record's fact and envelope in place, and
// reports whether the record is about a token. No role may see them, because a person may have chosen
// a secret that can be guessed from its hash. The envelope's digest would serve the same purpose, so it
// is removed too. Either argument may be nil, and both MUST be private copies.
func CutTokenHashes(f events.Fact, env *eventv1.Envelope) bool {
	cut := false
	for _, s := range catalog.Secrets(f, env.GetCommand()) {
		if s.TokenHash != nil {
			*s.TokenHash = nil
			cut = true
		}
	}
	if cut && env != nil {
		env.Digest = nil
	}
	return cut
}
