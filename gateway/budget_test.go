package gateway_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// testBudget is the memory budget of a budgetRig, and the size of its largest payload. One of more than half that
// size never fits.
const testBudget = 2 << 20

// streamingBlobs is a store that counts its streams.
type streamingBlobs struct {
	*fakeBlobs
	opened atomic.Int32
	// lastByte, if set, is called before a stream returns its last byte, and can delay or fail that.
	lastByte func(context.Context) error
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (b *streamingBlobs) Size(ctx context.Context, sum [32]byte) (int64, error) {
	data, err := b.Get(ctx, sum)
	return int64(len(data)), err
}

func (b *streamingBlobs) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	b.opened.Add(1)
	data, err := b.Get(ctx, sum)
	r := bytes.NewReader(data)
	last := readerFunc(func(p []byte) (int, error) {
		if b.lastByte != nil {
			if err := b.lastByte(ctx); err != nil {
				return 0, err
			}
		}
		return r.Read(p)
	})
	return io.NopCloser(io.MultiReader(io.LimitReader(r, int64(len(data)-1)), last)), int64(len(data)), err
}

// newBudgetRig returns a timed rig with small budgets. At the end of the test, it checks that they are free again.
func newBudgetRig(t *testing.T, files uint64, edit func(*gateway.Deps)) (*rig, *streamingBlobs) {
	store := new(streamingBlobs)
	r := newPipeRig(t, func(c *gateway.Config, d *gateway.Deps) {
		c.MaxFrame = testBudget
		c.MaxFrameTier3 = testBudget
		c.SessionBytesInFlight = testBudget
		c.MaxBytesInFlight = testBudget
		c.MaxTempBytes = files
		c.TempDir = t.TempDir()
		store.fakeBlobs = d.Blobs.(*fakeBlobs)
		d.Blobs = store
		if edit != nil {
			edit(d)
		}
	})
	r.host.ackTimeout = 5 * time.Second
	r.host.executionTimeout = 10 * time.Second
	r.host.enforceDeadlines.Store(true)
	t.Cleanup(func() {
		_ = r.gw.Close()
		synctest.Wait()
		if s := r.gw.Stats(); s.PayloadMemory+s.PayloadFiles > 0 {
			t.Errorf("%d bytes of memory and %d of files are still in use", s.PayloadMemory, s.PayloadFiles)
		}
	})
	return r, store
}

// startSlowTasks gives each of n new workers on slow links a task of the given size, and returns the inputs by job.
func (r *rig) startSlowTasks(t *testing.T, n, size int) map[string][]byte {
	workers := map[string][]byte{}
	var links []*link
	for i := range n {
		l := new(link)
		links = append(links, l)
		workers[fmt.Sprint("slow", i)] = l.startAgent(t, r, nil).PublicKey()
	}
	for _, l := range links {
		l.down.rate.Store(megabit)
		l.up.rate.Store(megabit)
	}
	inputs := map[string][]byte{}
	for job, worker := range workers {
		inputs[job] = r.start(t, job, size, worker)
	}
	return inputs
}

func TestSlowWorkersShareOneBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const workers, size = 8, 900_000
		r, store := newBudgetRig(t, 0, nil)
		fast := new(link).startAgent(t, r, nil)
		inputs := r.startSlowTasks(t, workers, size)
		var memory, files uint64
		for i := range 16 {
			job, began := fmt.Sprint("fast", i), time.Now()
			r.expectReversed(t, job, r.start(t, job, testBudget>>(i%2*10), fast.PublicKey()))
			if took := time.Since(began); took > time.Second {
				t.Errorf("a fast worker's task took %s", took)
			}
			time.Sleep(time.Second)
			synctest.Wait()
			s := r.gw.Stats()
			memory = max(memory, s.PayloadMemory)
			files = max(files, s.PayloadFiles)
		}
		for job, input := range inputs {
			r.expectReversed(t, job, input)
		}
		if memory > testBudget/2+workers*(32<<10) || files == 0 || store.opened.Load() < workers-1 {
			t.Errorf("the payloads took %d bytes of memory and %d of files, and %d were streamed", memory, files, store.opened.Load())
		}
	})
}

func TestDroppedUploadsAreRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newBudgetRig(t, 1<<20, nil)
		for job, input := range r.startSlowTasks(t, 4, 900_000) {
			r.expectReversed(t, job, input)
		}
		if n := r.gw.Stats().DroppedUploads; n == 0 {
			t.Error("no upload was dropped")
		}
	})
}

func TestResultThatNeverFitsIsNotTheWorkersFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newBudgetRig(t, 0, func(d *gateway.Deps) { d.SpareDisk = func() int64 { return 0 } })
		l := new(link)
		a := l.startAgent(t, r, nil)
		l.up.rate.Store(2 * megabit)
		r.start(t, "job", testBudget, a.PublicKey())
		r.expectStripped(t, "job", eventv1.StripReason_STRIP_REASON_UNDELIVERED)
	})
}

func TestStreamedInputAndSpooledResultResume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, store := newBudgetRig(t, 0, nil)
		l := &link{delay: 20 * time.Millisecond}
		a := l.startAgent(t, r, nil)
		l.down.rate.Store(megabit)
		l.up.rate.Store(megabit)
		input := r.start(t, "job", testBudget, a.PublicKey())
		for range 7 {
			time.Sleep(4 * time.Second)
			l.cut()
		}
		r.expectReversed(t, "job", input)
		if down, up := l.down.carried.Load(), l.up.carried.Load(); max(down, up) > testBudget+40_000 || store.opened.Load() < 2 {
			t.Errorf("%d bytes went down in %d streams, and %d up", down, store.opened.Load(), up)
		}
	})
}

func TestFailureOfAStreamedInputIsNotTheWorkers(t *testing.T) {
	t.Parallel()
	hang := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	fail := func(err error) func(context.Context) error { return func(context.Context) error { return err } }
	for name, c := range map[string]struct {
		lastByte func(context.Context) error
		streams  int32               // the number of streams that are affected
		want     eventv1.StripReason // unless the task succeeds
	}{
		"reset":     {lastByte: fail(io.ErrUnexpectedEOF), streams: 2},
		"long wait": {lastByte: hang, streams: 2},
		"outage":    {lastByte: fail(events.ErrUnavailable), streams: 100, want: eventv1.StripReason_STRIP_REASON_UNDELIVERED},
		"hang":      {lastByte: hang, streams: 100, want: eventv1.StripReason_STRIP_REASON_UNDELIVERED},
		"damage":    {lastByte: fail(events.ErrCorruptBlob), streams: 100, want: eventv1.StripReason_STRIP_REASON_CONTENT_LOST},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, store := newBudgetRig(t, 0, nil)
				store.lastByte = func(ctx context.Context) error {
					if store.opened.Load() > c.streams {
						return nil
					}
					return c.lastByte(ctx)
				}
				a := new(link).startAgent(t, r, nil)
				input := r.start(t, "job", testBudget, a.PublicKey())
				if c.want == eventv1.StripReason_STRIP_REASON_UNSPECIFIED {
					r.expectReversed(t, "job", input)
					return
				}
				r.expectStripped(t, "job", c.want)
			})
		})
	}
}

func TestInventedTasksTakeLittleMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newBudgetRig(t, 0, func(d *gateway.Deps) { d.Elsewhere = noRemoteTasks })
		var tokens []uint64
		for token := range uint64(100) {
			tokens = append(tokens, 1+token)
		}
		w, _ := r.join(t, nil, tokens...)
		empty := sha256.Sum256(nil)
		for _, token := range tokens {
			w.sendResult(&workerv1.TaskResult{Token: token, OutputSha256: empty[:], Proof: make([]byte, 60_000)}, nil)
		}
		w.barrier()
		synctest.Wait()
		if n := r.gw.Stats().PayloadMemory; n < 60_000 || n > 256<<10 {
			t.Errorf("the results count as %d bytes", n)
		}
	})
}

func TestResultWithoutATaskTakesNoSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newBudgetRig(t, 0, nil)
		l := new(link)
		r.dialer = l.dialer(t, r)
		w, _ := r.join(t, nil)
		l.up.rate.Store(megabit)
		output := make([]byte, testBudget)
		sum := sha256.Sum256(output)
		w.sendResult(&workerv1.TaskResult{Token: 99, OutputSize: testBudget, OutputSha256: sum[:]}, output)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if s := r.gw.Stats(); s.PayloadMemory+s.PayloadFiles > 0 || l.up.carried.Load() < testBudget/2 {
			t.Errorf("%d bytes took %d of memory and %d of files", l.up.carried.Load(), s.PayloadMemory, s.PayloadFiles)
		}
		if o := w.outcome(99).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_STALE {
			t.Errorf("the outcome is %s", o)
		}
	})
}

func TestLargeUnclaimedResultWaitsInAFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newBudgetRig(t, 0, func(d *gateway.Deps) { d.Elsewhere = noRemoteTasks })
		public, key, _ := ed25519.GenerateKey(nil)
		spec, output := r.spec(t, []byte("a")), bytes.Repeat([]byte("output"), 100_000)
		token := r.host.seedSlot(t, "job", spec, public)
		r.host.enforceDeadlines.Store(false)
		w, _ := r.join(t, key, token)
		m := &workerv1.TaskAssign{Token: token, Job: "job", Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256()}
		w.sendResult(w.result(m, output), output)
		time.Sleep(time.Second)
		synctest.Wait()
		if s := r.gw.Stats(); s.PayloadMemory > 32<<10 || s.PayloadFiles < uint64(len(output)) {
			t.Errorf("the result takes %d bytes of memory and %d of files", s.PayloadMemory, s.PayloadFiles)
		}
		r.gw.Restore(restoredTask(r, "job", public, spec, token))
		got := factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
		if want := sha256.Sum256(output); !bytes.Equal(got.GetOutput().GetSha256(), want[:]) {
			t.Error("the wrong output was recorded")
		}
	})
}
