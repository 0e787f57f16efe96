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

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// diskLimits lists two ways to run the orchestrator with limited disk space. Each is a shell script
// that runs its arguments as a command. The variable KEEP names the data directory.
var diskLimits = []struct {
	name, script string
	namespace    bool // whether the script needs its own mount namespace
}{
	// in blocks of 512 bytes or 1 KiB, depending on the shell
	{"file size limit", `ulimit -f 6000; exec "$@"`, false},
	{"full file system", `
		mount -t tmpfs -o size=24m shardy "$KEEP.small" || exit 77
		(cd "$KEEP" 2>/dev/null && cp -a . "$KEEP.small")
		mount --bind "$KEEP.small" "$KEEP" || exit 77
		"$@"; code=$?
		umount "$KEEP"; cp -a "$KEEP.small/." "$KEEP" || exit 78
		exit $code`, true},
}

// TestFullDiskStopsOrchestratorCleanly submits work until a disk without a reserve is full. The orchestrator must
// report the cause and exit with an error, leaving the log intact. After a restart with enough
// space, it must finish every job that it had accepted.
func TestFullDiskStopsOrchestratorCleanly(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	for _, c := range diskLimits {
		t.Run(c.name, func(t *testing.T) {
			s := site.New(t, site.QuickPolicy(), "--disk-reserve=-1")
			s.Must(os.MkdirAll(s.Dir, 0o700))
			s.Must(os.MkdirAll(s.Dir+".small", 0o700))
			cmd, stderr := startWithDiskLimit(s, c.script, c.namespace)
			primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
			tasks := fillDisk(s, primes)
			t.Logf("%d jobs were accepted", len(tasks))
			code := awaitExitCode(s, cmd)
			t.Logf("exit %d: %s", code, site.Tail(stderr.String(), 400))
			if code != 1 {
				t.Errorf("exit %d, want 1\n%s", code, stderr)
			}
			if text := stderr.String(); !strings.Contains(text, "shardy: event log stopped") ||
				!strings.Contains(text, "file too large") && !strings.Contains(text, "no space left") ||
				strings.Contains(text, "goroutine ") {
				t.Errorf("stderr must report the full disk, without a stack trace:\n%s", text)
			}
			if _, err := pebblelog.Fsck(storage.LogDir(s.Dir)); err != nil {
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

// startWithDiskLimit starts the orchestrator through script and waits until it serves. It returns
// the command and its stderr.
func startWithDiskLimit(s *site.Site, script string, namespace bool) (*exec.Cmd, *bytes.Buffer) {
	s.Helper()
	args, address := s.ServeArgs()
	cmd, stderr, addr := startLimited(s, script, namespace, args, address)
	s.Connect(addr)
	return cmd, stderr
}

// startLimited runs a server through a script, and waits until it has written its address to the file address.
func startLimited(s *site.Site, script string, namespace bool, args []string, address string) (*exec.Cmd, *bytes.Buffer, string) {
	s.Helper()
	cmd := exec.Command("sh", append([]string{"-c", script, "sh", site.Binary}, args...)...)
	stderr := new(bytes.Buffer)
	cmd.Stderr, cmd.Env = stderr, append(os.Environ(), "KEEP="+s.Dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if namespace {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWNS | syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	runtime.LockOSThread() // Pdeathsig is sent when the forking thread exits, so keep that thread alive.
	s.Cleanup(runtime.UnlockOSThread)
	if err := cmd.Start(); err != nil {
		if namespace && (errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOSPC)) {
			s.Skipf("cannot create a mount namespace: %v", err)
		}
		s.Fatal(err)
	}
	s.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait() // It ends the writes to stderr.
		if s.Failed() {
			s.Logf("the orchestrator with the disk limit printed:\n%s", site.Tail(stderr.String(), 4000))
		}
	})
	for end := time.Now().Add(site.Timeout(20 * time.Second)); ; time.Sleep(10 * time.Millisecond) {
		if data, err := os.ReadFile(address); err == nil && bytes.HasSuffix(data, []byte("\n")) {
			return cmd, stderr, strings.TrimSpace(string(data))
		}
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(cmd.Process.Pid, &status, syscall.WNOHANG, nil); pid != 0 {
			if status.ExitStatus() == 77 {
				s.Skip("mounting is not permitted on this system")
			}
			s.Fatalf("the orchestrator exited with code %d during startup: %s", status.ExitStatus(), stderr)
		}
		if time.Now().After(end) {
			s.Fatalf("timed out waiting for the orchestrator to serve: %s", stderr)
		}
	}
}

// fillDisk alternately submits jobs and uploads 60 KiB blobs until both fail. It returns the jobs
// that were accepted.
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
	_ = cmd.Wait() // The caller needs only the exit code.
	return cmd.ProcessState.ExitCode()
}
