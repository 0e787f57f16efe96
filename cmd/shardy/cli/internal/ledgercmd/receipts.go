package ledgercmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/ledgerverify"
	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// receiptFlags say which receipts are wanted, and what to do with them.
type receiptFlags struct {
	keyFile, dir      string
	job, orchestrator string
	limit             uint32
	check             bool
	to, verify        string
	genesis           string
}

func workerReceipts(a *core.App) *cobra.Command {
	var f receiptFlags
	c := &cobra.Command{
		Use: "receipts", Short: "Show what orchestrators have signed about this worker, and hold it against the ledger", Args: cobra.NoArgs,
		Long: "Receipts lists what a worker on this machine has kept, the newest first: results that orchestrators recorded, results\n" +
			"and admissions that they refused. With --check each recorded result is held against the ledger: paid, or settled\n" +
			"without this worker (cheated), or settled with another result (contradicted, or slashed), or not settled (open).\n" +
			"--export writes a proof of having been cheated, which --verify checks offline for whoever has the genesis.",
		Example: "  shardy worker receipts\n  shardy worker receipts --check --genesis lab.genesis\n" +
			"  shardy worker receipts --export cheated.claim --job 01jd2h7k3m5n7p9r1t3v5x7z9b\n" +
			"  shardy worker receipts --verify cheated.claim --genesis lab.genesis",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if f.verify != "" {
				return verifyClaim(a, f)
			}
			rows, err := loadReceipts(a, f)
			if err != nil {
				return err
			}
			if !f.check && f.to == "" {
				return printReceipts(a, rows, false)
			}
			return checkReceipts(ctx, a, f, rows)
		}),
	}
	fl := c.Flags()
	workerKeyFlag(c, &f.keyFile)
	fl.StringVar(&f.dir, "receipts-dir", "", "folder of the receipts, or a file that a browser has saved (default: beside the key file)")
	fl.StringVar(&f.job, "job", "", "only this job")
	fl.StringVar(&f.orchestrator, "orchestrator", "", "only this orchestrator: the beginning of its key")
	fl.Uint32Var(&f.limit, "limit", 100, "receipts to show, the newest; 0 for all")
	fl.BoolVar(&f.check, "check", false, "hold each against the ledger")
	core.OutputFlag(c, &f.to, "export", "", "", "write a proof of having been cheated to this file")
	fl.StringVar(&f.verify, "verify", "", "check such a proof offline; needs --genesis FILE")
	genesisFlag(c, &f.genesis)
	return c
}

// keptReceipts reads what is wanted, the newest first. A receipt whose signature is not in order is none.
func loadReceipts(a *core.App, f receiptFlags) ([]*ledgerverify.ReceiptRow, error) {
	dir := f.dir
	if dir == "" {
		dir = receipts.Beside(f.keyFile)
	}
	var rows []*ledgerverify.ReceiptRow
	invalid := 0
	torn, err := receipts.Read(dir, func(k *workerv1.KeptReceipt) bool {
		more, ok := ledgerverify.ReceiptRows(k)
		if !ok {
			invalid++
		}
		for _, r := range more {
			if (f.job == "" || r.Job == f.job) && strings.HasPrefix(r.Orchestrator, strings.ToLower(f.orchestrator)) {
				rows = append(rows, r)
			}
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	if torn > 0 {
		a.Logf("%d files in %s end in the middle of a receipt, as after a crash", torn, dir)
	}
	if invalid > 0 {
		a.Logf("%d entries in %s are not signed by the orchestrator that they name: passed over", invalid, dir)
	}
	slices.SortStableFunc(rows, func(x, y *ledgerverify.ReceiptRow) int { return int(min(max(y.AtUs-x.AtUs, -1), 1)) })
	if f.limit > 0 && len(rows) > int(f.limit) {
		a.Logf("%d older receipts are not shown: --limit 0 shows all", len(rows)-int(f.limit))
		rows = rows[:f.limit]
	}
	return rows, nil
}

// printReceipts prints rows as a table, or as one document.
func printReceipts(a *core.App, rows []*ledgerverify.ReceiptRow, checked bool) error {
	if a.JSON {
		if rows == nil {
			rows = []*ledgerverify.ReceiptRow{}
		}
		return a.PrintJSON(map[string]any{"receipts": rows})
	}
	heading := "TIME KIND JOB SLOT RESULT ORCHESTRATOR"
	if checked {
		heading += " LEDGER BLOCK TRANSACTION"
	}
	return a.PrintTable(heading, func(row func(...any)) {
		for _, r := range rows {
			result := strings.TrimSpace(r.Reason + " " + r.Detail)
			if r.Kind == "recorded" {
				result = shortHash(r.Checksum)
			}
			cells := []any{core.FormatTime(r.AtUs), r.Kind, r.Job, r.Slot, result, shortHash(r.Orchestrator)}
			if c := r.Check; checked && c != nil {
				block := any("")
				if c.Height > 0 {
					block = c.Height
				}
				cells = append(cells, verdictText(c), block, shortHash(c.Transaction))
			} else if checked {
				cells = append(cells, "", "", "")
			}
			row(cells...)
		}
	})
}

// ledgerText is a verdict for people.
func verdictText(c *ledgerverify.ReceiptResult) string {
	text := strings.ReplaceAll(c.Verdict, "_", " ")
	if c.Verdict == ledgerverify.VerdictCheated && c.Proven {
		text += ": proven"
	}
	return text
}

// shorten is the beginning of a hash or key.
func shortHash(hex string) string { return hex[:min(16, len(hex))] }

// checkReceipts answers what became of every recorded result.
func checkReceipts(ctx context.Context, a *core.App, f receiptFlags, rows []*ledgerverify.ReceiptRow) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	root, trusted, err := trustedOrFetchedGenesis(ctx, a, api, f.genesis)
	if err != nil {
		return err
	}
	if !trusted {
		a.Logf("the genesis %x is what the orchestrator says: name one that you trust with --genesis", root.Hash)
	}
	claims, err := ledgerverify.CheckReceipts(ctx, api, root, rows)
	if err != nil {
		return err
	}
	if f.to != "" {
		return exportClaim(ctx, a, f, root, claims, rows)
	}
	if err := printReceipts(a, rows, true); err != nil {
		return err
	}
	if n := len(claims); n > 0 {
		return core.Exitf(core.ExitFailed, "%d recorded results were settled without this worker: --export FILE --job JOB writes the proof", n)
	}
	return nil
}
