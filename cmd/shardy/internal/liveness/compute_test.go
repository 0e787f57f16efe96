package liveness

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// module stands for the one program of the simulation. The program reverses its input.
var module = []byte("reverse")

const fuel = 100

// challengeFuel gives the workers a realistic speed, from which the timeouts of segments follow.
const challengeFuel = 100_000_000

// input returns an input that makes the program run for the given time and optionally trap. It is a
// palindrome, so that the output can feed a second stage.
func input(name string, runs time.Duration, traps bool) []byte {
	half := fmt.Appendf(nil, "%d %t %s|", runs, traps, name)
	return append(half, reversed(half)...)
}

func reversed(b []byte) []byte {
	b = bytes.Clone(b)
	slices.Reverse(b)
	return b
}

// segmentFuel is too little for a measurement of a worker's speed, and enough not to be lengthened.
const segmentFuel = 30_000_000

// chainFuel is the program's fuel if it runs in segments.
const chainFuel = 3 * segmentFuel

// computeSegment runs a segment, which takes as long as a whole chunk would.
func computeSegment(ctx context.Context, in []byte) (agent.Result, error) {
	state, next, used := story.AdvanceSegment(in, chainFuel)
	result, err := compute(ctx, state)
	if next.Kind == framing.State {
		result = agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: state}
	}
	result.Fuel = used
	if result.Status == eventv1.ResultStatus_RESULT_STATUS_OK {
		result.Output = next.After(result.Output)
	}
	return result, err
}

// rightOutput returns the output of a chunk or a segment that does not trap.
func rightOutput(in []byte) []byte {
	if _, _, ok := framing.CutTrailer(in); !ok {
		return reversed(in)
	}
	palindrome, next, _ := story.AdvanceSegment(in, chainFuel)
	return next.After(palindrome)
}

// compute runs the program.
func compute(ctx context.Context, in []byte) (agent.Result, error) {
	if _, _, ok := framing.CutTrailer(in); ok {
		return computeSegment(ctx, in)
	}
	var runs time.Duration
	var traps bool
	_, _ = fmt.Sscanf(string(in), "%d %t", &runs, &traps) // The input of a benchmark challenge has neither value.
	if err := ctxtime.Sleep(ctx, runs); err != nil {
		return agent.Result{}, err
	}
	if traps {
		return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Fuel: fuel}, nil
	}
	return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: reversed(in)}, nil
}

// lieSize is the size of a runner's wrong output. Every right one is empty or longer.
const lieSize = 8

// runner is a worker's sandbox. A test can make its next task fail, hang or return a wrong result.
type runner struct{ fails, hangs, lies atomic.Bool }

func (*runner) Load(context.Context, [32]byte, []byte) error { return nil }

func (r *runner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" {
		result, err := compute(ctx, t.Input)
		result.Fuel = challengeFuel
		return result, err
	}
	if r.fails.Swap(false) {
		return agent.Result{}, errors.New("the sandbox crashed")
	}
	if r.hangs.Swap(false) {
		select {
		case <-time.After(t.Timeout): // as a sandbox does
		case <-ctx.Done():
		}
		return agent.Result{}, errors.New("the sandbox hung")
	}
	result, err := compute(ctx, t.Input)
	if colluded(t.Input) {
		return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: forgedOutput}, err
	}
	if len(result.Output) > 0 && r.lies.Swap(false) {
		result.Output = binary.BigEndian.AppendUint64(nil, t.Token) // The token makes every wrong result different.
	}
	return result, err
}

// referee computes disputed jobs.
type referee struct{ store *blobStore }

func (r referee) Run(ctx context.Context, spec *eventv1.JobSpec, _ bool) *eventv1.RecordReferee {
	in, err := r.store.get([32]byte(spec.Input.Sha256))
	var result agent.Result
	if err == nil {
		result, err = compute(ctx, in)
	}
	if err != nil {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: err.Error()}
	}
	verdict := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: result.Status, Fuel: result.Fuel}
	if result.Status == eventv1.ResultStatus_RESULT_STATUS_OK {
		verdict.Output = r.store.put(result.Output)
	}
	return verdict
}

// challenges issues benchmark challenges that the simulated program passes.
type challenges struct{ issued atomic.Uint64 }

func (c *challenges) Take(_ context.Context, _ eventv1.ChallengeKind, size uint64) (gateway.Challenge, error) {
	nonce := binary.BigEndian.AppendUint64([]byte("nonce---"), c.issued.Add(1))
	return gateway.Challenge{
		Nonce: nonce, Module: sha256.Sum256(module), Input: nonce, Digest: sha256.Sum256(reversed(nonce)),
		FuelLimit: challengeFuel, Fuel: challengeFuel, Work: size,
	}, nil
}
