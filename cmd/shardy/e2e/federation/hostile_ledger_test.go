package federation

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// errorReason returns the ErrorInfo reason of a Connect error, or its code if it has no reason. It
// returns "" for any other error.
func errorReason(err error) string {
	ce, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return ""
	}
	for _, d := range ce.Details() {
		if v, err := d.Value(); err == nil {
			if info, ok := v.(*errdetails.ErrorInfo); ok {
				return info.Reason
			}
		}
	}
	return ce.Code().String()
}

func someHash(text string) []byte { sum := sha256.Sum256([]byte(text)); return sum[:] }

// badTxBuilder builds transactions that must fail.
type badTxBuilder struct {
	fed    *federation
	height uint64
	key    ed25519.PrivateKey // a funded account that is not a validator
}

func (h badTxBuilder) tx(actions ...*ledgerv1.Action) *ledgerv1.Transaction {
	t := &ledgerv1.Transaction{ChainId: h.fed.chain, Sender: public(h.key), Salt: someHash(time.Now().String())[:16], ValidUntil: h.height + validityBlocks, Actions: actions}
	if len(actions) == 0 {
		t.Actions = []*ledgerv1.Action{transfer(public(h.fed.clients[0]), 1)}
	}
	return t
}

func transfer(to []byte, amount uint64) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: to, Amount: amount}}}
}

// altered applies change to a valid transaction and signs the result.
func (h badTxBuilder) altered(change func(t *ledgerv1.Transaction)) []byte {
	t := h.tx()
	change(t)
	return ledger.Sign(t, h.key)
}

func (h badTxBuilder) signed(actions ...*ledgerv1.Action) []byte {
	return ledger.Sign(h.tx(actions...), h.key)
}

// forgedSignature returns a payment from another client's account, signed with h's key.
func (h badTxBuilder) forgedSignature() []byte {
	t := h.tx()
	t.Sender = public(h.fed.clients[0])
	return ledger.Sign(t, h.key)
}

// forgedVotes returns an action that accuses validator of equivocation, with two votes signed by
// key.
func (h badTxBuilder) forgedVotes(validator []byte, key ed25519.PrivateKey) *ledgerv1.Action {
	pair := &ledgerv1.VotePair{Validator: validator}
	for i, block := range []string{"one", "another"} {
		v := &ledgerv1.Vote{Height: h.height, View: 1, Block: someHash(block), Metadata: someHash("metadata"), ValidatorsVersion: 1}
		v.Signature = seal.SignVote(h.fed.chain, v, key)
		if i == 0 {
			pair.First = v
		} else {
			pair.Second = v
		}
	}
	return &ledgerv1.Action{Kind: &ledgerv1.Action_Equivocation{Equivocation: &ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Votes{Votes: pair}}}}
}

// forgedSlash returns an action that accuses worker of a wrong result, using unsigned results as
// evidence.
func (h badTxBuilder) forgedSlash(worker []byte) *ledgerv1.Action {
	result := func(worker []byte, output string) *ledgerv1.Result {
		return &ledgerv1.Result{
			Worker: worker, Token: 1, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1, Output: someHash(output),
			Attestation: make([]byte, ed25519.SignatureSize),
		}
	}
	return &ledgerv1.Action{Kind: &ledgerv1.Action_ConsensusMismatch{ConsensusMismatch: &ledgerv1.Slash{Decision: &ledgerv1.Decision{
		Job: "none", Module: someHash("module"), Input: someHash("input"), Checksum: someHash("checksum"),
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_QUORUM, Referee: true,
		Agreeing: []*ledgerv1.Result{result(public(h.key), "right")}, Contradicted: []*ledgerv1.Result{result(worker, "wrong")},
	}}}}
}

// validatorTakeover returns an action that replaces three validators with h's key. The given
// operators approve it. If there are none, it carries forged approvals from all operators.
func (h badTxBuilder) validatorTakeover(by ...*operator) *ledgerv1.Action {
	body := &ledgerv1.ValidatorChangeBody{Version: 2, Add: []*ledgerv1.Validator{{Key: public(h.key)}}}
	for _, o := range h.fed.operators[:3] {
		body.Remove = append(body.Remove, o.public())
	}
	a := h.fed.validatorChange(body, by...)
	if len(by) == 0 {
		c := a.GetValidatorSet()
		for _, o := range h.fed.operators {
			c.Approvals = append(c.Approvals, &ledgerv1.ValidatorSignature{
				Validator: o.public(), Signature: ed25519.Sign(h.key, seal.ValidatorsText(h.fed.chain, c.Body)),
			})
		}
	}
	return a
}

// rejectedAtSubmit returns transactions that the API must reject, each with the expected reason.
func (h badTxBuilder) rejectedAtSubmit() map[string]struct {
	tx     []byte
	reason string
} {
	stranger := ed25519.NewKeyFromSeed(someHash("stranger"))
	poor := h.tx()
	poor.Sender = public(stranger)
	big := h.tx()
	big.Actions = make([]*ledgerv1.Action, 0, 3000)
	for range 3000 {
		big.Actions = append(big.Actions, transfer(public(h.key), 1))
	}
	return map[string]struct {
		tx     []byte
		reason string
	}{
		"nothing":           {nil, "TRANSACTION_MALFORMED"},
		"noise":             {[]byte("\xff\xffthis is no transaction"), "TRANSACTION_MALFORMED"},
		"no actions":        {h.altered(func(t *ledgerv1.Transaction) { t.Actions = nil }), "TRANSACTION_MALFORMED"},
		"no salt":           {h.altered(func(t *ledgerv1.Transaction) { t.Salt = nil }), "TRANSACTION_MALFORMED"},
		"zero amount":       {h.signed(transfer(public(h.key), 0)), "TRANSACTION_MALFORMED"},
		"too large":         {ledger.Sign(big, h.key), "TRANSACTION_TOO_LARGE"},
		"forged":            {h.forgedSignature(), "TRANSACTION_SIGNATURE"},
		"another chain":     {h.altered(func(t *ledgerv1.Transaction) { t.ChainId = "another" }), "TRANSACTION_CHAIN"},
		"far future":        {h.altered(func(t *ledgerv1.Transaction) { t.ValidUntil = h.height + 100_000 }), "TRANSACTION_OUT_OF_RANGE"},
		"expired":           {h.altered(func(t *ledgerv1.Transaction) { t.ValidUntil = 1 }), "TRANSACTION_EXPIRED"},
		"unfunded sender":   {ledger.Sign(poor, stranger), "TRANSACTION_INSUFFICIENT_BALANCE"},
		"forged votes":      {h.signed(h.forgedVotes(h.fed.operators[1].public(), h.key)), "TRANSACTION_EVIDENCE"},
		"forged results":    {h.signed(h.forgedSlash(h.fed.operators[1].workers[0].public())), "TRANSACTION_EVIDENCE"},
		"forged approvals":  {h.signed(h.validatorTakeover()), "TRANSACTION_EVIDENCE"},
		"one of two forged": {h.signed(transfer(public(h.key), 1), h.validatorTakeover()), "TRANSACTION_EVIDENCE"},
	}
}

// failingInBlock returns actions that are valid enough to be included in a block but fail there,
// each with the expected receipt code.
func (h badTxBuilder) failingInBlock() map[string]struct {
	action *ledgerv1.Action
	code   ledgerv1.ReceiptCode
} {
	return map[string]struct {
		action *ledgerv1.Action
		code   ledgerv1.ReceiptCode
	}{
		"more than the balance":    {transfer(public(h.fed.clients[0]), initialBalance), ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE},
		"more than the supply":     {transfer(public(h.fed.clients[0]), 1<<63), ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE},
		"takeover with 1 approval": {h.validatorTakeover(h.fed.operators[0]), ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_APPROVED},
		"refund without escrow": {&ledgerv1.Action{Kind: &ledgerv1.Action_Refund{Refund: &ledgerv1.Refund{
			Job: "none", Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED,
		}}}, ledgerv1.ReceiptCode_RECEIPT_CODE_NO_ESCROW},
	}
}

// TestHostileClientsAndPeers has a funded attacker send invalid input and floods through the API
// and through gossip. Every rejection must have a typed reason, the orchestrators must stay up and
// agree, jobs must still be verified and paid for, and honest clients must still be served.
func TestHostileClientsAndPeers(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, workers: 2, clients: 6})
	rng := site.Rand(t)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
	defer cancel()
	key := f.clients[len(f.clients)-1]
	f.clients = f.clients[:len(f.clients)-1] // The remaining clients are honest.
	tr := f.startTraffic(100*time.Millisecond, f.operators...)
	f.operators[0].awaitHeight(5)
	work := f.startWorkloads(ctx, rng, 15, f.operators[:2]...)
	h := badTxBuilder{f, f.operators[0].height(), key}

	for name, c := range h.rejectedAtSubmit() {
		res, err := f.operators[1].ledger.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{Transaction: c.tx})
		if got := errorReason(err); got != c.reason {
			t.Errorf("%s: got response %v, error %v, reason %s; want reason %s", name, res, err, got, c.reason)
		}
	}
	for name, c := range h.failingInBlock() {
		if r := f.execute(f.operators[2], key, c.action); r.GetCode() != c.code {
			t.Errorf("%s: %v, want %s", name, r, c.code)
		}
	}
	_, err := f.operators[0].ledger.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{Transaction: h.signed(), WaitMs: 1 << 31})
	if errorReason(err) != "INVALID" {
		t.Errorf("WaitMs of about a month: got %v, want INVALID", err)
	}
	f.checkMalformedRequests()
	f.checkTransactionVariants(h)
	r := f.connectRawPeer(key, f.operators...)
	f.runHostilePeer(r, h, rng)
	f.awaitVerified(work)
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	for _, w := range work {
		w.operator.awaitSettlement()
	}
	f.checkAgreement(f.operators...)
	f.checkPaidOnce(work)
	if n := len(f.operators[0].ledgerStatus().GetValidators().GetValidators()); n != 4 {
		t.Errorf("got %d validators, want 4", n)
	}
	f.stopAndCheckLogs(work)
}

// checkMalformedRequests sends malformed or out-of-range HTTP requests and checks that each gets a
// 4xx status.
func (f *federation) checkMalformedRequests() {
	f.Helper()
	base := f.operators[3].URL() + "/shardy.operator.v1.LedgerService/"
	for _, c := range []struct {
		method, kind string
		body         []byte
	}{
		{"SubmitTransaction", "application/json", []byte(`{"transaction":`)},
		{"SubmitTransaction", "application/proto", bytes.Repeat([]byte{0xff}, 1<<10)},
		{"SubmitTransaction", "application/proto", make([]byte, 8<<20)},
		{"GetBlock", "application/json", []byte(`{"height":"18446744073709551615"}`)},
		{"GetBlocks", "application/json", []byte(`{"from":"18446744073709551615","limit":4294967295}`)},
		{"GetProof", "application/json", []byte(`{}`)},
		{"ListBlocks", "application/json", []byte(`{"before":-1}`)},
		{"ListTransactions", "application/json", []byte(`{"pageToken":"AAAA"}`)},
		{"ListValidatorChanges", "application/json", []byte(`{"afterVersion":"99"}`)},
		{"NoSuch", "application/json", []byte(`{}`)},
	} {
		res, err := http.Post(base+c.method, c.kind, bytes.NewReader(c.body))
		if err != nil {
			// The server may close the connection without reading the whole body.
			if !strings.Contains(err.Error(), "reset") && !strings.Contains(err.Error(), "broken pipe") {
				f.Errorf("%s: %v", c.method, err)
			}
			continue
		}
		_ = res.Body.Close()
		if res.StatusCode < 400 || res.StatusCode >= 500 {
			f.Errorf("%s of %d bytes: status %d", c.method, len(c.body), res.StatusCode)
		}
	}
}

// checkTransactionVariants submits variants of a transaction that have the same body but different
// bytes: first one with a forged signature, then one with an additional field. They must neither
// block the genuine transaction nor cause it to be executed twice.
func (f *federation) checkTransactionVariants(h badTxBuilder) {
	f.Helper()
	for range 4 {
		p := newPayment(&ledgerv1.Transaction{ChainId: f.chain, ValidUntil: h.height + validityBlocks}, f.clients[0], public(f.clients[1]), 3)
		forged := new(ledgerv1.SignedTransaction)
		f.must(proto.Unmarshal(p.tx, forged))
		forged.Signature[0] ^= 1
		twin, err := proto.Marshal(forged)
		f.must(err)
		padded := protowire.AppendBytes(protowire.AppendTag(bytes.Clone(p.tx), 15, protowire.BytesType), []byte("something"))
		for i, tx := range [][]byte{twin, padded, p.tx, p.tx} {
			_, err := f.operators[i].ledger.SubmitTransaction(f.Context(), &operatorv1.SubmitTransactionRequest{Transaction: tx})
			if (err == nil) != (i > 0) && (i != 1 || errorReason(err) != "TRANSACTION_MALFORMED") {
				f.Errorf("variant %d: unexpected outcome: %v", i, err)
			}
		}
		f.must(p.submit(f.operators[3], 2000))
		if p.height == 0 {
			f.Error("the payment was not included in a block after its variants were sent")
		}
		if n := f.operators[3].summarizeChain(f.operators[3].height()).executed[p.id]; n != 1 {
			f.Errorf("the payment was executed %d times after its variants were sent, want once", n)
		}
	}
}

// runHostilePeer has r send invalid gossip, announcements and stream data, and then floods.
func (f *federation) runHostilePeer(r *rawPeer, h badTxBuilder, rng *rand.Rand) {
	f.Helper()
	// First check that the peer can publish, by having it send a valid payment.
	p := newPayment(&ledgerv1.Transaction{ChainId: f.chain, ValidUntil: h.height + validityBlocks}, h.key, public(f.clients[0]), 1)
	f.operators[0].Poll("the hostile peer's payment is in a block", func() bool {
		r.publish(p.tx)
		_, err := f.operators[0].ledger.GetTransaction(f.Context(), &operatorv1.GetTransactionRequest{Id: p.id[:]})
		return err == nil
	})
	genesis, err := f.operators[0].ledger.GetBlock(f.Context(), &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: 1}})
	f.must(err)
	header, certificate := genesis.Block.Block.Header, genesis.Block.Certificate
	certificate.Signatures = certificate.Signatures[:1]
	thin, err := proto.Marshal(certificate)
	f.must(err)
	// The peer's own validation may reject this. The raw write below bypasses that validation.
	_ = r.PublishAnnounce(f.Context(), header, thin)
	r.writeStream(f.operators[0], "/meshsub/1.2.0", r.gossipFrame(mesh.AnnounceTopic, protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), header)))

	noise := make([]byte, 4<<10)
	for i := range noise {
		noise[i] = byte(rng.Uint32())
	}
	huge := protowire.AppendVarint(nil, 1<<40)
	for _, protocol := range []string{"/meshsub/1.2.0", "/shardy/blocks/sync/1.0.0", "/shardy/state/snapshot/1.0.0", "/shardy/consensus/1.0.0", "/ipfs/id/push/1.0.0"} {
		for _, o := range f.operators {
			for _, data := range [][]byte{noise, huge, nil} {
				r.dial(o)
				r.writeStream(o, protocol, data)
			}
		}
	}
	f.flood(r, h)
	f.spam()
	f.checkRejectionsCounted()

	// An honest peer that connects now must still be able to publish.
	honestPeer := f.connectRawPeer(f.clients[1], f.operators[:2]...)
	p = newPayment(&ledgerv1.Transaction{ChainId: f.chain, ValidUntil: f.operators[3].height() + validityBlocks}, f.clients[1], public(f.clients[0]), 1)
	f.operators[3].Poll("the honest peer's payment is in a block", func() bool {
		honestPeer.publish(p.tx)
		_, err := f.operators[3].ledger.GetTransaction(f.Context(), &operatorv1.GetTransactionRequest{Id: p.id[:]})
		return err == nil
	})
}

// flood gossips transactions with forged signatures as fast as possible.
func (f *federation) flood(r *rawPeer, h badTxBuilder) {
	f.Helper()
	begin, messages, bytes := time.Now(), 0, 0
	for time.Since(begin) < site.Scale(3*time.Second) { // This is the duration of the fault.
		var forged [][]byte
		for range mesh.MaxBatch {
			forged = append(forged, h.forgedSignature())
		}
		frames := []byte{}
		for range 64 {
			forged[0] = h.forgedSignature()
			data, err := proto.Marshal(&ledgerv1.TransactionBatch{Transactions: forged})
			f.must(err)
			frames = append(frames, r.gossipFrame(mesh.TransactionsTopic, data)...)
			messages++
		}
		for _, o := range f.operators {
			r.dial(o)
			bytes += r.writeStream(o, "/meshsub/1.2.0", frames)
		}
	}
	f.Logf("sent %d forged messages of %d transactions to each orchestrator in %s; %d MiB were written", messages, mesh.MaxBatch,
		time.Since(begin).Round(10*time.Millisecond), bytes>>20)
	if bytes == 0 {
		f.Error("no byte of the flood was written, so it tested nothing")
	}
}

// spam gossips correctly signed transactions from unfunded accounts, and then transactions that are
// already in blocks.
func (f *federation) spam() {
	f.Helper()
	height := f.operators[0].height()
	r := f.connectRawPeer(ed25519.NewKeyFromSeed(someHash("spammer")), f.operators...)
	begin, sent := time.Now(), 0
	for time.Since(begin) < site.Scale(2*time.Second) { // This is the duration of the fault.
		var txs [][]byte
		for range mesh.MaxBatch {
			key := ed25519.NewKeyFromSeed(someHash(fmt.Sprint("poor ", sent)))
			txs = append(txs, newPayment(&ledgerv1.Transaction{ChainId: f.chain, ValidUntil: height + validityBlocks}, key, public(key), 1).tx)
			sent++
		}
		r.publish(txs...)
	}
	replayed := 0
	for h := uint64(1); h <= height; h++ {
		b, err := f.operators[0].ledger.GetBlock(f.Context(), &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: h}})
		f.must(err)
		txs := b.Block.Block.Transactions
		r.publish(txs...)
		replayed += len(txs)
	}
	f.Logf("gossiped %d unfunded and %d replayed transactions", sent, replayed)
}

// checkRejectionsCounted checks that every orchestrator has rejected messages or cut off peers, and
// can still reach the other validators.
func (f *federation) checkRejectionsCounted() {
	f.Helper()
	for _, o := range f.operators {
		m, err := o.meshClient.GetMesh(f.Context(), &operatorv1.GetMeshRequest{})
		f.must(err)
		var rejected, throttled uint64
		for _, topic := range m.Topics {
			rejected += topic.Rejected
			throttled += topic.Throttled + topic.Ignored
		}
		f.Logf("%s: %d messages rejected, %d ignored, %d cut, %d connections and streams refused", o.name, rejected, throttled, m.Cut, m.Refused)
		if rejected+m.Cut == 0 {
			f.Errorf("%s has rejected nothing", o.name)
		}
		if m.ValidatorsReached != 3 {
			f.Errorf("%s reaches %d of 3 other validators", o.name, m.ValidatorsReached)
		}
	}
}
