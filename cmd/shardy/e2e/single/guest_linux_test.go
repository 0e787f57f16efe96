package single

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// guestSite has a worker whose sandboxes run tasks of many seconds.
type guestSite struct {
	*site.Site
	worker *site.Worker
}

func openGuestSite(t *testing.T, cores int) guestSite {
	p := site.QuickPolicy()
	p.Standard.Referee = eventv1.RefereeMode_REFEREE_MODE_NEVER
	s := guestSite{Site: site.Open(t, p)}
	workers := s.StartWorkers(2, "--sandboxes", strconv.Itoa(cores), "--nice", "10", "--drain-timeout", "1ms")
	s.worker = workers[0]
	var tasks []*site.Task
	for i := range 2 * cores {
		tasks = append(tasks, &site.Task{Low: uint64(i), High: 3e9})
	}
	s.Submit(s.AdmitModule("primes", site.Task{High: 1000}.Chunk()), "long", tasks, nil)
	s.Poll("all sandboxes are busy", func() bool { return len(s.report().Operators[0].Running) == cores })
	s.Must(workers[1].Stop(t.Context()))
	return s
}

func (s guestSite) file(suffix string) string { return filepath.Join(s.LogDir, s.worker.Name+suffix) }

func (s guestSite) report() (r limits.Report) {
	s.Must(limits.Ask(s.file(".state"), "status", &r))
	return r
}

func (s guestSite) configure(fields string, applied func(limits.Report) bool) {
	text := "\ufeff{\"on-battery\": true,\r\n" + fields + "}\r\n"
	s.Must(os.WriteFile(s.file(".settings.json"), []byte(text), 0o600))
	s.Poll("the worker has read "+fields, func() bool { return applied(s.report()) })
}

// processes returns the states of the worker and then of its children, and their total CPU time.
func (s guestSite) processes() (states string, cpu time.Duration) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		data, _ := os.ReadFile(file)
		fields := strings.Fields(string(data[strings.LastIndexByte(string(data), ')')+1:]))
		switch {
		case len(fields) < 15:
			continue
		case file == fmt.Sprintf("/proc/%d/stat", s.worker.Pid()):
			states = fields[0] + states
		case fields[1] == strconv.Itoa(s.worker.Pid()):
			states += fields[0]
		default:
			continue
		}
		for _, field := range fields[11:15] {
			ticks, _ := strconv.Atoi(field)
			cpu += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return states, cpu
}

func (s guestSite) awaitStates(want ...string) {
	s.Poll(fmt.Sprint("the process states are among ", want), func() bool {
		states, _ := s.processes()
		return slices.Contains(want, states)
	})
}

func TestOwnerControlsAWorker(t *testing.T) {
	s := openGuestSite(t, 1)
	command := func(name string) site.Result { return s.Shardy("worker", name, "--key-file", s.file(".key")) }
	if r := command("pause"); !strings.Contains(r.Out, "paused") {
		t.Fatalf("pause: %+v", r)
	}
	s.awaitStates("ST")
	command("resume")
	s.awaitStates("SR", "SS")

	command("pause")
	s.configure(`"cpu-share": 3`, func(r limits.Report) bool { return r.SettingsError != "" })
	closed := time.Now().AddDate(0, 0, 3).Format("Mon")
	s.configure(`"hours": "`+closed+`"`, func(r limits.Report) bool { return !r.Operators[0].Connected })
	command("finish")
	s.Poll("the worker has exited", func() bool { return command("status").Code == 5 })
	<-s.worker.Done()
	s.Stop()
	stripped := s.ReadHistory().Stripped
	if len(stripped) != 1 || stripped[eventv1.StripReason_STRIP_REASON_DRAINED] == 0 {
		t.Errorf("tasks were lost for the reasons %v, want only a drain", stripped)
	}
}

// TestGuestFigures prints figures for the manual. It needs an otherwise idle machine.
func TestGuestFigures(t *testing.T) {
	if os.Getenv("GUEST_FIGURES") == "" {
		t.Skip("set GUEST_FIGURES=1 to measure")
	}
	cores := runtime.GOMAXPROCS(0)
	s := openGuestSite(t, cores)
	workerCPU := func() time.Duration {
		_, cpu := s.processes()
		return cpu
	}
	percent := func(clock func() time.Duration) float64 {
		begin := time.Now()
		before := clock()
		time.Sleep(4 * time.Second)
		return 100 * float64(clock()-before) / float64(time.Since(begin)) / float64(cores)
	}
	s.configure(`"cpu-share": 30`, func(r limits.Report) bool { return r.Settings.CPUShare == 30 })
	time.Sleep(time.Second)
	t.Logf("CPU use at a share of 30%%: %.1f%% of %d cores", percent(workerCPU), cores)

	s.configure(`"only-idle": true`, func(r limits.Report) bool { return r.Settings.OnlyIdle })
	t.Logf("CPU use in idle-only mode on an idle machine: %.1f%%", percent(workerCPU))
	if r := s.report(); r.State != "working" {
		t.Fatalf("the worker is %s %v, so the slowdown would mean nothing", r.State, r.Paused)
	}
	defer occupyCores(cores)()
	time.Sleep(5 * time.Second)
	// The speed of a virtual core varies by more than the effect, so the program's CPU time is compared.
	beside := percent(ownCPUTime)
	s.worker.Kill()
	alone := percent(ownCPUTime)
	t.Logf("a foreground program gets %.1f%% of the CPU beside the worker and %.1f%% alone: slowdown %.1f%%",
		beside, alone, 100*(alone/beside-1))
}

func occupyCores(n int) (stop func()) {
	var done atomic.Bool
	var running sync.WaitGroup
	for range n {
		running.Go(func() {
			for !done.Load() {
			}
		})
	}
	return func() {
		done.Store(true)
		running.Wait()
	}
}

func ownCPUTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
