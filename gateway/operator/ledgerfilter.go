package operator

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func transactionID(t *ledgerv1.SignedTransaction) ledger.Hash { return seal.TransactionID(t.Body) }

// transactionFilter selects transactions. An empty field matches everything.
type transactionFilter struct {
	// account matches a transaction that involves it as sender, recipient, paid or slashed worker,
	// owner of an escrow, or accused party.
	account []byte
	job     string
}

func (f transactionFilter) check() error {
	if len(f.account) > 0 {
		if err := checkPublicKey("account", f.account); err != nil {
			return err
		}
	}
	if f.job != "" {
		return checkJobName("job", f.job)
	}
	return nil
}

// mayMatch rules out most transactions without decoding them. It relies on keys and job names
// appearing verbatim in the encoding.
func (f transactionFilter) mayMatch(encoded []byte) bool {
	return bytes.Contains(encoded, f.account) && bytes.Contains(encoded, []byte(f.job))
}

// matches reports whether a single action of the transaction involves both the job and the account.
// The sender is involved in every action.
func (f transactionFilter) matches(t *ledgerv1.Transaction) bool {
	sender := len(f.account) == 0 || bytes.Equal(t.Sender, f.account)
	if sender && f.job == "" {
		return true
	}
	for _, a := range t.Actions {
		job, accounts := actionSubjects(a)
		if f.job != "" && job != f.job {
			continue
		}
		if sender {
			return true
		}
		for _, key := range accounts {
			if bytes.Equal(key, f.account) {
				return true
			}
		}
	}
	return false
}

// actionSubjects returns the job and the accounts, other than the sender, that an action involves.
func actionSubjects(a *ledgerv1.Action) (job string, accounts [][]byte) {
	switch k := a.Kind.(type) {
	case *ledgerv1.Action_Transfer:
		return "", [][]byte{k.Transfer.GetTo()}
	case *ledgerv1.Action_JobEscrow:
		return k.JobEscrow.GetJob(), nil
	case *ledgerv1.Action_TaskVerified:
		d := k.TaskVerified.GetDecision()
		return d.GetJob(), workersOf(d)
	case *ledgerv1.Action_RangeSettlement:
		for _, p := range k.RangeSettlement.GetPayees() {
			accounts = append(accounts, p.Worker)
		}
		return "", accounts
	case *ledgerv1.Action_Refund:
		return k.Refund.GetJob(), nil
	case *ledgerv1.Action_ConsensusMismatch:
		d := k.ConsensusMismatch.GetDecision()
		return d.GetJob(), workersOf(d)
	case *ledgerv1.Action_Equivocation:
		return equivocationSubjects(k.Equivocation)
	case *ledgerv1.Action_ValidatorSet:
		return "", changedValidators(k.ValidatorSet.GetBody())
	case *ledgerv1.Action_VoidSlash:
		b := new(ledgerv1.SlashVoidBody)
		if proto.Unmarshal(k.VoidSlash.GetBody(), b) != nil {
			return "", nil
		}
		return b.Job, [][]byte{b.Orchestrator, b.Worker}
	}
	return "", nil
}

// workersOf returns the workers that a decision pays or slashes.
func workersOf(d *ledgerv1.Decision) (keys [][]byte) {
	for _, r := range d.GetAgreeing() {
		keys = append(keys, r.GetWorker())
	}
	for _, r := range d.GetContradicted() {
		keys = append(keys, r.GetWorker())
	}
	return keys
}

func equivocationSubjects(e *ledgerv1.Equivocation) (job string, accounts [][]byte) {
	switch k := e.GetKind().(type) {
	case *ledgerv1.Equivocation_Votes:
		return "", [][]byte{k.Votes.GetValidator()}
	case *ledgerv1.Equivocation_RoundVotes:
		return "", [][]byte{k.RoundVotes.GetValidator()}
	case *ledgerv1.Equivocation_Checkpoints:
		return "", [][]byte{k.Checkpoints.GetOrchestrator()}
	case *ledgerv1.Equivocation_Results:
		return k.Results.GetJob(), [][]byte{k.Results.GetFirst().GetWorker()}
	}
	return "", nil
}

// changedValidators returns the validators that a change of the validator set adds or removes.
func changedValidators(body []byte) (keys [][]byte) {
	b := new(ledgerv1.ValidatorChangeBody)
	if proto.Unmarshal(body, b) != nil {
		return nil
	}
	for _, v := range b.Add {
		keys = append(keys, v.GetKey())
	}
	return append(keys, b.Remove...)
}
