package site

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// KillDuringStartup starts the orchestrator and kills it after the given delay, usually before it
// begins to serve.
func (s *Site) KillDuringStartup(after time.Duration) {
	s.Helper()
	args, _ := s.ServeArgs()
	p, err := s.Group.Start("orchestrator", args...)
	s.Must(err)
	select {
	case <-time.After(after):
	case <-p.Done():
	}
	p.Kill()
}

// Tail returns the last n bytes of text.
func Tail(text string, n int) string { return text[max(0, len(text)-n):] }

// Site is a deployment under test: a data directory, a fixed address, an orchestrator process and
// its workers.
type Site struct {
	*testing.T
	Dir    string // the orchestrator's data directory
	LogDir string // directory for process logs, keys and temporary files
	Addr   string
	Flags  []string
	Group  *process.Group

	workers *process.Group // the processes of StartWorker

	Server *process.Process

	Jobs      operatorv1connect.JobServiceClient
	Pipelines operatorv1connect.PipelineServiceClient
	Modules   operatorv1connect.ModuleServiceClient
	Workers   operatorv1connect.WorkerServiceClient
	Events    operatorv1connect.EventServiceClient
	System    operatorv1connect.SystemServiceClient
}

// QuickPolicy returns the policy that most tests use: the default policy with a short reconnect
// grace period and more attempts.
func QuickPolicy() *eventv1.Policy {
	p := policy.Default()
	p.ReconnectGraceMs = uint32(Scale(3 * time.Second).Milliseconds())
	p.Standard.MaxAttempts = 50 // On a loaded machine, the tests' short timeouts use up some attempts.
	return p
}

// Open starts an orchestrator in a new data directory. All of the site's processes are stopped when
// the test ends.
func Open(t *testing.T, p *eventv1.Policy, flags ...string) *Site {
	t.Helper()
	soaktest.SkipShort(t)
	s := New(t, p, flags...)
	s.Start()
	return s
}

// New returns a site without starting any process.
func New(t *testing.T, p *eventv1.Policy, flags ...string) *Site {
	t.Helper()
	dependOnSources()
	s := &Site{T: t, Dir: filepath.Join(t.TempDir(), "data"), LogDir: t.TempDir(), Addr: FreeAddress(t)}
	text, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(p) // A policy file must set every field.
	s.Must(err)
	file := filepath.Join(s.LogDir, "policy.json")
	s.Must(os.WriteFile(file, text, 0o600))
	s.Flags = append([]string{"--policy", file, "--log-level", "debug"}, flags...)
	s.Group = &process.Group{Binary: Binary, LogDir: s.LogDir}
	s.workers = &process.Group{Binary: workerCommand.binary, LogDir: s.LogDir}
	t.Cleanup(func() {
		s.workers.Stop(2 * time.Second)
		s.Group.Stop(2 * time.Second)
		if t.Failed() {
			s.dumpLogs()
		}
	})
	return s
}

// Must stops the test if err is not nil.
func (s *Site) Must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// dumpLogs logs the last 25 lines of each process's output. If the last 500 lines contain a data
// race report, it logs everything from there on.
func (s *Site) dumpLogs() {
	files, _ := filepath.Glob(filepath.Join(s.LogDir, "*.log"))
	for _, f := range files {
		name := strings.TrimSuffix(filepath.Base(f), ".log")
		lines := s.Group.LastLines(name, 500)
		from := slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, "DATA RACE") })
		if from < 0 {
			from = max(0, len(lines)-25)
		}
		s.Logf("%s:\n  %s", name, strings.Join(lines[from:], "\n  "))
	}
}

// ServeArgs returns the orchestrator's arguments and the path of the file to which it writes its
// listen address.
func (s *Site) ServeArgs() (args []string, address string) {
	address = filepath.Join(s.LogDir, "address")
	return append(s.serveCommand(), "--address-file", address), address
}

func (s *Site) serveCommand() []string {
	return append([]string{"serve", "--data-dir", s.Dir, "--listen", s.Addr}, s.Flags...)
}

// Start starts the orchestrator and waits until it serves. The address is the same on every start.
func (s *Site) Start() {
	s.Helper()
	p, at := s.StartServer("orchestrator", s.serveCommand()...)
	s.Server = p
	s.Connect(at)
}

// StartServer starts an orchestrator or a log server, waits until it serves, and returns its host:port.
func (s *Site) StartServer(name string, args ...string) (*process.Process, string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), Timeout(20*time.Second))
	defer cancel()
	for {
		p, at, err := process.StartServer(ctx, s.Group, name, args...)
		if err == nil {
			return p, at
		}
		// If the system's ephemeral range includes the server's port, an outgoing connection may be
		// using it. Retry in that case.
		last := strings.Join(s.Group.LastLines(name, 1), "")
		if ctx.Err() != nil || !strings.Contains(last, "address already in use") {
			s.Fatalf("%s: %v: %s", name, err, last)
		}
	}
}

// Connect creates the API clients for the orchestrator at addr.
func (s *Site) Connect(addr string) {
	if s.Addr == addr && s.Jobs != nil {
		return
	}
	s.Addr = addr
	client := &http.Client{Transport: &http.Transport{}}
	s.Cleanup(client.CloseIdleConnections)
	s.UseHTTPClient(client)
}

// UseHTTPClient recreates the API clients on top of client.
func (s *Site) UseHTTPClient(client *http.Client) {
	s.Jobs = operatorv1connect.NewJobServiceClient(client, s.URL())
	s.Pipelines = operatorv1connect.NewPipelineServiceClient(client, s.URL())
	s.Modules = operatorv1connect.NewModuleServiceClient(client, s.URL())
	s.Workers = operatorv1connect.NewWorkerServiceClient(client, s.URL())
	s.Events = operatorv1connect.NewEventServiceClient(client, s.URL())
	s.System = operatorv1connect.NewSystemServiceClient(client, s.URL())
}

// URL returns the orchestrator's base URL.
func (s *Site) URL() string { return "http://" + s.Addr }

// Stop shuts the orchestrator down gracefully.
func (s *Site) Stop() {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.Context()), Timeout(20*time.Second))
	defer cancel()
	begin := time.Now()
	if err := s.Server.Stop(ctx); err != nil {
		s.Errorf("stop: %v", err)
	}
	s.Logf("stopped in %s", time.Since(begin).Round(time.Millisecond))
}

// Worker is a worker process together with its name and its hex-encoded public key.
type Worker struct {
	*process.Process
	Name, Key string
}

// StartWorker starts a worker that connects to addr, which is the orchestrator or a relay in front
// of it, as host:port or as a URL. Workers with the same name use the same key.
func (s *Site) StartWorker(name, addr string, args ...string) *Worker {
	s.Helper()
	file := filepath.Join(s.LogDir, name+".key")
	key, err := agent.LoadKey(file)
	s.Must(err)
	// Tests also run on laptops. Released binaries would refuse the flag, but ignore the file.
	s.Must(os.WriteFile(filepath.Join(s.LogDir, name+".settings.json"), []byte(`{"on-battery": true}`), 0o600))
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	p, err := s.workers.Start(name, slices.Concat(workerCommand.args, []string{
		"--server", addr, "--key-file", file, "--sandboxes", "1",
		// Claiming little speed and memory keeps the worker's benchmark short.
		"--mflops", "300", "--memory", "64", "--nice", "0", "--log-level", "debug",
	}, args)...)
	s.Must(err)
	return &Worker{Process: p, Name: name, Key: hex.EncodeToString(key.Public().(ed25519.PublicKey))}
}

// StartWorkers starts n workers with the given arguments and waits until they are admitted and
// idle.
func (s *Site) StartWorkers(n int, args ...string) []*Worker {
	s.Helper()
	var all []*Worker
	for i := range n {
		all = append(all, s.StartWorker("worker-"+string(rune('a'+i)), s.Addr, args...))
	}
	s.AwaitAdmitted(all...)
	s.AwaitIdle(uint32(n))
	return all
}

// AwaitAdmitted waits until the log has a WorkerAdmitted event for each of the workers.
func (s *Site) AwaitAdmitted(workers ...*Worker) {
	s.Helper()
	missing := map[string]bool{}
	for _, w := range workers {
		missing["worker-"+w.Key] = true
	}
	s.AwaitEvent("workers are admitted", 0, []string{"WorkerAdmitted"}, func(e *Event) bool {
		delete(missing, e.Stream)
		return len(missing) == 0
	})
}

// AwaitIdle waits until the status reports at least want idle workers. It polls because the log
// records admission but not readiness.
func (s *Site) AwaitIdle(want uint32) {
	s.Helper()
	s.Poll(fmt.Sprintf("%d workers are idle", want), func() bool {
		status, err := s.System.GetStatus(s.Context(), &operatorv1.GetStatusRequest{})
		s.Must(err)
		var n uint32
		for _, t := range status.Workers {
			n += t.Idle
		}
		return n >= want
	})
}

// Poll calls done until it returns true, and stops the test after a timeout. Use it for conditions
// that no event signals.
func (s *Site) Poll(condition string, done func() bool) {
	s.Helper()
	begin := time.Now()
	for !done() {
		waited := time.Since(begin)
		if waited > Timeout(30*time.Second) {
			s.Fatalf("timed out waiting until %s", condition)
		}
		// A call may start a process, so the pauses grow with the wait.
		time.Sleep(min(10*time.Millisecond+waited/4, 100*time.Millisecond))
	}
}

// AwaitPage requests a page of the orchestrator until it contains a text, and returns it.
func (s *Site) AwaitPage(path, text string) (page string) {
	s.Helper()
	s.Poll(path+" shows "+text, func() bool {
		res, err := http.Get(s.URL() + path)
		s.Must(err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		s.Must(err)
		page = string(body)
		return res.StatusCode == http.StatusOK && strings.Contains(page, text)
	})
	return page
}

// CheckLog checks the data directory of a stopped orchestrator: the log passes fsck, and replaying
// each command yields the recorded facts.
func (s *Site) CheckLog() {
	s.Helper()
	if _, err := pebblelog.Fsck(s.eventLogDir()); err != nil {
		s.Errorf("fsck: %v", err)
	}
	r := s.Shardy("audit", "replay", "--data-dir", s.Dir, "--json")
	var report audit.Report
	r.JSON(s.T, &report)
	if r.Code != 0 || report.Divergences != 0 || report.Undecidable != 0 || report.Commands == 0 {
		s.Errorf("audit replay: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	s.Logf("replayed %d events, %d commands", report.Events, report.Commands)
}
