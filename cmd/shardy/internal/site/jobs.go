package site

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// SubmitWithRetry submits tasks in batches and retries each batch until it is accepted. A retry
// uses the same request IDs, so it creates no duplicate jobs. The number of tasks must be a
// multiple of batch.
func (s *Site) SubmitWithRetry(ctx context.Context, module []byte, tasks []*Task, batch int) error {
	for i := 0; i < len(tasks); i += batch {
		part := tasks[i : i+batch]
		for {
			attempt, cancel := context.WithTimeout(ctx, Timeout(5*time.Second))
			res, err := s.Jobs.SubmitJobs(attempt, NewSubmitRequest(module, fmt.Sprintf("batch-%d", i), part, nil))
			cancel()
			if err == nil {
				err = RecordIDs(part, res)
			}
			if err == nil {
				break
			}
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				return fmt.Errorf("%w: %w", ctx.Err(), err)
			}
		}
		select {
		case <-time.After(100 * time.Millisecond): // Pause between batches to produce a steady load.
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// StartSubmitting runs SubmitWithRetry in the background, for at most Timeout(limit). The channel buffers its result.
func (s *Site) StartSubmitting(module []byte, tasks []*Task, batch int, limit time.Duration) <-chan error {
	sent := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(s.Context(), Timeout(limit))
		defer cancel()
		sent <- s.SubmitWithRetry(ctx, module, tasks, batch)
	}()
	return sent
}

// RecordIDs stores the job IDs from res in tasks. It returns an error if a job was rejected or if a
// task already has a different ID.
func RecordIDs(tasks []*Task, res *operatorv1.SubmitJobsResponse) error {
	for i, j := range res.Jobs {
		if j.Code != 0 {
			return fmt.Errorf("job rejected with code %d: %s", j.Code, j.Detail)
		}
		if before := tasks[i].ID; before != "" && before != j.Id {
			return fmt.Errorf("the retry created job %s, but the first request created job %s", j.Id, before)
		}
		tasks[i].ID = j.Id
	}
	return nil
}

// ShortTimeouts returns policy overrides with short timeouts, for jobs that will be hit by faults.
func ShortTimeouts() *operatorv1.PolicyOverrides {
	return &operatorv1.PolicyOverrides{
		AckTimeoutMs:          uint32(Scale(800 * time.Millisecond).Milliseconds()),
		MaxExecutionTimeoutMs: uint32(Scale(3 * time.Second).Milliseconds()),
	}
}

// LongTasks returns n tasks that each run for several hundred milliseconds, long enough for a fault
// to interrupt them.
func LongTasks(n int) []*Task {
	all := make([]*Task, n)
	for i := range all {
		low := uint64(10_000_000 + i*1000)
		all[i] = &Task{Low: low, High: low + LongTaskWidth}
	}
	return all
}

// LongTaskWidth is the number of integers in the range of a long task.
const LongTaskWidth = 40_000_000

func splitStream(stream string) (entityType, id string) {
	entityType, id, _ = strings.Cut(stream, "-")
	return entityType, id
}

// Task is a job for the primes example module. The test computes its expected output independently.
type Task struct {
	Low, High uint64
	ID        string
}

// Chunk returns the task's input for the primes module.
func (t Task) Chunk() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, t.Low), t.High)
}

// Answer returns the expected output: the number of primes in [Low, High), the number of twin prime
// pairs, the largest prime and the sum of the primes.
func (t Task) Answer() []byte {
	var count, twins, last, sum uint64
	for n := range primesIn(t.Low, t.High) {
		count++
		sum += n
		if last != 0 && n-last == 2 {
			twins++
		}
		last = n
	}
	var out []byte
	for _, v := range []uint64{count, twins, last, sum} {
		out = binary.LittleEndian.AppendUint64(out, v)
	}
	return out
}

// primesIn yields the primes in [low, high) in order. It sieves blocks that fit into the CPU's cache.
func primesIn(low, high uint64) iter.Seq[uint64] {
	const blockSize = 1 << 17
	return func(yield func(uint64) bool) {
		var divisors []uint64
		if high > 4 {
			divisors = slices.Collect(primesIn(2, uint64(math.Sqrt(float64(high)))+1))
		}
		for from := max(low, 2); from < high; from += blockSize {
			composite := make([]bool, min(blockSize, high-from))
			for _, d := range divisors {
				for i := max(d*d, (from+d-1)/d*d) - from; i < uint64(len(composite)); i += d {
					composite[i] = true
				}
			}
			for i, is := range composite {
				if !is && !yield(from+uint64(i)) {
					return
				}
			}
		}
	}
}

// SmallTasks returns n random tasks that each run for a few milliseconds.
func SmallTasks(rng *rand.Rand, n int) []*Task {
	all := make([]*Task, n)
	for i := range all {
		low := uint64(rng.IntN(1_000_000))
		all[i] = &Task{Low: low, High: low + 100 + uint64(rng.IntN(2000))}
	}
	return all
}

// AdmitModule uploads an example module for validation and returns the name that the orchestrator
// gives it.
func (s *Site) AdmitModule(module string, canary []byte) []byte {
	s.Helper()
	res, err := s.Modules.AdmitModule(s.Context(), &operatorv1.AdmitModuleRequest{Module: examples.Module(module), Canary: canary})
	s.Must(err)
	return res.Module.Name
}

// NewSubmitRequest returns a request that submits tasks. The request IDs derive from key, so
// requests with the same key refer to the same jobs.
func NewSubmitRequest(module []byte, key string, tasks []*Task, overrides *operatorv1.PolicyOverrides) *operatorv1.SubmitJobsRequest {
	req := &operatorv1.SubmitJobsRequest{}
	for i, t := range tasks {
		req.Jobs = append(req.Jobs, &operatorv1.NewJob{
			Payload: t.Chunk(), Overrides: overrides,
			Spec: &eventv1.JobSpec{
				Module: module, FuelLimit: (t.High-t.Low)*250 + 50_000_000, MinTier: 1, RequestId: fmt.Sprintf("%s-%d", key, i),
				Output: &eventv1.OutputSpec{MaxBytes: 1 << 10},
			},
		})
	}
	return req
}

// mustRecordIDs stores the job IDs from res in tasks, and stops the test if a job was rejected.
func (s *Site) mustRecordIDs(tasks []*Task, res *operatorv1.SubmitJobsResponse) {
	s.Helper()
	if len(res.Jobs) != len(tasks) {
		s.Fatalf("got %d responses for %d jobs", len(res.Jobs), len(tasks))
	}
	for i, j := range res.Jobs {
		if j.Code != 0 {
			s.Fatalf("job rejected with code %d: %s", j.Code, j.Detail)
		}
		tasks[i].ID = j.Id
	}
}

// Submit submits tasks and stores their job IDs.
func (s *Site) Submit(module []byte, key string, tasks []*Task, overrides *operatorv1.PolicyOverrides) {
	s.Helper()
	res, err := s.Jobs.SubmitJobs(s.Context(), NewSubmitRequest(module, key, tasks, overrides))
	s.Must(err)
	s.mustRecordIDs(tasks, res)
}

// AwaitVerified waits until all tasks are verified. It stops the test if one of them is
// dead-lettered.
func (s *Site) AwaitVerified(tasks []*Task) {
	s.Helper()
	open := map[string]bool{}
	for _, t := range tasks {
		open["job-"+t.ID] = true
	}
	defer func() {
		if s.Failed() {
			s.logOpenJobs(slices.Sorted(maps.Keys(open)))
		}
	}()
	s.AwaitEvent(fmt.Sprintf("%d jobs are verified", len(tasks)), 0, []string{"TaskVerified", "JobDeadLettered"}, func(e *Event) bool {
		if d, ok := e.Fact.(*eventv1.JobDeadLettered); ok && open[e.Stream] {
			s.Fatalf("%s was dead-lettered: %s %s", e.Stream, d.Reason, d.Detail)
		}
		delete(open, e.Stream)
		return len(open) == 0
	})
}

// logOpenJobs logs diagnostics for up to three jobs that are still open.
func (s *Site) logOpenJobs(streams []string) {
	s.Helper()
	s.Logf("%d jobs are open", len(streams))
	for _, stream := range streams[:min(3, len(streams))] {
		id := strings.TrimPrefix(stream, "job-")
		s.Log(s.Shardy("job", "explain", id).Out, s.Shardy("job", "describe", id).Out, s.Shardy("event", "read", stream).Out, s.Shardy("event", "read", "assignment-"+id+"-0").Out, s.Shardy("event", "read", "assignment-"+id+"-1").Out)
	}
}

// answerDigests caches the digests of expected outputs by range, because several tests use the same
// long tasks.
var answerDigests sync.Map // from [2]uint64 to [32]byte

// answerDigest returns the SHA-256 digest of the expected output.
func (t Task) answerDigest() [32]byte {
	key := [2]uint64{t.Low, t.High}
	if digest, ok := answerDigests.Load(key); ok {
		return digest.([32]byte)
	}
	digest := sha256.Sum256(t.Answer())
	answerDigests.Store(key, digest)
	return digest
}

// CheckOutputs checks that each task was verified exactly once, with the expected output.
func (s *Site) CheckOutputs(h *History, tasks []*Task) {
	s.Helper()
	for _, t := range tasks {
		all := h.Verified[t.ID]
		if len(all) != 1 {
			s.Errorf("job %s was verified %d times, want once; dead letters: %v", t.ID, len(all), h.DeadLettered[t.ID])
			continue
		}
		want := t.answerDigest()
		if string(all[0].Output.GetSha256()) != string(want[:]) {
			s.Errorf("job %s: the verified output is wrong", t.ID)
		}
	}
}

// CheckVerifiedOnce checks that no job was verified twice and that every job submitted by a client
// was verified. It returns the number of jobs submitted by clients. Ringers, which the orchestrator
// issues to test workers, are not counted and may still be open.
func (s *Site) CheckVerifiedOnce(h *History) int {
	s.Helper()
	submitted := 0
	for id, j := range h.submitted {
		ringer := j.Spec.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST
		if !ringer {
			submitted++
		}
		if n := len(h.Verified[id]); n > 1 || n == 0 && !ringer {
			s.Errorf("job %s was verified %d times, dead-lettered %d times", id, n, len(h.DeadLettered[id]))
		}
	}
	return submitted
}
