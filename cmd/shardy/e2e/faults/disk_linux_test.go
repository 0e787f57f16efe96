package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// cramped are two ways to run the orchestrator on a disk that fills up. Each is a shell script that execs or runs its
// arguments; KEEP is the data folder.
var diskLimits = []struct {
	name, script string
	namespace    bool // in a mount namespace of its own
}{
	{"a limit on the size of files", `ulimit -f 6000; exec "$@"`, false}, // 512-byte or 1 KiB blocks
	{"a full file system", `
		mount -t tmpfs -o size=24m shardy "$KEEP.small" || exit 77
		(cd "$KEEP" 2>/dev/null && cp -a . "$KEEP.small")
		mount --bind "$KEEP.small" "$KEEP" || exit 77
		"$@"; code=$?
		umount "$KEEP"; cp -a "$KEEP.small/." "$KEEP" || exit 78
		exit $code`, true},
}

// TestAFullDiskStopsItCleanly fills the disk of an orchestrator with work: it says so, ends with an error, and has
// damaged nothing. On a larger disk it finishes everything that it had accepted.
func TestFullDiskStopsOrchestratorCleanly(t *testing.T) {
	site.SkipShort(t)
	for _, c := range diskLimits {
		t.Run(c.name, func(t *testing.T) {
			s := site.New(t, site.QuickPolicy())
			s.Must(os.MkdirAll(s.Dir, 0o700))
			s.Must(os.MkdirAll(s.Dir+".small", 0o700))
			cmd, stderr := startWithDiskLimit(s, c.script, c.namespace)
			primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
			tasks := fillDisk(s, primes)
			t.Logf("%d jobs were accepted", len(tasks))
			code := awaitExitCode(s, cmd)
			t.Logf("exit %d: %s", code, site.Tail(stderr.String(), 400))
			if code != 1 {
				t.Errorf("exit %d\n%s", code, stderr)
			}
			if text := stderr.String(); !strings.Contains(text, "shardy: event log stopped") ||
				!strings.Contains(text, "file too large") && !strings.Contains(text, "no space left") ||
				strings.Contains(text, "goroutine ") {
				t.Errorf("it said:\n%s", text)
			}
			if _, err := pebblelog.Fsck(orchestrator.LogDir(s.Dir)); err != nil {
				t.Errorf("fsck: %v", err)
			}
			s.Start()
			s.StartWorkers(2)
			s.AwaitVerified(tasks)
			s.Stop()
			h := s.ReadHistory()
			s.CheckOutputs(h, tasks)
			s.CheckLog()
		})
	}
}

// cramp starts the orchestrator below a script and waits for its address.
func startWithDiskLimit(s *site.Site, script string, namespace bool) (*exec.Cmd, *bytes.Buffer) {
	s.Helper()
	args, address := s.ServeArgs()
	cmd := exec.Command("sh", append([]string{"-c", script, "sh", site.Binary}, args...)...)
	stderr := new(bytes.Buffer)
	cmd.Stderr, cmd.Env = stderr, append(os.Environ(), "KEEP="+s.Dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if namespace {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWNS | syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	runtime.LockOSThread() // the death signal comes with the end of the thread that forks
	s.Cleanup(runtime.UnlockOSThread)
	if err := cmd.Start(); err != nil {
		if namespace && (errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOSPC)) {
			s.Skipf("this system gives no mount namespace: %v", err)
		}
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	for end := time.Now().Add(site.Timeout(20 * time.Second)); ; time.Sleep(10 * time.Millisecond) {
		if data, err := os.ReadFile(address); err == nil && bytes.HasSuffix(data, []byte("\n")) {
			s.Connect(strings.TrimSpace(string(data)))
			return cmd, stderr
		}
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(cmd.Process.Pid, &status, syscall.WNOHANG, nil); pid != 0 {
			if status.ExitStatus() == 77 {
				s.Skip("this system mounts nothing for us")
			}
			s.Fatalf("it ended with %d at once: %s", status.ExitStatus(), stderr)
		}
		if time.Now().After(end) {
			s.Fatalf("it does not serve: %s", stderr)
		}
	}
}

// fill submits jobs between contents of 60 KiB until the orchestrator is gone, and returns the jobs that it accepted.
func fillDisk(s *site.Site, module []byte) []*site.Task {
	s.Helper()
	var accepted []*site.Task
	rng := site.Rand(s.T)
	for i := range 2000 {
		part := site.SmallTasks(rng, 2)
		ctx, cancel := context.WithTimeout(s.Context(), site.Timeout(10*time.Second))
		res, err := s.Jobs.SubmitJobs(ctx, site.NewSubmitRequest(module, fmt.Sprint("fill-", i), part, nil))
		if err == nil && site.RecordIDs(part, res) == nil {
			accepted = append(accepted, part...)
		}
		noise := make([]byte, 60<<10)
		for k := range noise {
			noise[k] = byte(rng.Uint32())
		}
		_, perr := s.Modules.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: noise})
		cancel()
		if err != nil && perr != nil {
			return accepted
		}
	}
	s.Fatalf("the disk is not full after %d jobs", len(accepted))
	return nil
}

func awaitExitCode(s *site.Site, cmd *exec.Cmd) int {
	s.Helper()
	timer := time.AfterFunc(site.Timeout(30*time.Second), func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	defer timer.Stop()
	_ = cmd.Wait() // the state says it all
	return cmd.ProcessState.ExitCode()
}
