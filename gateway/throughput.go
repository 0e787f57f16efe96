package gateway

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/admission/puzzle"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// This file measures the cores of a network. All of its workers receive many small challenges at once, so keys that
// share a machine prove it only once. The orchestrator knows the answers to a few challenges, which look like the
// others. A network that skips half of the work therefore passes about one round in 256.

const (
	smallChallengeFlop = puzzle.PartFlop // about 8 ms on an ordinary core
	challengesPerCore  = 32
	knownChallenges    = 8 // in each round
	// singleCoreFactor is the size of the challenge that times one core, in small challenges.
	singleCoreFactor = 8
	// singleCoreRepeats is how often that challenge is repeated after a round. If the machine were busy during every
	// repetition but not during the round, one core would appear as several.
	singleCoreRepeats = 4
	// The first round is sized for firstRoundCores, and each further one for roundGrowth times as many, so that a claim
	// alone causes few messages.
	firstRoundCores = 4
	roundGrowth     = 4
	lastRoundCores  = 1024
	// coreRounding makes a speedup of 1.6 count as two cores.
	coreRounding = 0.4
	// maxBatch limits the challenges of one worker in a round.
	maxBatch     = 4096
	roundTimeout = 20 * time.Second
)

var errBatchFailed = errors.New("gateway: a parallel challenge had a wrong answer or none")

// A challengeBatch holds the challenges that one worker computes at the same time.
type challengeBatch struct {
	mu   sync.Mutex
	open map[string][32]byte // the digests of unanswered challenges by nonce, zero if unknown; guarded by mu
	done chan error          // receives the outcome; has capacity 1
}

// handleAnswer ignores answers to other challenges, and repeated ones.
func (b *challengeBatch) handleAnswer(a *workerv1.BenchmarkAnswer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	digest, ok := b.open[string(a.GetNonce())]
	delete(b.open, string(a.GetNonce()))
	switch {
	case !ok:
	case a.GetFailure() != "" || digest != [32]byte{} && !bytes.Equal(a.GetDigest(), digest[:]):
		clear(b.open)
		b.done <- errBatchFailed
	case len(b.open) == 0:
		b.done <- nil
	}
}

// runBatch sends compute challenges, and waits for all answers. It returns the time since begin, less the round trip. A
// worker could delay its pongs, so at most a quarter is deducted.
func (b *benchmarker) runBatch(ctx context.Context, challenges []Challenge, begin time.Time) (time.Duration, error) {
	batch := &challengeBatch{open: make(map[string][32]byte, len(challenges)), done: make(chan error, 1)}
	for _, c := range challenges {
		batch.open[string(c.Nonce)] = c.Digest
	}
	b.batch.Store(batch)
	defer b.batch.Store(nil)
	for _, c := range challenges {
		b.send(&workerv1.FromOrchestrator{
			Kind: &workerv1.FromOrchestrator_BenchmarkChallenge{BenchmarkChallenge: &workerv1.BenchmarkChallenge{
				Kind:      eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE,
				Nonce:     c.Nonce,
				Module:    c.Module[:],
				Input:     c.Input,
				FuelLimit: c.FuelLimit,
			}},
		})
	}
	select {
	case err := <-batch.done:
		took := time.Since(begin)
		return max(took-min(b.conn.RTT(), took/4), time.Microsecond), err
	case <-time.After(roundTimeout):
		return 0, errBatchFailed
	case <-b.conn.Closed():
		return 0, errSessionEnded
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// uncheckedChallenge returns a challenge with an unknown answer, and the work of factor small challenges like the
// model.
func uncheckedChallenge(model Challenge, factor uint32) Challenge {
	nonce := randomBytes(challenge.NonceSize)
	q := challenge.Question{
		Kind:  challenge.Compute,
		Nonce: [challenge.NonceSize]byte(nonce),
		Size:  factor * (smallChallengeFlop / challenge.FlopPerRound),
	}
	return Challenge{
		Nonce:     nonce,
		Module:    model.Module,
		Input:     puzzle.Decoy(q, binary.LittleEndian.Uint64(randomBytes(8))),
		FuelLimit: q.Fuel(),
	}
}

func totalCores(sessions []*session) (cores uint64) {
	for _, s := range sessions {
		cores += s.claimedCores()
	}
	return cores
}

// measureThroughput returns the throughput that the workers prove together, which is zero if they fail. They continue
// to receive tasks. A network whose weight is too low has idle cores, and those suffice to raise it.
func (g *Gateway) measureThroughput(sessions []*session) (best dispatch.Throughput) {
	ctx, cancel := context.WithTimeout(g.ctx, g.cfg.Benchmark.Wait)
	defer cancel()
	model, err := g.deps.Challenges.Take(ctx, eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, smallChallengeFlop)
	if err != nil {
		return best
	}
	sessions, single := timeSingleCores(ctx, sessions, model)
	claimed := totalCores(sessions)
	for cores := uint64(firstRoundCores); claimed > 1 && cores <= lastRoundCores; cores *= roundGrowth {
		busy := slices.ContainsFunc(sessions, func(s *session) bool { return s.work.taskCount() > 0 })
		each, err := g.timeRound(ctx, sessions, min(cores, claimed)*challengesPerCore)
		if err != nil {
			g.log.Debug("cannot measure the cores of the worker's network", "worker", sessions[0].shortKey(), "error", err)
			break
		}
		for range singleCoreRepeats {
			_, again := timeSingleCores(ctx, sessions, model)
			single = min(single, again)
		}
		speedup := float64(single) / float64(each)
		result := dispatch.Throughput{
			Cores:     uint32(min(max(uint64(speedup+coreRounding), 1), claimed)),
			FuelPerMs: model.Fuel * uint64(time.Millisecond) / uint64(each),
			Partial:   busy,
		}
		if result.Exceeds(best) {
			best = result
		}
		// A larger round can show more cores only if more are claimed, and this one has found at least half of those
		// that it was sized for.
		if cores >= claimed || 2*uint64(result.Cores) < cores {
			break
		}
	}
	return best
}

// timeSingleCores gives each worker one challenge at a time. It returns the workers that answered, and the shortest
// time per small challenge. The answers are not checked, because a faster one can only lower the number of cores.
func timeSingleCores(
	ctx context.Context, sessions []*session, model Challenge,
) (answered []*session, shortest time.Duration) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	shortest = roundTimeout
	for _, s := range sessions {
		wg.Go(func() {
			if s.qualifier.bench.prepare(eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, model) != nil {
				return
			}
			took, err := s.qualifier.bench.runBatch(ctx, []Challenge{uncheckedChallenge(model, singleCoreFactor)}, time.Now())
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answered = append(answered, s)
			shortest = min(shortest, took/singleCoreFactor)
		})
	}
	wg.Wait()
	return answered, shortest
}

// timeRound divides about n small challenges between the workers by their claimed cores. It returns the time until the
// last answer, divided by the number of challenges.
func (g *Gateway) timeRound(ctx context.Context, sessions []*session, n uint64) (time.Duration, error) {
	claimed := totalCores(sessions)
	bounds := []int{0} // worker i gets the challenges from bounds[i] to bounds[i+1]
	for i, s := range sessions {
		share := max(n*s.claimedCores()/claimed, 1)
		bounds = append(bounds, bounds[i]+int(min(share, maxBatch)))
	}
	all := make([]Challenge, bounds[len(sessions)])
	for i := range all {
		if i >= knownChallenges {
			all[i] = uncheckedChallenge(all[0], 1)
			continue
		}
		known, err := g.deps.Challenges.Take(ctx, eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, smallChallengeFlop)
		if err != nil {
			return 0, err
		}
		all[i] = known
	}
	// A worker that could locate the known challenges would compute only those, so the order must be unpredictable.
	random := rand.New(rand.NewChaCha8([32]byte(randomBytes(32))))
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	times := make([]time.Duration, len(sessions))
	group, ctx := errgroup.WithContext(ctx)
	begin := time.Now()
	for i, s := range sessions {
		group.Go(func() (err error) {
			times[i], err = s.qualifier.bench.runBatch(ctx, all[bounds[i]:bounds[i+1]], begin)
			return err
		})
	}
	err := group.Wait()
	return max(slices.Max(times)/time.Duration(len(all)), 1), err
}
