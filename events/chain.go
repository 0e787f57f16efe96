package events

import (
	"context"
	"errors"
	"sync"
)

// Chainer is an optional interface of remote logs, for sending many appends at once although some
// depend on others.
type Chainer interface {
	// AppendChains executes atomic appends, and returns their outcomes in the same order once they
	// are durable. The appends of one chain MUST be executed in order, and after one of them has
	// failed, the later ones MUST fail with ErrSkipped without being written.
	//
	// If it returns ErrUnavailable or ctx is done, all outcomes are unknown. Repeating the call
	// reveals them, provided that every part with events expects a revision or Absent.
	//
	// The appends may take at most MaxAppendBytes together, counting all their names and
	// ChainedOverhead for each event and each part.
	AppendChains(ctx context.Context, appends []Chained) ([]Outcome, error)
}

// ChainedOverhead is the most bytes that the encoding of an event or a part adds to its content.
const ChainedOverhead = 64

// Chained is an atomic append that depends on the earlier appends with the same Chain.
type Chained struct {
	Chain int
	Parts []Batch
}

// Size returns the number of bytes that c counts towards the limit of AppendChains.
func (c Chained) Size() (n int) {
	for _, p := range c.Parts {
		n += ChainedOverhead + len(p.Stream)
		for i := range p.Events {
			d := &p.Events[i]
			n += ChainedOverhead + len(d.Type) + len(d.Data) + len(d.Meta)
		}
	}
	return n
}

// Outcome is the result of a Chained append. If Err is not nil, nothing was written.
type Outcome struct {
	At  []Appended // one entry per part
	Err error
}

// ErrSkipped is the error of a Chained append that was not executed because an earlier one failed.
var ErrSkipped = errors.New("an earlier append of the chain failed")

// AppendChains implements [Chainer] with one call of AppendAll for each append. It runs the chains
// concurrently.
func AppendChains(ctx context.Context, log Atomic, appends []Chained) ([]Outcome, error) {
	chains := map[int][]int{}
	for i, a := range appends {
		chains[a.Chain] = append(chains[a.Chain], i)
	}
	outcomes := make([]Outcome, len(appends))
	var running sync.WaitGroup
	for _, chain := range chains {
		running.Go(func() {
			failed := false
			for _, i := range chain {
				o := &outcomes[i]
				if o.Err = ErrSkipped; !failed {
					o.At, o.Err = log.AppendAll(ctx, appends[i].Parts...)
					failed = o.Err != nil
				}
			}
		})
	}
	running.Wait()
	for _, o := range outcomes {
		if errors.Is(o.Err, ErrUnavailable) || errors.Is(o.Err, ErrClosed) || o.Err != nil && ctx.Err() != nil {
			return nil, errors.Join(o.Err, ctx.Err())
		}
	}
	return outcomes, nil
}
