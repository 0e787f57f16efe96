package single

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A recorder relays connections to the orchestrator, and keeps all that the orchestrator sends.
type recorder struct {
	addr string
	mu   sync.Mutex
	sent []byte
}

func startRecorder(s *site.Site) *recorder {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	s.Must(err)
	s.Cleanup(func() { _ = l.Close() })
	r, target := &recorder{addr: l.Addr().String()}, s.Addr
	go func() {
		for {
			worker, err := l.Accept()
			if err != nil {
				return
			}
			go r.relay(worker, target)
		}
	}()
	return r
}

func (r *recorder) relay(worker net.Conn, target string) {
	defer worker.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, worker)
	}()
	_, _ = io.Copy(io.MultiWriter(r, worker), server)
}

func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = append(r.sent, p...)
	return len(p), nil
}

func (r *recorder) saw(text []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Contains(r.sent, text)
}

// TestOutsiderReceivesNothingOfAPool runs a program with shared data in a pool, with a restart and with ringers, while
// an idle outsider's connections are recorded.
func TestOutsiderReceivesNothingOfAPool(t *testing.T) {
	soaktest.SkipShort(t)
	t.Setenv("SHARDY_TOKEN", "root")
	p := site.QuickPolicy()
	p.RingerPerMillion = 1_000_000
	s := site.New(t, p)
	tokens, err := json.Marshal([]operator.Token{{Name: "root", SHA256: operator.HashToken("root"), Role: operator.Admin}})
	s.Must(err)
	s.Flags = append(s.Flags, "--tokens", s.WriteFile("tokens.json", tokens))
	s.Start()
	s.UseHTTPClient(operatortest.Client("root"))
	wire := startRecorder(s)
	outsider := s.StartWorker("outsider", wire.addr)
	s.MustRun("pool", "create", "office")
	invitation := s.Invite("office")
	members := []*site.Worker{
		s.StartWorker("ann", s.Addr, "--invitation", invitation),
		s.StartWorker("bob", s.Addr, "--invitation", invitation),
		s.StartWorker("cat", s.Addr, "--invitation-file", s.WriteFile("invitation.txt", []byte(invitation+"\n"))),
	}
	s.AwaitIdle(4)
	s.Stop()
	s.Start()
	s.AwaitIdle(4)

	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	s.Must(err)
	run := func(input string, args ...string) {
		s.MustRun(append([]string{
			"run", s.WriteFile("echo.wasm", program), "--input", s.WriteFile("input.txt", []byte(input)), "--split", "lines", "--chunk-size", "1",
			"--output", filepath.Join(t.TempDir(), "output"),
		}, args...)...)
	}
	title := bytes.Repeat([]byte("A confidential title. "), 100_000)
	run("confidential a\nconfidential b\nconfidential c\n", "--pool", "office", "--data", "title="+s.WriteFile("title.txt", title))
	var spec *eventv1.JobSpec
	ringer := ""
	s.AwaitEvent("a ringer is verified", 0, []string{"JobSubmitted", "TaskVerified"}, func(e *site.Event) bool {
		f, submitted := e.Fact.(*eventv1.JobSubmitted)
		if submitted && ringer == "" && f.Spec.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST {
			ringer, spec = e.Stream, f.Spec
		}
		return !submitted && e.Stream == ringer
	})
	for name, secret := range map[string][]byte{"module": spec.Module, "shared data": spec.Shared[0].Sha256} {
		res, err := http.Get(fmt.Sprintf("%s/blob/%x", s.URL(), secret))
		s.Must(err)
		s.Must(res.Body.Close())
		if res.StatusCode != http.StatusUnauthorized || wire.saw(secret) {
			t.Errorf("the %s is served with status %d, or the outsider was sent its hash", name, res.StatusCode)
		}
	}
	if wire.saw([]byte("confidential")) {
		t.Error("the outsider was sent the pool's data")
	}
	s.AwaitListed("office", "worker", "describe", members[0].Key)
	s.AwaitListed("office", "job", "describe", strings.TrimPrefix(ringer, "job-"))

	// With only two other workers, the outsider gets unrestricted work, and the recording shows it.
	s.MustRun("pool", "remove", "office", members[2].Key, "--yes")
	s.AwaitRefusal(members[2], "removed from pool office")
	run("public\n", "--redundancy", "3")
	if !wire.saw([]byte("public\n")) {
		t.Error("the recording lacks the unrestricted input")
	}

	s.MustRun("policy", "require-invitation", "on", "--reason", "test", "--yes")
	s.AwaitRefusal(outsider, "only invited workers")
	s.Stop()
	s.CheckLog()
	logs, _ := filepath.Glob(filepath.Join(s.LogDir, "*.log"))
	for _, file := range logs {
		if text, err := os.ReadFile(file); err != nil || bytes.Contains(text, []byte(invitation[len(invitation)-32:])) {
			t.Errorf("%s holds the invitation, or cannot be read: %v", file, err)
		}
	}
}

// TestRefereeStaysInThePool has two members agree on a wrong result of a kernel. The job gets a spot check and then a
// review or, if it has an allowance, a check. A --referee worker takes part only if it is a member.
func TestRefereeStaysInThePool(t *testing.T) {
	soaktest.SkipShort(t)
	for name, c := range map[string]struct{ allowance, member bool }{
		"review": {}, "review with a member": {member: true}, "check": {allowance: true}, "check with a member": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := withoutQuarantine()
			p.RingerPerMillion = 1_000_000
			if c.allowance {
				p.Standard.MaxWrongPerMillion, p.Allowance = 1, &eventv1.AllowancePolicy{Span: 1}
			}
			s := site.Open(t, p)
			s.MustRun("pool", "create", "office")
			invitation, wire := s.Invite("office"), startRecorder(s)
			referees := []*site.Worker{s.StartWorker("outsider", wire.addr)}
			if c.member {
				referees = append(referees, s.StartWorker("member", s.Addr, "--invitation", invitation))
			}
			s.Stop()
			for _, w := range referees {
				s.Flags = append(s.Flags, "--referee", w.Key)
			}
			s.Start()
			s.AwaitAdmitted(referees...)
			s.StartWorkers(2, "--dishonest", "collude", "--invitation", invitation)

			k, err := wgsl.Parse([]byte(twiceKernel))
			s.Must(err)
			admitted, err := s.Modules.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: []byte(twiceKernel)})
			s.Must(err)
			spec := &eventv1.JobSpec{Module: admitted.Module.Name, FuelLimit: k.Cost(), Pool: "office"}
			res, err := s.Jobs.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Payload: []byte("a secret"), Spec: spec}}})
			s.Must(err)
			s.Must(site.RecordIDs([]*site.Task{{}}, res))
			s.AwaitEvent("the referee has computed the job", 0, []string{"RefereeDecided"}, func(e *site.Event) bool {
				return e.Stream == "job-"+res.Jobs[0].Id && e.Fact.(*eventv1.RefereeDecided).Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED
			})
			s.Stop()
			h := s.ReadHistory()
			if n := h.Dispatched[referees[0].Key]; n > 0 || wire.saw([]byte("a secret")) || wire.saw(admitted.Module.Name) {
				t.Errorf("the outsider got %d slots, or was sent the kernel's name or input", n)
			}
			if c.member && h.Dispatched[referees[1].Key] == 0 {
				t.Error("the referee worker in the pool got no check")
			}
			s.CheckLog()
		})
	}
}
