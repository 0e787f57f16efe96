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

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestEveryClientCommand speaks to a live orchestrator with live workers: open work first, then verdicts, a job whose
// module traps, and the end of everything.
func TestEveryClientCommand(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	good := site.Task{Low: 100, High: 5000}
	chunk, bad := s.File("chunk", good.Chunk()), s.File("bad", []byte("fifteen bytes.."))
	var module struct{ Name string }
	s.Want(0, "module", "admit", s.File("primes.wasm", examples.Module("primes")), "--canary", chunk).JSON(t, &module)
	s.Want(4, "module", "admit", s.File("junk.wasm", []byte("\x00asm junk")))
	if r := s.Want(0, "module", "list"); !strings.Contains(r.Out, module.Name) {
		t.Errorf("module list: %s", r.Out)
	}

	// Nobody works yet.
	id := s.Submitted("job", "submit", module.Name, "--input", chunk, "--min-tier", "1")
	s.Want(6, "job", "watch", id, "--timeout", "300ms")
	if r := s.Want(0, "job", "explain", id); !strings.Contains(r.Out, "no") {
		t.Errorf("explain: %s", r.Out)
	}
	s.State("open", "job", "describe", id)
	s.Want(2, "job", "cancel", id) // nobody said yes
	s.Want(0, "job", "cancel", id, "--reason", "test", "--yes")
	s.State("cancelled", "job", "describe", id)
	s.Want(4, "job", "cancel", id, "--reason", "test", "--yes")
	s.Want(4, "job", "result", id, "--output", filepath.Join(s.Logs, "never"))
	s.Want(3, "job", "describe", "00000000000000000000000000")
	s.Want(2, "job", "describe")
	s.Want(2, "job", "dance")

	tailing := follow(s, "event", "tail", "--after", fmt.Sprint(s.Head()), "--type", "TaskVerified", "--limit", "1", "--json")
	crew := s.StartWorkers(2)
	id = s.Submitted("job", "submit", module.Name, "--input", chunk, "--min-tier", "1", "--request-id", "mine", "--label", "a=b")
	if again := s.Submitted("job", "submit", module.Name, "--input", chunk, "--min-tier", "1", "--request-id", "mine", "--label", "a=b"); again != id {
		t.Errorf("the same request made jobs %s and %s", id, again)
	}
	s.Want(0, "job", "watch", id, "--timeout", site.Timeout(30*time.Second).String())
	s.State("verified", "job", "describe", id)
	if out := tailing(); !strings.Contains(out, id) {
		t.Errorf("event tail printed %s", out)
	}
	if r := s.OK("job", "result", id); r.Out != string(good.Answer()) {
		t.Errorf("the result is %x", r.Out)
	}
	s.Listed(id, "job", "list", "--state", "verified")
	s.Listed(id+"-0", "assignment", "list", id)
	if r := s.Want(0, "assignment", "describe", id+"-1"); !strings.Contains(r.Out, "AssignmentDispatched") || !strings.Contains(r.Out, "ResultReturned") {
		t.Errorf("assignment describe: %s", r.Out)
	}
	s.Want(3, "assignment", "describe", id+"-7")
	s.Want(2, "assignment", "describe", id)
	if r := s.Want(0, "event", "read", "job-"+id); strings.Count(r.Out, "\n") != 4 {
		t.Errorf("event read of a verified job: %s", r.Out)
	}
	s.Want(3, "event", "read", "job-00000000000000000000000000")

	pipelineCommands(s, module.Name, good)
	deadLetterCommands(s, module.Name, bad, id)
	workerCommands(s, crew)

	s.Want(0, "status")
	s.Want(0, "policy", "show")
	contextCommands(s)
	s.Stop()
	s.Want(5, "status")
	s.Sound()
}

// follow starts a command that prints what is to come, and returns how to await its end.
func follow(s *site.Site, args ...string) (wait func() string) {
	s.Helper()
	c := exec.Command(site.Product, args...)
	var out strings.Builder
	c.Stdout, c.Env = &out, append(os.Environ(), "SHARDY_ADDRESS="+s.URL(), "HOME="+s.Logs)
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

func pipelineCommands(s *site.Site, module string, good site.Task) {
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
	id := s.Submitted("pipeline", "submit", s.File("pipeline.json", text))
	s.Want(0, "pipeline", "watch", id, "--timeout", site.Timeout(30*time.Second).String())
	s.State("completed", "pipeline", "describe", id)
	s.Listed(id, "pipeline", "list", "--state", "completed")
	if r := s.OK("pipeline", "output", id); r.Out != string(good.Answer())+string(other.Answer()) {
		s.Errorf("the pipeline's output is %x", r.Out)
	}
	s.Want(4, "pipeline", "cancel", id, "--reason", "late", "--yes")
	s.Want(3, "pipeline", "describe", "00000000000000000000000000")
	s.Want(2, "pipeline", "submit", s.File("junk.json", []byte("{")))
}

// deadLetterCommands has a job dead-lettered: its module traps, and the workers agree on that.
func deadLetterCommands(s *site.Site, module, bad, verified string) {
	s.Helper()
	s.Want(1, "job", "submit", module, "--input", bad, "--min-tier", "1", "--wait", "--timeout", site.Timeout(30*time.Second).String())
	var list struct {
		DeadLetters []struct{ ID, Reason string } `json:"dead_letters"`
	}
	s.Poll("the dead letter is listed", func() bool {
		s.Want(0, "dlq", "list", "--reason-code", "job_failed").JSON(s.T, &list)
		return len(list.DeadLetters) == 1 && list.DeadLetters[0].Reason == "job_failed"
	})
	id := list.DeadLetters[0].ID
	if r := s.Want(0, "dlq", "describe", id); !strings.Contains(r.Out, `"attempts"`) || !strings.Contains(r.Out, "trap") {
		s.Errorf("dlq describe: %s", r.Out)
	}
	s.Want(3, "dlq", "describe", verified)
	s.Want(2, "dlq", "requeue", id)
	after := s.Head()
	s.Want(0, "dlq", "requeue", id, "--reason", "once more")
	s.Until("it is dead again", after, []string{"JobDeadLettered"}, func(e *site.Seen) bool { return e.Stream == "job-"+id })
	s.Want(2, "dlq", "discard", id, "--reason", "it traps") // nobody said yes
	s.Poll("it is discarded", func() bool {
		return s.Shardy("dlq", "discard", id, "--reason", "it traps", "--yes").Code == 0
	})
	s.State("discarded", "job", "describe", id)
	s.Want(3, "dlq", "discard", id, "--reason", "again", "--yes")
	s.Want(3, "dlq", "requeue", verified, "--reason", "why not")
}

// workerCommands rules over live workers, and the last one is banned.
func workerCommands(s *site.Site, crew []*site.Worker) {
	s.Helper()
	key := crew[0].Key
	s.Listed(key, "worker", "list")
	s.State("connected", "worker", "describe", key[:12])
	s.Want(0, "worker", "drain", key, "--reason", "rest")
	s.State("draining", "worker", "describe", key)
	s.Want(0, "worker", "reinstate", key, "--reason", "rested")
	s.Poll("it is reinstated", func() bool { return strings.Contains(s.Want(0, "worker", "describe", key).Out, `"connected"`) })
	s.Want(2, "worker", "ban", key, "--yes") // no reason
	s.Want(0, "worker", "ban", key, "--reason", "test", "--yes")
	s.State("banned", "worker", "describe", key)
	s.Want(3, "worker", "describe", strings.Repeat("00", 32))
}

func contextCommands(s *site.Site) {
	s.Helper()
	s.Want(0, "context", "add", "here", "--to", s.URL())
	s.Want(0, "context", "list")
	s.Want(0, "context", "select", "here")
	r := site.Command(s.T, []string{"SHARDY_ADDRESS=", "XDG_CONFIG_HOME=", "HOME=" + s.Logs}, "status", "--json") // the address is the context's
	if r.Code != 0 {
		s.Errorf("status by context: exit %d %s", r.Code, r.ErrOut)
	}
	s.Want(0, "context", "remove", "here", "--yes")
}
