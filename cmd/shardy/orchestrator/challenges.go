package orchestrator

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxChallengeSizes limits the combinations of kind and size that are prepared in advance.
// Benchmark plans use only a few.
const maxChallengeSizes = 16

// challenges is a pool of benchmark challenges whose answers the orchestrator has computed in its
// own sandbox. Each challenge is handed out once and then replaced in the background, so a burst of
// new workers causes no more background work than the challenges that it consumes.
type challenges struct {
	box   *sandbox.Sandbox
	blobs blobStore
	keep  int // challenges kept ready per kind and size
	log   *slog.Logger

	mu    sync.Mutex
	ready map[challengeKey][]gateway.Challenge
	// FIFO queue of challenges to prepare; an entry is skipped if enough of its kind and size are
	// ready
	refills []challengeKey
	modules map[[32]byte][]byte // code of the challenge modules that workers may fetch, by SHA-256
	wake    chan struct{}
}

const pageBytes = 64 << 10 // size of a WebAssembly page

type challengeKey struct {
	kind eventv1.ChallengeKind
	size uint64
}

func newChallenges(box *sandbox.Sandbox, blobs blobStore, keep int, log *slog.Logger) *challenges {
	return &challenges{
		box: box, blobs: blobs, keep: keep, log: log,
		ready: map[challengeKey][]gateway.Challenge{}, modules: map[[32]byte][]byte{}, wake: make(chan struct{}, 1),
	}
}

// Take returns a prepared challenge of the given kind and size. If none is ready, it prepares one
// before it returns. GPU challenges are always created on demand.
func (c *challenges) Take(ctx context.Context, kind eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	if kind == eventv1.ChallengeKind_CHALLENGE_KIND_GPU {
		return c.gpuChallenge(ctx, int(min(size, challenge.MaxSide+1)))
	}
	key := challengeKey{kind, size}
	c.mu.Lock()
	list, known := c.ready[key]
	if !known && len(c.ready) < maxChallengeSizes {
		c.ready[key] = nil
		known = true
	}
	if known {
		c.refills = append(c.refills, key)
	}
	var made gateway.Challenge
	if n := len(list) - 1; n >= 0 {
		// Copy the element now: refill may overwrite it as soon as mu is released.
		made, c.ready[key] = list[n], list[:n]
	}
	module := c.modules[made.Module]
	c.mu.Unlock()
	select {
	case c.wake <- struct{}{}:
	default:
	}
	switch {
	case len(list) == 0:
		return c.prepare(ctx, key)
	case module != nil:
		return made, c.publish(ctx, made.Module, module)
	}
	return made, nil
}

// refill prepares replacements for challenges that were taken, until ctx ends. The sandbox runs at
// low priority and is shared with calls to Take that found the pool empty.
func (c *challenges) refill(ctx context.Context) {
	for {
		key, ok := c.nextRefill()
		if !ok {
			select {
			case <-c.wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		made, err := c.prepare(ctx, key)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			c.log.Error("cannot prepare a benchmark challenge", "kind", key.kind, "size", key.size, "error", err)
			continue
		}
		c.mu.Lock()
		c.ready[key] = append(c.ready[key], made)
		c.mu.Unlock()
	}
}

// nextRefill dequeues entries of c.refills until it finds a kind and size with fewer than c.keep
// challenges ready, and reports whether it found one.
func (c *challenges) nextRefill() (challengeKey, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.refills) > 0 {
		key := c.refills[0]
		c.refills = c.refills[1:]
		if len(c.ready[key]) < c.keep {
			return key, true
		}
	}
	return challengeKey{}, false
}

// isPublic reports whether sum names a challenge module, which workers may fetch before they have
// passed the benchmark.
func (c *challenges) isPublic(sum [32]byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.modules[sum] != nil
}

var errChallengeKind = errors.New("no such challenge")

// prepare creates a challenge with a random nonce and computes its answer.
func (c *challenges) prepare(ctx context.Context, key challengeKey) (gateway.Challenge, error) {
	q, err := newQuestion(key)
	if err != nil {
		return gateway.Challenge{}, err
	}
	name, err := c.loadModule(ctx, q)
	if err != nil {
		return gateway.Challenge{}, err
	}
	res, err := c.box.Run(ctx, sandbox.Task{Module: name, Input: q.Input(), FuelLimit: q.Fuel()})
	if err != nil {
		return gateway.Challenge{}, err
	}
	if res.Status != sandbox.OK {
		return gateway.Challenge{}, fmt.Errorf("challenge ended with %s: %s", res.Status, res.Detail)
	}
	return gateway.Challenge{
		Nonce: q.Nonce[:], Module: name, Input: q.Input(), Digest: sha256.Sum256(res.Output),
		FuelLimit: q.Fuel(), Fuel: res.FuelUsed, Work: q.Work(),
	}, nil
}

func newQuestion(key challengeKey) (challenge.Question, error) {
	var nonce [challenge.NonceSize]byte
	if _, err := rand.Read(nonce[:]); err != nil {
		return challenge.Question{}, err
	}
	switch key.kind {
	case eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE:
		return challenge.NewCompute(key.size, nonce)
	case eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY:
		return challenge.NewMemory(key.size, nonce)
	}
	return challenge.Question{}, fmt.Errorf("%w: kind %v", errChallengeKind, key.kind)
}

// loadModule loads the question's metered module into the sandbox and publishes it for workers.
func (c *challenges) loadModule(ctx context.Context, q challenge.Question) ([32]byte, error) {
	metered, err := wasm.Rewrite(q.Module(), wasm.Options{Limits: wasm.Limits{MemoryPages: challenge.MaxMemory / pageBytes}})
	if err != nil {
		return [32]byte{}, err
	}
	name := wasm.Name(metered)
	if !c.box.Loaded(name) {
		if err := c.box.Load(ctx, name, metered); err != nil {
			return name, err
		}
	}
	return name, c.publish(ctx, name, metered)
}

// publish makes a module available to workers that have not passed the benchmark yet. No event
// refers to the module, so the removal of unreferenced blobs may delete it at any time. It is
// therefore stored again for every challenge.
func (c *challenges) publish(ctx context.Context, name [32]byte, module []byte) error {
	c.mu.Lock()
	c.modules[name] = module
	c.mu.Unlock()
	_, err := c.blobs.Put(ctx, module)
	return err
}
