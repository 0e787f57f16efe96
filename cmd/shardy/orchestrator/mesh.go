package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/cmd/internal/hangup"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/referee"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/node"
	"github.com/shardy-network/orchestrator/mesh/settlement"
)

// MeshConfig configures how an orchestrator connects to other orchestrators and the prices that it
// pays on their shared ledger.
type MeshConfig struct {
	// Genesis is the encoded genesis of the chain. It may be empty if the data directory already
	// holds the chain.
	Genesis []byte
	// Listen and Announce are multiaddrs. Bootstrap holds multiaddrs with /p2p, or the HTTP URLs of
	// other orchestrators' APIs.
	Listen, Announce, Bootstrap []string
	// Endpoint is the base URL that is announced to the ledger's workers, or "listen" for the listen address. If it
	// is empty, workers do not discover this operator.
	Endpoint string
	// MDNS enables discovery of orchestrators on the local network. Private rejects peers that are
	// not validators.
	MDNS, Private bool
	// Trusted and FreshLog are assertions by the operator that cannot be verified. Trusted names a
	// block to trust (see package chain). FreshLog states that this key has never voted, so that it
	// may start without a vote log (see package consensus).
	Trusted  chain.Trusted
	FreshLog bool
	// SkipUpgradeWait lets a validator vote after an upgrade although others are absent (see package consensus).
	SkipUpgradeWait bool
	// Heartbeat is the timeout for an unresponsive leader. The default is 3 seconds.
	Heartbeat time.Duration
	// SnapshotBlocks, KeepBlocks and SegmentBytes are passed to package chain. Zero selects its
	// defaults.
	SnapshotBlocks, KeepBlocks uint64
	SegmentBytes               int64
	// Observe makes the orchestrator follow the ledger without paying or slashing workers on it.
	Observe bool
	// Prices is the schedule by which this orchestrator pays workers. Ahead puts the payment in
	// escrow when a job is submitted.
	Prices settle.Schedule
	Ahead  bool
	// AnchorEvery is the interval at which the log's latest checkpoint is anchored on the ledger.
	// The default is 30 seconds.
	AnchorEvery time.Duration
	// Share is the largest fraction of total CPU time that settlement may use while catching up,
	// from 0.01 to 1. The default is 0.25 while jobs are paid in ranges, and otherwise 0.03.
	Share float64
	// KeepVerdicts is the disk space in bytes for the verdicts from which workers check their pay. The
	// default is 1 GiB.
	KeepVerdicts int64
}

// sharedLedger is the process's part in a shared ledger: its node in the mesh, and the settlement of
// its jobs. Its fields, except the atomic ones, are set during New and are read-only afterwards.
type sharedLedger struct {
	cfg     *Config
	closers *closers
	storage *stores
	views   *views

	node         *node.Node             // nil without a mesh
	attestations *attestationCache      // nil without a mesh
	settlement   *settlement.Settlement // nil if settlement is disabled
	capacity     atomic.Pointer[mesh.Capacity]
	endpoint     atomic.Pointer[string] // nil until it is announced
	// Settlement starts before the actor host is built, and referee is nil until then.
	referee atomic.Pointer[referee.Referee]
}

// votedMarkers returns the place where a cluster records that its key has voted, or nil outside a cluster.
func (l *sharedLedger) votedMarkers() node.Markers {
	if l.cfg.Cluster == nil {
		return nil
	}
	return bucketMarkers{store: l.storage.blobs}
}

// bucketMarkers keeps node.Markers in the blob store.
type bucketMarkers struct{ store *blobs.Store }

func (m bucketMarkers) Has(ctx context.Context, name string) (bool, error) {
	_, err := m.store.ReadMarker(ctx, name)
	if errors.Is(err, blobs.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (m bucketMarkers) Add(ctx context.Context, name string) error {
	return m.store.WriteMarker(ctx, name, []byte("This cluster's key has voted on a ledger. Do not remove this file.\n"))
}

// meshDir returns a path within the mesh's part of the data directory.
func (l *sharedLedger) meshDir(parts ...string) string {
	return filepath.Join(append([]string{storage.MeshDir(l.cfg.DataDir)}, parts...)...)
}

// open opens the ledger and joins the mesh, if one is configured.
func (l *sharedLedger) open(ctx context.Context) (err error) {
	c := l.cfg.Mesh
	if c == nil {
		return nil
	}
	l.attestations = newAttestationCache()
	addresses, urls := splitBootstrap(c.Bootstrap)
	var restoredAt time.Time
	if r := l.storage.restored; r != nil {
		restoredAt = r.At
	}
	l.node, err = node.Open(ctx, node.Config{
		Key:          l.storage.key,
		Genesis:      c.Genesis,
		Dir:          l.meshDir(),
		VotedFile:    filepath.Join(l.cfg.DataDir, storage.VotedFile),
		VotedMarkers: l.votedMarkers(),
		Mesh: mesh.Config{
			Node: l.cfg.Node, Version: l.cfg.Version, Listen: c.Listen, Announce: c.Announce, Bootstrap: addresses,
			BootstrapURLs: urls, MDNS: c.MDNS, Private: c.Private, Logger: l.cfg.Logger,
			Ports: mesh.Ports{Capacity: l.lastCapacity, Offer: l.ownOffer},
		},
		Attested:        l.attestations.Verify,
		Meet:            500 * time.Millisecond,
		Heartbeat:       c.Heartbeat,
		FreshLog:        c.FreshLog,
		SkipUpgradeWait: c.SkipUpgradeWait,
		OnHangupReset:   hangup.Subscribe,
		Restored:        l.storage.restored != nil,
		RestoredAt:      restoredAt,
		Trusted:         c.Trusted,
		SnapshotBlocks:  c.SnapshotBlocks,
		KeepBlocks:      c.KeepBlocks,
		SegmentBytes:    c.SegmentBytes,
		Logger:          l.cfg.Logger,
	})
	if err != nil {
		return fmt.Errorf("mesh: %w", err)
	}
	l.closers.add(l.node.Close)
	return l.markLedger(ctx)
}

// splitBootstrap separates multiaddrs from API URLs.
func splitBootstrap(all []string) (addresses, urls []string) {
	for _, a := range all {
		if strings.HasPrefix(a, "http://") || strings.HasPrefix(a, "https://") {
			urls = append(urls, strings.TrimSuffix(a, "/")+mesh.BootstrapPath)
			continue
		}
		addresses = append(addresses, a)
	}
	return addresses, urls
}

// capacityInterval is how often the worker capacity advertised to peers is refreshed.
const capacityInterval = 2 * time.Second

// countCapacity refreshes the advertised worker capacity until ctx ends. The value is cached
// because the mesh's callback must not block.
func (l *sharedLedger) countCapacity(ctx context.Context, h *host.Host) {
	for tick := time.NewTicker(capacityInterval); ; {
		if stats, err := h.Stats(ctx); err == nil {
			l.capacity.Store(new(capacityOf(stats)))
		}
		select {
		case <-ctx.Done():
			tick.Stop()
			return
		case <-tick.C:
		}
	}
}

// lastCapacity returns the capacity most recently stored by countCapacity.
func (l *sharedLedger) lastCapacity() mesh.Capacity {
	if c := l.capacity.Load(); c != nil {
		return *c
	}
	return mesh.Capacity{}
}

func capacityOf(stats host.Stats) mesh.Capacity {
	var c mesh.Capacity
	for _, t := range stats.Dispatch.Tiers {
		if t.Tier >= 1 && int(t.Tier) <= len(c.Idle) {
			c.Idle[t.Tier-1] = uint32(t.Idle)
		}
	}
	return c
}

// api returns the adapter through which the API accesses the ledger.
func (l *sharedLedger) api() (ledgerAPI, error) {
	first, err := l.node.Chain().At(0)
	if err != nil {
		return ledgerAPI{}, fmt.Errorf("genesis: %w", err)
	}
	api := ledgerAPI{
		chain: l.node.Chain(), first: first.Hash, node: l.node, key: l.node.Key(), genesis: l.meshDir("chain", "genesis"),
	}
	if l.settlement != nil {
		api.settled = l.settlementStatus
	}
	return api, nil
}

// failed returns a channel that delivers the reason why this orchestrator can no longer
// follow the ledger. It returns nil without a mesh.
func (l *sharedLedger) failed() <-chan error {
	if l.node == nil {
		return nil
	}
	return l.node.Failed()
}
