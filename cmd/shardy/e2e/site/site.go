package site

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Stillborn starts the orchestrator and kills it, most often before it serves.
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

// Tail is the end of a text.
func Tail(text string, n int) string { return text[max(0, len(text)-n):] }

// Site is one deployment: a data folder, an address that stays, an orchestrator process and its workers.
type Site struct {
	*testing.T
	Dir    string // the data folder
	LogDir string // what the processes say
	Addr   string
	Flags  []string
	Group  *process.Group

	Server *process.Process

	Jobs      operatorv1connect.JobServiceClient
	Pipelines operatorv1connect.PipelineServiceClient
	Modules   operatorv1connect.ModuleServiceClient
	Workers   operatorv1connect.WorkerServiceClient
	Events    operatorv1connect.EventServiceClient
	System    operatorv1connect.SystemServiceClient
}

// QuickPolicy is the deployment's policy in most tests: the built-in one with times that a test can wait for.
func QuickPolicy() *eventv1.Policy {
	p := policy.Default()
	p.ReconnectGraceMs = uint32(Scale(3 * time.Second).Milliseconds())
	p.Standard.MaxAttempts = 50 // a busy machine spends some on times that are short for the tests' sake
	return p
}

// Open starts an orchestrator on a new folder. Everything ends with the test.
func Open(t *testing.T, p *eventv1.Policy, flags ...string) *Site {
	t.Helper()
	SkipShort(t)
	s := New(t, p, flags...)
	s.Start()
	return s
}

// Folder prepares a site and starts nothing.
func New(t *testing.T, p *eventv1.Policy, flags ...string) *Site {
	t.Helper()
	s := &Site{T: t, Dir: filepath.Join(t.TempDir(), "data"), LogDir: t.TempDir(), Addr: FreeAddress(t)}
	text, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(p) // a policy is whole
	s.Must(err)
	file := filepath.Join(s.LogDir, "policy.json")
	s.Must(os.WriteFile(file, text, 0o600))
	s.Flags = append([]string{"--policy", file, "--log-level", "debug"}, flags...)
	s.Group = &process.Group{Binary: Binary, LogDir: s.LogDir}
	t.Cleanup(func() {
		s.Group.Stop(2 * time.Second)
		if t.Failed() {
			s.dumpLogs()
		}
	})
	return s
}

func (s *Site) Must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// say prints the end of what every process said, and data races whole.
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

// ServeArgs are those of the orchestrator, with the file that it writes its address to.
func (s *Site) ServeArgs() (args []string, address string) {
	address = filepath.Join(s.LogDir, "address")
	return append([]string{"serve", "--data-dir", s.Dir, "--listen", s.Addr, "--address-file", address}, s.Flags...), address
}

// Start runs the orchestrator, at the same address each time.
func (s *Site) Start() {
	s.Helper()
	args, address := s.ServeArgs()
	ctx, cancel := context.WithTimeout(s.Context(), Timeout(20*time.Second))
	defer cancel()
	for {
		s.Must(os.RemoveAll(address))
		var err error
		s.Server, err = s.Group.Start("orchestrator", args...)
		s.Must(err)
		at, err := s.Server.AwaitFile(ctx, address)
		if err == nil {
			s.Connect(at)
			return
		}
		// Where the system lends ports of all heights to connections, it may have lent this one meanwhile.
		if last := strings.Join(s.Group.LastLines("orchestrator", 1), ""); !strings.Contains(last, "address already in use") {
			s.Fatalf("orchestrator: %v: %s", err, last)
		}
	}
}

func (s *Site) Connect(addr string) {
	if s.Addr == addr && s.Jobs != nil {
		return
	}
	s.Addr = addr
	client := &http.Client{Transport: &http.Transport{}}
	s.Cleanup(client.CloseIdleConnections)
	s.UseHTTPClient(client)
}

// Speak has the clients use this one's way to the orchestrator.
func (s *Site) UseHTTPClient(client *http.Client) {
	s.Jobs = operatorv1connect.NewJobServiceClient(client, s.URL())
	s.Pipelines = operatorv1connect.NewPipelineServiceClient(client, s.URL())
	s.Modules = operatorv1connect.NewModuleServiceClient(client, s.URL())
	s.Workers = operatorv1connect.NewWorkerServiceClient(client, s.URL())
	s.Events = operatorv1connect.NewEventServiceClient(client, s.URL())
	s.System = operatorv1connect.NewSystemServiceClient(client, s.URL())
}

func (s *Site) URL() string { return "http://" + s.Addr }

// Stop ends the orchestrator as an operator does.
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

// Worker is a worker process whose key is known.
type Worker struct {
	*process.Process
	Name, Key string
}

// Work starts a worker that speaks to addr: the orchestrator, or a relay in front of it. The same name is the same key.
func (s *Site) StartWorker(name, addr string, args ...string) *Worker {
	s.Helper()
	file := filepath.Join(s.LogDir, name+".key")
	key, err := agent.LoadKey(file)
	s.Must(err)
	p, err := s.Group.Start(name, append([]string{
		"worker", "--server", "http://" + addr, "--key-file", file, "--sandboxes", "1",
		"--mflops", "300", "--memory", "64", "--nice", "0", "--log-level", "debug", // a modest claim is quickly proven
	}, args...)...)
	s.Must(err)
	return &Worker{Process: p, Name: name, Key: hex.EncodeToString(key.Public().(ed25519.PublicKey))}
}

// Crew starts honest workers and waits for their admission.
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

// Admitted waits until the log says so of all of them.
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

// Idle waits until a status shows so many idle workers: admission is in the log, readiness is not.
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

// Poll asks until the answer is yes, where nobody tells.
func (s *Site) Poll(what string, done func() bool) {
	s.Helper()
	for end := time.Now().Add(Timeout(30 * time.Second)); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("waiting until %s", what)
		}
	}
}

// Sound checks the folder of a stopped orchestrator: the log is whole, and every fact in it follows from its command.
func (s *Site) CheckLog() {
	s.Helper()
	if _, err := pebblelog.Fsck(orchestrator.LogDir(s.Dir)); err != nil {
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
