package host

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A pipeline on a slow log answers fewer commands than the timer would send. Its outcomes must not fall further and
// further behind, because its window moves on only when it learns of them.
func TestOutcomesKeepUpWithASlowPipeline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const chunks, roundTrip = 3000, 100 * time.Millisecond
		type command struct {
			jobs   []*eventv1.SettledJob
			answer func(any, error)
		}
		mailbox := make(chan command, chunks)
		s := newSettlementBatcher(nil, 20*time.Millisecond)
		s.tell = func(_ actors.Address, cmd *eventv1.Command, done func(any, error)) {
			mailbox <- command{cmd.GetSettleJobs().Jobs, done}
		}
		go func() {
			for i := range uint32(chunks) {
				s.add(actors.SettleChunk{Pipeline: "p", Job: &eventv1.SettledJob{Chunk: i}})
				time.Sleep(time.Millisecond)
			}
		}()
		begin := time.Now()
		var settled []uint32
		for len(settled) < chunks {
			c := <-mailbox
			time.Sleep(roundTrip)
			for _, j := range c.jobs {
				settled = append(settled, j.Chunk)
			}
			c.answer(nil, nil)
		}
		if late := time.Since(begin) - chunks*time.Millisecond; late > 3*roundTrip || !slices.IsSorted(settled) {
			t.Errorf("the last outcome was %v late; in order: %v", late, slices.IsSorted(settled))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.pending)+len(s.unanswered) > 0 {
			t.Errorf("state is left: %v, %v", s.pending, s.unanswered)
		}
	})
}
