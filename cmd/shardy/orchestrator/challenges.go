package orchestrator

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/admission/puzzle"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// challenges creates benchmark challenges on demand. It is safe for concurrent use.
type challenges struct {
	key   []byte // determines the answers; see package puzzle
	blobs blobStore
	cpus  *semaphore.Weighted // keeps a flood of new workers from filling the scheduler's queues

	// Benchmark plans use only a few sizes, which bounds both maps.
	metered sync.Map // a meteredModule for each challenge.Question without its nonce
	public  sync.Map // the time.Time at which each module that workers may fetch was last stored, by hash
}

type meteredModule struct {
	name [32]byte
	code []byte
}

const pageBytes = 64 << 10 // size of a WebAssembly page

func newChallenges(key []byte, blobs blobStore) *challenges {
	return &challenges{key: key, blobs: blobs, cpus: semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)))}
}

// Take returns a new challenge of the given kind and size.
func (c *challenges) Take(ctx context.Context, kind eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	if kind == eventv1.ChallengeKind_CHALLENGE_KIND_GPU {
		return c.gpuChallenge(ctx, int(min(size, challenge.MaxSide+1)))
	}
	q, err := newQuestion(kind, size)
	if err != nil {
		return gateway.Challenge{}, err
	}
	module, err := c.meter(q)
	if err != nil {
		return gateway.Challenge{}, err
	}
	if err := c.publish(ctx, module.name, module.code); err != nil {
		return gateway.Challenge{}, err
	}
	if err := c.cpus.Acquire(ctx, 1); err != nil {
		return gateway.Challenge{}, err
	}
	defer c.cpus.Release(1)
	return gateway.Challenge{
		Nonce: q.Nonce[:], Module: module.name, Input: puzzle.Input(c.key, q), Digest: sha256.Sum256(puzzle.Answer(c.key, q)),
		FuelLimit: q.Fuel(), Fuel: puzzle.Fuel(q), Work: q.Work(),
	}, nil
}

// isPublic reports whether sum names a challenge module, which workers may fetch before they have
// passed the benchmark.
func (c *challenges) isPublic(sum [32]byte) bool {
	_, ok := c.public.Load(sum)
	return ok
}

var errChallengeKind = errors.New("no such challenge")

func newQuestion(kind eventv1.ChallengeKind, size uint64) (challenge.Question, error) {
	var nonce [challenge.NonceSize]byte
	if _, err := rand.Read(nonce[:]); err != nil {
		return challenge.Question{}, err
	}
	switch kind {
	case eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE:
		return challenge.NewCompute(size, nonce)
	case eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY:
		return challenge.NewMemory(size, nonce)
	}
	return challenge.Question{}, fmt.Errorf("%w: kind %v", errChallengeKind, kind)
}

// meter returns the question's module with fuel metering.
func (c *challenges) meter(q challenge.Question) (meteredModule, error) {
	clear(q.Nonce[:])
	if known, ok := c.metered.Load(q); ok {
		return known.(meteredModule), nil
	}
	code, err := wasm.Rewrite(q.Module(), wasm.Options{Limits: wasm.Limits{MemoryPages: challenge.MaxMemory / pageBytes}})
	if err != nil {
		return meteredModule{}, err
	}
	m := meteredModule{name: wasm.Name(code), code: code}
	c.metered.Store(q, m)
	return m, nil
}

// republishInterval is shorter than the pause after which a worker that could not fetch a module is tested again.
const republishInterval = time.Second

// publish makes a module available to workers that have not passed the benchmark yet. No event
// refers to the module, so the removal of unreferenced blobs may delete it at any time. It is
// therefore stored again unless that has just been done.
func (c *challenges) publish(ctx context.Context, name [32]byte, module []byte) error {
	if stored, ok := c.public.Load(name); ok && time.Since(stored.(time.Time)) < republishInterval {
		return nil
	}
	if _, err := c.blobs.Put(ctx, module); err != nil {
		return err
	}
	c.public.Store(name, time.Now())
	return nil
}
