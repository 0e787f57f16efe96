package faults

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// startRemoteLog starts an empty log server, and returns its URL.
func startRemoteLog(s *site.Site, name string, flags ...string) string {
	s.Helper()
	serve := []string{"log", "serve", "--data-dir", s.TempDir(), "--listen", "127.0.0.1:0"}
	_, at := s.StartServer(name, append(serve, flags...)...)
	return "esdb://" + at + "?tls=false"
}

func saveCheckpoint(s *site.Site) (file string) {
	s.Poll("a checkpoint is signed", func() bool {
		res, err := http.Get(s.URL() + "/checkpoint")
		s.Must(err)
		defer res.Body.Close()
		signed, err := io.ReadAll(res.Body)
		s.Must(err)
		file = s.WriteFile("checkpoint", signed)
		return res.StatusCode == http.StatusOK
	})
	return file
}

// TestMoveToRemoteLogAndBack moves a deployment with open jobs to each kind of remote log and back.
// The orchestrator is killed before each move, so a remote log still lists it as a member.
func TestMoveToRemoteLogAndBack(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	embedded := slices.Clip(s.Flags)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	checkpoint := saveCheckpoint(s)
	rng := site.Rand(t)
	var all []*site.Task
	refused := func(text string, args ...string) {
		t.Helper()
		if r := s.Shardy(args...); r.Code == 0 || !strings.Contains(r.ErrOut, text) {
			t.Fatalf("shardy %s: exit %d, want a refusal with %q\n%s", args, r.Code, text, r.ErrOut)
		}
	}
	move := func(direction, url string, flags []string) {
		t.Helper()
		open := site.SmallTasks(rng, 5)
		s.Submit(primes, direction+url, open, nil)
		all = append(all, open...)
		before, err := s.Jobs.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: all[0].ID})
		s.Must(err)

		command := []string{"log", "copy", "--data-dir", s.Dir, direction, url}
		refused("top the orchestrator", command...)
		s.Server.Kill()
		var res logcopy.Result
		if s.RunJSON(0, command...).JSON(t, &res); res.Copied == 0 || res.Blobs == 0 {
			t.Fatalf("the copy reports %+v", res)
		}
		old, _ := s.ServeArgs()
		refused("has moved from this log", old...)

		s.Flags = flags
		s.Start()
		workers := s.StartWorkers(2)
		s.AwaitVerified(all)
		for _, w := range workers {
			w.Kill()
		}
		s.AwaitListed(all[0].ID, "job", "list", "--state", "verified")
		after, err := s.Jobs.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: all[0].ID})
		if s.Must(err); after.Job.SubmittedUs != before.Job.SubmittedUs {
			t.Errorf("the time of a submission has changed from %d to %d", before.Job.SubmittedUs, after.Job.SubmittedUs)
		}
	}
	for _, url := range []string{startRemoteLog(s, "plain", "--plain"), startRemoteLog(s, "server")} {
		move("--to", url, append(embedded, "--log", url))
		s.MustRun("audit", "replay", "--log", url)
		move("--from", url, embedded)
	}
	s.Stop()
	s.CheckLog()
	s.MustRun("audit", "verify", "--data-dir", s.Dir, "--checkpoint", checkpoint)
	s.MustRun("audit", "explain", all[0].ID, "--data-dir", s.Dir)
	history := s.ReadHistory()
	s.CheckVerifiedOnce(history)
	s.CheckOutputs(history, all)
}
