package saves

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// This file serves callers that have a task's input whenever they run it. Their labels are lists of hashes: that of the
// module, those of other content from which the task derives, and one that identifies the task.

// A Task is a request to [Dir.Run].
type Task struct {
	sandbox.Task
	Content  [][32]byte        // the blobs whose erasure must remove the save, besides the module
	Advances func(fuel uint64) // if set, receives the fuel so far at each pause
}

// Run is like box.Run, but continues from the save of an earlier call that has ended with an error. d may be nil.
func (d *Dir) Run(ctx context.Context, box *sandbox.Sandbox, task Task) (sandbox.Result, error) {
	t := task.Task
	if d == nil {
		return box.Run(ctx, t)
	}
	d.removeExpired()
	names := slices.Clone(t.Module[:])
	for _, sum := range task.Content {
		names = append(names, sum[:]...)
	}
	k := &keeper{identity: sync.OnceValue(func() []byte { return identify(ctx, t) }), names: names, advances: task.Advances}
	if slices.Contains(d.Content(), t.Module) { // Only a module that may have been saved is worth the hash of its input.
		identity := k.identity()
		k.File = d.Take(func(label []byte) bool { return bytes.HasSuffix(label, identity) })
	}
	if k.File == nil {
		k.File = d.New(slices.Concat(names, make([]byte, sha256.Size))) // A task that is never saved needs no identity.
	}
	t.Keeper = k
	r, err := box.Run(ctx, t)
	if errors.Is(err, sandbox.ErrImage) {
		k.Discard(err)
		r, err = box.Run(ctx, t)
	}
	if err == nil {
		k.Remove()
	} else {
		k.Release()
	}
	return r, err
}

// identify returns a hash of all that determines a task's result.
func identify(ctx context.Context, t sandbox.Task) []byte {
	var shared [32]byte
	if t.Shared != nil {
		shared = t.Shared.Name
	}
	input := hashInput(ctx, t)
	all := slices.Concat(t.Module[:], shared[:], input[:])
	all = binary.LittleEndian.AppendUint64(all, t.FuelLimit)
	sum := sha256.Sum256(binary.LittleEndian.AppendUint64(all, t.MaxOutput))
	return sum[:]
}

// hashInput returns the SHA-256 of a task's input. If a source fails, the result is random, and so matches no save.
func hashInput(ctx context.Context, t sandbox.Task) (sum [32]byte) {
	if t.Source == nil {
		return sha256.Sum256(t.Input)
	}
	h := sha256.New()
	for part, err := range t.Source.Load(ctx) {
		if err != nil {
			rand.Read(sum[:])
			return sum
		}
		h.Write(part)
	}
	return [32]byte(h.Sum(nil))
}

type keeper struct {
	*File
	names    []byte
	identity func() []byte
	advances func(fuel uint64)
}

func (k *keeper) Paused(p *sandbox.Pause) error {
	if k.advances != nil {
		k.advances(p.FuelUsed)
	}
	if k.Due(p, 0) {
		_ = k.Write(p, slices.Concat(k.names, k.identity())) // It has logged the cause.
	}
	return nil
}

// Content returns the blobs from which the saves of [Dir.Run] derive.
func (d *Dir) Content() (sums [][32]byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		if f.size > 0 {
			sums = append(sums, f.content()...)
		}
	}
	return sums
}

// content returns the blobs in a label. The caller holds dir.mu.
func (f *File) content() (sums [][32]byte) {
	for rest := f.label; len(rest) >= 2*sha256.Size; rest = rest[sha256.Size:] {
		sums = append(sums, [32]byte(rest))
	}
	return sums
}

// Erase removes the saves of [Dir.Run] that derive from any of these blobs. Their tasks are not saved again. d may be nil.
func (d *Dir) Erase(sums [][32]byte) {
	if d == nil {
		return
	}
	d.removeIf(func(f *File) bool {
		return slices.ContainsFunc(f.content(), func(sum [32]byte) bool { return slices.Contains(sums, sum) })
	})
}
