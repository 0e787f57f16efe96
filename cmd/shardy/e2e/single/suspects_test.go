package single

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestEveryViewMarksTheResultsOfABannedWorker(t *testing.T) {
	p := withoutQuarantine()
	p.RefereeCpuMsPerMinute = 0 // The sample would check so few chunks completely.
	s := site.Open(t, p)
	workers := s.StartWorkers(2)
	var done struct{ ID string }
	s.MustRun(s.NewLongMarkedRun(site.Rand(t), 9).Args()...).JSON(t, &done)
	var listed struct{ Jobs []struct{ ID string } }
	s.AwaitListed("completed", "pipeline", "list")
	s.MustRun("job", "list", "--pipeline", done.ID, "--json").JSON(t, &listed)
	job := listed.Jobs[0].ID
	views := map[string]func() string{
		"job result":    func() string { return s.MustRun("job", "result", job).ErrOut },
		"job explain":   func() string { return s.MustRun("job", "explain", job).Out },
		"audit explain": func() string { return s.MustRun("audit", "explain", done.ID).Out },
		"the dashboard": func() string {
			res, err := http.Get(s.URL() + "/pipelines/" + done.ID)
			s.Must(err)
			defer res.Body.Close()
			page, err := io.ReadAll(res.Body)
			s.Must(err)
			return string(page)
		},
	}
	// change applies a verb to a worker, and waits until each view has the text or, if that is empty, no mark.
	change := func(verb string, worker int, text string) {
		s.MustRun("worker", verb, workers[worker].Key, "--reason", "a test", "--yes")
		for name, view := range views {
			s.Poll(name+" follows worker "+verb, func() bool {
				got := view()
				return strings.Contains(got, text) && strings.Contains(got, "pipeline recheck "+done.ID) == (text != "")
			})
		}
	}
	change("ban", 0, "of 1 worker caught or banned")
	change("reinstate", 0, "")
	change("ban", 1, "of 1 worker caught or banned")
	change("ban", 0, "of 2 workers caught or banned")
	wantText(t, s.MustRun("job", "result", job, "--json").ErrOut, `{"warning":"this is an unchecked result`)
	wantText(t, s.MustRun("audit", "explain", done.ID, "--json").Out, `"suspect_chunks":12`)
	s.MustRun("pipeline", "delete", done.ID, "--yes")
	wantText(t, s.MustRun("pipeline", "recheck").Out, "12 unchecked results", "submit it again")
	s.Stop()
	wantText(t, s.MustRun("audit", "explain", done.ID, "--data-dir", s.Dir, "--json").Out,
		`"suspect_chunks":12`, "12 unchecked results of 2 workers")
}
