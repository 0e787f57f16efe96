package agent

import (
	"bytes"
	"slices"
	"time"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// continueAs gives a new assignment to an unfinished task that computes the same, and reports whether there is one.
// The caller holds mu.
//
// A worker loses its slots while it sleeps or is offline, and may receive one of the same job when it returns. It has
// only one vote in that job, so a second run would be useless, and the result of the old attempt may no longer count.
func (tt *taskTable) continueAs(m *workerv1.TaskAssign) bool {
	it := tt.resumed[m.GetJob()]
	if it == nil || it.result != nil || !sameComputation(it.assign, m) {
		return false
	}
	tt.session.returnTasks("the task continues as a later attempt", it.assign.GetToken())
	delete(tt.byToken, it.assign.GetToken())
	tt.heldBytes -= taskBytes(it.assign)
	it.assign = m
	it.limitFrom = time.Now()
	tt.byToken[m.GetToken()] = it
	tt.heldBytes += taskBytes(m)
	tt.report(tt.session, it)
	tt.session.writeNow()
	return true
}

// sameComputation reports whether two assignments must have the same result.
func sameComputation(a, b *workerv1.TaskAssign) bool {
	return bytes.Equal(a.GetModule(), b.GetModule()) &&
		bytes.Equal(a.GetInputSha256(), b.GetInputSha256()) &&
		slices.Equal(sharedHashes(a.GetShared()), sharedHashes(b.GetShared())) &&
		a.GetFuelLimit() == b.GetFuelLimit() &&
		a.GetOutput().GetMaxBytes() == b.GetOutput().GetMaxBytes()
}
