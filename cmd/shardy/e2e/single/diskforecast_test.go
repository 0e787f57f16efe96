package single

import (
	"encoding/json"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestDiskForecastIsShown restarts an orchestrator with the samples of two earlier days. Other tests use the same disk,
// so the numbers are approximate.
func TestDiskForecastIsShown(t *testing.T) {
	t.Parallel()
	const metric = `shardy_disk_time_until_full_seconds{directory="data"}`
	s := site.Open(t, site.QuickPolicy(), "--disk-reserve=-1")
	m := s.Metrics(s.Addr)
	free := m[`shardy_disk_free_bytes{directory="data"}`]
	status := s.MustRun("status").Out
	if _, ok := m[metric]; ok || regexp.MustCompile(`(?m)^disk:`).MatchString(status) {
		t.Errorf("a forecast without history: the metric is %v, and the status is\n%s", m[metric], status)
	}

	for _, c := range []struct {
		days             float64
		overview, status string
	}{
		{days: 40, overview: `>The disk of the data directory will be full in about \d\d days\.`, status: `full in about \d\d days`},
		{days: 0.3, overview: `Warning: the disk of the data directory will be full within a day`, status: `within a day`},
		{days: math.Inf(1), overview: `>The disk of the data directory is not filling up\.`, status: `not filling up`},
	} {
		s.Stop()
		writeDiskHistory(s, free, free/c.days)
		s.Start()
		s.Poll("there is a forecast", func() bool { return s.Metrics(s.Addr)[metric] > 0 })

		near := func(days float64) bool { return days >= c.days/2 && days <= c.days*2 }
		if days := s.Metrics(s.Addr)[metric] / 86400; !near(days) {
			t.Errorf("the metric gives %v days, want about %v", days, c.days)
		}
		if out := s.MustRun("status").Out; !regexp.MustCompile(`(?m)^disk: .*` + c.status).MatchString(out) {
			t.Errorf("the status lacks %q:\n%s", c.status, out)
		}
		res := struct {
			Days float64 `json:"days_until_disk_full"`
		}{Days: math.Inf(1)} // The field is absent without growth.
		s.MustRun("status", "--json").JSON(t, &res)
		if !near(res.Days) {
			t.Errorf("the JSON status gives %v days, want about %v", res.Days, c.days)
		}
		if page := readOverview(s); !regexp.MustCompile(c.overview).Match(page) {
			t.Errorf("the overview lacks %q:\n%s", c.overview, page)
		}
	}
}

// writeDiskHistory saves two days in which the data directory's disk lost some bytes a day, and ended with free bytes.
func writeDiskHistory(s *site.Site, free, perDay float64) {
	var hours []int64
	for ago := 48.0; ago > 0; ago-- {
		hours = append(hours, int64(free+perDay*ago/24))
	}
	data, err := json.Marshal(map[string]map[string][]int64{"data": {"hours": hours}})
	s.Must(err)
	s.Must(os.WriteFile(filepath.Join(s.Dir, storage.DiskHistoryFile), data, 0o600))
}

func readOverview(s *site.Site) []byte {
	res, err := http.Get(s.URL())
	s.Must(err)
	defer res.Body.Close()
	page, err := io.ReadAll(res.Body)
	s.Must(err)
	return page
}
