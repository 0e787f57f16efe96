package ledger

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var (
	errKind     = errors.New("no action that this version knows")
	errKey      = errors.New("a key has 32 bytes")
	errAmount   = errors.New("an amount is at least 1")
	errJob      = fmt.Errorf("the id of a job has 1 to %d bytes", MaxJobBytes)
	errDigest   = errors.New("a digest has 32 bytes")
	errResult   = errors.New("a result has a worker, a status from 1 to 4, an output digest and an attestation of 64 bytes")
	errResults  = fmt.Errorf("a decision has 1 to %d results of a kind", MaxResults)
	errReason   = errors.New("no known reason")
	errNote     = fmt.Errorf("a signed checkpoint has 1 to %d bytes", MaxNoteBytes)
	errApproval = fmt.Errorf("an approved text has 1 to %d approvals, of a key and 64 bytes each", light.MaxValidators)
	errBody     = errors.New("the approved text does not parse")
	errVote     = errors.New("a vote is for a block of 32 bytes, with metadata of 32 and a signature of 64")
	errSlashing = errors.New("contradicted results belong to a slash, and only to one")
)

// checkShape looks at the form and bounds of one action.
func checkShape(a *ledgerv1.Action) error {
	switch k := a.GetKind().(type) {
	case *ledgerv1.Action_Transfer:
		return firstError(checkKey(k.Transfer.GetTo()), checkAmount(k.Transfer.GetAmount()))
	case *ledgerv1.Action_StakeSet:
		return checkAmount(k.StakeSet.GetStake())
	case *ledgerv1.Action_Unstake:
		return checkAmount(k.Unstake.GetAmount())
	case *ledgerv1.Action_Unjail:
		return nil
	case *ledgerv1.Action_JobEscrow:
		return firstError(checkJobID(k.JobEscrow.GetJob()), checkAmount(k.JobEscrow.GetAmount()))
	case *ledgerv1.Action_TaskVerified:
		d := k.TaskVerified.GetDecision()
		return firstError(checkAmount(k.TaskVerified.GetPrice()), checkDecisionShape(d), errIf(len(d.GetContradicted()) > 0, errSlashing))
	case *ledgerv1.Action_Refund:
		_, ok := eventv1.DeadLetterReason_name[int32(k.Refund.GetReason())]
		return firstError(checkJobID(k.Refund.GetJob()), errIf(!ok || k.Refund.GetReason() == 0, errReason))
	case *ledgerv1.Action_ConsensusMismatch:
		d := k.ConsensusMismatch.GetDecision()
		return firstError(checkDecisionShape(d), errIf(len(d.GetContradicted()) == 0, errSlashing))
	case *ledgerv1.Action_Equivocation:
		return checkEquivocationShape(k.Equivocation)
	case *ledgerv1.Action_LogAnchor:
		return checkNoteSize(k.LogAnchor.GetCheckpoint())
	case *ledgerv1.Action_ValidatorSet:
		_, err := parseValidatorChange(k.ValidatorSet)
		return firstError(checkApprovalsShape(k.ValidatorSet.GetApprovals()), err)
	case *ledgerv1.Action_VoidSlash:
		_, err := parseSlashVoid(k.VoidSlash)
		return firstError(checkApprovalsShape(k.VoidSlash.GetApprovals()), err)
	}
	return errKind
}

// decided looks at the form of a decision.
func checkDecisionShape(d *ledgerv1.Decision) error {
	err := firstError(checkJobID(d.GetJob()), checkDigest(d.GetModule()), checkDigest(d.GetInput()), checkDigest(d.GetChecksum()),
		errIf(len(d.GetAgreeing()) == 0 || len(d.GetAgreeing()) > MaxResults || len(d.GetContradicted()) > MaxResults, errResults))
	for _, r := range d.GetAgreeing() {
		err = firstError(err, checkResultShape(r))
	}
	for _, r := range d.GetContradicted() {
		err = firstError(err, checkResultShape(r))
	}
	return err
}

// replied looks at the form of a result. Its status is signed as one byte, so a larger one could be taken for another.
func checkResultShape(r *ledgerv1.Result) error {
	known := r.GetStatus() >= eventv1.ResultStatus_RESULT_STATUS_OK && r.GetStatus() <= eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
	return errIf(!known || len(r.GetWorker()) != ed25519.PublicKeySize || len(r.GetOutput()) != sha256.Size ||
		len(r.GetAttestation()) != ed25519.SignatureSize, errResult)
}

// pairShape looks at the form of two statements that are said to contradict each other.
func checkEquivocationShape(e *ledgerv1.Equivocation) error {
	switch k := e.GetKind().(type) {
	case *ledgerv1.Equivocation_Votes:
		return firstError(checkKey(k.Votes.GetValidator()), checkVoteShape(k.Votes.GetFirst()), checkVoteShape(k.Votes.GetSecond()))
	case *ledgerv1.Equivocation_Checkpoints:
		return firstError(checkKey(k.Checkpoints.GetOrchestrator()), checkNoteSize(k.Checkpoints.GetFirst()), checkNoteSize(k.Checkpoints.GetSecond()))
	case *ledgerv1.Equivocation_Results:
		r := k.Results
		return firstError(checkJobID(r.GetJob()), checkDigest(r.GetModule()), checkDigest(r.GetInput()), checkResultShape(r.GetFirst()), checkResultShape(r.GetSecond()))
	}
	return errKind
}

// changeOf reads what validators approved as a change of their set.
func parseValidatorChange(c *ledgerv1.ValidatorChange) (*ledgerv1.ValidatorChangeBody, error) {
	b := new(ledgerv1.ValidatorChangeBody)
	if unmarshal(c.GetBody(), b) != nil || !allFieldsKnown(b.ProtoReflect()) || len(b.Add) > light.MaxValidators || len(b.Remove) > light.MaxValidators {
		return nil, errBody
	}
	for _, v := range b.Add {
		if why := validatorProblem(v); why != "" {
			return nil, fmt.Errorf("%w: %s", errBody, why)
		}
	}
	for _, key := range b.Remove {
		if checkKey(key) != nil {
			return nil, errKey
		}
	}
	return b, nil
}

// voidOf reads what validators approved as the end of a penalty.
func parseSlashVoid(v *ledgerv1.SlashVoid) (*ledgerv1.SlashVoidBody, error) {
	b := new(ledgerv1.SlashVoidBody)
	if unmarshal(v.GetBody(), b) != nil || !allFieldsKnown(b.ProtoReflect()) {
		return nil, errBody
	}
	return b, firstError(checkKey(b.Orchestrator), checkKey(b.Worker), checkJobID(b.Job))
}

func checkApprovalsShape(signatures []*ledgerv1.ValidatorSignature) error {
	if len(signatures) < 1 || len(signatures) > light.MaxValidators {
		return errApproval
	}
	for _, s := range signatures {
		if len(s.GetValidator()) != ed25519.PublicKeySize || len(s.GetSignature()) != ed25519.SignatureSize {
			return errApproval
		}
	}
	return nil
}

func checkVoteShape(v *ledgerv1.Vote) error {
	return errIf(len(v.GetBlock()) != sha256.Size || len(v.GetMetadata()) != sha256.Size || len(v.GetSignature()) != ed25519.SignatureSize, errVote)
}

func checkKey(b []byte) error     { return errIf(len(b) != ed25519.PublicKeySize, errKey) }
func checkDigest(b []byte) error  { return errIf(len(b) != sha256.Size, errDigest) }
func checkAmount(n uint64) error  { return errIf(n == 0, errAmount) }
func checkJobID(job string) error { return errIf(len(job) < 1 || len(job) > MaxJobBytes, errJob) }
func checkNoteSize(note []byte) error {
	return errIf(len(note) < 1 || len(note) > MaxNoteBytes, errNote)
}

func errIf(wrong bool, err error) error {
	if wrong {
		return err
	}
	return nil
}

// first is the first error of several.
func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
