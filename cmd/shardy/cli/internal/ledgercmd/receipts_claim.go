package ledgercmd

import (
	"context"
	"encoding/hex"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// exportClaim writes a claim: the proof that an orchestrator recorded this worker's result and then
// settled the job with that result without paying the worker. It returns an error unless claims has
// exactly one element.
func exportClaim(ctx context.Context, a *core.App, f receiptFlags, root *verify.Genesis, claims []*ledgerv1.Claim, rows []*verify.ReceiptRow) error {
	switch n := len(claims); {
	case n == 0:
		if err := printReceipts(a, rows, true); err != nil {
			return err
		}
		if err := undisclosedError(rows); err != nil {
			return err
		}
		return core.Exitf(core.ExitRefused, "none of these receipts proves that this worker was cheated")
	case n > 1:
		return core.Usagef("%d of these receipts prove that this worker was cheated: select one with --job and --orchestrator", n)
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(claims[0])
	if err != nil {
		return err
	}
	v, err := claim.Check(claims[0], *root.LightClient())
	if err != nil {
		return err
	}
	if err := a.Workspace().WriteOutput(ctx, f.to, encoded); err != nil || f.to == "-" {
		return err
	}
	return showClaim(a, f.to, len(encoded), root, v)
}

// verifyClaim verifies a claim file offline, using only the genesis.
func verifyClaim(a *core.App, f receiptFlags) error {
	if f.genesis == "" || core.IsHex32(f.genesis) {
		return core.Usagef("--verify requires --genesis FILE")
	}
	root, err := readGenesisFile(a, f.genesis)
	if err != nil {
		return err
	}
	encoded, err := a.ReadBinary(f.verify, claim.MaxBytes)
	if err != nil {
		return err
	}
	c, err := claim.Decode(encoded)
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s is not a claim file: %w", f.verify, err)
	}
	v, err := claim.Check(c, *root.LightClient())
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s failed verification: %w", f.verify, err)
	}
	return showClaim(a, f.verify, len(encoded), root, v)
}

// showClaim prints the facts that a verified claim establishes.
func showClaim(a *core.App, name string, size int, root *verify.Genesis, v claim.Verdict) error {
	paid := make([]string, len(v.Paid))
	for i, key := range v.Paid {
		paid[i] = hex.EncodeToString(key)
	}
	if a.JSON {
		return a.PrintJSON(map[string]any{
			"file": name, "bytes": size, "verdict": verify.VerdictCheated, "proven": true, "chain_id": v.Chain, "genesis": core.Hex(root.Hash[:]),
			"orchestrator": core.Hex(v.Orchestrator), "worker": core.Hex(v.Worker), "job": v.Job, "slot": v.Slot, "token": v.Token,
			"checksum": core.Hex(v.Checksum), "recorded_us": v.RecordedUs, "transaction": core.Hex(v.Transaction[:]), "block": core.Hex(v.Block[:]),
			"height": v.Height, "time_us": v.TimeUs, "price": v.Price, "paid": paid, "owed": v.Owed, "received": v.Received,
		})
	}
	pairs := []any{
		"proven", "the worker was cheated", "worker", core.Hex(v.Worker), "by orchestrator", core.Hex(v.Orchestrator), "job", v.Job,
		"result", fmt.Sprintf("%x, recorded %s", v.Checksum, core.FormatTime(v.RecordedUs)),
		"settled in", fmt.Sprintf("block %d, %s, transaction %x", v.Height, core.FormatTime(v.TimeUs), v.Transaction),
		"price", core.FormatMoney(v.Price),
	}
	if v.Owed > 0 {
		pairs = append(pairs, "underpaid", fmt.Sprintf("the range's verdicts promise at least %s, but it pays %s", core.FormatMoney(v.Owed), core.FormatMoney(v.Received)))
	}
	for _, key := range paid {
		pairs = append(pairs, "paid", key)
	}
	return a.PrintFields(append(pairs, "ledger", fmt.Sprintf("%s, genesis %x", v.Chain, root.Hash), "file", fmt.Sprintf("%s, %s", name, core.FormatBytes(uint64(size))))...)
}
