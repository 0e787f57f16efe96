package main

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// These are the ledger's parameters. The minimum price of a replica and the workers' stake match
// those of the shardy demo command.
const (
	chain       = "sim"
	price       = 1000
	workerStake = 500_000_000
	blockUs     = 1_000_000 // block interval in µs
	confirms    = 1024      // maximum number of slashes that the referee confirms per block
)

// simLedger is a ledger with one operator, which pays and slashes through the real settlement code.
// The methods observe and recordResult do nothing on a nil *simLedger.
type simLedger struct {
	operator ed25519.PrivateKey
	keys     map[string]ed25519.PrivateKey // by the worker's public key
	settler  *settle.Settler
	state    ledger.State
	at       events.Position
	right    [32]byte // checksum of the correct result
	nextUs   int64
}

// keyOf derives the key of the n-th participant.
func keyOf(secret []byte, n uint64) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, secret)
	binary.BigEndian.PutUint64(seed[8:], n)
	return ed25519.NewKeyFromSeed(seed)
}

func newSimLedger(secret []byte, workers []ed25519.PrivateKey) (*simLedger, error) {
	m := &simLedger{operator: keyOf(secret, 1<<63), keys: map[string]ed25519.PrivateKey{}}
	m.right = proof.Checksum(eventv1.ResultStatus_RESULT_STATUS_OK, 1, [32]byte(right.Sha256))
	sender := m.operator.Public().(ed25519.PublicKey)
	p := ledger.DefaultParams()
	g := &ledgerv1.Genesis{
		ChainId: chain, Params: p, Validators: []*ledgerv1.Validator{{Key: sender}},
		Endowments: []*ledgerv1.Endowment{{Key: sender, Balance: ledger.MaxSupply / 4, Stake: p.MinValidatorStake}},
	}
	for _, key := range workers {
		public := key.Public().(ed25519.PublicKey)
		m.keys[string(public)] = key
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: public, Stake: workerStake})
	}
	b, err := proto.Marshal(g)
	if err != nil {
		return nil, err
	}
	if m.state, _, err = ledger.Genesis(b); err != nil {
		return nil, err
	}
	m.settler, err = settle.New(settle.Config{
		Chain: chain, Sender: sender, Prices: settle.Schedule{PerMegafuel: 10, Least: price}, BonusPpm: p.StakeBonusPpm,
	})
	return m, err
}

func (m *simLedger) observe(to actors.Address, facts ...events.Fact) {
	if m == nil {
		return
	}
	for _, f := range facts {
		m.at++
		m.settler.Hear(m.at, to.Stream(), f)
	}
}

// recordResult signs a worker's result and passes the slot's dispatch and result events to the
// settlement code.
func (m *simLedger) recordResult(job string, slot uint32, worker []byte, output *eventv1.BlobRef) {
	if m == nil {
		return
	}
	signed := proof.Statement{
		Job: job, Slot: slot, Token: 1, Module: [32]byte(work.Module), Input: [32]byte(work.Input.Sha256),
		Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1, Output: [32]byte(output.Sha256),
	}.Sign(m.keys[string(worker)])
	m.observe(actors.SlotAddress(job, slot), &eventv1.AssignmentDispatched{Attempt: 1, Worker: worker, Token: 1},
		&eventv1.ResultReturned{Attempt: 1, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: output, Fuel: 1, Attestation: signed})
}

// block produces a block that pays or slashes for the verdicts since the previous block. It returns
// the number of referee runs that were needed to confirm the slashes.
func (m *simLedger) block(nowUs int64) (refereed int64, err error) {
	m.nextUs = nowUs + blockUs
	for _, d := range m.settler.Doubts(confirms) {
		m.settler.Confirm(d.Job, m.right)
		refereed++
	}
	m.settler.Seal()
	var pool []ledger.Checked
	for _, body := range m.settler.Sent() {
		b, err := proto.Marshal(seal.SignTransaction(body, m.operator))
		if err != nil {
			return refereed, err
		}
		c, err := ledger.Check(chain, b)
		if err != nil {
			return refereed, err
		}
		pool = append(pool, c)
	}
	next, err := m.state.Propose(nowUs, m.operator.Public().(ed25519.PublicKey), pool)
	if err != nil {
		return refereed, err
	}
	m.state = next.State
	if refused := m.settler.Committed(m.state.Height(), next.Receipts); len(refused) > 0 {
		return refereed, fmt.Errorf("the ledger refused job %s: %s", refused[0].Job, refused[0].Detail)
	}
	return refereed, nil
}

// finish produces blocks until all verdicts are settled.
func (m *simLedger) finish(nowUs int64) (refereed int64, err error) {
	for {
		n, err := m.block(nowUs)
		refereed += n
		if _, waiting, sent := m.settler.Open(); err != nil || waiting+sent == 0 {
			return refereed, err
		}
		nowUs += blockUs
	}
}

// gain returns a worker's net income since genesis, as a multiple of the price of one replica.
func (m *simLedger) gain(worker []byte) float64 {
	a, _ := m.state.Account(worker)
	return (float64(a.GetBalance()) + float64(a.GetStake()) - workerStake) / price
}
