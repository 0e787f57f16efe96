package esdbserver

import (
	"context"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestStageVerifiesHash(t *testing.T) {
	s := &Server{log: memlog.New()}
	ctx := context.WithValue(t.Context(), callerKey{}, caller{role: RoleCluster})
	sum := sha256.Sum256([]byte("right"))
	for data, want := range map[string]error{"right": nil, "wrong": events.ErrInvalid} {
		if err := s.stage(ctx, linkwire.Blob{Sum: sum[:], Data: []byte(data)}); !errors.Is(err, want) {
			t.Errorf("staging the %s content: %v", data, err)
		}
	}
}
