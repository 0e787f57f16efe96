// Package s3test runs a real S3 server, SeaweedFS, for tests. The server listens only on loopback and
// requires signed requests. A test that opens its buckets must be built with the tag s3.
//
// This package is not offered to other programs, and may change in any release.
package s3test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

const (
	accessKey = "shardy-test"
	secretKey = "shardy-test-secret"

	identities = `{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
	"credentials": [{"accessKey": "` + accessKey + `", "secretKey": "` + secretKey + `"}]}]}`

	startTimeout = 3 * time.Minute
)

// portFlags are the flags of all ports that the server opens.
var portFlags = []string{
	"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port", "s3.port.grpc",
}

// A Server is a SeaweedFS process. Bucket is safe for concurrent use.
type Server struct {
	program, dir string
	ports        map[string]int // by flag
	buckets      atomic.Int32
	cmd          *exec.Cmd     // nil while the server is stopped
	exited       chan struct{} // closed when cmd has ended
}

// Start runs the program weed from PATH until the test ends. If that program is missing, it skips the
// test, or fails it as soaktest.NeedExtra does.
//
// It replaces the AWS variables of this process for good, so that the SDK here and in child processes
// uses the server's credentials, and reads neither a configuration file nor a metadata service.
func Start(t testing.TB) *Server {
	t.Helper()
	program, err := exec.LookPath("weed")
	soaktest.NeedExtra(t, err)
	s := &Server{program: program, dir: t.TempDir()}
	s.ports, err = freePorts()
	if err := errors.Join(err, IsolateSDK(), os.WriteFile(filepath.Join(s.dir, "s3.json"), []byte(identities), 0o600)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	s.Resume(t)
	return s
}

// IsolateSDK replaces the AWS variables as Start does, for a test that has its own server.
var IsolateSDK = sync.OnceValue(func() (err error) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": accessKey, "AWS_SECRET_ACCESS_KEY": secretKey, "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": "no-aws-config", "AWS_SHARED_CREDENTIALS_FILE": "no-aws-credentials",
	} {
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
})

// freePorts lets the system choose the ports, which SeaweedFS cannot do itself.
func freePorts() (map[string]int, error) {
	ports := map[string]int{}
	for _, flag := range portFlags {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports[flag] = l.Addr().(*net.TCPAddr).Port
	}
	return ports, nil
}

func (s *Server) url(flag string) string { return fmt.Sprintf("http://127.0.0.1:%d", s.ports[flag]) }

// Bucket creates an empty bucket and returns its s3:// URL.
func (s *Server) Bucket(t testing.TB) string {
	t.Helper()
	name := fmt.Sprint("bucket-", s.buckets.Add(1))
	if status, err := call(http.MethodPost, s.url("filer.port")+"/buckets/"+name+"/"); status != http.StatusCreated {
		t.Fatalf("create the bucket %s: status %d, %v", name, status, err)
	}
	return "s3://" + name + "?region=us-east-1&use_path_style=true&endpoint=" + s.url("s3.port")
}

// Stop kills the server, which begins an outage. Its data remains.
func (s *Server) Stop() {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill() // It fails only if the process has already ended.
		<-s.exited
		s.cmd = nil
		for flag, port := range s.ports { // No flag moves these sockets, and a killed server leaves them behind.
			if service, ok := strings.CutSuffix(flag, ".port.grpc"); ok {
				_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, port))
			}
		}
	}
}

// Resume starts a stopped server at the same address, and waits until it accepts data.
func (s *Server) Resume(t testing.TB) {
	t.Helper()
	output, err := os.Create(filepath.Join(s.dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	cmd, exited := s.command(), make(chan struct{})
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait() // The process ends by being killed.
		close(exited)
	}()
	s.cmd, s.exited = cmd, exited
	for timeout := time.After(startTimeout); !s.isReady(); {
		select {
		case <-time.After(100 * time.Millisecond):
			continue
		case <-exited:
		case <-timeout:
		}
		text, _ := os.ReadFile(output.Name())
		t.Fatalf("SeaweedFS did not start:\n%s", text)
	}
}

func (s *Server) command() *exec.Cmd {
	cmd := exec.Command(s.program, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=256", "-volume.max=1000", "-volume.minFreeSpace=0",
		"-filer", "-filer.localSocket=filer.sock", "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0")
	for flag, port := range s.ports {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%d", flag, port))
	}
	cmd.Dir, cmd.Env = s.dir, []string{"HOME=" + s.dir, "TMPDIR=" + s.dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	return cmd
}

// isReady reports whether the gateway refuses an unsigned request, and the master has a volume to write to.
func (s *Server) isReady() bool {
	if status, _ := call(http.MethodGet, s.url("s3.port")+"/bucket/key"); status != http.StatusForbidden {
		return false
	}
	status, _ := call(http.MethodGet, s.url("master.port")+"/dir/assign")
	return status == http.StatusOK
}

var client = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func call(method, url string) (status int, err error) {
	request, err := http.NewRequest(method, url, nil)
	if err != nil {
		return 0, err
	}
	response, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}
