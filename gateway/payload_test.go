package gateway_test

import (
	"crypto/rand"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// This test is not parallel, because it counts the allocations of the whole process.
func TestAnnouncedPayloadTakesMemoryAsItArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, l, output := newPipeRig(t, nil), new(link), make([]byte, 16<<20)
		r.dialer = l.dialer(t, r)
		w, _ := r.join(t, nil)
		result := w.result(w.holdTask(), output)
		l.up.rate.Store(megabit)
		var before, after runtime.MemStats
		w.sendResult(result, output)
		synctest.Wait() // The worker has copied the payload, and none of it has arrived.
		runtime.ReadMemStats(&before)
		time.Sleep(time.Second)
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 4<<20 {
			t.Errorf("%d bytes were allocated while %d arrived", n, l.up.carried.Load())
		}
	})
}

func TestPayloadsAroundTheBufferSizes(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	for _, size := range []int{256 << 10, 256<<10 + 1, 256<<10 + 2, 1 << 20, 1<<20 + 1, 4<<20 + 1} {
		m, _ := w.assign(fmt.Sprint("job", size), r.spec(t, []byte("input")))
		output := make([]byte, size)
		_, _ = rand.Read(output)
		w.sendResult(w.result(m, output), output)
		if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
			t.Errorf("%d bytes: outcome %s", size, o)
		}
	}
}
