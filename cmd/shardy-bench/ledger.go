package main

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// serverBalance is the server's initial ledger balance, which is more than any run can spend.
const serverBalance = 1 << 50

// meshOf returns the configuration of a ledger whose only validator is the server, or nil if the
// run has no ledger.
func meshOf(cfg config) (*orchestrator.MeshConfig, error) {
	if cfg.mesh == 0 {
		return nil, nil
	}
	if err := os.MkdirAll(cfg.dir, 0o700); err != nil {
		return nil, err
	}
	key, err := identity.Server(cfg.dir)
	if err != nil {
		return nil, err
	}
	own := key.Public().(ed25519.PublicKey)
	rules := ledger.DefaultParams()
	g := &ledgerv1.Genesis{
		ChainId: "bench", TimeUs: 1, Params: rules, Validators: []*ledgerv1.Validator{{Key: own}},
		Endowments: []*ledgerv1.Endowment{{Key: own, Balance: serverBalance, Stake: rules.MinValidatorStake}},
	}
	ledger.SetRules(g, ledger.LatestRules)
	genesis, err := proto.MarshalOptions{Deterministic: true}.Marshal(g)
	if err != nil {
		return nil, fmt.Errorf("genesis: %w", err)
	}
	return &orchestrator.MeshConfig{
		Genesis: genesis, Listen: []string{"/ip4/127.0.0.1/tcp/0"}, Private: true,
		Prices: settle.Schedule{PerMegafuel: 1000, Least: 10}, Share: cfg.share,
	}, nil
}

// ledgerStatus returns the status of the run's ledger, or nil if the run has none.
func (d *deployment) ledgerStatus(ctx context.Context) (*operatorv1.GetLedgerResponse, error) {
	if d.cfg.mesh == 0 {
		return nil, nil
	}
	l, err := d.client.ledger.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
	if err != nil {
		return nil, fmt.Errorf("get ledger: %w", err)
	}
	return l, nil
}

// settlement adds to f the progress that payments made between two ledger statuses, which were
// taken the given number of seconds apart.
func (f metrics) settlement(before, after *operatorv1.GetLedgerResponse, seconds float64) {
	if after == nil {
		return
	}
	s := after.GetSettlement()
	paid := float64(s.GetPaid() - before.GetSettlement().GetPaid())
	f["settled"], f["settled_per_s"] = paid, round(paid/seconds, 1)
	f["blocks"] = after.GetHeight() - before.GetHeight()
	f["settlement_behind"] = s.GetLogHead() - min(s.GetPosition(), s.GetLogHead()) // positions, which count events only in Shardy's own logs
	f["refused"], f["unpaid"] = s.GetRefused(), s.GetUnpaid()
}

// catchUp waits up to -drain until all verified jobs are paid, and adds the outcome to f.
func (d *deployment) catchUp(ctx context.Context, f metrics) error {
	if d.cfg.mesh == 0 {
		return nil
	}
	begin := time.Now()
	for {
		l, err := d.ledgerStatus(ctx)
		if err != nil {
			return err
		}
		s, waited := l.GetSettlement(), time.Since(begin)
		done := s.GetPosition() >= s.GetLogHead() && s.GetOpen()+s.GetWaiting()+s.GetSent() == 0
		if done || waited > d.cfg.drain {
			f["paid"], f["caught_up"], f["catch_up_s"] = s.GetPaid(), done, round(waited.Seconds(), 1)
			return nil
		}
		if err := ctxtime.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}
