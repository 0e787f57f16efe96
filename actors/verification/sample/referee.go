package sample

import (
	"io"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Content is the input or the output of a segment, which may be too large to be in memory. Package stored provides it.
type Content interface {
	Ref() *eventv1.BlobRef
	// Open returns a reader, which fails before the last byte if stored content is damaged. It may be called again.
	Open() (io.ReadCloser, error)
	// Release frees the content's temporary file, if it has one. It may be called again.
	Release()
}

// A Request asks the referee to compute a chunk for a sample.
type Request struct {
	Spec     *eventv1.JobSpec
	Input    Content          // for a segment, the content of Spec.Input, which need not be stored
	Trailer  framing.Trailer  // the end of Input
	Chunk    *eventv1.BlobRef // for a segment, the input of its chunk
	Accepted *eventv1.BlobRef // the accepted output, which is already stored
	// Early is set if the chunk has no outcome yet. The output is then not stored; see Answer.Store.
	Early bool
	// Interrupted is set if the previous run was stopped in favour of other work. This one then runs to its end.
	Interrupted bool
	// Awaited is set if the pipeline cannot end without this check. Its later segments have Overdraws, as has the
	// repetition of a draw's first check. Such a request does not wait for the budget unless there is none at all.
	Awaited, Overdraws bool
	// Begins, if not nil, is called before a run that takes about as long as on a worker.
	Begins func()
	// Stalls, if not nil, is called when the request has been queued for MaxQueueTime. It keeps its position.
	Stalls func()
	// Advances, if not nil, receives the progress of a run that can report it. Its calls do not overlap.
	Advances func(Progress)
	// Long is set if the pipeline's last chunk was too long for the sandbox of short runs.
	Long bool
	// Used is the CPU time that the pipeline and its tenant have used recently. The more that is, the more
	// of the budget it leaves to others.
	Used time.Duration
}

// Next returns the request that follows an answer, without its chunk.
func (a Answer) Next() Request { return Request{Long: a.Long, Interrupted: a.Interrupted} }

// Later returns the answer to a request that has not run.
func (q Request) Later(wait time.Duration) Answer {
	return Answer{Wait: wait, Long: q.Long, Interrupted: q.Interrupted}
}

// An Answer is the referee's reply to a [Request].
type Answer struct {
	Ruling      *eventv1.RecordReferee // nil if the request must be repeated
	Wait        time.Duration          // without a ruling, the time until the budget allows that
	Store       func() error           // stores the output of an early request; nil if that was not kept
	Output      Content                // set if the request has Input and is decided; the caller MUST release it
	Interrupted bool                   // the value for the next request
	Long        bool                   // the value for the next request
	Used        time.Duration          // the CPU time of this run
	Delayed     time.Duration          // the further time that the run took
}

// Stored is the value of Answer.Store for an output that is stored already.
func Stored() error { return nil }
