package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/mesh/chain"
)

// meshFlags configure the peer-to-peer mesh, the ledger shared over it, and the prices that this
// orchestrator pays.
type meshFlags struct {
	on                              bool
	genesisFile                     string
	listen, announce, bootstrap     []string
	mdns, private, freshLog         bool
	skipUpgradeWait                 bool
	trust, endpoint                 string
	heartbeat                       time.Duration
	snapshotBlocks, keepBlocks      uint64
	segmentBytes                    uint64
	observe                         bool // follow the ledger without paying or slashing
	perMegafuel, minPrice, maxPrice uint64
	escrowAhead                     bool
	anchorEvery                     time.Duration
	settleShare                     float64
	settleKeepBytes                 uint64
}

func (f *meshFlags) register(flags *pflag.FlagSet) {
	flags.BoolVar(&f.on, "mesh", false,
		"share a ledger with other orchestrators; requires --data-dir, and --mesh-genesis on the first start")
	flags.StringVar(&f.genesisFile, "mesh-genesis", "", "genesis file of the ledger (see shardy genesis create)")
	flags.StringSliceVar(&f.listen, "mesh-listen", []string{"/ip4/127.0.0.1/tcp/7430"},
		"multiaddrs to listen on for other orchestrators")
	flags.StringSliceVar(&f.announce, "mesh-announce", nil,
		"multiaddrs to advertise instead of the --mesh-listen addresses")
	flags.StringSliceVar(&f.bootstrap, "mesh-bootstrap", nil,
		"orchestrators to connect to first: multiaddrs with /p2p, or API URLs (http://host:7420)")
	flags.StringVar(&f.endpoint, "mesh-endpoint", "",
		"URL to announce to the ledger's workers with the prices, or listen for the --listen address (default: none)")
	flags.BoolVar(&f.mdns, "mesh-mdns", false, "discover orchestrators on the local network with mDNS, for development")
	flags.BoolVar(&f.private, "mesh-private", false, "reject peers that are not validators")
	flags.StringVar(&f.trust, "mesh-trust", "",
		"HEIGHT:HASH of a block from a source you trust; allows starting from a snapshot at or after that block")
	flags.BoolVar(&f.freshLog, "mesh-fresh-log", false,
		"if the record of this validator's votes (mesh/votes) is missing, vote after catching up instead of waiting for the other validators to commit a block; safe only if this key has not voted on the next block")
	flags.BoolVar(&f.skipUpgradeWait, "mesh-skip-upgrade-wait", false,
		"after an upgrade from 04078c50 or earlier, vote without waiting until every validator is upgraded; safe only if the absent validators are lost for good or have no later block")
	flags.DurationVar(&f.heartbeat, "mesh-heartbeat", 3*time.Second,
		"timeout for an unresponsive leader; use 2s for dedicated hosts in one location, 5s or more for distant hosts")
	flags.Uint64Var(&f.snapshotBlocks, "mesh-snapshot-blocks", 1000,
		"take a snapshot of the ledger every this many blocks")
	flags.Uint64Var(&f.keepBlocks, "mesh-keep-blocks", 0,
		"number of blocks to keep, rounded to whole segments; 0 keeps all")
	flags.Uint64Var(&f.segmentBytes, "mesh-segment-bytes", 64<<20,
		"size in bytes at which a new block segment file is started")
	flags.BoolVar(&f.observe, "mesh-observe", false, "follow the ledger without settling payments on it")
	flags.Uint64Var(&f.perMegafuel, "price-per-megafuel", 10,
		"price paid per replica for one million units of fuel, in micro-units (the total is rounded up)")
	flags.Uint64Var(&f.minPrice, "price-least", 1000, "minimum price paid per replica, in micro-units")
	flags.Uint64Var(&f.maxPrice, "price-most", 0, "maximum price paid per replica, in micro-units; 0 means no limit")
	flags.BoolVar(&f.escrowAhead, "escrow-ahead", false,
		"put the payment in escrow when a job is submitted, so that workers can see it; by default, the escrow is created and paid out in one step after the verdict")
	flags.DurationVar(&f.anchorEvery, "anchor-every", 30*time.Second,
		"interval at which the event log's latest signed checkpoint is anchored on the ledger")
	flags.Float64Var(&f.settleShare, "settle-share", 0,
		"fraction of total CPU time that settlement may use while catching up, 0.01 to 1 (default 0.25, or 0.03 if jobs are paid one by one)")
	flags.Uint64Var(&f.settleKeepBytes, "settle-keep-bytes", 1<<30,
		"disk space in bytes for the verdicts of the latest payments, from which workers check their receipts")
}

// config builds the mesh configuration from the flags. It returns nil if --mesh is not set.
func (f *meshFlags) config() (*orchestrator.MeshConfig, error) {
	if f.endpoint != "" && (!f.on || f.observe) {
		return nil, cli.Usage(errors.New("--mesh-endpoint offers paid work, so it needs --mesh without --mesh-observe"))
	}
	if !f.on {
		return nil, nil
	}
	// Check URLs with credentials here, because later parse errors would quote parts of the
	// password.
	for _, at := range f.bootstrap {
		if u, err := url.Parse(at); strings.Contains(at, "@") &&
			(err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
			return nil, cli.Usage(fmt.Errorf("--mesh-bootstrap %q: want a multiaddr, or http://host:port with reserved characters escaped",
				safetext.RedactPasswords(strings.Join(f.bootstrap, ","))))
		}
	}
	c := &orchestrator.MeshConfig{
		Listen:          f.listen,
		Announce:        f.announce,
		Bootstrap:       f.bootstrap,
		MDNS:            f.mdns,
		Private:         f.private,
		FreshLog:        f.freshLog,
		SkipUpgradeWait: f.skipUpgradeWait,
		Heartbeat:       f.heartbeat,
		SnapshotBlocks:  f.snapshotBlocks,
		KeepBlocks:      f.keepBlocks,
		SegmentBytes:    int64(min(f.segmentBytes, math.MaxInt64)),
		Observe:         f.observe,
		Ahead:           f.escrowAhead,
		AnchorEvery:     f.anchorEvery,
		Share:           f.settleShare,
		KeepVerdicts:    int64(min(f.settleKeepBytes, math.MaxInt64)),
	}
	c.Prices.PerMegafuel = f.perMegafuel
	c.Prices.Least = f.minPrice
	c.Prices.Most = f.maxPrice
	c.Endpoint = strings.TrimSuffix(f.endpoint, "/")
	if err := offer.CheckEndpoint(c.Endpoint); err != nil && f.endpoint != "" && c.Endpoint != "listen" {
		return nil, cli.Usage(fmt.Errorf("--mesh-endpoint: %w", err))
	}
	var err error
	c.Trusted, err = parseTrust(f.trust)
	if err != nil {
		return nil, err
	}
	if f.genesisFile != "" {
		c.Genesis, err = readGenesis(f.genesisFile)
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

func readGenesis(name string) ([]byte, error) {
	encoded, err := written.File(name, light.MaxGenesisFileBytes)
	if errors.Is(err, written.ErrTooLarge) {
		return nil, cli.Usage(fmt.Errorf("genesis: %w", err))
	}
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	if err = written.Binary(encoded); err == nil {
		_, err = ledger.ParseGenesis(encoded)
	}
	if err != nil {
		return nil, cli.Usage(fmt.Errorf("genesis %s: %w", name, err))
	}
	return encoded, nil
}

// parseTrust parses the HEIGHT:HASH value of --mesh-trust.
func parseTrust(text string) (t chain.Trusted, err error) {
	if text == "" {
		return t, nil
	}
	height, hash, ok := strings.Cut(text, ":")
	t.Height, err = strconv.ParseUint(height, 10, 62)
	if !ok || err != nil {
		return t, cli.Usage(fmt.Errorf("--mesh-trust %q: want HEIGHT:HASH", text))
	}
	t.Hash, err = hex.DecodeString(hash)
	if err != nil || len(t.Hash) != len(ledger.Hash{}) {
		return t, cli.Usage(fmt.Errorf("--mesh-trust %q: the hash must be 64 hexadecimal digits", text))
	}
	return t, nil
}
