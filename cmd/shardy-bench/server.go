package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// openLog opens the log of a server that is not running.
func openLog(dir string) (*pebblelog.Log, error) {
	return pebblelog.Open(orchestrator.LogDir(dir), pebblelog.Options{})
}

// benchPolicy returns the policy of a run: the default policy, with ringers, result signatures
// and an allowance for wrong results as -ringers, -attest and -allowance select.
func benchPolicy(cfg config) *eventv1.Policy {
	p := policy.Default()
	if !cfg.ringers {
		p.RingerPerMillion = 0
	}
	p.Standard.RequireAttestation = cfg.attest
	if cfg.allowance {
		p.Standard.MaxWrongPerMillion = 1000
		// Raise the referee's CPU budget: it checks new workers often, and all workers of a run
		// start as new.
		p.RefereeCpuMsPerMinute = 60_000
	}
	return p
}

// serve runs the server's child process, which embeds the real orchestrator.
func serve(ctx context.Context, cfg config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mesh, err := meshOf(cfg)
	if err != nil {
		return err
	}
	serverCfg := orchestrator.Config{DataDir: cfg.dir, Listen: cfg.addr, Policy: benchPolicy(cfg), Version: "shardy-bench", Mesh: mesh}
	if cfg.hasTokens() {
		serverCfg.Tokens = benchTokens()
	}
	if cfg.mode == "history" && cfg.history.keep > 0 {
		serverCfg.History = orchestrator.HistoryConfig{Keep: cfg.history.keep, Discard: true}
	}
	serverCfg.Door.Mirrors = strings.Fields(cfg.content.mirror)
	if cfg.node != "" {
		if err := configureMember(&serverCfg, cfg); err != nil {
			return err
		}
	}
	o, err := orchestrator.New(ctx, serverCfg)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- o.Run(ctx) }()
	serveAs(o.Addr(), new(profiler).obey)
	cancel()
	return <-ended
}

func answer(err error) string {
	if err != nil {
		return err.Error()
	}
	return "ok"
}

// profiler writes CPU and allocation profiles of this process for an interval.
type profiler struct {
	dir string
	cpu *os.File
}

// obey executes a command of the benchmark's main process, and returns the reply.
func (p *profiler) obey(line string) string {
	verb, rest, _ := strings.Cut(line, " ")
	switch verb {
	case "memory":
		return readHeap()
	case "collect":
		return collect()
	case "profile":
		return answer(p.start(rest))
	case "inventory":
		return answer(writeSnapshots(rest))
	case "profiled":
		return answer(p.stop())
	default:
		return "unknown " + verb
	}
}

func (p *profiler) start(dir string) (err error) {
	p.dir = dir
	if p.cpu, err = os.Create(filepath.Join(dir, "cpu.pprof")); err != nil {
		return err
	}
	if err := p.write("allocs-before.pprof"); err != nil {
		return err
	}
	return pprof.StartCPUProfile(p.cpu)
}

func (p *profiler) stop() error {
	if p.cpu == nil {
		return errors.New("no profile was started")
	}
	pprof.StopCPUProfile()
	return errors.Join(p.cpu.Close(), p.write("allocs.pprof"))
}

// writeSnapshots writes heap and goroutine profiles to dir.
func writeSnapshots(dir string) error {
	var all error
	for _, name := range []string{"heap", "goroutine"} {
		f, err := os.Create(filepath.Join(dir, name+".pprof"))
		if err != nil {
			return errors.Join(all, err)
		}
		all = errors.Join(all, pprof.Lookup(name).WriteTo(f, 0), f.Close())
	}
	return all
}

// write saves a profile of all allocations since the process started. The difference between two
// such profiles covers the interval between them.
func (p *profiler) write(name string) (err error) {
	f, err := os.Create(filepath.Join(p.dir, name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	runtime.GC()
	if err := pprof.Lookup("allocs").WriteTo(f, 0); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
