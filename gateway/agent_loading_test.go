package gateway_test

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const compileTime = 9 * time.Second

// slowCompiler takes compileTime to load any module but the benchmark's.
type slowCompiler struct {
	reverseRunner
	benchmark [32]byte
	active    atomic.Int64 // calls of Load that have not returned
}

func (m *slowCompiler) Load(ctx context.Context, name [32]byte, _ []byte) error {
	if name == m.benchmark {
		return nil
	}
	m.loads.Add(1)
	m.active.Add(1)
	defer m.active.Add(-1)
	return ctxtime.Sleep(ctx, compileTime)
}

// startWithModule dispatches a job with the given module, and returns a function that recalls it.
func (r *rig) startWithModule(t *testing.T, job, module string, worker []byte) (recall func()) {
	t.Helper()
	spec := r.spec(t, []byte("input"))
	spec.Module = r.spec(t, []byte(module)).GetInput().GetSha256()
	r.host.submit(job, spec)
	r.host.dispatch(t, job, 0, worker)
	token := factOf[*eventv1.AssignmentDispatched](t, r.host, actors.SlotAddress(job, 0), nil).GetToken()
	return func() { r.gw.Recall(worker, token, "a spare has won") }
}

func TestModuleLoadOutlivesItsTask(t *testing.T) {
	t.Parallel()
	for name, overlap := range map[string]bool{"later task": false, "waiting task": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, nil)
				runner := &slowCompiler{benchmark: r.challenges.module}
				a := new(link).startAgent(t, r, func(c *agent.Config) { c.Runner, c.Runners = runner, 2 })
				begin := time.Now()
				recall := r.startWithModule(t, "first", "slow", a.PublicKey())
				time.Sleep(2 * time.Second)
				if !overlap {
					recall()
					time.Sleep(2 * time.Second)
				}
				r.startWithModule(t, "second", "slow", a.PublicKey())
				synctest.Wait()
				recall()
				r.expectReversed(t, "second", []byte("input"))
				if took, n := time.Since(begin), runner.loads.Load(); took > compileTime+time.Second || n != 1 {
					t.Errorf("the result took %s and %d loads", took, n)
				}
			})
		})
	}
}

func TestAbandonedLoadsAreFewAndEndWithTheAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		runner := &slowCompiler{benchmark: r.challenges.module}
		key, _, stop := startAgent(t, r, func(c *agent.Config) {
			c.Runner, c.Dial = runner, r.dialer
			c.HTTP = &http.Client{Transport: &http.Transport{DialContext: r.dialer, DisableKeepAlives: true}}
		})
		r.host.waitReady(t, key)
		for i := range 5 {
			recall := r.startWithModule(t, fmt.Sprint("job", i), fmt.Sprint("module", i), key)
			synctest.Wait()
			recall()
			synctest.Wait()
		}
		if started, active := runner.loads.Load(), runner.active.Load(); started != 5 || active != 2 {
			t.Errorf("%d of %d loads continue, want 2 of 5", active, started)
		}
		begin := time.Now()
		if err := stop(); err != nil || runner.active.Load() != 0 || time.Since(begin) > compileTime/2 {
			t.Errorf("Run returned %v after %s, and left %d loads", err, time.Since(begin), runner.active.Load())
		}
	})
}

func TestStalledModuleDownloadFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newPipeRig(t, nil)
		a := new(link).startAgent(t, r, nil)
		sum := r.spec(t, []byte("stalls")).GetInput().GetSha256()
		r.mux.HandleFunc(fmt.Sprintf("/blob/%x", sum), func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() })
		r.startWithModule(t, "job", "stalls", a.PublicKey())
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_WORKER_FAILED)
	})
}
