package gateway_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// weighingHost is a fakeHost with a fleet that is large enough for weights.
type weighingHost struct{ *fakeHost }

func (weighingHost) UsesWeights() bool { return true }

// sizedChallenges gives fake compute challenges the inputs of real ones.
type sizedChallenges struct{ gateway.Challenges }

func (s sizedChallenges) Take(ctx context.Context, kind eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	c, err := s.Challenges.Take(ctx, kind, size)
	q := challenge.Question{Kind: challenge.Compute, Nonce: sha256.Sum256(c.Nonce), Size: uint32(size / challenge.FlopPerRound)}
	c.Input = q.Input()
	c.Digest = sha256.Sum256(reversed(c.Input))
	return c, err
}

// A slowMachine takes a millisecond of one core for each round of a challenge.
type slowMachine struct {
	cores   chan struct{}
	guesses bool // it answers at once, and wrongly, if no core is free
	runs    atomic.Int64
}

func (*slowMachine) Load(context.Context, [32]byte, []byte) error { return nil }

func (m *slowMachine) Run(_ context.Context, t agent.Task) (agent.Result, error) {
	m.runs.Add(1)
	select {
	case m.cores <- struct{}{}:
	default:
		if m.guesses {
			return agent.Result{}, nil
		}
		m.cores <- struct{}{}
	}
	time.Sleep(time.Duration(binary.LittleEndian.Uint32(t.Input[4:])) * time.Millisecond)
	<-m.cores
	return agent.Result{Output: reversed(t.Input)}, nil
}

func TestNetworkProvesOnlyTheCoresThatItHas(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		keys, claim, cores int
		guesses            bool
		want               uint32
	}{
		"truthful":            {keys: 1, claim: 24, cores: 24, want: 24},
		"exaggerated":         {keys: 1, claim: 1000, cores: 1, want: 1},
		"guessing":            {keys: 1, claim: 16, cores: 1, guesses: true, want: 0},
		"several machines":    {keys: 3, claim: 2, cores: 6, want: 6},
		"keys of one machine": {keys: 3, claim: 2, cores: 2, want: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newPipeRig(t, func(_ *gateway.Config, d *gateway.Deps) {
				d.Orchestrator = weighingHost{d.Orchestrator.(*fakeHost)}
				d.Challenges = sizedChallenges{d.Challenges}
			})
			machine := &slowMachine{cores: make(chan struct{}, c.cores), guesses: c.guesses}
			_, owner, _ := ed25519.GenerateKey(nil)
			var public ed25519.PublicKey
			for range c.keys {
				public = new(link).startAgent(t, r, func(cfg *agent.Config) {
					cfg.OwnerKey = owner
					cfg.Runner = machine
					cfg.Profile = honestProfile()
					cfg.Profile.Cores = uint32(c.claim)
				}).PublicKey()
			}
			time.Sleep(10 * time.Minute)
			if got := r.host.waitReady(t, public).Throughput; got.Cores != c.want {
				t.Errorf("%s: proved %+v, want %d cores", name, got, c.want)
			}
			if n := machine.runs.Load(); n > 2000 {
				t.Errorf("%s: %d challenges in ten minutes", name, n)
			}
		})
	}
}
