// Package prepare has the slow, deterministic steps that come before a program's first task.
//
// It runs a program's initialiser in a local sandbox, and has the linker save the state that it leaves (snapshot.go).
// It also keeps the results of admission in a sandbox's cache directory, so that a new deployment on the same machine
// does not repeat them (memo.go).
//
// This package is not offered to other programs, and may change in any release.
package prepare

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// maxState is the largest state in bytes that a sandbox can return.
const maxState = 1 << 30

// Snapshot is a snapshot.
type Snapshot struct {
	Program []byte // an ordinary program without settings
	Fuel    uint64 // the fuel that the initialiser has used
	Stderr  string // the beginning and the end of its standard error
}

// A Refusal is the error for a program that is itself the reason why there is no snapshot.
type Refusal struct {
	Err    error
	Stderr string // the beginning and the end of the initialiser's standard error
}

func (r *Refusal) Error() string { return r.Err.Error() }

func (r *Refusal) Unwrap() error { return r.Err }

// TakeSnapshot returns the snapshot of a program whose settings are bound to it. The argument shared has the contents of its
// shared files, or is nil. The same arguments give the same bytes with every engine. Take sets the size limits of cfg.
func TakeSnapshot(ctx context.Context, cfg sandbox.Config, bound []byte, shared *sandbox.Shared) (Snapshot, error) {
	program, _, err := link.Unbind(bound)
	if err != nil {
		return Snapshot{}, &Refusal{Err: err}
	}
	job, err := link.Initialiser(bound)
	if err != nil {
		return Snapshot{}, &Refusal{Err: err}
	}
	res, err := run(ctx, cfg, job, shared)
	switch {
	case errors.Is(err, sandbox.ErrCompile) && !errors.Is(err, sandbox.ErrTimeout):
		return Snapshot{}, &Refusal{Err: err}
	case err != nil:
		return Snapshot{}, err
	case res.Status != sandbox.OK:
		return Snapshot{}, &Refusal{fmt.Errorf("the initialiser ended with %s: %s", res.Status, res.Detail), res.Errors}
	}
	if program, err = link.Snapshot(program, res.Output); err != nil {
		return Snapshot{}, &Refusal{err, res.Errors}
	}
	return Snapshot{Program: program, Fuel: res.FuelUsed, Stderr: res.Errors}, nil
}

func run(ctx context.Context, cfg sandbox.Config, job link.Form, shared *sandbox.Shared) (sandbox.Result, error) {
	memory := uint64(job.Info.MemoryPages) << 16
	cfg.MaxModuleMemory, cfg.MaxPayload = memory, min(memory, maxState)
	box, err := sandbox.New(cfg)
	if err != nil {
		return sandbox.Result{}, err
	}
	defer box.Close()
	name := sha256.Sum256(job.Metered)
	if err := box.Load(ctx, name, job.Metered); err != nil {
		return sandbox.Result{}, err
	}
	return box.Run(ctx, sandbox.Task{
		Module: name, Shared: shared, Input: []byte(link.InitialiserInput), FuelLimit: sandbox.MaxFuel, MaxOutput: cfg.MaxPayload, KeepErrors: true,
	})
}
