package wasmcmd

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// This file has the commands that compile programs: cc, c++, fortran and build.

// CompilerCommands returns "shardy cc", "shardy c++", "shardy fortran" and "shardy build".
func CompilerCommands(a *core.App) []*cobra.Command {
	return []*cobra.Command{
		compiler(a, toolchain.C, &cobra.Command{
			Use:     "cc ARGUMENT...",
			Short:   "Compile a C program for jobs, with the options of gcc",
			Example: "  shardy cc -O2 -o sim.wasm sim.c model.c -lm\n  shardy cc --version",
		}),
		compiler(a, toolchain.CXX, &cobra.Command{
			Use:     "c++ ARGUMENT...",
			Short:   "Compile a C++ program for jobs, with the options of g++",
			Example: "  shardy c++ -O2 -o sim.wasm sim.cpp",
		}),
		compiler(a, toolchain.Fortran, &cobra.Command{
			Use:     "fortran ARGUMENT...",
			Short:   "Compile a Fortran program for jobs, with the options of gfortran",
			Example: "  shardy fortran -O2 -o sim.wasm model.f90 sim.f90 -llapack",
		}),
		build(a),
	}
}

func tools(a *core.App) toolchain.Toolchain {
	return toolchain.Toolchain{In: a.In, Out: a.Out, Err: a.Err}
}

const compilerHelp = `.

It runs clang 19, or flang 19 for Fortran, with Shardy's own libraries, which it prepares at the first use. Options that
concern only a native build, such as -march=native, are ignored. All arguments go to the compiler, so the global flags
do not apply.
For a program with a Makefile, configure or CMake, use "shardy build".`

func compiler(a *core.App, language toolchain.Language, c *cobra.Command) *cobra.Command {
	c.Long = c.Short + compilerHelp
	c.DisableFlagParsing = true
	c.RunE = func(c *cobra.Command, args []string) error {
		if slices.Equal(args, []string{"--help"}) || slices.Equal(args, []string{"-h"}) {
			return c.Help()
		}
		return passStatus(tools(a).Compile(c.Context(), language, args))
	}
	return c
}

const buildHelp = `Run a build command, such as make, configure or cmake, so that it builds programs for jobs.

In the command, cc, gcc, c++, g++, gfortran, ar and the related tools and variables are those of "shardy cc". A compiler
of this machine, such as /usr/bin/gcc, fails. The programs that the command links also run on this machine, so the tests
of configure and a build's own generators work. Pass such a program to "shardy run" as it is. The exit status is that of
the command.`

func build(a *core.App) *cobra.Command {
	var launch bool
	c := &cobra.Command{
		Use:     "build COMMAND [ARGUMENT...]",
		Short:   "Run make, configure or cmake so that it builds programs for jobs",
		Long:    buildHelp,
		Example: "  shardy build ./configure\n  shardy build make -j4\n  shardy build cmake -B out",
		Args:    cobra.MinimumNArgs(1),
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if !launch {
				return passStatus(tools(a).Build(ctx, args))
			}
			signal.Reset(os.Interrupt, syscall.SIGTERM) // The program does not watch the context.
			status, err := tools(a).Launch(ctx, args)
			if err != nil {
				return err
			}
			return core.Status(status)
		}),
	}
	c.Flags().SetInterspersed(false)
	c.Flags().BoolVar(&launch, toolchain.LaunchFlag, false, "run a program that a build has linked")
	c.Flags().Lookup(toolchain.LaunchFlag).Hidden = true
	return c
}

// passStatus makes the exit status of a tool, which has reported its own failure, that of shardy.
func passStatus(err error) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return core.Status(exit.ExitCode())
	}
	return err
}
