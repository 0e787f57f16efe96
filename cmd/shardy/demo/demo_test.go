package demo_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"image/png"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/demo"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestQuickDemo runs the quick demo, checks its summary, and checks that a second run in the same
// directory is rejected.
func TestQuickDemo(t *testing.T) {
	soaktest.SkipShort(t)
	dir := filepath.Join(t.TempDir(), "demo")
	begin := time.Now()
	r := site.Command(t, nil, "demo", "--quick", "--json", "--data-dir", dir)
	took := time.Since(begin)
	if r.Code != 0 {
		t.Fatalf("exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	t.Logf("%s: %s", took, r.Out)
	var sum map[string]any
	r.JSON(t, &sum)
	for name := range strings.FieldsSeq("jobs verified dead_lettered wrong_results mismatches reassigned ack_timeouts " +
		"honest_contradicted liars_contradicted accuracy picture events seconds") {
		if _, ok := sum[name]; !ok {
			t.Errorf("the summary has no field %s", name)
		}
	}
	for name, good := range map[string]func(n float64) bool{
		"jobs":                func(n float64) bool { return n > 50 },
		"verified":            func(n float64) bool { return n == sum["jobs"] },
		"dead_lettered":       func(n float64) bool { return n == 0 },
		"wrong_results":       func(n float64) bool { return n == 0 },
		"honest_contradicted": func(n float64) bool { return n == 0 },
		"liars_contradicted":  func(n float64) bool { return n > 0 },
		"mismatches":          func(n float64) bool { return n > 0 },
		"reassigned":          func(n float64) bool { return n > 0 },
		"accuracy":            func(n float64) bool { return n > 0.85 && n < 1 },
		"events":              func(n float64) bool { return n > 500 },
		"divergences":         func(n float64) bool { return n == 0 },
	} {
		if n, ok := sum[name].(float64); !ok || !good(n) {
			t.Errorf("summary field %s has the unexpected value %v", name, sum[name])
		}
	}
	var typed demo.Summary
	r.JSON(t, &typed)
	if c := typed.Collusion; c == nil || c.Caught != 2 || c.Recomputed == 0 || c.Replaced == 0 || !strings.Contains(c.Statement, "caught 2 workers") {
		t.Errorf("the colluders were not caught, or their chunks not recomputed: %+v", c)
	}
	if l := typed.LongTask; l == nil || l.Segments < 2 || l.Workers < 4 {
		t.Errorf("the long task has not outlived its workers: %+v", l)
	}
	imageData, err := os.ReadFile(fmt.Sprint(sum["picture"]))
	if err != nil {
		t.Fatal(err)
	}
	if img, err := png.Decode(bytes.NewReader(imageData)); err != nil || img.Bounds().Dx() != 640 {
		t.Errorf("the image is not a PNG of width 640: %v", err)
	}
	again := site.Command(t, nil, "demo", "--quick", "--data-dir", dir)
	if again.Code != 2 || !strings.Contains(again.ErrOut, "already contains a log") || again.Out != "" {
		t.Errorf("second run in the same directory: exit %d, want 2\n%s%s", again.Code, again.Out, again.ErrOut)
	}
	if r := site.Command(t, nil, "audit", "replay", "--data-dir", dir, "--json"); r.Code != 0 {
		t.Errorf("audit replay: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
}

// TestQuickDemoOnLogServer runs the quick demo with its log on a separate log server.
func TestQuickDemoOnLogServer(t *testing.T) {
	soaktest.Only(t)
	soaktest.SkipRace(t)
	r := site.Command(t, nil, "demo", "--quick", "--json", "--log", "server", "--data-dir", filepath.Join(t.TempDir(), "demo"))
	if r.Code != 0 {
		t.Fatalf("exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	var sum struct {
		Jobs, Verified, Divergences float64
		WrongResults                float64 `json:"wrong_results"`
		HonestContradicted          float64 `json:"honest_contradicted"`
		LiarsContradicted           float64 `json:"liars_contradicted"`
	}
	r.JSON(t, &sum)
	t.Logf("%+v", sum)
	if sum.Jobs < 50 || sum.Verified != sum.Jobs || sum.WrongResults != 0 || sum.Divergences != 0 || sum.HonestContradicted != 0 || sum.LiarsContradicted == 0 {
		t.Errorf("%s", r.Out)
	}
}

// BenchmarkQuickDemo measures the duration of the quick demo, which should be at most 30 seconds on
// two idle CPUs.
func BenchmarkQuickDemo(b *testing.B) {
	soaktest.SkipShort(b)
	for b.Loop() {
		if r := site.Command(b, nil, "demo", "--quick", "--data-dir", filepath.Join(b.TempDir(), "demo")); r.Code != 0 {
			b.Fatalf("exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
		}
	}
}

func TestDemoRejectsInvalidFlags(t *testing.T) {
	soaktest.SkipShort(t)
	for _, args := range []string{
		"--workers 2", "--workers 3 --liars 1", "--liars 5", "--workers -1", "--liars -1", "--droppers -1", "--workers 40",
		"--colluders 1", "--colluders -2", "--workers many", "--no-such-flag", "surprise",
	} {
		dir := filepath.Join(t.TempDir(), "demo")
		r := site.Command(t, nil, append([]string{"demo", "--data-dir", dir}, strings.Fields(args)...)...)
		if r.Code != 2 || r.ErrOut == "" || r.Out != "" {
			t.Errorf("demo %s: exit %d\n%s%s", args, r.Code, r.Out, r.ErrOut)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("demo %s: the data directory was created", args)
		}
	}
}

// TestInterruptedDemoLeavesNoProcess sends SIGINT to the demo at several stages and checks that all
// of its child processes exit.
func TestInterruptedDemoLeavesNoProcess(t *testing.T) {
	soaktest.SkipShort(t)
	if _, err := os.Stat("/proc/self/environ"); err != nil {
		t.Skip("needs /proc to find the demo's child processes")
	}
	for i, trigger := range []string{"orchestrator is up", "have proven", "image           ["} {
		t.Run(trigger, func(t *testing.T) {
			if i > 0 {
				soaktest.Only(t)
			}
			mark := fmt.Sprintf("SHARDY_E2E_MARK=%d-%d-%d", os.Getpid(), time.Now().UnixNano(), i)
			c := exec.Command(site.Binary, "demo", "--quick", "--data-dir", filepath.Join(t.TempDir(), "demo"))
			c.Env = append(os.Environ(), mark)
			stderr, err := c.StderrPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			watchdog := time.AfterFunc(site.Timeout(60*time.Second), func() { _ = c.Process.Kill() })
			defer watchdog.Stop()
			var all strings.Builder
			buf := make([]byte, 4096)
			interrupted := false
			for {
				n, err := stderr.Read(buf)
				all.Write(buf[:n])
				if !interrupted && strings.Contains(all.String(), trigger) {
					interrupted = true
					if n := len(markedProcesses(t, mark)); n < 2 {
						t.Errorf("found %d processes of the running demo, want at least 2", n)
					}
					if err := c.Process.Signal(syscall.SIGINT); err != nil {
						t.Fatal(err)
					}
				}
				if err != nil {
					break
				}
			}
			if err := c.Wait(); err == nil {
				t.Error("the interrupted demo exited with code 0")
			}
			if !interrupted {
				t.Errorf("the demo never printed %q:\n%s", trigger, all.String())
			}
			var left []string
			for end := time.Now().Add(site.Timeout(30 * time.Second)); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
				if left = markedProcesses(t, mark); len(left) == 0 {
					return
				}
			}
			t.Errorf("processes still running: %v\n%s", left, all.String())
		})
	}
}

// markedProcesses returns the PID and command line of each process whose environment contains mark.
func markedProcesses(t *testing.T, mark string) []string {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, e := range entries {
		if _, err := strconv.Atoi(e.Name()); err != nil {
			continue
		}
		env, err := os.ReadFile(filepath.Join("/proc", e.Name(), "environ"))
		if err != nil || !bytes.Contains(env, []byte(mark)) {
			continue // The process is unrelated or has exited.
		}
		line, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		found = append(found, e.Name()+" "+string(bytes.ReplaceAll(line, []byte{0}, []byte{' '})))
	}
	return found
}

// TestVersionAndCompletion checks two commands that need no orchestrator.
func TestVersionAndCompletion(t *testing.T) {
	soaktest.SkipShort(t)
	r := site.Command(t, nil, "version", "--json")
	var v struct{ Version, Go string }
	if err := json.Unmarshal([]byte(r.Out), &v); err != nil || v.Go == "" || r.Code != 0 {
		t.Errorf("version: %v, exit %d, %s", err, r.Code, r.Out)
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if r := site.Command(t, nil, "completion", shell); r.Code != 0 || !strings.Contains(r.Out, "shardy") {
			t.Errorf("completion %s: exit %d %s", shell, r.Code, r.ErrOut)
		}
	}
}

// TestClusterDemo runs the demo on a cluster of three members, two of which fail one after the
// other.
func TestClusterDemo(t *testing.T) {
	soaktest.Only(t)
	r := site.Command(t, nil, "demo", "--quick", "--json", "--processes", "3", "--data-dir", filepath.Join(t.TempDir(), "demo"))
	if r.Code != 0 {
		t.Fatalf("exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	var sum struct {
		Jobs, Verified, Processes, Takeovers, Divergences int
		TakeoverMs                                        int  `json:"takeover_ms"`
		Refused                                           *int `json:"late_writes_refused"`
	}
	r.JSON(t, &sum)
	if sum.Jobs == 0 || sum.Verified != sum.Jobs || sum.Processes != 3 || sum.Takeovers == 0 || sum.TakeoverMs == 0 || sum.Refused == nil || sum.Divergences != 0 {
		t.Errorf("%s", r.Out)
	}
}
