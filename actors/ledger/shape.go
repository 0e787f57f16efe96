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
	errKind     = errors.New("unknown or missing kind of action")
	errKey      = errors.New("a key has 32 bytes")
	errAmount   = errors.New("an amount must be at least 1")
	errJob      = fmt.Errorf("the id of a job has 1 to %d bytes", MaxJobBytes)
	errDigest   = errors.New("a digest must have 32 bytes")
	errResult   = errors.New("a result must have a worker key, a status from 1 to 4, an output digest and a 64-byte attestation")
	errResults  = fmt.Errorf("a decision must have an agreeing result, and at most %d agreeing and as many contradicted results", MaxResults)
	errReason   = errors.New("unknown or missing refund reason")
	errNote     = fmt.Errorf("a signed checkpoint must have 1 to %d bytes", MaxNoteBytes)
	errApproval = fmt.Errorf("the action must have 1 to %d approvals, each with a key and a 64-byte signature", light.MaxValidators)
	errBody     = errors.New("the approved text does not parse")
	errVote     = errors.New("a vote must have a 32-byte block hash, a 32-byte metadata hash and a 64-byte signature")
	errSlashing = errors.New("a slash must have contradicted results, and a settlement must have none")
)

// checkShape validates the structure and size limits of one action.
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
		return firstError(checkAmount(k.TaskVerified.GetPrice()), checkDecisionShape(d), errIf(len(d.GetContradicted()) > 0, errSlashing),
			checkResolutionsShape(k.TaskVerified.GetResults(), MaxResults))
	case *ledgerv1.Action_Refund:
		_, ok := eventv1.DeadLetterReason_name[int32(k.Refund.GetReason())]
		return firstError(checkJobID(k.Refund.GetJob()), errIf(!ok || k.Refund.GetReason() == 0, errReason))
	case *ledgerv1.Action_ConsensusMismatch:
		d := k.ConsensusMismatch.GetDecision()
		return firstError(checkDecisionShape(d), errIf(len(d.GetContradicted()) == 0, errSlashing))
	case *ledgerv1.Action_Equivocation:
		return checkEquivocationShape(k.Equivocation)
	case *ledgerv1.Action_LogAnchor:
		tooLong := errIf(len(k.LogAnchor.GetPredecessor()) > MaxNoteBytes, errPredecessor)
		return firstError(checkNoteSize(k.LogAnchor.GetCheckpoint()), tooLong)
	case *ledgerv1.Action_ValidatorSet:
		_, err := parseValidatorChange(k.ValidatorSet)
		return firstError(checkApprovalsShape(k.ValidatorSet.GetApprovals()), err)
	case *ledgerv1.Action_VoidSlash:
		_, err := parseSlashVoid(k.VoidSlash)
		return firstError(checkApprovalsShape(k.VoidSlash.GetApprovals()), err)
	case *ledgerv1.Action_RangeSettlement:
		return checkRangeShape(k.RangeSettlement)
	case *ledgerv1.Action_Acknowledgement:
		return checkAcknowledgementShape(k.Acknowledgement)
	case *ledgerv1.Action_RulesChange:
		_, err := parseRulesChange(k.RulesChange)
		return firstError(checkApprovalsShape(k.RulesChange.GetApprovals()), err)
	}
	return errKind
}

// checkDecisionShape validates the structure of a decision.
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

// checkResultShape validates the structure of a result. The status is signed as a single byte, so a
// larger value could pass for a different status.
func checkResultShape(r *ledgerv1.Result) error {
	known := r.GetStatus() >= eventv1.ResultStatus_RESULT_STATUS_OK && r.GetStatus() <= eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
	return errIf(!known || len(r.GetWorker()) != ed25519.PublicKeySize || len(r.GetOutput()) != sha256.Size ||
		len(r.GetAttestation()) != ed25519.SignatureSize, errResult)
}

// checkEquivocationShape validates the structure of the two statements in e.
func checkEquivocationShape(e *ledgerv1.Equivocation) error {
	switch k := e.GetKind().(type) {
	case *ledgerv1.Equivocation_Votes:
		return firstError(checkKey(k.Votes.GetValidator()), checkVoteShape(k.Votes.GetFirst()), checkVoteShape(k.Votes.GetSecond()))
	case *ledgerv1.Equivocation_RoundVotes:
		p := k.RoundVotes
		return firstError(checkKey(p.GetValidator()), checkDigest(p.GetParent()), checkRoundVoteShape(p.GetFirst()), checkRoundVoteShape(p.GetSecond()))
	case *ledgerv1.Equivocation_Checkpoints:
		return firstError(checkKey(k.Checkpoints.GetOrchestrator()), checkNoteSize(k.Checkpoints.GetFirst()), checkNoteSize(k.Checkpoints.GetSecond()))
	case *ledgerv1.Equivocation_Results:
		r := k.Results
		return firstError(checkJobID(r.GetJob()), checkDigest(r.GetModule()), checkDigest(r.GetInput()), checkResultShape(r.GetFirst()), checkResultShape(r.GetSecond()))
	}
	return errKind
}

// parseValidatorChange decodes and validates the approved body of a validator set change.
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

// parseSlashVoid decodes and validates the approved body of a request to void a penalty.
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

// checkRoundVoteShape requires all fields of a vote for a proposal, and none of a vote against it,
// whose signature would not cover them.
func checkRoundVoteShape(v *ledgerv1.RoundVote) error {
	against := len(v.GetProposal()) == 0 && v.GetParts() == 0 && len(v.GetPartsRoot()) == 0
	complete := len(v.GetProposal()) == sha256.Size && v.GetParts() > 0 && len(v.GetPartsRoot()) == sha256.Size
	return errIf(!against && !complete || len(v.GetSignature()) != ed25519.SignatureSize, errVote)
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

// firstError returns the first non-nil error, or nil.
func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
