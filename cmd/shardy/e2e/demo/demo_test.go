package demo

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

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
)

// TestTheQuickDemo runs it as a newcomer does, and again on the same folder.
func TestQuickDemo(t *testing.T) {
	site.SkipShort(t)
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
			t.Errorf("no field %s", name)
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
			t.Errorf("%s is %v", name, sum[name])
		}
	}
	imageData, err := os.ReadFile(fmt.Sprint(sum["picture"]))
	if err != nil {
		t.Fatal(err)
	}
	if img, err := png.Decode(bytes.NewReader(imageData)); err != nil || img.Bounds().Dx() != 640 {
		t.Errorf("picture: %v", err)
	}
	again := site.Command(t, nil, "demo", "--quick", "--data-dir", dir)
	if again.Code != 2 || !strings.Contains(again.ErrOut, "holds a log already") || again.Out != "" {
		t.Errorf("again on the same folder: exit %d\n%s%s", again.Code, again.Out, again.ErrOut)
	}
	if r := site.Command(t, nil, "audit", "replay", "--data-dir", dir, "--json"); r.Code != 0 {
		t.Errorf("the folder's audit: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
}

// TestTheQuickDemoOnALogServer is the show with its log on the far side of the wire.
func TestQuickDemoOnLogServer(t *testing.T) {
	site.SkipShort(t)
	if site.RaceEnabled {
		t.Skip("a minute of what the other tests look for races in")
	}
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

// BenchmarkTheQuickDemo measures what a newcomer waits for: half a minute at most on two quiet processors.
func BenchmarkQuickDemo(b *testing.B) {
	if testing.Short() {
		b.Skip("runs processes; not with -short")
	}
	for b.Loop() {
		if r := site.Command(b, nil, "demo", "--quick", "--data-dir", filepath.Join(b.TempDir(), "demo")); r.Code != 0 {
			b.Fatalf("exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
		}
	}
}

func TestDemoRejectsInvalidFlags(t *testing.T) {
	site.SkipShort(t)
	for _, args := range []string{
		"--workers 2", "--workers 3 --liars 1", "--liars 5", "--workers -1", "--liars -1", "--droppers -1", "--workers 40",
		"--workers many", "--no-such-flag", "surprise",
	} {
		dir := filepath.Join(t.TempDir(), "demo")
		r := site.Command(t, nil, append([]string{"demo", "--data-dir", dir}, strings.Fields(args)...)...)
		if r.Code != 2 || r.ErrOut == "" || r.Out != "" {
			t.Errorf("demo %s: exit %d\n%s%s", args, r.Code, r.Out, r.ErrOut)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("demo %s: left a folder", args)
		}
	}
}

// TestAnInterruptedDemoLeavesNoProcess interrupts it at some moments of its life.
func TestInterruptedDemoLeavesNoProcess(t *testing.T) {
	site.SkipShort(t)
	if _, err := os.Stat("/proc/self/environ"); err != nil {
		t.Skip("needs /proc to see whose child a process is")
	}
	for i, trigger := range []string{"orchestrator is up", "have proven", "image           ["} {
		t.Run(trigger, func(t *testing.T) {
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
						t.Errorf("only %d processes: the search for them finds nothing", n)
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
				t.Error("an interrupted demo says that all is well")
			}
			if !interrupted {
				t.Errorf("it never said %q:\n%s", trigger, all.String())
			}
			var left []string
			for end := time.Now().Add(site.Timeout(30 * time.Second)); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
				if left = markedProcesses(t, mark); len(left) == 0 {
					return
				}
			}
			t.Errorf("left behind: %v\n%s", left, all.String())
		})
	}
}

// marked lists the processes that inherited the mark.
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
			continue // not ours, or gone
		}
		line, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		found = append(found, e.Name()+" "+string(bytes.ReplaceAll(line, []byte{0}, []byte{' '})))
	}
	return found
}

// TestVersionAndCompletion need no orchestrator.
func TestVersionAndCompletion(t *testing.T) {
	site.SkipShort(t)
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

// TestTheDemoOfACluster loses two of the orchestrator's three processes, one after the other.
func TestClusterDemo(t *testing.T) {
	site.SkipShort(t)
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
