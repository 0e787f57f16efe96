package pythonjob

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/prepare"
	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// API is the part of the orchestrator's API that registers a runtime. Each call may be repeated.
type API interface {
	PutBlob(context.Context, *operatorv1.PutBlobRequest) (*operatorv1.PutBlobResponse, error)
	AdmitModule(context.Context, *operatorv1.AdmitModuleRequest) (*operatorv1.AdmitModuleResponse, error)
	AddRuntime(context.Context, *operatorv1.AddRuntimeRequest) (*operatorv1.AddRuntimeResponse, error)
}

// Register uploads, admits and adds the runtime. If its program has an initialiser, that runs first, in a local
// sandbox, and the orchestrator receives the snapshot. The same directory always gives the same module.
func (b *Built) Register(ctx context.Context, api API, box sandbox.Config) (*eventv1.Runtime, error) {
	module, err := b.module(ctx, box)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b.Program, err)
	}
	r := b.describe()
	for part := range slices.Chunk(b.shared, operator.MaxBlobBytes) {
		res, err := api.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: part})
		if err != nil {
			return nil, err
		}
		r.Shared = append(r.Shared, res.Ref)
	}
	admit := &operatorv1.AdmitModuleRequest{Module: module, Shared: r.Shared}
	if IsRuntime(b.Name) {
		admit.Canary = Canary()
	}
	admitted, err := api.AdmitModule(ctx, admit)
	if err != nil {
		return nil, err
	}
	r.Module = admitted.Module.GetName()
	res, err := api.AddRuntime(ctx, &operatorv1.AddRuntimeRequest{Runtime: r})
	return res.GetRuntime(), err
}

// A Local runtime has what [Built.Register] would send, for jobs that run on this machine.
type Local struct {
	*eventv1.Runtime          // without a module
	Program          []byte   // with its settings
	Parts            [][]byte // of the shared data
}

// Local initialises the runtime as Register does.
func (b *Built) Local(ctx context.Context, box sandbox.Config) (*Local, error) {
	module, err := b.module(ctx, box)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", b.Program, err)
	}
	l := &Local{Runtime: b.describe(), Program: module}
	for part := range slices.Chunk(b.shared, operator.MaxBlobBytes) {
		sum := sha256.Sum256(part)
		l.Shared = append(l.Shared, &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(part))})
		l.Parts = append(l.Parts, part)
	}
	return l, nil
}

// module returns the program to admit, with its settings.
func (b *Built) module(ctx context.Context, box sandbox.Config) ([]byte, error) {
	bound, err := link.Bind(b.program, b.settings)
	if err != nil || !link.HasInitialiser(bound) {
		return bound, err
	}
	shared := &sandbox.Shared{Name: sha256.Sum256(b.shared), Size: uint64(len(b.shared))}
	shared.Load = func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for part := range slices.Chunk(b.shared, operator.MaxBlobBytes) {
				if !yield(part, nil) {
					return
				}
			}
		}
	}
	box.CPUTime = true
	if box.Nice == 0 {
		box.Nice = -1 // A user waits for this run, which would get a tenth of a share of a busy CPU by default.
	}
	taken, err := prepare.Memo(box, "snapshot", [][]byte{bound, shared.Name[:]}, func() (prepare.Snapshot, error) {
		return prepare.TakeSnapshot(ctx, box, bound, shared)
	})
	if err != nil {
		return nil, err
	}
	return link.Bind(taken.Program, b.settings)
}
