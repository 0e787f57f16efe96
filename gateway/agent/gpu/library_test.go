//go:build (cgo || webgpu) && (linux || darwin) && (amd64 || arm64)

package gpu

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestLayouts compares sizes and offsets with those that a C compiler gives for webgpu.h of
// wgpu-native 27.
func TestLayouts(t *testing.T) {
	var device deviceDescriptor
	var entry layoutEntry
	var pipeline pipelineDescriptor
	for name, c := range map[string][2]uintptr{
		"string":                    {unsafe.Sizeof(stringView{}), 16},
		"shader source":             {unsafe.Sizeof(source{}), 32},
		"instance":                  {unsafe.Sizeof(instanceDescriptor{}), 32},
		"instance extras":           {unsafe.Sizeof(extras{}), 88},
		"callback":                  {unsafe.Sizeof(callback{}), 40},
		"adapter options":           {unsafe.Sizeof(adapterOptions{}), 32},
		"adapter info":              {unsafe.Sizeof(adapterInfo{}), 88},
		"device":                    {unsafe.Sizeof(device), 144},
		"device, lost callback":     {unsafe.Offsetof(device.lost), 72},
		"device, error callback":    {unsafe.Offsetof(device.uncaptured), 112},
		"buffer":                    {unsafe.Sizeof(bufferDescriptor{}), 48},
		"layout entry":              {unsafe.Sizeof(entry), 112},
		"layout entry, buffer":      {unsafe.Offsetof(entry.buffer), 24},
		"group layout":              {unsafe.Sizeof(layoutDescriptor{}), 40},
		"pipeline layout":           {unsafe.Sizeof(pipelineLayoutDescriptor{}), 40},
		"pipeline":                  {unsafe.Sizeof(pipeline), 80},
		"pipeline, its entry point": {unsafe.Offsetof(pipeline.entry), 48},
		"group":                     {unsafe.Sizeof(groupDescriptor{}), 48},
		"group entry":               {unsafe.Sizeof(groupEntry{}), 56},
	} {
		if c[0] != c[1] {
			t.Errorf("%s: %d in Go, %d in C", name, c[0], c[1])
		}
	}
}

// A missing or unusable library causes an error that says what is wrong with it.
func TestUnusableLibraryIsExplained(t *testing.T) {
	text := filepath.Join(t.TempDir(), "text.so")
	if err := os.WriteFile(text, []byte("not a library"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"": "no library", "/nowhere/lib.so": "/nowhere/lib.so", text: text, "libm.so.6": "not a WebGPU library"} {
		if path == "libm.so.6" && runtime.GOOS != "linux" {
			continue
		}
		c, err := Open(t.Context(), Config{Library: path})
		if err == nil {
			c.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q in it", path, err, want)
		}
	}
}

// Other libraries and versions are refused, because their structures may differ.
func TestOtherLibraries(t *testing.T) {
	compiler, err := exec.LookPath("cc")
	soaktest.Need(t, err)
	for text, want := range map[string]string{
		"void wgpuCreateInstance(void) {}": "is not wgpu-native",
		"void wgpuCreateInstance(void) {}\nunsigned wgpuGetVersion(void) { return 29 << 24; }\n": "is wgpu-native 29.0: only version 27 is supported",
	} {
		path := filepath.Join(t.TempDir(), "other.so")
		build := exec.Command(compiler, "-shared", "-fPIC", "-x", "c", "-o", path, "-")
		build.Stdin = strings.NewReader(text)
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		c, err := Open(t.Context(), Config{Library: path})
		if err == nil {
			c.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q in it", err, want)
		}
	}
}

// suspendChild stops the child process, so that even a fast GPU cannot answer before the test acts.
// It returns a kernel and its input.
func suspendChild(t *testing.T, c *GPU) (*wgsl.Kernel, []byte) {
	t.Helper()
	if err := c.child.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	return wgsl.Sample(1)
}

// A child process that dies during a run causes an error, and the next run starts a new one.
func TestKilledChildIsReplaced(t *testing.T) {
	c := openGPU(t)
	k, input := suspendChild(t, c)
	first := c.child
	time.AfterFunc(time.Second/10, first.kill)
	if _, _, err := c.Run(t.Context(), k, input); err == nil || !strings.Contains(err.Error(), "process exited") {
		t.Errorf("run with a killed child: %v", err)
	}
	if _, _, err := c.Run(t.Context(), k, input); err != nil || c.child == first {
		t.Errorf("next run: %v", err)
	}
	c.child.kill()
	<-c.child.exited
	if _, _, err := c.Run(t.Context(), k, input); err != nil {
		t.Errorf("run after an idle child was killed: %v", err)
	}
}

// A run ends when its context is cancelled, and when the GPU is closed.
func TestCancelAndCloseEndARun(t *testing.T) {
	c := openGPU(t)
	k, input := suspendChild(t, c)
	why := errors.New("enough")
	ctx, cancel := context.WithCancelCause(t.Context())
	time.AfterFunc(time.Second/10, func() { cancel(why) })
	if _, _, err := c.Run(ctx, k, input); !errors.Is(err, why) {
		t.Errorf("cancelled: %v", err)
	}
	if _, _, err := c.Run(t.Context(), k, input); err != nil {
		t.Errorf("next run: %v", err)
	}
	suspendChild(t, c)
	time.AfterFunc(time.Second/10, c.Close)
	for range 2 {
		if _, _, err := c.Run(t.Context(), k, input); !errors.Is(err, ErrClosed) {
			t.Errorf("closed: %v", err)
		}
	}
}
