package dashboard

import (
	"fmt"
	"math"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// actionKindName returns the display name of an action's kind.
func actionKindName(a *ledgerv1.Action) string {
	switch k := a.GetKind().(type) {
	case *ledgerv1.Action_Transfer:
		return "Transfer"
	case *ledgerv1.Action_StakeSet:
		return "Stake"
	case *ledgerv1.Action_Unstake:
		return "Unstake"
	case *ledgerv1.Action_Unjail:
		return "Unjail"
	case *ledgerv1.Action_JobEscrow:
		return "Escrow"
	case *ledgerv1.Action_TaskVerified:
		return "Settlement"
	case *ledgerv1.Action_RangeSettlement:
		return "Range settlement"
	case *ledgerv1.Action_Acknowledgement:
		return "Acknowledgement"
	case *ledgerv1.Action_Refund:
		return "Refund"
	case *ledgerv1.Action_ConsensusMismatch:
		return "Slash"
	case *ledgerv1.Action_Equivocation:
		return "Equivocation"
	case *ledgerv1.Action_LogAnchor:
		return "Log anchor"
	case *ledgerv1.Action_ValidatorSet:
		return "Validators"
	case *ledgerv1.Action_VoidSlash:
		return "Void"
	case *ledgerv1.Action_RulesChange:
		return "Rules"
	case nil:
		return "Nothing"
	default:
		return fmt.Sprintf("%T", k)
	}
}

// describeAction describes an action for a list, where job IDs are not links.
func describeAction(a *ledgerv1.Action, n validatorNames) richText {
	return actionDescriber{names: n, job: func(id string) textSpan { return textSpan{Text: shortID(id)} }}.describe(a)
}

// actionDescriber describes ledger actions. Its fields determine how accounts, jobs and modules are
// displayed.
type actionDescriber struct {
	names  validatorNames
	job    func(id string) textSpan
	module func(hash []byte) cell // if nil, modules are shown by their hash
}

// describe returns a sentence about an action, without the final full stop.
func (t actionDescriber) describe(a *ledgerv1.Action) richText {
	switch k := a.GetKind().(type) {
	case *ledgerv1.Action_Transfer:
		return richText{textf("Sends %s to ", formatMoney(k.Transfer.GetAmount())), accountSpan(k.Transfer.GetTo(), t.names)}
	case *ledgerv1.Action_StakeSet:
		return richText{textf("Raises its stake to %s", formatMoney(k.StakeSet.GetStake()))}
	case *ledgerv1.Action_Unstake:
		return richText{textf("Withdraws %s from its stake", formatMoney(k.Unstake.GetAmount()))}
	case *ledgerv1.Action_Unjail:
		return richText{textf("Requests release from jail")}
	case *ledgerv1.Action_JobEscrow:
		return richText{textf("Locks %s for job ", formatMoney(k.JobEscrow.GetAmount())), t.job(k.JobEscrow.GetJob())}
	case *ledgerv1.Action_TaskVerified:
		d := k.TaskVerified.GetDecision()
		return richText{textf("Pays %s for job ", phrase.Count(len(d.GetAgreeing()), "worker")), t.job(d.GetJob())}
	case *ledgerv1.Action_RangeSettlement:
		var results uint64
		for _, p := range k.RangeSettlement.GetPayees() {
			results += p.GetResults()
		}
		return richText{textf("Pays %s for %s", phrase.Count(len(k.RangeSettlement.GetPayees()), "worker"), phrase.Count(int64(min(results, math.MaxInt64)), "result"))}
	case *ledgerv1.Action_Acknowledgement:
		return richText{textf("Acknowledges %s for workers of earlier releases", phrase.Count(len(k.Acknowledgement.GetJobs()), "job"))}
	case *ledgerv1.Action_Refund:
		return richText{textf("Reclaims the escrow of job "), t.job(k.Refund.GetJob()), textf(", a dead letter: %s", phrase.Of(k.Refund.GetReason()))}
	case *ledgerv1.Action_ConsensusMismatch:
		d := k.ConsensusMismatch.GetDecision()
		return richText{textf("Slashes %s for wrong results in job ", phrase.Count(len(d.GetContradicted()), "worker")), t.job(d.GetJob())}
	case *ledgerv1.Action_Equivocation:
		return t.describeEquivocation(k.Equivocation)
	case *ledgerv1.Action_LogAnchor:
		h, err := checkpoint.Read(k.LogAnchor.GetCheckpoint())
		if err != nil {
			return richText{textf("Anchors a checkpoint that cannot be decoded")}
		}
		return richText{textf("Anchors its log at a size of %s", formatCount(h.Size))}
	case *ledgerv1.Action_ValidatorSet:
		return t.describeValidatorChange(k.ValidatorSet)
	case *ledgerv1.Action_VoidSlash:
		b := &ledgerv1.SlashVoidBody{}
		if proto.Unmarshal(k.VoidSlash.GetBody(), b) != nil {
			return richText{textf("Voids a penalty that cannot be decoded")}
		}
		return richText{textf("Voids the penalty of "), accountSpan(b.GetWorker(), t.names), textf(" for job "), t.job(b.GetJob())}
	case *ledgerv1.Action_RulesChange:
		return richText{textf("Switches the ledger to later rules")}
	}
	return richText{textf("Performs an action unknown to this version")}
}

func (t actionDescriber) describeEquivocation(e *ledgerv1.Equivocation) richText {
	switch k := e.GetKind().(type) {
	case *ledgerv1.Equivocation_Votes:
		v := k.Votes
		return richText{textf("Proves that validator "), accountSpan(v.GetValidator(), t.names), textf(" voted for two blocks at height %s", formatCount(v.GetFirst().GetHeight()))}
	case *ledgerv1.Equivocation_RoundVotes:
		v := k.RoundVotes
		return richText{textf("Proves that validator "), accountSpan(v.GetValidator(), t.names), textf(" voted twice in one round at height %s", formatCount(v.GetHeight()))}
	case *ledgerv1.Equivocation_Checkpoints:
		return richText{textf("Proves that orchestrator "), accountSpan(k.Checkpoints.GetOrchestrator(), t.names), textf(" signed two different logs of the same size")}
	case *ledgerv1.Equivocation_Results:
		return richText{
			textf("Proves that worker "), accountSpan(k.Results.GetFirst().GetWorker(), t.names),
			textf(" signed two different results for one task of job "), t.job(k.Results.GetJob()),
		}
	}
	return richText{textf("Proves an equivocation of a kind unknown to this version")}
}

func (t actionDescriber) describeValidatorChange(c *ledgerv1.ValidatorChange) richText {
	b := &ledgerv1.ValidatorChangeBody{}
	if proto.Unmarshal(c.GetBody(), b) != nil {
		return richText{textf("Makes a validator change that cannot be decoded")}
	}
	s := richText{textf("Creates version %s of the validator set", formatCount(b.GetVersion()))}
	for i, v := range b.GetAdd() {
		if i == 0 {
			s = append(s, textf(": adds "))
		}
		s = append(s, listSeparator(i, len(b.GetAdd())), textSpan{phrase.Clip(sanitize(or(v.GetName(), narrate.ShortHex(v.GetKey()))), 40), linkAccount(v.GetKey())})
	}
	for i, key := range b.GetRemove() {
		if i == 0 {
			s = append(s, textf(": removes "))
		}
		s = append(s, listSeparator(i, len(b.GetRemove())), accountSpan(key, t.names))
	}
	return s
}

func listSeparator(i, of int) textSpan {
	switch {
	case i == 0:
		return textSpan{}
	case i == of-1:
		return textSpan{Text: " and "}
	}
	return textSpan{Text: ", "}
}

func or(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

// maxTransactionJSON is the maximum size in bytes of the JSON shown on a transaction's page.
const maxTransactionJSON = 128 << 10

// transactionJSON formats the body of a transaction as indented, sanitised JSON.
func transactionJSON(t *operatorv1.TransactionView) string {
	b, err := protojson.MarshalOptions{Multiline: true, Indent: "  "}.Marshal(t.GetBody())
	if err != nil {
		return ""
	}
	var lines []string
	size := 0
	for line := range strings.Lines(string(b)) {
		if size += len(line); size > maxTransactionJSON {
			return strings.Join(append(lines, "…"), "\n")
		}
		lines = append(lines, sanitize(strings.TrimRight(line, "\n")))
	}
	return strings.Join(lines, "\n")
}
