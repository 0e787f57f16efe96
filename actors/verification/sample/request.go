package sample

import (
	"fmt"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// LeastBound returns the least max_wrong_per_million that the policy of a stage sets, or 0 if none does.
// In the spec that a client sends, this is the bound that it requests.
func LeastBound(spec *eventv1.PipelineSpec) uint32 {
	least := uint32(0)
	for _, stage := range spec.GetStages() {
		if n := stage.GetPolicy().GetMaxWrongPerMillion(); n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	return least
}

// A Cost is the referee's work for a bound, if no worker lies.
type Cost struct {
	Checks uint32 // the size of the first stage's sample
	Chunks uint32 // the size of that stage, or 0 if its input is incomplete and Checks is an upper limit
	Stages int

	BudgetMs uint64 // the referee's CPU time per minute
	Referees int    // the number of trusted workers
}

// String puts the cost into words, on one line.
func (c Cost) String() string {
	text := fmt.Sprintf("the bound needs up to %s by the referee, however long the input is", count(c.Checks, "check"))
	if c.Chunks > 0 {
		share := percent(uint32(uint64(c.Checks) * Unbounded / uint64(c.Chunks)))
		text = fmt.Sprintf("the bound needs %s by the referee, %s of %s",
			count(c.Checks, "check"), share, count(c.Chunks, "chunk"))
	}
	if c.Stages > 1 {
		text += ", another sample for each later stage"
	}
	text += ", and more if a worker lies or the chunks differ greatly in length; "
	const remedy = "trusted workers (serve --referee) or a higher referee_cpu_ms_per_minute"
	switch {
	case c.Referees > 0:
		perSecond := time.Duration(c.Checks) * time.Second / time.Duration(c.Referees)
		return text + fmt.Sprintf("on one core each of %s, that takes about %s for each second that a chunk takes",
			count(uint32(c.Referees), "trusted worker"), perSecond.Round(time.Second))
	case c.BudgetMs == 0:
		return text + "it has no CPU budget, so the run waits for " + remedy
	}
	// A sandbox runs one chunk at a time, however large the budget is.
	seconds := uint64(c.Checks) * 60_000 / min(c.BudgetMs, 60_000)
	const maxSeconds = 1 << 32 // This fits a Duration.
	return text + fmt.Sprintf("at its budget of %s of CPU time a minute, that takes about %s for each second that a chunk takes; %s shorten it",
		time.Duration(c.BudgetMs)*time.Millisecond, time.Duration(min(seconds, maxSeconds))*time.Second, remedy)
}
