package ledgercmd

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func ledgerTxs(a *core.App) *cobra.Command {
	var p core.Paging
	var account, job string
	c := &cobra.Command{
		Use: "txs", Short: "List transactions, newest first", Args: cobra.NoArgs, Example: "  shardy ledger txs --account 9f3c8a51 --limit 20",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			var key []byte
			if account != "" {
				if key, err = api.ResolveAccount(ctx, account); err != nil {
					return err
				}
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.TransactionView, string, error) {
				res, err := api.ListTransactions(ctx, &operatorv1.ListTransactionsRequest{Account: key, Job: job, PageSize: min(size, 256), PageToken: token})
				return res.GetTransactions(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "transactions", rows, next, "TRANSACTION BLOCK RESULT SENDER WHAT", func(t *operatorv1.TransactionView) []any {
				return []any{core.ShortID(t.Id), t.Height, core.EnumName(t.GetReceipt().GetCode()), core.ShortID(t.GetBody().GetSender()), actionsText(t.GetBody())}
			})
		}),
	}
	p.AddFlags(c)
	c.Flags().StringVar(&account, "account", "", "list only transactions that this account sent, or that credit or debit it")
	c.Flags().StringVar(&job, "job", "", "list only transactions that refer to this job")
	return c
}

// actionsText summarises the actions of a transaction in a few words.
func actionsText(t *ledgerv1.Transaction) string {
	actions := t.GetActions()
	if len(actions) == 1 {
		return actionText(actions[0])
	}
	counts, order := map[string]int{}, []string{}
	for _, a := range actions {
		kind, _, _ := strings.Cut(actionText(a), " ")
		if counts[kind]++; counts[kind] == 1 {
			order = append(order, kind)
		}
	}
	for i, kind := range order {
		order[i] = fmt.Sprintf("%d %s", counts[kind], kind)
	}
	return strings.Join(order, ", ")
}

func actionText(a *ledgerv1.Action) string {
	switch k := a.GetKind().(type) {
	case *ledgerv1.Action_Transfer:
		return fmt.Sprintf("transfer %s to %s", core.FormatUnits(k.Transfer.GetAmount()), core.ShortID(k.Transfer.GetTo()))
	case *ledgerv1.Action_StakeSet:
		return "stake " + core.FormatUnits(k.StakeSet.GetStake())
	case *ledgerv1.Action_Unstake:
		return "unstake " + core.FormatUnits(k.Unstake.GetAmount())
	case *ledgerv1.Action_Unjail:
		return "unjail"
	case *ledgerv1.Action_JobEscrow:
		return fmt.Sprintf("lock %s for %s", core.FormatUnits(k.JobEscrow.GetAmount()), k.JobEscrow.GetJob())
	case *ledgerv1.Action_TaskVerified:
		return fmt.Sprintf("pay %d for %s", len(k.TaskVerified.GetDecision().GetAgreeing()), k.TaskVerified.GetDecision().GetJob())
	case *ledgerv1.Action_RangeSettlement:
		var results uint64
		for _, p := range k.RangeSettlement.GetPayees() {
			results += p.Results
		}
		return fmt.Sprintf("pay %s for %d results", phrase.Count(len(k.RangeSettlement.GetPayees()), "worker"), results)
	case *ledgerv1.Action_Acknowledgement:
		return "acknowledge " + phrase.Count(len(k.Acknowledgement.GetJobs()), "job")
	case *ledgerv1.Action_Refund:
		return "refund " + k.Refund.GetJob()
	case *ledgerv1.Action_ConsensusMismatch:
		return fmt.Sprintf("slash %d for %s", len(k.ConsensusMismatch.GetDecision().GetContradicted()), k.ConsensusMismatch.GetDecision().GetJob())
	case *ledgerv1.Action_Equivocation:
		return "accuse of equivocation"
	case *ledgerv1.Action_LogAnchor:
		return "anchor a log"
	case *ledgerv1.Action_ValidatorSet:
		return "change the validators"
	case *ledgerv1.Action_VoidSlash:
		return "void a penalty"
	case *ledgerv1.Action_RulesChange:
		return "switch the rules"
	}
	return "?"
}

func ledgerTx(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "tx ID", Short: "Show a transaction and its result", Args: cobra.ExactArgs(1), Example: "  shardy ledger tx 5a01c3",
		RunE: core.RunWithID(a, (*core.Client).ResolveTransaction, func(ctx context.Context, api *core.Client, id []byte) error {
			res, err := api.GetTransaction(ctx, &operatorv1.GetTransactionRequest{Id: id})
			if err != nil {
				return err
			}
			t := res.Transaction
			if a.JSON {
				return a.PrintMessage(t)
			}
			result := core.EnumName(t.GetReceipt().GetCode())
			if d := t.GetReceipt().GetDetail(); d != "" {
				result += fmt.Sprintf(": %s (action %d)", d, t.Receipt.Action)
			}
			pairs := []any{
				"transaction", core.Hex(t.Id), "sender", core.Hex(t.GetBody().GetSender()), "result", result,
				"block", fmt.Sprintf("%d, index %d, %s", t.Height, t.Index, core.FormatTime(t.TimeUs)),
				"valid until", fmt.Sprintf("height %d", t.GetBody().GetValidUntil()), "size", core.FormatBytes(uint64(len(t.Encoded))),
			}
			for i, action := range t.GetBody().GetActions() {
				pairs = append(pairs, fmt.Sprintf("action %d", i), actionText(action))
			}
			return a.PrintFields(pairs...)
		}),
	}
}

func ledgerBlocks(a *core.App) *cobra.Command {
	var p core.Paging
	c := &cobra.Command{
		Use: "blocks", Short: "List blocks, newest first", Args: cobra.NoArgs, Example: "  shardy ledger blocks --limit 20",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.BlockSummary, string, error) {
				before := uint64(0)
				if token != "" {
					if before, err = strconv.ParseUint(token, 10, 64); err != nil {
						return nil, "", core.Usagef("--page-token %q: want a block height", token)
					}
				}
				res, err := api.ListBlocks(ctx, &operatorv1.ListBlocksRequest{Before: before, PageSize: min(size, 128)})
				if err != nil || res.NextBefore == 0 {
					return res.GetBlocks(), "", err
				}
				return res.Blocks, strconv.FormatUint(res.NextBefore, 10), nil
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "blocks", rows, next, "BLOCK HASH TXS FAILED SIGNED BYTES PROPOSER TIME", func(b *operatorv1.BlockSummary) []any {
				h := b.GetHeader()
				return []any{h.GetHeight(), core.ShortID(b.Hash), b.Transactions, b.Failed, b.Signatures, b.Bytes, core.ShortID(h.GetProposer()), core.FormatTime(h.GetTimeUs())}
			})
		}),
	}
	p.AddFlags(c)
	return c
}

// parseBlock parses a block height or header hash.
func parseBlock(text string) (*operatorv1.GetBlockRequest, error) {
	if core.IsHex32(text) {
		hash, err := hex.DecodeString(text)
		return &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Hash{Hash: hash}}, err
	}
	height, err := strconv.ParseUint(text, 10, 62)
	if err != nil {
		return nil, core.Usagef("block %q: want a height or a full hash", text)
	}
	return verify.BlockRequest(height), nil
}

func ledgerBlock(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "block HEIGHT|HASH", Short: "Show a block and its transactions", Args: cobra.ExactArgs(1), Example: "  shardy ledger block 17",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			which, err := parseBlock(args[0])
			if err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.GetBlock(ctx, which)
			if err != nil {
				return err
			}
			return showBlock(a, res)
		}),
	}
}

func showBlock(a *core.App, res *operatorv1.GetBlockResponse) error {
	encoded := res.GetBlock().GetBlock()
	h, err := light.ParseHeader("", encoded.GetHeader())
	if err != nil {
		return verify.ClassifyError(err)
	}
	txs := make([]verify.Transaction, len(encoded.GetTransactions()))
	for i, tx := range encoded.GetTransactions() {
		if txs[i], err = verify.DecodeTransaction(tx); err != nil {
			return err
		}
	}
	receipt := func(i int) *ledgerv1.Receipt {
		if i < len(res.Receipts) {
			return res.Receipts[i]
		}
		return nil // The node has no receipts for a block that it got from a snapshot instead of executing it.
	}
	if a.JSON {
		rows := make([]any, len(txs))
		for i, t := range txs {
			row := map[string]any{"id": core.Hex(t.ID[:]), "body": core.MessageToMap(t.Body.ProtoReflect()), "encoded": core.Hex(encoded.Transactions[i])}
			if r := receipt(i); r != nil {
				row["receipt"] = core.MessageToMap(r.ProtoReflect())
			}
			rows[i] = row
		}
		doc := map[string]any{
			"hash": core.Hex(res.Hash), "header": core.MessageToMap(h.ProtoReflect()), "encoded_header": core.Hex(encoded.GetHeader()), "transactions": rows,
		}
		if c := res.GetBlock().GetCertificate(); c != nil {
			doc["certificate"] = core.MessageToMap(c.ProtoReflect())
		}
		return a.PrintJSON(doc)
	}
	err = a.PrintFields("block", h.Height, "hash", core.Hex(res.Hash), "parent", core.Hex(h.Parent), "state", core.Hex(h.State), "time", core.FormatTime(h.TimeUs),
		"proposer", core.Hex(h.Proposer), "validators", fmt.Sprintf("version %d, %s", h.ValidatorsVersion, phrase.Count(len(res.GetBlock().GetCertificate().GetSignatures()), "signature")),
		"transactions", len(txs))
	if err != nil || len(txs) == 0 {
		return err
	}
	a.PrintBlankLine()
	return a.PrintTable("TRANSACTION RESULT SENDER WHAT", func(row func(...any)) {
		for i, t := range txs {
			row(core.ShortID(t.ID[:]), strings.TrimSpace(core.EnumName(receipt(i).GetCode())+" "+receipt(i).GetDetail()), core.ShortID(t.Body.Sender), actionsText(t.Body))
		}
	})
}
