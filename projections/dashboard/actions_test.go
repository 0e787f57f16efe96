package dashboard

import (
	"context"
	"encoding/hex"
)

// fakeActions records the actions that the dashboard requests.
type fakeActions struct {
	callRecorder
	work        Work   // the latest submission
	submittedID string // ID that Submit returns
}

func (a *fakeActions) DrainWorker(_ context.Context, by string, key []byte, reason string) error {
	return a.record("drain", by, hex.EncodeToString(key), reason)
}

func (a *fakeActions) BanWorker(_ context.Context, by string, key []byte, reason string) error {
	return a.record("ban", by, hex.EncodeToString(key), reason)
}

func (a *fakeActions) ReinstateWorker(_ context.Context, by string, key []byte, reason string) error {
	return a.record("reinstate", by, hex.EncodeToString(key), reason)
}

func (a *fakeActions) RequeueJobs(_ context.Context, by string, jobs []string, reason string, _ bool) ([]Outcome, error) {
	return outcomesOf(jobs), a.record(append([]string{"requeue", by, reason}, jobs...)...)
}

func (a *fakeActions) DiscardJobs(_ context.Context, by string, jobs []string, reason string, _ bool) ([]Outcome, error) {
	return outcomesOf(jobs), a.record(append([]string{"discard", by, reason}, jobs...)...)
}

func outcomesOf(jobs []string) []Outcome {
	var all []Outcome
	for _, job := range jobs {
		all = append(all, Outcome{Job: job})
	}
	return all
}

func (a *fakeActions) CancelJob(_ context.Context, by, job, reason string) error {
	return a.record("cancel", by, job, reason)
}

func (a *fakeActions) CancelPipeline(_ context.Context, by, pipeline, reason string) error {
	return a.record("cancel pipeline", by, pipeline, reason)
}

func (a *fakeActions) Submit(_ context.Context, by string, w Work) (job, pipeline string, err error) {
	a.work = w
	if len(w.Chunks) == 1 {
		return a.submittedID, "", a.record("submit job", by)
	}
	return "", a.submittedID, a.record("submit pipeline", by)
}

func (a *fakeActions) EditJob(_ context.Context, by, job string, _ JobEdit, reason string, _ bool) (Edited, error) {
	return Edited{ID: job}, a.record("edit", by, job, reason)
}
