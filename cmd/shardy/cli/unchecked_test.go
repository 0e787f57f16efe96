//go:build unix

package cli

import (
	"context"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const checkSeconds = 33 * 60 * 60

// A heldReferee begins each check, and finishes none until it is released. It then echoes the input, unless it has
// another output.
type heldReferee struct {
	released chan struct{}
	output   *eventv1.BlobRef // may be set before the release
}

func (*heldReferee) Machines() int { return 1 }

func (r *heldReferee) RunSample(_, wanted context.Context, q sample.Request) sample.Answer {
	q.Begins()
	return sample.Answer{Ruling: r.Run(wanted, q.Spec, true), Store: sample.Stored}
}

func (r *heldReferee) Run(ctx context.Context, spec *eventv1.JobSpec, _ bool) *eventv1.RecordReferee {
	select {
	case <-r.released:
	case <-ctx.Done():
		return nil
	}
	ruling := &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 4, Output: spec.Input,
	}
	if r.output != nil {
		ruling.Output = r.output
	}
	return ruling
}

// newDeferringScript returns a script whose pipelines defer their first check as soon as they can. The host's own
// estimate needs minutes, and is tested in virtual time with package chains.
func newDeferringScript(t *testing.T) (*script, *heldReferee) {
	s, referee := newScript(t), &heldReferee{released: make(chan struct{})}
	w := operatortest.StartWithReferee(t, scriptConfig(), referee)
	s.world = w
	s.env["SHARDY_ADDRESS"] = w.URL
	t.Cleanup(w.Host.Observe(func(to actors.Address, facts []events.Fact) {
		switch facts[0].(type) {
		case *eventv1.JobsSettled, *eventv1.SampleDrawn:
			c := &eventv1.DeferCheck{Draw: 1, RemainingSeconds: checkSeconds}
			w.Host.Tell(to, &eventv1.Command{Kind: &eventv1.Command_DeferCheck{DeferCheck: c}}, nil)
		}
	}))
	return s, referee
}

// wantUnchecked runs a command that ends before the check, and returns the one that it offers to wait.
func (s *script) wantUnchecked(line string) string {
	s.t.Helper()
	s.check(line, core.ExitOK, "")
	command := regexp.MustCompile(`write the checked output: +shardy (.*)`).FindStringSubmatch(s.err)
	if command == nil || !strings.Contains(s.err, "not checked yet") || !strings.Contains(s.err, "in about 33 hours") {
		s.t.Fatalf("%s printed\n%s", line, s.err)
	}
	return command[1]
}

func TestUncheckedOutputIsReplacedIfItWasWrong(t *testing.T) {
	s, referee := newDeferringScript(t)
	s.write("in", []byte("wrong"))
	wait := s.wantUnchecked("run echo.wasm --input in -o out")
	id := s.onlyPipeline().Id
	if s.read("out") != "wrong" {
		t.Errorf("the output is %q", s.read("out"))
	}
	s.wantUnchecked("pipeline output " + id)
	s.wantUnchecked("pipeline output --follow " + id)
	s.check("pipeline describe "+id, core.ExitOK, "")
	if !strings.Contains(s.out, "not checked yet") {
		t.Errorf("the description is\n%s", s.out)
	}

	right, err := s.world.Blobs.Put(t.Context(), []byte("right"))
	if err != nil {
		t.Fatal(err)
	}
	referee.output = &eventv1.BlobRef{Sha256: right.Sum[:], Size: right.Size}
	close(referee.released)
	for _, line := range []string{wait, "pipeline watch " + id} {
		s.check(line, core.ExitOK, "")
		if s.read("out") != "right" || !strings.Contains(s.err, "checked 1 of 1") || !strings.Contains(s.err, sample.Changed) {
			t.Errorf("after %s, the output is %q:\n%s", line, s.read("out"), s.err)
		}
	}
}

func TestProvenanceWaitsForTheCheck(t *testing.T) {
	s, referee := newDeferringScript(t)
	s.write("in", []byte("text"))
	s.check("run echo.wasm --input in -o out --provenance run.json --json", core.ExitOK, "")
	var first submit.RunResult
	if err := json.Unmarshal([]byte(s.out), &first); err != nil {
		t.Fatal(err)
	}
	left := time.Until(first.CheckDue).Round(time.Hour)
	if !first.Unchecked || left != checkSeconds*time.Second || !strings.HasPrefix(first.Statement, "not checked yet") {
		t.Errorf("the result is %s", s.out)
	}
	if _, err := os.Stat("run.json"); err == nil || s.read("out") != "text" {
		t.Errorf("want the output %q without a provenance file", s.read("out"))
	}

	close(referee.released)
	s.check(strings.TrimPrefix(first.WaitCommand, "shardy "), core.ExitOK, "")
	if !strings.Contains(s.out, first.ID) || !strings.Contains(s.out, "checked 1 of 1") || strings.Contains(s.out, "unchecked") {
		t.Errorf("the later result is %s", s.out)
	}
	if file := s.read("run.json"); !strings.Contains(file, first.ID) || strings.Contains(file, "wait-for-check") {
		t.Errorf("the provenance is %s", file)
	}
}

func TestTablesAndDirectoriesAreWrittenUnchecked(t *testing.T) {
	s, referee := newDeferringScript(t)
	s.write("in/a", []byte("one"))
	s.write("in/b", []byte("two"))
	waitForFiles := s.wantUnchecked("run echo.wasm --input in --split files -o out")
	waitForTable := s.wantUnchecked("run program.wasm --param n=1..3 -o table.csv -- {n}")
	if s.read("out/a")+s.read("out/b") != "onetwo" || strings.Count(s.read("table.csv"), ",ok,") != 3 {
		t.Errorf("the table is %s", s.read("table.csv"))
	}
	close(referee.released)
	for _, line := range []string{waitForFiles, waitForTable} {
		code := s.shardy(s.words(line))
		if code != core.ExitOK || !strings.Contains(s.err, "0 wrong") || strings.Contains(s.err, "not checked") {
			t.Errorf("%s printed\n%s", line, s.err)
		}
	}
}

func TestRunWaitsOnRequest(t *testing.T) {
	s, _ := newDeferringScript(t)
	for _, flag := range []string{"--wait-for-check", "--max-wrong-per-million 1000"} {
		s.write("in", []byte(flag))
		if code := s.shardy(s.words("run echo.wasm --input in -o out --timeout 1s " + flag)); code != core.ExitTimeout {
			t.Errorf("with %s, the run has not waited for its check:\n%s", flag, s.err)
		}
	}
}

func TestUncheckedOutputOmitsFailedChunks(t *testing.T) {
	t.Parallel()
	p := operatortest.StartScripted(t, scriptConfig(), 1, 3)
	p.Record(p.Settled(0, 0, "a", "", "c"))
	f := follow(t, p, "")
	f.await("data", "a")
	p.Record(&eventv1.CheckDeferred{RemainingSeconds: checkSeconds})
	f.wantEnd(core.ExitOK, "data", "ac", "not checked yet")

	p.Record(p.Settled(0, 1, "b"), &eventv1.CheckDeferred{RemainingSeconds: checkSeconds})
	f = follow(t, p, "")
	f.await("data", "abc")
	p.Record(&eventv1.PipelineCompleted{})
	f.wantEnd(core.ExitOK, "data", "abc", sample.Changed)
}

func TestCorrectionBeforeTheOfferRewritesAFileAndFailsStdout(t *testing.T) {
	t.Parallel()
	p := operatortest.StartScripted(t, scriptConfig(), 1, 2)
	p.Record(p.Settled(0, 0, "x", "b"))
	file, stdout := follow(t, p, "out"), follow(t, p, "")
	file.await(".shardy-*", "xb")
	stdout.await("data", "xb")
	p.Record(p.Corrected(0, 0, "a"))
	p.Record(&eventv1.CheckDeferred{RemainingSeconds: checkSeconds})
	file.wantEnd(core.ExitOK, "out", "ab", "not checked yet")
	stdout.wantEnd(core.ExitFailed, "data", "xb", "discard the output")
}
