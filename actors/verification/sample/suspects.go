package sample

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
)

type (
	ref   = chunkstate.Ref
	voter = chunkstate.Voter
)

// A queue holds work that may become unnecessary while it waits.
type queue[T any] []T

func (q *queue[T]) push(x T) { *q = append(*q, x) }

// first drops elements from the front until one is wanted, and returns that without removing it.
func (q *queue[T]) first(wanted func(T) bool) (x T, ok bool) {
	for len(*q) > 0 {
		if wanted((*q)[0]) {
			return (*q)[0], true
		}
		*q = (*q)[1:]
	}
	return x, false
}

// suspects indexes a run's results by worker, to find those that need attention whatever the draw says.
// Its size is proportional to the number of results.
type suspects struct {
	workers map[voter]*workerRecord
	pending [][]byte // caught workers with results in the run, which it does not distrust yet

	distrusted map[ref]bool
	forWorkers queue[ref]   // distrusted chunks that may need a recomputation
	forReferee queue[ref]   // distrusted chunks, in case no worker recomputes them
	disputed   queue[ref]   // chunks for which workers have returned different outcomes
	omitted    queue[ref]   // failed chunks of a pipeline with a bound
	unscreened queue[voter] // workers of which the referee may not have checked any result
}

type workerRecord struct {
	chunks   []ref // those for which it has voted; some may have been replaced since
	screened bool  // the referee has confirmed one of them
	disputes int   // the number of its dissenting results that the referee has checked
}

func newSuspects() suspects {
	return suspects{workers: map[voter]*workerRecord{}, distrusted: map[ref]bool{}}
}

func (s *suspects) worker(v voter) *workerRecord {
	w := s.workers[v]
	if w == nil {
		w = new(workerRecord)
		s.workers[v] = w
	}
	return w
}

// noteVotes indexes a chunk that has changed. caught holds the keys of the workers that were caught anywhere.
func (s *suspects) noteVotes(at ref, old, c chunkstate.Record, caught map[voter][]byte) {
	for v := range c.Voters.All() {
		w := s.worker(v)
		w.screened = w.screened || c.Checked
		if len(w.chunks) == 0 {
			s.unscreened.push(v)
			if key, ok := caught[v]; ok {
				s.pending = append(s.pending, key)
			}
		}
		if c.Voters != old.Voters {
			w.chunks = append(w.chunks, at)
		}
	}
}

// noteTrust queues a chunk if it is distrusted or disputed.
func (s *suspects) noteTrust(r *Run, at ref) {
	c := r.Chunk(at.Stage, at.Chunk)
	if !c.Checked && c.History().Dissenters != "" {
		s.disputed.push(at)
	}
	if !r.Distrusted(c) {
		delete(s.distrusted, at)
		return
	}
	s.distrusted[at] = true
	s.forWorkers.push(at)
	s.forReferee.push(at)
}

// noteDistrust queues the results of the pending workers that the run now distrusts.
func (s *suspects) noteDistrust(r *Run) {
	for _, key := range s.pending {
		if r.Distrusts(key) {
			for _, at := range s.worker(chunkstate.VoterOf(key)).chunks {
				s.noteTrust(r, at)
			}
		}
	}
	s.pending = slices.DeleteFunc(s.pending, r.Distrusts)
}
