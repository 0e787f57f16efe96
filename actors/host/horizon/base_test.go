package horizon_test

import (
	"context"
	"flag"
	"os"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/openwork"
	"github.com/shardy-network/orchestrator/projections/tenants"
)

// The projection is opened before the first drop, and starts to read after it.
func TestAProjectionBehindTheHorizonContinuesFromTheBase(t *testing.T) {
	run(t, func(s *scene) {
		usage, err := tenants.OpenUsage(s.t.Context(), "", s.Log, quiet)
		s.must(err)
		s.delete(s.verified(nil), s.verified(nil))
		s.settle()
		s.verified(nil)
		runner, err := projections.NewRunner(s.Log, projections.Options{Logger: quiet, OwnStreams: true}, usage)
		s.must(err)
		ctx, stop := context.WithCancel(s.t.Context())
		defer synctest.Wait()
		defer stop()
		go func() { _ = runner.Run(ctx) }()
		head, err := s.Log.Head(ctx)
		s.must(err)
		s.must(runner.WaitFor(ctx, usage.Name(), head))
		if got := usage.Status("acme").Total.Verified; got != 3 {
			t.Errorf("the usage has %d verified jobs, want 3", got)
		}
	})
}

var addBase = flag.String("add-base", "", "write the base of a log to this new file in testdata/bases")

// A base cannot be derived again, so every later release must load it. Add a file when a state gets a new format.
func TestEveryStoredBaseLoads(t *testing.T) {
	const dir = "testdata/bases/"
	if *addBase != "" {
		run(t, func(s *scene) { s.must(os.WriteFile(dir+*addBase, s.encodedBase(), 0o644)) })
	}
	files, err := os.ReadDir(dir)
	if err != nil || len(files) == 0 {
		t.Fatalf("no bases: %v", err)
	}
	for _, file := range files {
		run(t, func(s *scene) {
			data, err := os.ReadFile(dir + file.Name())
			s.must(err)
			s.checkBase(data)
		})
	}
}

// encodedBase returns the records of a base with two verified jobs and an open one, each after its length.
func (s *scene) encodedBase() (data []byte) {
	s.verified(nil)
	s.delete(s.verified(nil))
	s.Submit(true)
	s.settle()
	for r, err := range logread.Required(s.Log, events.BaseStream).Records(s.t.Context(), events.Span{}) {
		s.must(err)
		data = protowire.AppendBytes(data, r.Data)
	}
	return data
}

func (s *scene) checkBase(data []byte) {
	ctx, log := s.t.Context(), memlog.New()
	d := events.Drop{Number: 1}
	for len(data) > 0 {
		record, n := protowire.ConsumeBytes(data)
		s.must(protowire.ParseError(n))
		d.Base = append(d.Base, record)
		data = data[n:]
	}
	s.must(log.Drop(ctx, d))
	open, err := openwork.Open(ctx, "", log, openwork.Options{Logger: quiet})
	s.must(err)
	usage, err := tenants.OpenUsage(ctx, "", log, quiet)
	s.must(err)
	_, err = leaderboard.Open(ctx, "", log, quiet)
	s.must(err)
	if status := usage.Status("acme"); len(open.OpenJobs()) != 1 || status.OpenJobs != 1 || status.Total.Verified != 2 {
		s.t.Errorf("the base has the open jobs %v and the usage %+v", open.OpenJobs(), status)
	}
}
