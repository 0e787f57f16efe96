package workcmd

import (
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// AddProgramFlags adds the flags to c. The caller adds --hidden, which may apply to its input too.
func AddProgramFlags(p *submit.ProgramOptions, c *cobra.Command) {
	AddStartFlags(p, c)
	f := c.Flags()
	f.UintSliceVar(&p.OKStatuses, "ok-status", nil,
		"exit statuses of a WASI program that count as success besides 0, for example 1 for a program like grep")
	f.BoolVar(&p.ChunkEnv, "chunk-env", false,
		"give a WASI program the name of its input file in SHARDY_FILE and its chunk's number in SHARDY_CHUNK")
	f.BoolVar(&p.OutputFiles, "output-files", false,
		"make the files that a WASI program writes in its working directory or below /out its result")
	f.BoolVar(&p.KeepStderr, "keep-stderr", false,
		"make standard error part of the result: a column in a sweep, and otherwise a file beside standard output")
	AddLenientFlag(p, c)
	cmdline.GroupFlags(c, "Program", "ok-status", "chunk-env", "output-files", "keep-stderr", "lenient")
}

// AddStartFlags adds only the flags that concern neither the chunk nor the result.
func AddStartFlags(p *submit.ProgramOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&p.Args, "arg", nil, "command-line argument for a WASI program (repeatable)")
	f.StringArrayVar(&p.Env, "env", nil, "environment variable for a WASI program, as NAME=VALUE (repeatable)")
	f.StringArrayVar(&p.Data, "data", nil,
		"file or directory for all chunks, as NAME=PATH: a program reads it at NAME or /data/NAME, "+
			"a script at /data/NAME, and a kernel reads a file in its buffer NAME (repeatable)")
	p.IncludesHidden = func() bool {
		hidden, err := f.GetBool("hidden")
		return hidden && err == nil
	}
	f.Uint64Var(&p.MemoryMiB, "memory", 0,
		"memory of a WASI program, including its chunk, files and output, in MiB (default: 64, or its initial memory and files plus 32 if that is more; threads add 128)")
	cmdline.GroupFlags(c, "Program", "arg", "env", "data", "memory")
}

// AddHiddenFlag adds --hidden to a command whose input cannot be a directory.
func AddHiddenFlag(c *cobra.Command) {
	c.Flags().Bool("hidden", false, "in a --data directory, include files and directories whose names begin with a dot")
	cmdline.GroupFlags(c, "Program", "hidden")
}

// AddLenientFlag adds only the obsolete flag --lenient to c. It still reaches the module, because
// orchestrators of earlier releases need it.
func AddLenientFlag(p *submit.ProgramOptions, c *cobra.Command) {
	c.Flags().BoolVar(&p.Lenient, "lenient", false,
		"only for orchestrators of earlier releases: admit a program that contains unsupported calls, as is now the default")
}
