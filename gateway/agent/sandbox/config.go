package sandbox

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

const (
	// DefaultMaxOutput is the output limit, in bytes, of a task that does not set one.
	DefaultMaxOutput = 16 << 20
	// MaxFuel is the largest fuel limit of a task. It must fit into the signed counter inside a
	// module.
	MaxFuel = 1<<62 - 1
	// NoTimeout is a time limit that leaves the end of a run to its fuel and to the caller's context.
	NoTimeout = 365 * 24 * time.Hour

	mebibyte = 1 << 20
	// engineReserve is the address space that the child needs in addition to a module's memory:
	// compiled code, frames, the Go heap, and about 72 MiB that each thread reserves, but never
	// uses, in a program linked with libc.
	engineReserve = 1024 * mebibyte
	// compileBackstop is the multiple of a compilation's limit after which the parent ends it. On Linux
	// the child ends it earlier.
	compileBackstop = 6
)

// Config configures a sandbox. The zero value selects the defaults.
type Config struct {
	// Engine is the WebAssembly engine, one of [Engines]. Default [Wazero].
	Engine string
	// Command starts the child process. It must be a program whose main calls [Child]. Default:
	// this executable and [Argument].
	Command []string
	// MemoryLimit is the address space, in bytes, that the child may use beyond its size at
	// startup. It must be at least MaxModuleMemory + 1 GiB. The default also leaves space for a
	// copy of the shared data, and is at least 2 GiB.
	MemoryLimit uint64
	// MaxModuleMemory is the largest linear memory of a module, in bytes. Default 512 MiB, at most 4 GiB. No module
	// gets more than 3.5 GiB.
	MaxModuleMemory uint64
	// MaxModuleBytes is the size of the largest module, in bytes. The default and the maximum are
	// 64 MiB.
	MaxModuleBytes int
	// MaxPayload is the size of the largest input or output, in bytes. Default 64 MiB, at most 4
	// GiB. It is only a limit, and reserves nothing.
	MaxPayload uint64
	// MaxModules is the number of compiled modules that the child keeps. Default 16.
	MaxModules int
	// StartTimeout limits the start of a child process. Default 1 min, because the machine may be
	// busy.
	StartTimeout time.Duration
	// CompileTimeout limits the CPU time of one compilation, rounded up to whole seconds. Systems
	// other than Linux allow six times as much elapsed time instead, because the machine may be
	// busy. A module gets more in proportion to its size, which is the same time again for 2 MiB.
	// Default 10 s with Wazero, and 20 s with other engines, which compile more slowly.
	CompileTimeout time.Duration
	// RunTimeout limits a task that has no timeout of its own. Default 60 s.
	RunTimeout time.Duration
	// CPUTime makes StartTimeout, RunTimeout and Task.Timeout count the child's CPU time instead of
	// elapsed time, so that a busy machine only delays a result. A child that uses none for ten
	// minutes still times out. This has an effect on Linux only.
	CPUTime bool
	// Nice is the child's nice value, from 0 to 19. Default 10; a negative value selects 0.
	// The child keeps a higher value that it has inherited.
	Nice int
	// Background makes Nice count against the programs of other sessions too. On Linux, a child with the default Nice
	// then gets only 1.4% of a core that such a program wants, so this does not suit work that somebody waits for.
	Background bool
	// CacheDir is a directory in which compiled code is kept for later child processes. Its
	// contents are executed as native code, so it must not be writable by other users. Only the
	// parent accesses it. Default: no cache.
	CacheDir string
	// CacheBytes limits the size of the cache. The oldest files are deleted first. Default 1 GiB.
	CacheBytes int64
	// RequireConfinement refuses to use a child that lacks a part of its [Confinement].
	RequireConfinement bool
	// Log receives the reasons why a model runs without native kernels, each once for a module. Default: none.
	Log *slog.Logger
}

// Validate reports the first value that is out of range.
func (c Config) Validate() error {
	_, err := c.withDefaults()
	return err
}

func (c Config) withDefaults() (Config, error) {
	if len(c.Command) == 0 {
		self, err := Self()
		if err != nil {
			return c, fmt.Errorf("%w: %w", ErrConfig, err)
		}
		c.Command = []string{self, Argument}
	}
	setDefault(&c.Engine, Wazero)
	setDefault(&c.MaxModuleMemory, 512*mebibyte)
	setDefault(&c.MemoryLimit, max(2048*mebibyte, c.MaxModuleMemory+min(c.MaxModuleMemory, MaxShared)+engineReserve))
	setDefault(&c.MaxModuleBytes, 64*mebibyte)
	setDefault(&c.MaxPayload, 64*mebibyte)
	setDefault(&c.MaxModules, 16)
	setDefault(&c.StartTimeout, time.Minute)
	if c.Engine != Wazero {
		setDefault(&c.CompileTimeout, 20*time.Second)
	}
	setDefault(&c.CompileTimeout, 10*time.Second)
	setDefault(&c.RunTimeout, time.Minute)
	setDefault(&c.Nice, 10)
	setDefault(&c.CacheBytes, 1024*mebibyte)
	c.Nice = max(c.Nice, 0)
	switch {
	case compilers[c.Engine] == nil:
		return c, fmt.Errorf("%w: engine %q: this binary has %s; for wasmtime, build with `go build -tags wasmtime`",
			ErrConfig, c.Engine, strings.Join(Engines(), ", "))
	case c.MaxModuleMemory > 4096*mebibyte:
		return c, fmt.Errorf("%w: module memory limit of %d bytes exceeds 4 GiB", ErrConfig, c.MaxModuleMemory)
	case c.MemoryLimit < c.MaxModuleMemory+engineReserve:
		return c, fmt.Errorf("%w: MemoryLimit of %d bytes is less than MaxModuleMemory + %d",
			ErrConfig, c.MemoryLimit, uint64(engineReserve))
	case c.MaxPayload > 4096*mebibyte:
		return c, fmt.Errorf("%w: MaxPayload of %d bytes exceeds 4 GiB", ErrConfig, c.MaxPayload)
	case c.MaxModuleBytes < 0 || c.MaxModuleBytes > 64*mebibyte:
		return c, fmt.Errorf("%w: MaxModuleBytes is %d, want 0 to 64 MiB", ErrConfig, c.MaxModuleBytes)
	case c.MaxModules < 0 || c.MaxModules > 1024:
		return c, fmt.Errorf("%w: MaxModules is %d, want 0 to 1024", ErrConfig, c.MaxModules)
	case c.StartTimeout < 0 || c.CompileTimeout < 0 || c.RunTimeout < 0:
		return c, fmt.Errorf("%w: timeouts must not be negative", ErrConfig)
	case c.CacheBytes < 0:
		return c, fmt.Errorf("%w: cache size of %d bytes is negative", ErrConfig, c.CacheBytes)
	case c.Nice > 19:
		return c, fmt.Errorf("%w: nice value %d exceeds 19", ErrConfig, c.Nice)
	case c.CacheDir != "" && !filepath.IsAbs(c.CacheDir):
		return c, fmt.Errorf("%w: cache directory %q is not an absolute path", ErrConfig, c.CacheDir)
	}
	c.MaxModuleMemory = min(c.MaxModuleMemory, link.MaxMemory)
	c.MaxPayload = min(c.MaxPayload, link.MaxMemory)
	return c, nil
}

// compileLimit returns the time that a module of the given size is allowed, for a Config.CompileTimeout.
func compileLimit(timeout time.Duration, size int) time.Duration {
	return timeout + time.Duration(float64(timeout)*float64(size)/(2*mebibyte)).Truncate(time.Second)
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Self returns a path that runs this executable. On Linux it stays valid after the file has been
// replaced.
func Self() (string, error) {
	if runtime.GOOS == "linux" {
		return "/proc/self/exe", nil
	}
	return os.Executable()
}

// childConfig is the part of Config that the child needs. It is sent in the first frame.
type childConfig struct {
	memoryLimit    uint64
	maxPages       uint32
	maxModuleBytes uint32
	compileSeconds uint32
	nice           uint32
	caching        bool
	vectorLevel    byte
	engine         string
}

// heapLimit returns the size of the Go heap at which the child collects garbage even during a request. Space that is
// meant for a large linear memory outside the heap must not fill up with garbage.
func (c childConfig) heapLimit() uint64 {
	limit := c.memoryLimit
	if memory := uint64(c.maxPages) * wasmPage; !memoryOnHeap && memory > engineReserve/2 {
		limit -= memory - engineReserve/2
	}
	return limit / 4 * 3
}

const childConfigSize = 26

func (c Config) encode() []byte {
	b := make([]byte, 0, childConfigSize+len(c.Engine))
	b = binary.LittleEndian.AppendUint64(b, c.MemoryLimit)
	b = binary.LittleEndian.AppendUint32(b, uint32(c.MaxModuleMemory/65536))
	b = binary.LittleEndian.AppendUint32(b, uint32(c.MaxModuleBytes))
	b = binary.LittleEndian.AppendUint32(b, wholeSeconds(c.CompileTimeout))
	b = binary.LittleEndian.AppendUint32(b, uint32(c.Nice))
	b = append(b, byte(min(len(c.CacheDir), 1)), vectorLevel())
	return append(b, c.Engine...)
}

func decodeChildConfig(b []byte) (childConfig, error) {
	if len(b) < childConfigSize || len(b) > childConfigSize+4096 {
		return childConfig{}, fmt.Errorf("%w: configuration of %d bytes", ErrProtocol, len(b))
	}
	return childConfig{
		memoryLimit:    binary.LittleEndian.Uint64(b),
		maxPages:       min(binary.LittleEndian.Uint32(b[8:]), 65536),
		maxModuleBytes: binary.LittleEndian.Uint32(b[12:]),
		compileSeconds: binary.LittleEndian.Uint32(b[16:]),
		nice:           binary.LittleEndian.Uint32(b[20:]),
		caching:        b[24] != 0,
		vectorLevel:    b[25],
		engine:         string(b[childConfigSize:]),
	}, nil
}

func wholeSeconds(d time.Duration) uint32 {
	return uint32(min((d+time.Second-1)/time.Second, 1<<30))
}
