package gateway_test

import (
	"testing"
	"testing/synctest"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A shard's new owner delivers its open tasks again, and that message may arrive after the result
// has been recorded.
func TestTaskDeliveredAgainBeforeItsAcknowledgementIsNotKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, withoutTrials)
		w, _ := r.join(t, nil)
		spec := r.spec(t, []byte("a"))
		m, _ := w.assign("job", spec)
		r.start(t, "unread", 1, w.public()) // This blocks the connection's writer, so replies stay queued.
		synctest.Wait()
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
		synctest.Wait()
		r.gw.Restore(restoredTask(r, "job", w.public(), spec, m.GetToken()))
		synctest.Wait()
		w.outcome(m.GetToken()) // The worker now drops the task, although it has just received it again.
		synctest.Wait()
		if _, held, _ := r.gw.Live(w.public()); held != 1 {
			t.Errorf("the session counts %d tasks, want only the unread one", held)
		}
	})
}

// The reply to a result with an unknown token does not come from the slot, whose attempt may be open.
func TestTaskDeliveredBeforeAStaleReplyIsGivenBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, withoutTrials)
		w, _ := r.join(t, nil)
		spec := r.spec(t, []byte("a"))
		token := r.host.seedSlot(t, "job", spec, w.public())
		m, _ := w.assign("other", spec)
		m.Token = token
		r.start(t, "unread", 1, w.public())
		synctest.Wait()
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
		synctest.Wait()
		r.gw.Restore(restoredTask(r, "job", w.public(), spec, token))
		synctest.Wait()
		w.outcome(token)
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
	})
}
