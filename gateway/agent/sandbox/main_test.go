package sandbox

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestMain lets the test binary act as a sandbox's child process, as main does in the real binary.
func TestMain(m *testing.M) {
	ServeChild()
	if len(os.Args) > 1 && os.Args[1] == "sandbox-parent" {
		parent()
	}
	soaktest.SetRapidChecks(25, 25, 100)
	code := 0
	for _, testEngine = range Engines() {
		fmt.Println("engine:", testEngine)
		code = max(code, m.Run())
		if shared.box != nil {
			_ = shared.box.Close()
			shared.box = nil
		}
	}
	os.Exit(code)
}

// testEngine is the engine under test. All tests run once for each engine in the build.
var testEngine string

// parent prints its child's process ID and runs an endless task until it is killed.
func parent() {
	s, err := New(Config{})
	if err != nil {
		panic(err)
	}
	code := spin.build()
	if err := s.Load(context.Background(), wasm.Name(code), code); err != nil {
		panic(err)
	}
	fmt.Println(s.child.cmd.Process.Pid)
	_, err = s.Run(context.Background(), Task{Module: wasm.Name(code), Unmetered: true})
	panic(err)
}

// If the parent is killed without a chance to clean up, its child dies too, even during a task.
func TestChildDiesWithItsParent(t *testing.T) {
	cmd := exec.Command(os.Args[0], "sandbox-parent")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		t.Fatal(err)
	}
	child, err := os.FindProcess(pid)
	if err != nil || runtime.GOOS == "linux" && !running(pid) {
		t.Fatalf("child %d is not running: %v", pid, err)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	for deadline := time.Now().Add(time.Minute); running(pid); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			_ = child.Kill()
			t.Fatalf("child %d outlived its parent", pid)
		}
	}
}

// running reports whether a process exists and is not a zombie.
func running(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(b), ") Z ")
}

// cpuTicks returns a process's CPU time in ticks of about 10 ms, or 0 if the process does not
// exist.
func cpuTicks(pid int) (ticks uint64) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	for _, field := range fields[11:13] { // user and system time
		n, _ := strconv.ParseUint(field, 10, 64)
		ticks += n
	}
	return ticks
}

// awaitCPUUse waits until an idle process has used five more ticks of CPU time.
func awaitCPUUse(ctx context.Context, pid int) {
	for idle := cpuTicks(pid); cpuTicks(pid) < idle+5 && ctx.Err() == nil; {
		time.Sleep(5 * time.Millisecond)
	}
}
