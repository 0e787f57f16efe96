package single

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestMetricsShowWaitingWorkAndBrokenStore checks the metrics on which the alerts for an old job and for the blob store rest.
func TestMetricsShowWaitingWorkAndBrokenStore(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	s.Submit(primes, "waiting", site.SmallTasks(site.Rand(t), 3), nil)
	submitted := time.Now()
	s.Stop()
	s.Start() // The age of a job must survive a restart.

	s.Poll("the process is ready", func() bool { return s.Metrics(s.Addr)["shardy_ready"] == 1 })
	age := time.Since(submitted).Seconds()
	m := s.Metrics(s.Addr)
	if got := m["shardy_oldest_job_age_seconds"]; m["shardy_jobs_open"] != 3 || got < age || got > age+site.Timeout(time.Minute).Seconds() {
		t.Errorf("%v open jobs, the oldest for %v s; want 3, for a little over %v s", m["shardy_jobs_open"], got, age)
	}
	if letters, ok := m["shardy_dead_letters_open"]; !ok || letters != 0 {
		t.Errorf("%v open dead letters (reported: %t), want 0", letters, ok)
	}
	if free, size := m[`shardy_disk_free_bytes{directory="data"}`], m[`shardy_disk_size_bytes{directory="data"}`]; free <= 0 || free > size {
		t.Errorf("%v of %v bytes are free", free, size)
	}

	blobs := filepath.Join(s.Dir, "blobs")
	s.Must(os.Rename(blobs, blobs+".unmounted"))
	if m := s.Metrics(s.Addr); m["shardy_ready"] != 0 || m["shardy_blob_store_unavailable"] != 1 {
		t.Errorf("without its blob store, ready is %v and unavailable is %v", m["shardy_ready"], m["shardy_blob_store_unavailable"])
	}
}
