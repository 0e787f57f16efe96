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
	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// does hands an orchestrator a transaction and waits for its receipt.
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

// done is does for what must be carried out.
func (f *federation) mustExecute(at *operator, key ed25519.PrivateKey, actions ...*ledgerv1.Action) {
	f.Helper()
	if r := f.execute(at, key, actions...); r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		f.Fatalf("the ledger answers %v", r)
	}
}

func bond(amount uint64) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_StakeSet{StakeSet: &ledgerv1.StakeSet{Stake: amount}}}
}

// change is a change of the validators with the approvals of some.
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

// seats waits until all know a set of validators of a version and size.
func (f *federation) awaitValidatorSet(version uint64, n int, all ...*operator) {
	f.Helper()
	for _, o := range all {
		o.Poll(o.name+" knows the new validators", func() bool {
			v := o.ledgerStatus().GetValidators()
			return v.GetVersion() == version && len(v.GetValidators()) == n
		})
	}
}

// TestAnOrchestratorJoinsFromZeroAndVotes brings a fifth orchestrator in, which knows the genesis and one address. It
// follows, has money to stake, is voted in, is needed for a quorum and votes; then one of the first four is voted out and
// only follows.
func TestOrchestratorJoinsFromGenesisAndVotes(t *testing.T) {
	t.Parallel()
	f := newFederation(t, federationConfig{validators: 4, clients: 4, observers: []string{"joiner"}})
	old, joiner := f.operators[:4], f.operators[4]
	f.launch(old...)
	f.awaitVoting(old...)
	tr := f.startTraffic(50*time.Millisecond, old...)
	old[0].awaitHeight(20)
	for i, flag := range joiner.Flags { // it knows one address of an API, and nothing else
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
		t.Errorf("the joiner is %q", role)
	}

	addJoiner := &ledgerv1.ValidatorChangeBody{Version: 2, Add: []*ledgerv1.Validator{{Key: joiner.public(), Name: joiner.name}}}
	if r := f.execute(old[0], f.clients[0], f.validatorChange(addJoiner, old[:3]...)); r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_STAKE {
		t.Errorf("a validator without a stake: %v", r)
	}
	f.mustExecute(joiner, joiner.key, bond(stake)) // through the observer: it gossips what it is told
	if r := f.execute(old[0], f.clients[0], f.validatorChange(addJoiner, old[:2]...)); r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_APPROVED {
		t.Errorf("a change that two of four approve: %v", r)
	}
	f.mustExecute(old[0], f.clients[0], f.validatorChange(addJoiner, old[:3]...))
	f.awaitValidatorSet(2, 5, f.operators...)
	f.awaitVoting(joiner)

	// Four of five must sign: with one of the old ones dead, the joiner is needed.
	f.kill(old[1])
	begin = time.Now()
	height = old[0].height()
	old[0].awaitHeight(height + 10)
	t.Logf("10 blocks that need the joiner's vote, %s after another died", time.Since(begin).Round(10*time.Millisecond))
	f.checkSignedBy(old[0], old[0].height(), joiner)
	f.launch(old[1])
	f.awaitVoting(old[1])

	removed := old[3]
	f.mustExecute(joiner, f.clients[0], f.validatorChange(&ledgerv1.ValidatorChangeBody{Version: 3, Remove: [][]byte{removed.public()}}, old[0], old[1], old[2], joiner))
	f.awaitValidatorSet(3, 4, f.operators...)
	removed.Poll("who was voted out only follows", func() bool { return removed.ledgerStatus().GetConsensus().GetRole() == "observer" })
	height = old[0].height()
	removed.awaitHeight(height + 5)
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
	awaitSameState(f)
}

// signed checks that the certificate of a block, which the light client believes, has somebody's vote.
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

// inStep waits until one that was away takes part again: its own copy of the last certificate has its vote. Before that
// it has the blocks, but they come too fast for it to vote on them.
func (o *operator) awaitOwnVote() {
	o.Helper()
	o.Poll(o.name+" is in step", func() bool {
		ctx, cancel := context.WithTimeout(o.Context(), site.Timeout(2*time.Second))
		defer cancel()
		res, err := o.ledger.GetBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: o.height()}})
		return err == nil && voted(res.Block.Certificate, o)
	})
}

// sameRoot holds the last block of all against each other: same block, same state.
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

// TestAnOrchestratorJoinsBySnapshot has orchestrators forget their oldest blocks. Who joins then, with nothing but the
// genesis, takes a snapshot, although the validators have changed since, and ends with the same state.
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
		o.Poll(o.name+" has forgotten the change", func() bool { return o.ledgerStatus().GetLowHeight() > changed })
	}
	begin := time.Now()
	f.launch(joiner)
	height := old[0].height()
	joiner.awaitHeight(height)
	now := joiner.ledgerStatus()
	t.Logf("the joiner is at block %d %s after its start; it has blocks from %d, the others from %d", now.Height,
		time.Since(begin).Round(10*time.Millisecond), now.LowHeight, old[0].ledgerStatus().LowHeight)
	if now.LowHeight <= changed {
		t.Errorf("the joiner has block %d, which nobody keeps", now.LowHeight)
	}
	joiner.awaitHeight(height + 20) // it goes on by blocks
	f.kill(joiner)
	f.launch(joiner) // and from its folder
	joiner.awaitHeight(old[0].height())
	tr.stopSending()
	f.checkRunning(f.operators...)
	awaitSameState(f)
	f.checkAgreement(f.operators...)
}
