package dispute

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Court is a Store that can also query the workers of a dispute and compute single passes. [Trace]
// uses it.
type Court interface {
	Store
	// Ask has a worker compute a kernel on the job's input. It returns the result that the worker
	// signed and the ID of the job that carried the request. An error means only that there is no
	// answer; it is not evidence against the worker. Ask MUST return soon after ctx ends, and may
	// be called from two goroutines at once.
	Ask(ctx context.Context, worker []byte, k *wgsl.Kernel) (said actors.Candidate, job string, err error)
	// Step runs a module on the job's input with state appended, and returns its output.
	Step(ctx context.Context, module []byte, fuel uint64, state []byte) ([]byte, error)
}

// A Finding is the outcome of [Trace].
type Finding struct {
	Slots    []uint32 // slots with wrong results, in ascending order
	Groups   int      // number of workgroups computed
	Passes   []int    // passes in which wrong values were found, counted from 1
	Evidence []string // IDs of the jobs in which workers reported their states before and after those passes
}

// Trace identifies wrong results of a multi-pass kernel by bisection. It asks two workers whose
// results differ for their state after some pass, which they report by computing a kernel that
// stops there. It repeats this until it finds a pass that they start with equal states and finish
// with different ones. Trace then computes the workgroups that write the first differing word,
// starting from the state that both have signed. A worker that reported another value for that word
// is wrong.
//
// An honest worker is never found wrong, because each worker is judged only on states that it has
// signed itself. For the same reason every worker with a wrong result must be queried, even if
// several returned the same result.
func Trace(ctx context.Context, k *wgsl.Kernel, candidates []actors.Candidate, c Court) (f Finding, err error) {
	t := &tracer{k: k, court: c, candidates: candidates, found: &f}
	for i, said := range candidates {
		if !possible(k, said) {
			f.Slots = append(f.Slots, said.Slots...)
			continue
		}
		for n, slot := range said.Slots {
			t.witnesses = append(t.witnesses, &witness{slot: slot, worker: said.Workers[n], value: i, states: map[int]state{}})
		}
	}
	for {
		a, b := t.pair()
		if b == nil {
			break
		}
		if err := t.compare(ctx, a, b); err != nil {
			return Finding{}, err
		}
	}
	left := slices.DeleteFunc(t.witnesses, func(w *witness) bool { return w.wrong })
	if len(f.Slots) == 0 || slices.ContainsFunc(left, func(w *witness) bool { return w.value != left[0].value }) {
		return Finding{}, ErrWhole
	}
	slices.Sort(f.Slots)
	return f, nil
}

// tracer holds the state of one call to Trace.
type tracer struct {
	k          *wgsl.Kernel
	court      Court
	candidates []actors.Candidate
	witnesses  []*witness
	found      *Finding
}

// A witness is a worker that has signed a result.
type witness struct {
	slot                uint32
	worker              []byte
	value               int           // index of the worker's result in tracer.candidates
	states              map[int]state // states that it reported, by number of completed passes
	unresponsive, wrong bool
}

// state is a kernel's intermediate state as a worker reported it, with the ID of the job that
// carried the request.
type state struct {
	output *eventv1.BlobRef
	job    string
}

// pair returns two responsive witnesses that have different results and have not been found wrong.
// b is nil if there is no such pair.
func (t *tracer) pair() (a, b *witness) {
	for i, w := range t.witnesses {
		if w.unresponsive || w.wrong {
			continue
		}
		for _, other := range t.witnesses[i+1:] {
			if !other.unresponsive && !other.wrong && other.value != w.value {
				return w, other
			}
		}
	}
	return nil, nil
}

// compare bisects the passes of two witnesses whose results differ. Unless it returns an error, it
// marks at least one of them as wrong or as unresponsive.
func (t *tracer) compare(ctx context.Context, a, b *witness) error {
	same, differ := 0, len(t.k.Plan().Passes)
	for differ-same > 1 {
		middle := (same + differ) / 2
		if !t.askStates(ctx, middle, a, b) {
			return ctx.Err()
		}
		if bytes.Equal(a.states[middle].output.Sha256, b.states[middle].output.Sha256) {
			same = middle
		} else {
			differ = middle
		}
	}
	before := make([]byte, t.k.State())
	if same > 0 {
		var err error
		if before, err = outputOf(ctx, t.court, a.states[same].output, len(before)); err != nil {
			return err
		}
	}
	claims, from, err := t.claims(ctx, differ, a, b)
	if err != nil {
		return err
	}
	word := firstDifference(claims)
	right, err := t.compute(ctx, differ-1, from/4+word, before)
	if err != nil {
		return err
	}
	for i, w := range []*witness{a, b} {
		if w.wrong = !bytes.Equal(claims[i][4*word:][:4], right); w.wrong {
			t.found.Slots = append(t.found.Slots, w.slot)
		}
		for _, passes := range []int{same, differ} {
			if job := w.states[passes].job; job != "" && !slices.Contains(t.found.Evidence, job) {
				t.found.Evidence = append(t.found.Evidence, job)
			}
		}
	}
	if !slices.Contains(t.found.Passes, differ) {
		t.found.Passes = append(t.found.Passes, differ)
	}
	return nil
}

// claims returns the data that two witnesses reported after the given number of passes, which is
// where they diverge, and the data's byte offset in the kernel's state. After the last pass only
// the result is known, which is the end of the state.
func (t *tracer) claims(ctx context.Context, passes int, a, b *witness) (claims map[int][]byte, from int, err error) {
	claims, size := map[int][]byte{}, t.k.State()
	last := passes == len(t.k.Plan().Passes)
	if last {
		from, size = size-t.k.Output(), t.k.Output()
	}
	for i, w := range []*witness{a, b} {
		of := w.states[passes].output
		if last {
			of = t.candidates[w.value].Output
		}
		if claims[i], err = outputOf(ctx, t.court, of, size); err != nil {
			return nil, 0, err
		}
	}
	return claims, from, nil
}

// askStates concurrently asks two witnesses for their states after the given number of passes, and
// reports whether both answered. A witness that gives no answer, or an impossible one, is marked
// unresponsive.
func (t *tracer) askStates(ctx context.Context, passes int, both ...*witness) bool {
	k := t.k.After(passes)
	if k == nil {
		for _, w := range both {
			w.unresponsive = true
		}
		return false
	}
	var asked sync.WaitGroup
	for _, w := range both {
		if _, known := w.states[passes]; known {
			continue
		}
		asked.Go(func() {
			said, job, err := t.court.Ask(ctx, w.worker, k)
			if w.unresponsive = err != nil || !possible(k, said); !w.unresponsive {
				w.states[passes] = state{said.Output, job}
			}
		})
	}
	asked.Wait()
	return !slices.ContainsFunc(both, func(w *witness) bool { return w.unresponsive })
}

// compute returns one word of the correct state after a pass. Passes are counted from 0.
func (t *tracer) compute(ctx context.Context, pass, word int, before []byte) ([]byte, error) {
	groups, ok := t.k.Changes(pass, word)
	if ok && len(groups) == 0 {
		return before[4*word:][:4], nil
	}
	count := len(groups)
	if !ok {
		all := t.k.Plan().Passes[pass].Groups
		groups, count = nil, int(all[0])*int(all[1])*int(all[2])
	}
	module, fuel := t.k.Step(pass, groups)
	if fuel > t.k.Cost()/2 {
		return nil, ErrWhole
	}
	after, err := t.court.Step(ctx, module, fuel, before)
	if err == nil && len(after) != len(before) {
		err = errLength
	}
	if err != nil {
		return nil, err
	}
	t.found.Groups += count
	return after[4*word:][:4], nil
}
