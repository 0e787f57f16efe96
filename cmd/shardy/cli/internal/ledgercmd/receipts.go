package ledgercmd

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
	"github.com/shardy-network/orchestrator/mesh/verify"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// receiptFlags holds the flags of "worker receipts".
type receiptFlags struct {
	keyFile, dir      string
	job, orchestrator string
	limit             uint32
	check             bool
	to, verify        string
	genesis           string
}

func (f receiptFlags) directory() string { return cmp.Or(f.dir, receipts.Beside(f.keyFile)) }

// keptVerdicts is an orchestrator's API with the verdicts that the worker has kept.
type keptVerdicts struct {
	verify.Source
	served verify.VerdictSource
	dir    string
}

// GetVerdicts asks the orchestrator only for content that the worker lacks.
func (k keptVerdicts) GetVerdicts(ctx context.Context, req *operatorv1.GetVerdictsRequest) (*operatorv1.GetVerdictsResponse, error) {
	if content, ok := receipts.ReadVerdicts(k.dir, req.Hash); ok {
		return &operatorv1.GetVerdictsResponse{Content: content}, nil
	}
	return k.served.GetVerdicts(ctx, req)
}

func workerReceipts(a *core.App) *cobra.Command {
	var f receiptFlags
	c := &cobra.Command{
		Use: "receipts", Short: "List this worker's signed receipts and check them against the ledger", Args: cobra.NoArgs,
		Long: "List the receipts that a worker on this machine has stored, newest first. Orchestrators sign a receipt when they\n" +
			"record a result, refuse a result, or refuse to admit the worker.\n\n" +
			"With --check, each recorded result is looked up in the ledger. The main outcomes are:\n" +
			"    paid          the worker was paid for the result\n" +
			"    cheated       the result was accepted, but was not paid or was underpaid\n" +
			"    contradicted  the job was settled with a different result\n" +
			"    slashed       contradicted, and the worker was penalised\n" +
			"    forfeited     the payment omits workers that were caught or banned\n" +
			"    restored      the orchestrator says that it was restored before the payment\n" +
			"    undisclosed   the job may be in a payment whose verdicts are not served\n" +
			"    unknown       the job is settled, but this orchestrator lacks the block\n" +
			"    open          the job is not settled yet\n\n" +
			"Only the orchestrator that paid has the verdicts, so give its address.\n" +
			"--export writes a proof that the worker was cheated. Anyone who has the genesis can check it offline with --verify.",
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
	fl.StringVar(&f.dir, "receipts-dir", "",
		"receipts directory, or a receipts file saved by a browser worker (default: next to the key file)")
	fl.StringVar(&f.job, "job", "", "show only receipts for this job")
	fl.StringVar(&f.orchestrator, "orchestrator", "", "show only receipts from the orchestrator whose key has this prefix")
	fl.Uint32Var(&f.limit, "limit", 100, "maximum number of receipts to show, newest first; 0 for all")
	fl.BoolVar(&f.check, "check", false, "check each recorded result against the ledger")
	core.OutputFlag(c, &f.to, "export", "", "", "write a proof that the worker was cheated to this file")
	fl.StringVar(&f.verify, "verify", "", "verify a file written by --export, offline; requires --genesis FILE")
	genesisFlag(c, &f.genesis)
	cmdline.GroupFlags(c, cmdline.CommonGroup, "key-file", "receipts-dir", "job", "orchestrator", "limit")
	cmdline.GroupFlags(c, "Verification", "check", "export", "verify", "genesis")
	return c
}

// loadReceipts returns the stored receipts that match the flags, newest first. It skips receipts
// with an invalid signature.
func loadReceipts(a *core.App, f receiptFlags) ([]*verify.ReceiptRow, error) {
	dir := f.directory()
	var rows []*verify.ReceiptRow
	// A worker that was killed may have requested and stored the receipt for a result a second time.
	type resultKey struct {
		kind, orchestrator, worker, job, checksum string
		slot                                      uint32
		token                                     uint64
		attested                                  bool
	}
	seen := map[resultKey]bool{}
	entries, invalid := 0, 0
	torn, err := receipts.Read(dir, func(k *workerv1.KeptReceipt) bool {
		entries++
		more, ok := verify.ReceiptRows(k)
		if !ok {
			invalid++
		}
		for _, r := range more {
			key := resultKey{
				kind: r.Kind, orchestrator: r.Orchestrator, worker: r.Worker, job: r.Job, checksum: r.Checksum,
				slot: r.Slot, token: r.Token, attested: r.Attested,
			}
			if r.Kind == "recorded" && seen[key] {
				continue
			}
			if (f.job == "" || r.Job == f.job) && strings.HasPrefix(r.Orchestrator, strings.ToLower(f.orchestrator)) {
				seen[key] = true
				rows = append(rows, r)
			}
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(dir); err == nil && !info.IsDir() && torn > 0 && entries == 0 {
		return nil, core.Usagef("%s has no readable receipt: it is damaged, or holds other data", dir)
	}
	if torn > 0 {
		a.Logf("%d files in %s end with an incomplete receipt, possibly after a crash", torn, dir)
	}
	if invalid > 0 {
		a.Logf("skipped %d entries in %s that are not signed by the orchestrator they name", invalid, dir)
	}
	slices.SortStableFunc(rows, func(x, y *verify.ReceiptRow) int { return int(min(max(y.AtUs-x.AtUs, -1), 1)) })
	if f.limit > 0 && len(rows) > int(f.limit) {
		a.Logf("%d older receipts are not shown: use --limit 0 to show all", len(rows)-int(f.limit))
		rows = rows[:f.limit]
	}
	return rows, nil
}

// printReceipts prints rows as a table or as JSON. If checked is set, the table includes the
// ledger's columns.
func printReceipts(a *core.App, rows []*verify.ReceiptRow, checked bool) error {
	if a.JSON {
		if rows == nil {
			rows = []*verify.ReceiptRow{}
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

// verdictText formats the outcome of checking a receipt against the ledger, for the LEDGER column.
func verdictText(c *verify.ReceiptResult) string {
	text := strings.ReplaceAll(c.Verdict, "_", " ")
	if c.Verdict == verify.VerdictCheated && c.Proven {
		text += ": proven"
	}
	if onEarlierChain(c) {
		text += ": earlier chain"
	}
	return text
}

// onEarlierChain reports whether a result may have been paid on a chain that the ledger continues. The other
// results whose pay is unknown are in a pruned block, and have its height.
func onEarlierChain(c *verify.ReceiptResult) bool {
	return c != nil && c.Verdict == "unknown" && c.Height == 0
}

// shortHash returns the first 16 digits of a hex-encoded hash or key.
func shortHash(hex string) string { return hex[:min(16, len(hex))] }

// checkReceipts looks up each recorded result in the ledger, and then prints the outcomes or
// exports a claim.
func checkReceipts(ctx context.Context, a *core.App, f receiptFlags, rows []*verify.ReceiptRow) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	root, trusted, err := trustedOrFetchedGenesis(ctx, a, api, f.genesis)
	if err != nil {
		return err
	}
	if !trusted {
		a.Logf("the genesis %x came from the orchestrator: use --genesis to give one that you trust", root.Hash)
	}
	claims, err := verify.CheckReceipts(ctx, keptVerdicts{Source: api, served: api, dir: f.directory()}, root, rows)
	if err != nil {
		return err
	}
	warnOfUnchecked(a, rows)
	if f.to != "" {
		return exportClaim(ctx, a, f, root, claims, rows)
	}
	if err := printReceipts(a, rows, true); err != nil {
		return err
	}
	if n := countVerdicts(rows, verify.VerdictCheated); n > 0 {
		return core.Exitf(core.ExitFailed,
			"%d recorded results were settled without this worker, or for too little: use --export FILE --job JOB to write a proof", n)
	}
	return undisclosedError(rows)
}

// undisclosedError returns an error if some results could not be checked.
func undisclosedError(rows []*verify.ReceiptRow) error {
	if n := countVerdicts(rows, verify.VerdictUndisclosed); n > 0 {
		return core.Exitf(core.ExitUnavailable, "the pay for %d results is unknown, because its verdicts are not served", n)
	}
	return nil
}

func countVerdicts(rows []*verify.ReceiptRow, verdict string) (n int) {
	for _, r := range rows {
		if r.Check != nil && r.Check.Verdict == verdict {
			n++
		}
	}
	return n
}

// warnOfUnchecked reports the outcomes that rest on the orchestrator's word, because a dishonest one could
// hide behind them.
func warnOfUnchecked(a *core.App, rows []*verify.ReceiptRow) {
	if slices.ContainsFunc(rows, func(r *verify.ReceiptRow) bool { return onEarlierChain(r.Check) }) {
		a.Logf("the ledger continues an earlier chain, whose payments cannot be checked. The results marked \"earlier chain\" " +
			"may have been paid there, and the balance includes that pay")
	}
	if n := countVerdicts(rows, verify.VerdictRestored); n > 0 {
		a.Logf("warning: the payments for the jobs of %d results omit this worker. The orchestrator states that it was restored "+
			"from a backup in between, so this proves nothing. Distrust it if that happens often", n)
	}
	if n := countVerdicts(rows, verify.VerdictUndisclosed); n > 0 {
		a.Logf("warning: %d results cannot be checked, because the blocks or verdicts of their payments are not served. "+
			"Any orchestrator that keeps all blocks has those. For verdicts, ask the one that signed the receipts. "+
			"It keeps them for at least 15 minutes, and loses them in a restore; otherwise it is withholding them", n)
	}
}
