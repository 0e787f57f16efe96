package gateway_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const gpuChallenge = eventv1.ChallengeKind_CHALLENGE_KIND_GPU

func gpuProfile() *eventv1.Profile {
	p := honestProfile()
	p.Gpu = &eventv1.Gpu{Vendor: "acme"}
	return p
}

// withOutput is like rightAnswer, and also returns the output that GPU challenges require.
func withOutput(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
	a := rightAnswer(c)
	if c.GetKind() == gpuChallenge && !c.GetPrepare() {
		a.Output = reversed(c.GetInput())
	}
	return a
}

// A worker is admitted for CPU work however it answers the GPU challenges.
func TestGPUFailureDoesNotPreventAdmission(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*workerv1.BenchmarkChallenge, *workerv1.BenchmarkAnswer){
		"right": nil,
		"wrong": func(_ *workerv1.BenchmarkChallenge, a *workerv1.BenchmarkAnswer) {
			if len(a.Output) > 0 {
				a.Output[0]++
			}
		},
		"only a digest": func(_ *workerv1.BenchmarkChallenge, a *workerv1.BenchmarkAnswer) { a.Output = nil },
		"unable":        func(_ *workerv1.BenchmarkChallenge, a *workerv1.BenchmarkAnswer) { a.Failure = "no GPU" },
		"late": func(_ *workerv1.BenchmarkChallenge, a *workerv1.BenchmarkAnswer) {
			a.Nonce = []byte("of another challenge")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPipeRig(t, func(c *gateway.Config, _ *gateway.Deps) {
					if c.Benchmark.Pause = time.Millisecond; name == "late" {
						c.Benchmark.PrepareTimeout = 2 * time.Second
					}
				})
				w := r.introduce(t, gpuProfile())
				asked := 0
				m := w.answerChallenges(func(c *workerv1.BenchmarkChallenge) *workerv1.BenchmarkAnswer {
					a := withOutput(c)
					if c.GetKind() == gpuChallenge {
						asked++
						if spoil != nil {
							spoil(c, a)
						}
					}
					return a
				})
				if a := m.GetAdmitted(); a.GetTier() != 2 || asked == 0 || (a.GetProven().GetGpuMops() > 0) != (spoil == nil) {
					t.Errorf("after %d GPU challenges, got %v", asked, m)
				}
				if n := countFacts[*eventv1.AdmissionRejected](r.host); n > 0 {
					t.Errorf("admission was rejected %d times, want 0", n)
				}
			})
		})
	}
}

// A known worker that reconnects with a GPU is admitted at once. The GPU is benchmarked when the
// worker is idle.
func TestGPUOfKnownWorkerIsMeasuredWhenIdle(t *testing.T) {
	t.Parallel()
	r := newRig(t, fastRetries)
	before, _ := r.join(t, nil)
	_ = before.conn.Close()
	w := r.dial(t, before.key)
	w.hello()
	w.prove()
	w.profile(gpuProfile())
	if m := w.answerChallenges(withOutput); m.GetAdmitted() == nil || m.GetAdmitted().GetProven().GetGpuMops() > 0 {
		t.Fatalf("first admission: got %v", m)
	}
	if m := w.answerChallenges(withOutput); m.GetAdmitted().GetProven().GetGpuMops() == 0 {
		t.Fatalf("second admission: got %v", m)
	}
}
