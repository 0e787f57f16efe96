package dispute

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Court is where those are heard whose results differ.
type Court interface {
	Store
	// Ask has a worker compute a kernel over the job's input, and returns what it signed with the job that this was. An error says that
	// there is no answer, and nothing about the worker. It MUST return soon after ctx has ended, and may be called twice at once.
	Ask(ctx context.Context, worker []byte, k *kernel.Kernel) (said actors.Candidate, job string, err error)
	// Step runs a module over the job's input with a state behind it, and returns its output.
	Step(ctx context.Context, module []byte, fuel uint64, state []byte) ([]byte, error)
}

// Finding is what a trace has come to.
type Finding struct {
	Slots    []uint32 // whose results are wrong, in their order
	Groups   int      // workgroups that were computed
	Passes   []int    // that lies were found in, from 1
	Evidence []string // jobs that show what workers said they had before and after these passes
}

// Trace finds wrong results of a kernel of several passes. Two workers whose results differ tell what they have after some pass, by
// computing a kernel that ends there, until a pass is found that they begin alike and end differently. The workgroups that write the
// first word that differs are computed, from the state that both have signed. Who has another word there is wrong.
//
// An honest worker is never found wrong: it is held against its own words alone. So each one whose result is wrong has to be
// heard, also where several agree.
func Trace(ctx context.Context, k *kernel.Kernel, candidates []actors.Candidate, c Court) (f Finding, err error) {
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

type tracer struct {
	k          *kernel.Kernel
	court      Court
	candidates []actors.Candidate
	witnesses  []*witness
	found      *Finding
}

// witness is a worker that has signed a result.
type witness struct {
	slot                uint32
	worker              []byte
	value               int           // index of the candidate
	states              map[int]state // what it said that it has, by the number of passes
	unresponsive, wrong bool
}

type state struct {
	output *eventv1.BlobRef
	job    string
}

// pair returns two witnesses of different results that can be heard; b is nil when there are none.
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

// compare finds one of two witnesses wrong, or both; or somebody falls silent.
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

// claims are what two witnesses have after a pass in which they part, and where in the state it begins: of the last pass only the
// result is known.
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

// hear asks two witnesses at once for their states after some passes. Who has no answer, or one that no run can give, is silent.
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

// compute is a word of the state after a pass, from 0.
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
