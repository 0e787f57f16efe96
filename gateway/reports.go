package gateway

import (
	"cmp"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// maxReports limits the reports of all workers. Each has at most 2 KiB of text, so they take about 40 MiB.
	maxReports = 1 << 14
	// maxWorkerReports limits the reports of one worker.
	maxWorkerReports = 256
	// reportLinger is how long a segment's last report outlasts its result. The next segment sends its first report
	// only after the verdict, a transfer and five seconds of work, and the output would vanish in between.
	reportLinger = 15 * time.Second
)

// TaskReports returns the latest reports of this gateway's workers for a job or a pipeline, within the limit of
// [longchunk.FirstReports]. The reports of a segment belong to the job of its chunk, and their Fuel is not set.
func (g *Gateway) TaskReports(q *operatorv1.GetTaskReportsRequest) []*operatorv1.TaskReport {
	reports := longchunk.FirstReports(g.reports.find(q, time.Now()))
	for i, r := range reports {
		reports[i] = proto.CloneOf(r)
	}
	return reports
}

// keepReportLocked stores the report of a task in flight. The caller holds mu.
func (w *workerEntry) keepReportLocked(t actors.Task, m *workerv1.TaskProgress) {
	r := report{token: t.Token, pipeline: t.Spec.GetPipeline(), content: &operatorv1.TaskReport{
		Job:        cmp.Or(t.Spec.GetSegment().GetJob(), t.Job),
		Stage:      t.Spec.GetStage(),
		Chunk:      t.Spec.GetChunk(),
		Segment:    t.Spec.GetSegment().GetIndex(),
		Worker:     t.Worker,
		ReceivedUs: time.Now().UnixMicro(),
		TaskFuel:   min(m.GetFuel(), t.Spec.GetFuelLimit()),
		Stdout:     m.GetStdout(),
		Stderr:     m.GetStderr(),
	}}
	if !w.gw.reports.put(w.key, r) {
		return
	}
	if w.reporting == nil {
		w.reporting = map[uint64]reportingTask{}
	}
	w.reporting[t.Token] = reportingTask{job: r.content.Job, isSegment: t.Spec.GetSegment() != nil}
}

// A reportingTask is a task in flight that has sent a report.
type reportingTask struct {
	job       string // as in the report
	isSegment bool
}

// endReportsLocked ends the reports of the tasks that the worker will not continue. The caller holds mu.
func (w *workerEntry) endReportsLocked(now time.Time) {
	for token, t := range w.reporting {
		state := w.table.State(token)
		if state.InFlight() || t.isSegment && (state == tasktable.Awaited || state == tasktable.Suspended) {
			continue
		}
		delete(w.reporting, token)
		var lingerUntil time.Time
		if t.isSegment && state == tasktable.Recording {
			lingerUntil = now.Add(reportLinger)
		}
		w.gw.reports.end(w.key, t.job, token, lingerUntil)
	}
}

// A reportStore holds the latest report of each worker for each job. The zero value is empty. Its lock may be acquired
// with an entry's lock held.
type reportStore struct {
	mu       sync.RWMutex // guards the fields below
	byWorker map[[32]byte]map[string]report
	count    int
}

type report struct {
	token    uint64
	pipeline string
	content  *operatorv1.TaskReport // never modified
	expires  time.Time              // zero while the task is in flight
}

func (r report) expired(now time.Time) bool { return !r.expires.IsZero() && now.After(r.expires) }

// put adds or replaces a report. It reports false if a new one would exceed a limit, so that no worker can displace the
// reports of another.
func (s *reportStore) put(worker [32]byte, r report) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	byJob := s.byWorker[worker]
	if _, replaces := byJob[r.content.Job]; !replaces {
		if s.count >= maxReports || len(byJob) >= maxWorkerReports {
			return false
		}
		s.count++
	}
	if s.byWorker == nil {
		s.byWorker = map[[32]byte]map[string]report{}
	}
	if byJob == nil {
		byJob = map[string]report{}
		s.byWorker[worker] = byJob
	}
	byJob[r.content.Job] = r
	return true
}

// end removes the report of a task at the given time, or at once if that is zero.
func (s *reportStore) end(worker [32]byte, job string, token uint64, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ok := s.byWorker[worker][job]
	if !ok || r.token != token { // A later task has replaced it.
		return
	}
	if at.IsZero() {
		s.removeLocked(worker, job)
		return
	}
	r.expires = at
	s.byWorker[worker][job] = r
}

func (s *reportStore) expire(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for worker, byJob := range s.byWorker {
		for job, r := range byJob {
			if r.expired(now) {
				s.removeLocked(worker, job)
			}
		}
	}
}

func (s *reportStore) removeLocked(worker [32]byte, job string) {
	s.count--
	delete(s.byWorker[worker], job)
	if len(s.byWorker[worker]) == 0 {
		delete(s.byWorker, worker)
	}
}

func (s *reportStore) find(q *operatorv1.GetTaskReportsRequest, now time.Time) (found []*operatorv1.TaskReport) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, byJob := range s.byWorker {
		for job, r := range byJob {
			inPipeline := q.Pipeline != "" && r.pipeline == q.Pipeline && (q.Chunk == nil || r.content.Chunk == *q.Chunk)
			if (inPipeline || job == q.Job) && !r.expired(now) {
				found = append(found, r.content)
			}
		}
	}
	return found
}
