package orchestrator

import (
	"context"
	"errors"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	"github.com/shardy-network/orchestrator/gateway/referee"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	idleNice = 19
	// maxIdleCores limits the referee's sandboxes for idle cores, each of which may take the memory of a small job.
	maxIdleCores = 4
	// maxSaveBytes limits the referee's saves, which also leave half of the disk's spare space.
	maxSaveBytes = 8 << 30
)

// refereeCache returns the referee's own directory for compiled code, unless all sandboxes have a configured one.
func (o *Orchestrator) refereeCache() referee.CodeCache {
	if o.cfg.Sandbox.CacheDir != "" || o.cfg.DataDir == "" {
		return ""
	}
	dir, _ := filepath.Abs(o.cfg.inDataDir("compiled")) // It is empty after an error.
	return referee.CodeCache(dir)
}

// openRefereeSaves opens the directory for the progress of long checks. It removes the saves whose content was erased
// while this process did not run.
func (o *Orchestrator) openRefereeSaves(ctx context.Context) {
	if o.cfg.DataDir == "" {
		return
	}
	o.refereeSaves = saves.Open(saves.Config{
		Path:  o.cfg.inDataDir("saves"),
		Limit: maxSaveBytes,
		Spare: o.storage.spareInDataDir,
		Log:   o.cfg.Logger,
	})
	o.refereeSaves.Erase(slices.DeleteFunc(o.refereeSaves.Content(), func(sum [32]byte) bool {
		_, err := o.storage.blobs.Size(ctx, sum)
		return !errors.Is(err, events.ErrNotFound)
	}))
}

func (o *Orchestrator) newReferee(content host.Blobs, secret []byte) (*referee.Referee, error) {
	nices := []int{0, 0}         // for short and long runs
	if runtime.GOOS == "linux" { // Elsewhere, a sandbox cannot tell whether it gets any CPU time.
		nices = append(nices, slices.Repeat([]int{idleNice}, min(max(runtime.GOMAXPROCS(0)-1, 1), maxIdleCores))...)
	}
	var boxes []*sandbox.Sandbox
	faster := map[*sandbox.Sandbox]*sandbox.Sandbox{}
	for _, nice := range nices {
		box, err := o.sandbox(sandbox.Wazero, nice, o.refereeCache())
		if err != nil {
			return nil, err
		}
		boxes = append(boxes, box)
		if fastest := sandbox.Engines()[0]; fastest != sandbox.Wazero {
			faster[box], err = o.sandbox(fastest, nice, o.refereeCache())
			if err != nil {
				return nil, err
			}
		}
	}
	defaultBudget := policy.Default().RefereeCpuMsPerMinute
	return referee.New(referee.Config{
		Sandbox:       boxes[0],
		LongSandbox:   boxes[1],
		IdleSandboxes: boxes[2:],
		Faster:        faster,
		UseIdleCores:  func() bool { return o.policy.Load().RefereeCpuMsPerMinute == defaultBudget },
		CPUPerMinute: func() time.Duration {
			return time.Duration(min(o.policy.Load().RefereeCpuMsPerMinute, 1<<40)) * time.Millisecond
		},
		MemoryBytes:    o.cfg.API.MaxModuleMemory,
		Cache:          o.refereeCache(),
		Saves:          o.refereeSaves,
		Blobs:          content,
		CountWatchers:  func(job string, n int) { o.host.CountWatchers(job, n) }, // The host is built later.
		Policy:         o.policy.Load,
		Logger:         o.cfg.Logger,
		Secret:         secret,
		TrustedWorkers: o.cfg.Door.Referees,
		Connected:      func(worker []byte, pool string) bool { return o.gateway.Serves(worker, pool) },
		Fits:           func(worker []byte, spec *eventv1.JobSpec) bool { return o.gateway.Fits(worker, spec) },
	}), nil
}
