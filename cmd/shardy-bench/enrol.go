package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// keyOf derives the key of one of a run's workers. If index is ownerIndex, it derives the owner key
// that the workers of the process share.
func keyOf(run string, process, index int) ed25519.PrivateKey {
	b := append([]byte("shardy-bench\x00"), run...)
	b = binary.BigEndian.AppendUint64(b, uint64(process))
	b = binary.BigEndian.AppendUint64(b, uint64(index))
	sum := sha256.Sum256(b)
	return ed25519.NewKeyFromSeed(sum[:])
}

const ownerIndex = -1

func public(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }

// claim returns the hardware profile that every worker reports.
func claim() *eventv1.Profile {
	return &eventv1.Profile{
		Mflops: 4000, MaxAllocationBytes: 512 << 20, ChunkBytes: 4 << 20, Cores: 2, Arch: "any", Os: "any",
		Engine: "echo", Agent: "shardy-bench",
	}
}

// enrolledWorker is a worker whose benchmark results are written to the log before the run.
type enrolledWorker struct {
	key   ed25519.PublicKey
	owner ed25519.PublicKey // nil if the worker has no owner
	// fuelPerMs is 0 if the worker has no meaningful speed, because it answers at once.
	fuelPerMs uint64
}

// enrolledWorkers returns the workers of the given number of processes.
func enrolledWorkers(run string, processes, each int, owned bool) []enrolledWorker {
	var all []enrolledWorker
	for p := range processes {
		var owner ed25519.PublicKey
		if owned {
			owner = public(keyOf(run, p, ownerIndex))
		}
		for i := range each {
			all = append(all, enrolledWorker{key: public(keyOf(run, p, i)), owner: owner})
		}
	}
	return all
}

// enrol writes the workers' histories to the log in dir, which no server may have open. Each worker
// appears to have passed its benchmarks an hour ago, so the server admits it without repeating
// them. The facts come from the worker entity's own decision code, so the log passes an audit.
func enrol(ctx context.Context, dir string, all []enrolledWorker) error {
	log, err := openLog(dir)
	if err != nil {
		return err
	}
	at := time.Now().Add(-time.Hour).UnixMicro()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(512)
	for _, m := range all {
		group.Go(func() error {
			drafts, err := firstSession(m, at)
			if err != nil {
				return fmt.Errorf("enrol worker %x: %w", m.key, err)
			}
			_, err = log.Append(ctx, actors.WorkerAddress(m.key).Stream(), events.Absent, drafts...)
			return err
		})
	}
	return errors.Join(group.Wait(), log.Close())
}

// firstSession returns the records of a worker's first session.
func firstSession(m enrolledWorker, at int64) ([]events.Draft, error) {
	session := m.key[:worker.SessionSize]
	return history(
		&worker.EntityType, actors.WorkerAddress(m.key), at,
		&eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: &eventv1.ConnectWorker{Key: m.key, Owner: m.owner, Session: session}}},
		&eventv1.Command{Kind: &eventv1.Command_ReportProfile{ReportProfile: &eventv1.ReportProfile{Profile: claim()}}},
		&eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: &eventv1.RecordChallenge{
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_COMPUTE, Nonce: []byte("compute"), Work: 4_000_000_000, Fuel: max(1000*m.fuelPerMs, 1), ElapsedUs: 1_000_000,
		}}},
		&eventv1.Command{Kind: &eventv1.Command_RecordChallenge{RecordChallenge: &eventv1.RecordChallenge{
			Kind: eventv1.ChallengeKind_CHALLENGE_KIND_MEMORY, Nonce: []byte("memory"), Work: 512 << 20, ElapsedUs: 1_000_000,
		}}},
		&eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{DisconnectWorker: &eventv1.DisconnectWorker{Session: session, Why: "gone home"}}},
	)
}

// history runs commands through an entity's decision code, one microsecond apart, and returns the
// resulting records.
func history(entityType actors.Kind, to actors.Address, at int64, commands ...*eventv1.Command) ([]events.Draft, error) {
	e := entityType.Open(to.ID)
	var all []events.Draft
	for i, cmd := range commands {
		cmd.AtUs = at + int64(i)
		d, err := e.Decide(actors.Rules, cmd)
		if err != nil {
			return nil, err
		}
		drafts, err := events.Encode(events.Origin{
			ID: events.NewCommandID([]byte(to.Stream()), []byte{byte(i)}), Command: cmd, Node: "before", Rules: actors.Rules,
		}, d.Facts)
		if err != nil {
			return nil, err
		}
		for _, f := range d.Facts {
			if err := e.Evolve(f); err != nil {
				return nil, err
			}
		}
		all = append(all, drafts...)
	}
	return all, nil
}
