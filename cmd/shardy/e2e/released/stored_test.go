package released

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// jobCounts holds the number of stored jobs by their state.
type jobCounts map[string]int

var meshFlags = []string{"--mesh", "--mesh-listen", "/ip4/127.0.0.1/tcp/0"}

func TestDataDirectoriesOpen(t *testing.T) {
	for _, c := range []struct {
		archive, dir string
		flags        []string
		jobs         jobCounts
	}{
		{archive: "dead-letters", dir: "data", jobs: jobCounts{"dead_lettered": 5}},
		{archive: "demo", dir: "d1", jobs: jobCounts{"verified": 88}},
		{archive: "operator", dir: "d4/operator-1", flags: meshFlags, jobs: jobCounts{"verified": 48}},
		{archive: "format3", dir: "format3", jobs: jobCounts{"verified": 34, "open": 5}},
		{archive: "rules4", dir: "rules4", jobs: jobCounts{"verified": 26, "open": 5}},
		{archive: "rules6", dir: "rules6", jobs: jobCounts{"verified": 101, "open": 5}},
		{archive: "rules7", dir: "rules7", jobs: jobCounts{"verified": 9, "open": 2}},
	} {
		t.Run(c.archive, func(t *testing.T) {
			s, dir := unpack(t, c.archive)
			s.Dir = filepath.Join(dir, c.dir)
			s.Flags = c.flags
			s.MustRun("audit", "verify", "--data-dir", s.Dir)
			checkStored(s, c.jobs)
		})
	}
}

func TestBackupsRestore(t *testing.T) {
	for archive, verified := range map[string]int{"rules4": 26, "rules6": 101, "rules7": 9} {
		t.Run(archive, func(t *testing.T) {
			s, dir := unpack(t, archive)
			s.MustRun("restore", filepath.Join(dir, archive+"-backup"), "--data-dir", s.Dir, "--reason", "test")
			checkStored(s, jobCounts{"verified": verified})
		})
	}
}

// checkStored serves the site's directory twice, because the first start converts it. It audits the log each time.
func checkStored(s *site.Site, jobs jobCounts) {
	for range 2 {
		s.MustRun("log", "fsck", "--data-dir", s.Dir)
		s.MustRun("audit", "replay", "--data-dir", s.Dir)
		s.Start()
		for state, want := range jobs {
			s.Poll(fmt.Sprintf("%d jobs are listed as %s", want, state), func() bool { return countJobs(s, state) == want })
		}
		if want := jobs["dead_lettered"]; want > 0 {
			checkDeadLetters(s, want)
		}
		s.Stop()
	}
	s.MustRun("audit", "verify", "--data-dir", s.Dir)
	s.CheckLog()
}

func countJobs(s *site.Site, state string) (n int) {
	for line := range strings.Lines(s.RunJSON(0, "job", "list", "--state", state, "--limit", "0").Out) {
		var page struct{ Jobs []json.RawMessage }
		s.Must(json.Unmarshal([]byte(line), &page))
		n += len(page.Jobs)
	}
	return n
}

func checkDeadLetters(s *site.Site, want int) {
	var list struct {
		DeadLetters []struct{ ID string } `json:"dead_letters"`
	}
	s.Poll("the dead letters are listed", func() bool {
		s.RunJSON(0, "dlq", "list").JSON(s.T, &list)
		return len(list.DeadLetters) == want
	})
	for _, l := range list.DeadLetters {
		s.CheckState("dead_lettered", "job", "describe", l.ID)
	}
}
