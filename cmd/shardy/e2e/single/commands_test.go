package single

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestEveryClientCommand runs the client commands against a live orchestrator: first without
// workers, then with verified jobs and a job whose module traps, and finally after shutdown.
func TestEveryClientCommand(t *testing.T) {
	t.Parallel()
	s := site.Open(t, site.QuickPolicy())
	good := site.Task{Low: 100, High: 5000}
	chunk, bad := s.WriteFile("chunk", good.Chunk()), s.WriteFile("bad", []byte("fifteen bytes.."))
	var module struct{ Name string }
	s.RunJSON(0, "module", "admit", s.WriteFile("primes.wasm", examples.Module("primes")), "--canary", chunk).JSON(t, &module)
	s.RunJSON(4, "module", "admit", s.WriteFile("junk.wasm", []byte("\x00asm junk")))
	if r := s.RunJSON(0, "module", "list"); !strings.Contains(r.Out, module.Name) {
		t.Errorf("module list: %s", r.Out)
	}

	// There are no workers yet.
	id := s.RunForID("job", "submit", module.Name, "--input", chunk, "--min-tier", "1")
	s.RunJSON(6, "job", "watch", id, "--timeout", "300ms")
	if r := s.RunJSON(0, "job", "explain", id); !strings.Contains(r.Out, "no") {
		t.Errorf("explain: %s", r.Out)
	}
	s.CheckState("open", "job", "describe", id)
	s.RunJSON(2, "job", "cancel", id) // --yes is missing
	s.RunJSON(0, "job", "cancel", id, "--reason", "test", "--yes")
	s.CheckState("cancelled", "job", "describe", id)
	s.RunJSON(4, "job", "cancel", id, "--reason", "test", "--yes")
	s.RunJSON(4, "job", "result", id, "--output", filepath.Join(s.LogDir, "never"))
	s.RunJSON(3, "job", "describe", "00000000000000000000000000")
	s.RunJSON(2, "job", "describe")
	s.RunJSON(2, "job", "dance")

	awaitTail := startCommand(s, "event", "tail", "--after", fmt.Sprint(s.Head()), "--type", "TaskVerified", "--limit", "1", "--json")
	workers := s.StartWorkers(2)
	id = s.RunForID("job", "submit", module.Name, "--input", chunk, "--min-tier", "1", "--request-id", "mine", "--label", "a=b")
	if again := s.RunForID("job", "submit", module.Name, "--input", chunk, "--min-tier", "1", "--request-id", "mine", "--label", "a=b"); again != id {
		t.Errorf("the same request ID created jobs %s and %s", id, again)
	}
	s.RunJSON(0, "job", "watch", id, "--timeout", site.Timeout(30*time.Second).String())
	s.CheckState("verified", "job", "describe", id)
	if out := awaitTail(); !strings.Contains(out, id) {
		t.Errorf("event tail printed %s", out)
	}
	if r := s.MustRun("job", "result", id); r.Out != string(good.Answer()) {
		t.Errorf("the result is %x", r.Out)
	}
	s.AwaitListed(id, "job", "list", "--state", "verified")
	s.AwaitListed(id+"-0", "assignment", "list", id)
	if r := s.RunJSON(0, "assignment", "describe", id+"-1"); !strings.Contains(r.Out, "AssignmentDispatched") || !strings.Contains(r.Out, "ResultReturned") {
		t.Errorf("assignment describe: %s", r.Out)
	}
	s.RunJSON(3, "assignment", "describe", id+"-7")
	s.RunJSON(2, "assignment", "describe", id)
	if r := s.RunJSON(0, "event", "read", "job-"+id); strings.Count(r.Out, "\n") != 4 {
		t.Errorf("event read of a verified job: %s", r.Out)
	}
	s.RunJSON(3, "event", "read", "job-00000000000000000000000000")

	checkPipelineCommands(s, module.Name, good)
	checkDeadLetterCommands(s, module.Name, bad, id)
	checkWorkerCommands(s, workers)

	s.RunJSON(0, "status")
	s.RunJSON(0, "policy", "show")
	checkContextCommands(s)
	s.Stop()
	s.RunJSON(5, "status")
	s.CheckLog()
}

// startCommand starts a shardy command in the background. The returned function waits for it to
// exit and returns its stdout.
func startCommand(s *site.Site, args ...string) (wait func() string) {
	s.Helper()
	c := exec.Command(site.Binary, args...)
	var out strings.Builder
	c.Stdout, c.Env = &out, append(os.Environ(), "SHARDY_ADDRESS="+s.URL(), "HOME="+s.LogDir)
	s.Must(c.Start())
	watchdog := time.AfterFunc(site.Timeout(60*time.Second), func() { _ = c.Process.Kill() })
	return func() string {
		defer watchdog.Stop()
		if err := c.Wait(); err != nil {
			s.Errorf("shardy %s: %v", strings.Join(args, " "), err)
		}
		return out.String()
	}
}

func checkPipelineCommands(s *site.Site, module string, good site.Task) {
	s.Helper()
	sum, err := hex.DecodeString(module)
	s.Must(err)
	ref := func(t site.Task) map[string]any {
		res, err := s.Modules.PutBlob(s.Context(), &operatorv1.PutBlobRequest{Data: t.Chunk()})
		s.Must(err)
		return map[string]any{"sha256": res.Ref.Sha256, "size": "16"}
	}
	other := site.Task{Low: 7, High: 700}
	text, err := json.Marshal(map[string]any{
		"spec": map[string]any{"name": "two", "stages": []any{map[string]any{
			"name": "count", "template": map[string]any{"module": sum, "fuelLimit": "100000000", "minTier": 1, "output": map[string]any{"maxBytes": "1024"}},
		}}},
		"chunks": []any{ref(good), ref(other)},
	})
	s.Must(err)
	id := s.RunForID("pipeline", "submit", s.WriteFile("pipeline.json", text))
	s.RunJSON(0, "pipeline", "watch", id, "--timeout", site.Timeout(30*time.Second).String())
	s.CheckState("completed", "pipeline", "describe", id)
	s.AwaitListed(id, "pipeline", "list", "--state", "completed")
	if r := s.MustRun("pipeline", "output", id); r.Out != string(good.Answer())+string(other.Answer()) {
		s.Errorf("the pipeline's output is %x", r.Out)
	}
	s.RunJSON(4, "pipeline", "cancel", id, "--reason", "late", "--yes")
	s.RunJSON(3, "pipeline", "describe", "00000000000000000000000000")
	s.RunJSON(2, "pipeline", "submit", s.WriteFile("junk.json", []byte("{")))
}

// checkDeadLetterCommands runs the dlq commands on a job that is dead-lettered because the workers
// agree that its module traps.
func checkDeadLetterCommands(s *site.Site, module, bad, verified string) {
	s.Helper()
	s.RunJSON(1, "job", "submit", module, "--input", bad, "--min-tier", "1", "--wait", "--timeout", site.Timeout(30*time.Second).String())
	var list struct {
		DeadLetters []struct{ ID, Reason string } `json:"dead_letters"`
	}
	s.Poll("the dead letter is listed", func() bool {
		s.RunJSON(0, "dlq", "list", "--reason-code", "job_failed").JSON(s.T, &list)
		return len(list.DeadLetters) == 1 && list.DeadLetters[0].Reason == "job_failed"
	})
	id := list.DeadLetters[0].ID
	if r := s.RunJSON(0, "dlq", "describe", id); !strings.Contains(r.Out, `"attempts"`) || !strings.Contains(r.Out, "trap") {
		s.Errorf("dlq describe: %s", r.Out)
	}
	s.RunJSON(3, "dlq", "describe", verified)
	s.RunJSON(2, "dlq", "requeue", id)
	after := s.Head()
	s.RunJSON(0, "dlq", "requeue", id, "--reason", "once more")
	s.AwaitEvent("the job is dead-lettered again", after, []string{"JobDeadLettered"}, func(e *site.Event) bool { return e.Stream == "job-"+id })
	s.RunJSON(2, "dlq", "discard", id, "--reason", "it traps") // --yes is missing
	s.Poll("the dead letter is discarded", func() bool {
		return s.Shardy("dlq", "discard", id, "--reason", "it traps", "--yes").Code == 0
	})
	s.CheckState("discarded", "job", "describe", id)
	s.RunJSON(3, "dlq", "discard", id, "--reason", "again", "--yes")
	s.RunJSON(3, "dlq", "requeue", verified, "--reason", "why not")
}

// checkWorkerCommands drains, reinstates and finally bans the first worker.
func checkWorkerCommands(s *site.Site, workers []*site.Worker) {
	s.Helper()
	key := workers[0].Key
	s.AwaitListed(key, "worker", "list")
	s.CheckState("connected", "worker", "describe", key[:12])
	s.RunJSON(0, "worker", "drain", key, "--reason", "rest")
	s.CheckState("draining", "worker", "describe", key)
	s.RunJSON(0, "worker", "reinstate", key, "--reason", "rested")
	s.Poll("the worker is reinstated", func() bool { return strings.Contains(s.RunJSON(0, "worker", "describe", key).Out, `"connected"`) })
	s.RunJSON(2, "worker", "ban", key, "--yes") // --reason is missing
	s.RunJSON(0, "worker", "ban", key, "--reason", "test", "--yes")
	s.CheckState("banned", "worker", "describe", key)
	s.RunJSON(3, "worker", "describe", strings.Repeat("00", 32))
}

func checkContextCommands(s *site.Site) {
	s.Helper()
	s.RunJSON(0, "context", "add", "here", "--to", s.URL())
	s.RunJSON(0, "context", "list")
	s.RunJSON(0, "context", "select", "here")
	// The address comes from the selected context.
	r := site.Command(s.T, []string{"SHARDY_ADDRESS=", "XDG_CONFIG_HOME=", "HOME=" + s.LogDir}, "status", "--json")
	if r.Code != 0 {
		s.Errorf("status with the context's address: exit %d %s", r.Code, r.ErrOut)
	}
	s.RunJSON(0, "context", "remove", "here", "--yes")
}
