package sample

import (
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Request asks the referee to compute a chunk for a sample.
type Request struct {
	Spec     *eventv1.JobSpec
	Accepted *eventv1.BlobRef // the accepted output, which is already stored
	// Long is set if the pipeline's last chunk was too long for the sandbox of short runs.
	Long bool
	// Used is the CPU time that the pipeline's sample has used recently. The more that is, the more
	// of the budget it leaves to other pipelines.
	Used time.Duration
}

// An Answer is the referee's reply to a [Request].
type Answer struct {
	Ruling  *eventv1.RecordReferee // nil if the request must be repeated
	Wait    time.Duration          // without a ruling, the time until the budget allows that
	Long    bool                   // the value for the next request
	Used    time.Duration          // the CPU time of this run
	Delayed time.Duration          // the further time that the run took
}
