package federation

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// execute submits a transaction to an operator and waits for its receipt.
func (f *federation) execute(at *operator, key ed25519.PrivateKey, actions ...*ledgerv1.Action) *ledgerv1.Receipt {
	f.Helper()
	salt := make([]byte, 16)
	rand.Read(salt) // never fails
	tx := ledger.Sign(&ledgerv1.Transaction{
		ChainId: f.chain, Sender: public(key), Salt: salt, ValidUntil: at.height() + validityBlocks, Actions: actions,
	}, key)
	res, err := at.ledger.SubmitTransaction(f.Context(), &operatorv1.SubmitTransactionRequest{Transaction: tx, WaitMs: uint32(min(site.Timeout(20*time.Second), time.Minute).Milliseconds())})
	f.must(err)
	return res.Receipt
}

// mustExecute is like execute, but stops the test unless the transaction succeeds.
func (f *federation) mustExecute(at *operator, key ed25519.PrivateKey, actions ...*ledgerv1.Action) {
	f.Helper()
	if r := f.execute(at, key, actions...); r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		f.Fatalf("the transaction failed with receipt %v", r)
	}
}

func bond(amount uint64) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_StakeSet{StakeSet: &ledgerv1.StakeSet{Stake: amount}}}
}

// validatorChange returns an action that changes the validator set, with approvals from the given
// operators.
func (f *federation) validatorChange(body *ledgerv1.ValidatorChangeBody, by ...*operator) *ledgerv1.Action {
	f.Helper()
	encoded, err := proto.Marshal(body)
	f.must(err)
	c := &ledgerv1.ValidatorChange{Body: encoded}
	for _, o := range by {
		c.Approvals = append(c.Approvals, &ledgerv1.ValidatorSignature{
			Validator: o.public(), Signature: ed25519.Sign(o.key, seal.ValidatorsText(f.chain, encoded)),
		})
	}
	return &ledgerv1.Action{Kind: &ledgerv1.Action_ValidatorSet{ValidatorSet: c}}
}

// awaitValidatorSet waits until each of the given operators reports a validator set of the given
// version and size n.
func (f *federation) awaitValidatorSet(version uint64, n int, all ...*operator) {
	f.Helper()
	for _, o := range all {
		o.Poll(o.name+" has the new validator set", func() bool {
			v := o.ledgerStatus().GetValidators()
			return v.GetVersion() == version && len(v.GetValidators()) == n
		})
	}
}

// TestOrchestratorJoinsFromGenesisAndVotes adds a fifth orchestrator that has only the genesis and
// one address. It syncs as an observer, bonds a stake, is approved as a validator, and casts votes
// that the quorum needs. One of the original four is then removed and continues as an observer.
func TestOrchestratorJoinsFromGenesisAndVotes(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := newFederation(t, federationConfig{validators: 4, clients: 4, observers: []string{"joiner"}})
	old, joiner := f.operators[:4], f.operators[4]
	f.launch(old...)
	f.awaitVoting(old...)
	tr := f.startTraffic(50*time.Millisecond, old...)
	old[0].awaitHeight(20)
	for i, flag := range joiner.Flags { // The joiner's only bootstrap peer is an API URL.
		if flag == "--mesh-bootstrap" {
			joiner.Flags = append(joiner.Flags[:i:i], flag, old[2].URL())
			break
		}
	}
	begin := time.Now()
	f.launch(joiner)
	height := old[0].height()
	joiner.awaitHeight(height)
	t.Logf("the joiner has %d blocks %s after its start", height, time.Since(begin).Round(10*time.Millisecond))
	if role := joiner.ledgerStatus().GetConsensus().GetRole(); role != "observer" {
		t.Errorf("the joiner's role is %q, want observer", role)
	}

	addJoiner := &ledgerv1.ValidatorChangeBody{Version: 2, Add: []*ledgerv1.Validator{{Key: joiner.public(), Name: joiner.name}}}
	if r := f.execute(old[0], f.clients[0], f.validatorChange(addJoiner, old[:3]...)); r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_STAKE {
		t.Errorf("adding a validator without a stake: got %v, want INSUFFICIENT_STAKE", r)
	}
	f.mustExecute(joiner, joiner.key, bond(stake)) // Submit through the observer, which gossips the transaction.
	if r := f.execute(old[0], f.clients[0], f.validatorChange(addJoiner, old[:2]...)); r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_APPROVED {
		t.Errorf("change approved by two of four validators: got %v, want NOT_APPROVED", r)
	}
	f.mustExecute(old[0], f.clients[0], f.validatorChange(addJoiner, old[:3]...))
	f.awaitValidatorSet(2, 5, f.operators...)
	f.awaitVoting(joiner)

	// The quorum is four of five, so with one original validator down it needs the joiner's vote.
	f.kill(old[1])
	begin = time.Now()
	height = old[0].height()
	old[0].awaitHeight(height + 10)
	t.Logf("10 blocks that need the joiner's vote took %s after a validator was killed", time.Since(begin).Round(10*time.Millisecond))
	f.checkSignedBy(old[0], old[0].height(), joiner)
	f.launch(old[1])
	f.awaitVoting(old[1])

	removed := old[3]
	f.mustExecute(joiner, f.clients[0], f.validatorChange(&ledgerv1.ValidatorChangeBody{Version: 3, Remove: [][]byte{removed.public()}}, old[0], old[1], old[2], joiner))
	f.awaitValidatorSet(3, 4, f.operators...)
	removed.Poll("the removed validator is an observer", func() bool { return removed.ledgerStatus().GetConsensus().GetRole() == "observer" })
	height = old[0].height()
	removed.awaitHeight(height + 5)
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
	awaitSameState(f)
}

// checkSignedBy checks that the certificate of the block at height passes light client verification
// and includes the vote of the operator by.
func (f *federation) checkSignedBy(source *operator, height uint64, by *operator) {
	f.Helper()
	res, err := source.ledger.GetBlock(f.Context(), &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: height}})
	f.must(err)
	if _, err := source.lightClient().Block(res.Block.Block.Header, res.Block.Certificate); err != nil {
		f.Errorf("block %d: %v", height, err)
	}
	if !voted(res.Block.Certificate, by) {
		f.Errorf("block %d of %s is not signed by %s", height, source.name, by.name)
	}
}

func voted(c *ledgerv1.Certificate, by *operator) bool {
	return slices.ContainsFunc(c.GetSignatures(), func(s *ledgerv1.ValidatorSignature) bool { return bytes.Equal(s.Validator, by.public()) })
}

// awaitOwnVote waits until a restarted validator takes part in consensus again, that is, until its
// copy of the latest certificate includes its own vote. Before that, it receives the blocks but too
// late to vote on them.
func (o *operator) awaitOwnVote() {
	o.Helper()
	o.Poll(o.name+" has voted on its latest block", func() bool {
		ctx, cancel := context.WithTimeout(o.Context(), site.Timeout(2*time.Second))
		defer cancel()
		res, err := o.ledger.GetBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: o.height()}})
		return err == nil && voted(res.Block.Certificate, o)
	})
}

// awaitSameState waits until each operator reports the same block and state root as the highest one
// seen so far.
func awaitSameState(f *federation) {
	f.Helper()
	var first *operatorv1.GetLedgerResponse
	for _, o := range f.operators {
		o.Poll(o.name+" has the same state", func() bool {
			now := o.ledgerStatus()
			if first == nil || now.GetHeight() > first.Height {
				first = now
			}
			return now.GetHeight() == first.Height && bytes.Equal(now.State, first.State) && bytes.Equal(now.Block, first.Block)
		})
	}
}

// TestOrchestratorJoinsFromSnapshot lets the orchestrators prune their oldest blocks, including a
// validator change. A new orchestrator that has only the genesis must then sync from a snapshot and
// reach the same state.
func TestOrchestratorJoinsFromSnapshot(t *testing.T) {
	t.Parallel()
	f := newFederation(t, federationConfig{validators: 4, clients: 4, observers: []string{"joiner"}, flags: []string{
		"--mesh-snapshot-blocks", "8", "--mesh-keep-blocks", "8", "--mesh-segment-bytes", "4096",
	}})
	old, joiner := f.operators[:4], f.operators[4]
	f.launch(old...)
	f.awaitVoting(old...)
	tr := f.startTraffic(50*time.Millisecond, old...)
	renamed := &ledgerv1.ValidatorChangeBody{Version: 2, Add: []*ledgerv1.Validator{{Key: old[3].public(), Name: "renamed"}}}
	f.mustExecute(old[0], f.clients[0], f.validatorChange(renamed, old[:3]...))
	f.awaitValidatorSet(2, 4, old...)
	changed := old[0].height()
	for _, o := range old {
		o.Poll(o.name+" has pruned the block with the validator change", func() bool { return o.ledgerStatus().GetLowHeight() > changed })
	}
	begin := time.Now()
	f.launch(joiner)
	height := old[0].height()
	joiner.awaitHeight(height)
	now := joiner.ledgerStatus()
	t.Logf("the joiner is at block %d %s after its start; it has blocks from %d, the others from %d", now.Height,
		time.Since(begin).Round(10*time.Millisecond), now.LowHeight, old[0].ledgerStatus().LowHeight)
	if now.LowHeight <= changed {
		t.Errorf("the joiner has block %d, which all peers have pruned", now.LowHeight)
	}
	joiner.awaitHeight(height + 20) // It continues block by block.
	f.kill(joiner)
	f.launch(joiner) // It restarts from its own data directory.
	joiner.awaitHeight(old[0].height())
	tr.stopSending()
	f.checkRunning(f.operators...)
	awaitSameState(f)
	f.checkAgreement(f.operators...)
}
