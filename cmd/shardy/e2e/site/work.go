package site

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Insist submits batch after batch, and repeats what was not answered. The repeat asks for the same jobs.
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
		case <-time.After(100 * time.Millisecond): // a stream, not a flood
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Accepted notes ids, or says which job was not accepted.
func RecordIDs(tasks []*Task, res *operatorv1.SubmitJobsResponse) error {
	for i, j := range res.Jobs {
		if j.Code != 0 {
			return fmt.Errorf("refused with %d: %s", j.Code, j.Detail)
		}
		if before := tasks[i].ID; before != "" && before != j.Id {
			return fmt.Errorf("the repeated request made job %s, the first one %s", j.Id, before)
		}
		tasks[i].ID = j.Id
	}
	return nil
}

// Hurried are the times of jobs that meet faults.
func ShortTimeouts() *operatorv1.PolicyOverrides {
	return &operatorv1.PolicyOverrides{
		AckTimeoutMs:          uint32(Scale(800 * time.Millisecond).Milliseconds()),
		MaxExecutionTimeoutMs: uint32(Scale(3 * time.Second).Milliseconds()),
	}
}

// Lasting are tasks that take some tenths of a second, so that a fault can hit them.
func LongTasks(n int) []*Task {
	all := make([]*Task, n)
	for i := range all {
		low := uint64(10_000_000 + i*1000)
		all[i] = &Task{Low: low, High: low + LongTaskWidth}
	}
	return all
}

const LongTaskWidth = 40_000_000

func splitStream(stream string) (entityType, id string) {
	entityType, id, _ = strings.Cut(stream, "-")
	return entityType, id
}

// Task is a job for the module primes, whose answer is computed here too.
type Task struct {
	Low, High uint64
	ID        string
}

func (t Task) Chunk() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, t.Low), t.High)
}

// Answer counts the primes of the range, the twins among them, and gives the last one and their sum.
func (t Task) Answer() []byte {
	composite := make([]bool, t.High-t.Low)
	for d := uint64(2); d*d < t.High; d++ {
		if d > 2 && d%2 == 0 {
			continue
		}
		for n := max(d*d, (t.Low+d-1)/d*d); n < t.High; n += d {
			composite[n-t.Low] = true
		}
	}
	var count, twins, last, sum uint64
	for n := max(t.Low, 2); n < t.High; n++ {
		if composite[n-t.Low] {
			continue
		}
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

// Small draws tasks that take a few milliseconds.
func SmallTasks(rng *rand.Rand, n int) []*Task {
	all := make([]*Task, n)
	for i := range all {
		low := uint64(rng.IntN(1_000_000))
		all[i] = &Task{Low: low, High: low + 100 + uint64(rng.IntN(2000))}
	}
	return all
}

// Admit makes an example's module known and returns its name.
func (s *Site) AdmitModule(module string, canary []byte) []byte {
	s.Helper()
	res, err := s.Modules.AdmitModule(s.Context(), &operatorv1.AdmitModuleRequest{Module: examples.Module(module), Canary: canary})
	s.Must(err)
	return res.Module.Name
}

// Request asks for tasks; the same key asks for the same jobs.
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

// accept notes the ids of accepted jobs.
func (s *Site) mustRecordIDs(tasks []*Task, res *operatorv1.SubmitJobsResponse) {
	s.Helper()
	if len(res.Jobs) != len(tasks) {
		s.Fatalf("%d answers for %d jobs", len(res.Jobs), len(tasks))
	}
	for i, j := range res.Jobs {
		if j.Code != 0 {
			s.Fatalf("job refused: %d %s", j.Code, j.Detail)
		}
		tasks[i].ID = j.Id
	}
}

// Submit has tasks accepted.
func (s *Site) Submit(module []byte, key string, tasks []*Task, overrides *operatorv1.PolicyOverrides) {
	s.Helper()
	res, err := s.Jobs.SubmitJobs(s.Context(), NewSubmitRequest(module, key, tasks, overrides))
	s.Must(err)
	s.mustRecordIDs(tasks, res)
}

// Settled waits until all tasks are verified, over the API.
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
			s.Fatalf("%s: %s %s", e.Stream, d.Reason, d.Detail)
		}
		delete(open, e.Stream)
		return len(open) == 0
	})
}

// explain says of a few jobs why they are still open.
func (s *Site) logOpenJobs(streams []string) {
	s.Helper()
	s.Logf("%d jobs are open", len(streams))
	for _, stream := range streams[:min(3, len(streams))] {
		id := strings.TrimPrefix(stream, "job-")
		s.Log(s.Shardy("job", "explain", id).Out, s.Shardy("job", "describe", id).Out, s.Shardy("event", "read", stream).Out, s.Shardy("event", "read", "assignment-"+id+"-0").Out, s.Shardy("event", "read", "assignment-"+id+"-1").Out)
	}
}

// answers keeps the digests of those that were computed: the long ones come again. No two tests run at once.
var answerDigests = map[[2]uint64][32]byte{}

// Judge holds every task's verdict against the answer: verified once, with the right output.
func (s *Site) CheckOutputs(h *History, tasks []*Task) {
	s.Helper()
	for _, t := range tasks {
		all := h.Verified[t.ID]
		if len(all) != 1 {
			s.Errorf("job %s was verified %d times, dead letters %v", t.ID, len(all), h.DeadLettered[t.ID])
			continue
		}
		want, ok := answerDigests[[2]uint64{t.Low, t.High}]
		if !ok {
			want = sha256.Sum256(t.Answer())
			answerDigests[[2]uint64{t.Low, t.High}] = want
		}
		if string(all[0].Output.GetSha256()) != string(want[:]) {
			s.Errorf("job %s: the verified output is wrong", t.ID)
		}
	}
}

// Once checks that no job at all was verified twice, and that none of those asked for is left open. It returns how many
// were asked for: the deployment issues some again to test workers, which may be open at the end.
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
