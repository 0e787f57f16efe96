package token

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact. It updates the maps of s in place, so that loading takes linear time.
func Evolve(s State, fact events.Fact) (State, error) {
	if f, ok := fact.(interface{ GetTokenSha256() []byte }); ok && len(f.GetTokenSha256()) != sha256.Size {
		return s, fmt.Errorf("token: %w: %s has no valid hash", events.ErrMalformed, events.TypeOf(fact))
	}
	switch f := fact.(type) {
	case *eventv1.TokenCreated:
		s.Tokens[f.Name] = f
	case *eventv1.TokenRevoked:
		s.Revoked[Hash(f.TokenSha256)] = true
		s.Revocations++
		if bytes.Equal(s.Tokens[f.Name].GetTokenSha256(), f.TokenSha256) {
			delete(s.Tokens, f.Name)
		}
	default:
		return s, fmt.Errorf("token: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}
