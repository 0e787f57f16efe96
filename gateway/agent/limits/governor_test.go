package limits

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

// rig is the worker and the machine of a governor that runs in virtual time.
type rig struct {
	t        *testing.T
	dir      string
	governor *Governor
	stop     func()

	suspended, battery, benchmarking, exited atomic.Bool
	cores, traffic, load, held, offset       atomic.Int64
}

func (r *rig) SetCores(n int)               { r.cores.Store(int64(n)) }
func (r *rig) SetPace(sharing.Pace)         {}
func (r *rig) Configure(Settings) error     { return nil }
func (r *rig) Unserved() map[string]string  { return nil }
func (r *rig) Zone() *time.Location         { return time.FixedZone("", int(r.offset.Load())) }
func (r *rig) SetCPUShare(int)              {}
func (r *rig) SetHold(string)               {}
func (r *rig) Suspend(s bool)               { r.suspended.Store(s) }
func (r *rig) Traffic() int64               { return r.traffic.Load() }
func (r *rig) OnBattery() bool              { return r.battery.Load() }
func (r *rig) Load() (float64, bool, error) { return float64(r.load.Load()), true, nil }

func (r *rig) Statuses() []sharing.Status {
	return []sharing.Status{{Connected: true, Held: int(r.held.Load()), Benchmarking: r.benchmarking.Load()}}
}

func start(t *testing.T, dir, settings string) *rig {
	r := &rig{t: t, dir: dir}
	r.write(settings)
	source := testSource()
	source.File = filepath.Join(dir, "settings.json")
	g, err := New(Config{
		Source: source, StateDir: dir, Worker: r, Machine: r,
		Exit: func() { r.exited.Store(true) }, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	r.governor = g
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { g.Run(ctx) })
	r.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(r.stop)
	return r
}

func (r *rig) write(settings string) {
	if err := os.WriteFile(filepath.Join(r.dir, "settings.json"), []byte(settings), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// wantShare waits, and then checks the percentage of one second for which the sandboxes run.
func (r *rig) wantShare(after time.Duration, want int) {
	r.t.Helper()
	time.Sleep(after + time.Microsecond)
	got := 0
	for range 100 {
		if !r.suspended.Load() {
			got++
		}
		time.Sleep(10 * time.Millisecond)
	}
	if got != want {
		r.t.Fatalf("the sandboxes ran for %d%% of the time, want %d%%: %+v", got, want, r.governor.Report())
	}
}

func TestEditsApplyUnlessTheyAreBad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), `{}`)
		r.write(`{"cpu-share": 30, "total-memory": 2600}`)
		r.wantShare(3*time.Second, 30)
		for _, bad := range []string{
			``, `{"cpu-share": 50,}`, `{"cpu": 50}`, `{"cpu-share": "50"}`, `{"total-memory": 9}`, `{"hours": "x"}`,
		} {
			r.write(bad)
			r.wantShare(3*time.Second, 30)
			if r.governor.Report().SettingsError == "" || r.cores.Load() != 2 {
				t.Errorf("%s: %+v", bad, r.governor.Report())
			}
		}
		r.write(`{}`)
		r.wantShare(3*time.Second, 100)
	})
}

func TestEndlessBenchmarksDoNotLiftTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), `{"cpu-share": 30}`)
		r.benchmarking.Store(true)
		r.wantShare(time.Second, 100)
		r.wantShare(30*time.Second, 30)
	})
}

func TestPauseLastsWhileAnyCauseDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), `{"only-idle": true}`)
		r.governor.Pause()
		r.battery.Store(true)
		r.wantShare(0, 0)
		r.governor.Resume()
		r.wantShare(0, 0)
		r.battery.Store(false)
		r.wantShare(time.Second, 100)
		r.load.Store(1)
		r.wantShare(2*time.Second, 0)
		r.load.Store(0)
		r.wantShare(5*time.Second, 0)
		r.wantShare(5*time.Second, 100)
	})
}

func TestFinishWaitsForTheTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, t.TempDir(), `{}`)
		r.governor.Finish()
		for _, held := range []int64{1, 0} {
			r.held.Store(held)
			time.Sleep(time.Minute)
			if r.exited.Load() != (held == 0) {
				t.Fatalf("exited is %v with %d tasks", r.exited.Load(), held)
			}
		}
	})
}

func TestDataLimitSurvivesRestartsUntilTheNextMonth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, want := range []int{100, 0} {
			r := start(t, dir, `{"monthly-data": 10}`)
			r.traffic.Store(6 * mebibyte)
			r.wantShare(time.Second, want)
			r.stop()
		}
		time.Sleep(32 * 24 * time.Hour)
		start(t, dir, `{"monthly-data": 10}`).wantShare(0, 100)
	})
}

func TestForeignTextCannotControlTheTerminal(t *testing.T) {
	const text = "a\x1b[2J\n\u202e"
	o := sharing.Status{Name: text, Description: text, Holds: []string{text}, Running: []sharing.Task{{Title: text}}}
	o.StandingReason = text
	o.LastError = text
	for _, line := range (Report{Operators: []sharing.Status{o}}).Lines(time.Time{}) {
		if strings.ContainsAny(line, "\x1b\n\u202e") {
			t.Errorf("line %q", line)
		}
	}
}

func TestPauseSurvivesRestartsUntilResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := start(t, dir, `{}`)
		r.governor.Pause()
		r.stop()
		r = start(t, dir, `{}`)
		r.wantShare(0, 0)
		r.governor.Resume()
		r.stop()
		start(t, dir, `{}`).wantShare(0, 100)
	})
}

func TestHoursFollowTheTimeZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // The virtual time begins at midnight in UTC.
		r := start(t, t.TempDir(), `{"hours": "00:00-06:00"}`)
		r.wantShare(0, 100)
		r.offset.Store(9 * 3600)
		r.wantShare(time.Second, 0)
	})
}

func TestReportShowsProblemsOnlyIfThereAreAny(t *testing.T) {
	text := func(o sharing.Status) string {
		return strings.Join(Report{Version: "1.9.0", Operators: []sharing.Status{o}}.Lines(time.Time{}), "\n")
	}
	healthy := text(sharing.Status{Agreed: 5, OfferedRelease: "1.8.0"})
	faulty := text(sharing.Status{
		Standing: sharing.Quarantined, Contradicted: 26, HandedBack: 3, LastError: "no route", OfferedRelease: "1.10.0",
	})
	for _, want := range []string{"quarantined", "26 contradicted", "wrongly", "3 handed back", "no route", "Update"} {
		if !strings.Contains(faulty, want) || strings.Contains(healthy, want) {
			t.Errorf("want %q only in the first of\n%s\n%s", want, faulty, healthy)
		}
	}
}
