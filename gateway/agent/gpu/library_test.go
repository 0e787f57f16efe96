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

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
)

// TestLayouts compares structures with what a C compiler makes of wgpu-native 27's webgpu.h.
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
		"device, when it is lost":   {unsafe.Offsetof(device.lost), 72},
		"device, errors":            {unsafe.Offsetof(device.uncaptured), 112},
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
			t.Errorf("%s: %d, and %d in C", name, c[0], c[1])
		}
	}
}

// TestRefused: what is no library that can be used is told in words that help.
func TestUnusableLibraryIsExplained(t *testing.T) {
	text := filepath.Join(t.TempDir(), "text.so")
	if err := os.WriteFile(text, []byte("not a library"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"": "no library", "/nowhere/lib.so": "/nowhere/lib.so", text: text, "libm.so.6": "no WebGPU library"} {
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

// TestOtherLibraries: structures differ between versions, so that only a known one is used.
func TestOtherLibraries(t *testing.T) {
	compiler, err := exec.LookPath("cc")
	if err != nil {
		t.Skip("no C compiler")
	}
	for text, want := range map[string]string{
		"void wgpuCreateInstance(void) {}": "is not wgpu-native",
		"void wgpuCreateInstance(void) {}\nunsigned wgpuGetVersion(void) { return 29 << 24; }\n": "is wgpu-native 29.0: only version 27 is known",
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

// stopped has a child stand still, so that no card is fast enough to answer before the test goes on.
func suspendChild(t *testing.T, c *GPU) (*kernel.Kernel, []byte) {
	t.Helper()
	if err := c.child.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	return kernel.Sample(1)
}

// TestKilled: a child that dies in mid-task is an error, and the next run has another one.
func TestKilledChildIsReplaced(t *testing.T) {
	c := openGPU(t)
	k, input := suspendChild(t, c)
	first := c.child
	time.AfterFunc(time.Second/10, first.kill)
	if _, _, err := c.Run(t.Context(), k, input); err == nil || !strings.Contains(err.Error(), "process ended") {
		t.Errorf("killed: %v", err)
	}
	if _, _, err := c.Run(t.Context(), k, input); err != nil || c.child == first {
		t.Errorf("after it: %v", err)
	}
	c.child.kill()
	<-c.child.exited
	if _, _, err := c.Run(t.Context(), k, input); err != nil {
		t.Errorf("killed when it had nothing to do: %v", err)
	}
}

// TestEnded: a run ends with its context and when the card is closed, and then there is no child left.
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
		t.Errorf("after it: %v", err)
	}
	suspendChild(t, c)
	time.AfterFunc(time.Second/10, c.Close)
	for range 2 {
		if _, _, err := c.Run(t.Context(), k, input); !errors.Is(err, ErrClosed) {
			t.Errorf("closed: %v", err)
		}
	}
}
