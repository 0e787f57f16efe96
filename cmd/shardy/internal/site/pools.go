package site

import (
	"strings"
	"time"
)

// Invite returns a new invitation to a pool.
func (s *Site) Invite(pool string) string {
	s.Helper()
	return strings.TrimSpace(s.MustRun("pool", "invite", pool).Out)
}

// SubmitToPool submits tasks that are restricted to a pool, and stores their job IDs.
func (s *Site) SubmitToPool(pool string, module []byte, key string, tasks []*Task) {
	s.Helper()
	req := NewSubmitRequest(module, key, tasks, nil)
	for _, j := range req.Jobs {
		j.Spec.Pool = pool
	}
	res, err := s.Jobs.SubmitJobs(s.Context(), req)
	s.Must(err)
	s.mustRecordIDs(tasks, res)
}

// AwaitRefusal waits until a worker has exited, and checks that its last words contain the text.
func (s *Site) AwaitRefusal(w *Worker, text string) {
	s.Helper()
	select {
	case <-w.Done():
	case <-time.After(Timeout(30 * time.Second)):
		s.Fatalf("%s is still running", w.Name)
	}
	if last := strings.Join(s.Group.LastLines(w.Name, 3), "\n"); !strings.Contains(last, text) {
		s.Errorf("%s ended with %q, want %q", w.Name, last, text)
	}
}
