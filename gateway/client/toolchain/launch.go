package toolchain

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// LaunchFlag is the flag of `shardy build` that calls [Toolchain.Launch].
const LaunchFlag = "launch"

const launcherWords = "build --" + LaunchFlag + ` -- "$0"`

// launcher returns the two lines of shell that precede a program to make it executable. Builds copy and rename their
// programs, so both must be one file.
func launcher(shardy string) []byte { return []byte(script(shardy, launcherWords)) }

// WithoutLauncher returns the WebAssembly of an executable program. It returns any other file unchanged.
func WithoutLauncher(file []byte) []byte {
	if !bytes.HasPrefix(file, []byte("#!/bin/sh\n")) {
		return file
	}
	_, module, _ := bytes.Cut(file, []byte(launcherWords+" \"$@\"\n"))
	if !bytes.HasPrefix(module, []byte("\x00asm")) {
		return file
	}
	return module
}

// Launch runs the executable program args[0], and returns its exit status. It is a step of the user's own build, such
// as a test of configure or a generator, so it is not confined: it has the user's files and environment.
func (t Toolchain) Launch(ctx context.Context, args []string) (int, error) {
	file, err := written.File(args[0], maxProgramBytes)
	if err != nil {
		return 0, err
	}
	module, err := link.LowerExceptions(WithoutLauncher(file))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", args[0], err)
	}
	module, _ = wasm.MakePortable(module, math.MaxInt) // It fails only for a module that the engine refuses too.
	config, err := t.processConfig(args)
	if err != nil {
		return 0, err
	}
	engine := wazero.NewRuntime(ctx)
	defer engine.Close(ctx)
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, engine); err != nil {
		return 0, err
	}
	err = runWithThreads(ctx, engine, module, config)
	if exit, ok := errors.AsType[*sys.ExitError](err); ok {
		return int(exit.ExitCode()), nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", args[0], err)
	}
	return 0, nil
}

func (t Toolchain) processConfig(args []string) (wazero.ModuleConfig, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	config := wazero.NewModuleConfig().WithArgs(args...).
		WithStdin(t.In).WithStdout(t.Out).WithStderr(t.Err).
		WithFSConfig(wazero.NewFSConfig().WithDirMount("/", "/")).
		WithSysWalltime().WithSysNanotime().WithSysNanosleep().WithRandSource(rand.Reader)
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); name != "" {
			config = config.WithEnv(name, value)
		}
	}
	return config.WithEnv("SHARDY_BUILD_DIRECTORY", dir), nil
}
