package sandbox

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// TestMain makes the test binary its own child, as main does for the real one.
func TestMain(m *testing.M) {
	ServeChild()
	if len(os.Args) > 1 && os.Args[1] == "sandbox-parent" {
		parent()
	}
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

// tested is the engine under test: all tests run once for each that the binary has.
var testEngine string

// parent starts an endless task, says which process runs it, and waits to be killed.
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

// A parent that is killed without a chance to clean up takes its child with it, even in the middle of a task.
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
	if err := syscall.Kill(pid, 0); err != nil {
		t.Fatalf("child %d does not run: %v", pid, err)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	for deadline := time.Now().Add(time.Minute); running(pid); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
			t.Fatalf("child %d outlived its parent", pid)
		}
	}
}

// running reports whether a process exists and is no zombie that waits for init.
func running(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(b), ") Z ")
}

// worked returns the processor time of a process, in ticks of some 10 ms; 0 when it is gone.
func cpuTicks(pid int) (ticks uint64) {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 13 {
		return 0
	}
	for _, field := range fields[11:13] { // in user mode and in the kernel
		n, _ := strconv.ParseUint(field, 10, 64)
		ticks += n
	}
	return ticks
}

// awaitWork waits until a process that had nothing to do has used the processor for a while.
func awaitCPUUse(ctx context.Context, pid int) {
	for idle := cpuTicks(pid); cpuTicks(pid) < idle+5 && ctx.Err() == nil; {
		time.Sleep(5 * time.Millisecond)
	}
}
