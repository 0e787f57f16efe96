package dashboard

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// fakeMesh is a Mesh that returns a fixed response.
type fakeMesh struct{ *operatorv1.GetMeshResponse }

func (k fakeMesh) GetMesh(context.Context, *operatorv1.GetMeshRequest) (*operatorv1.GetMeshResponse, error) {
	return k.GetMeshResponse, nil
}

// ledgerIDs holds the transaction IDs, job IDs and keys that newLedgerFixture creates.
type ledgerIDs struct {
	settlement, slash, votes, checkpoints, results, anchor, void, validators, refused, many, batch []byte
	paidJob, lockedJob, unpaidJob, openJob                                                         string
	slashedWorker, rich, client                                                                    ed25519.PrivateKey
}

// newLedgerFixture returns a fixture whose ledger contains many kinds of actions, evidence and
// failures.
func newLedgerFixture(t testing.TB, change func(*Deps)) (*fixture, *fakeLedger, ledgerIDs) {
	m := &fakeLedger{}
	s := newFixture(t, func(d *Deps) {
		d.Ledger, d.Mesh = m, fakeMesh{testMesh()}
		if change != nil {
			change(d)
		}
	})
	w := s.sim
	s.addWorkers()
	var all ledgerIDs
	all.client = seedKey(70)
	*m = *newFakeLedger(t, time.Now().Add(-3*time.Minute).UnixMicro(), append(slices.Clone(w.workers), all.client), nil) //nolint:govet // the mutex is not in use yet
	own := m.keys[0]
	all.slashedWorker, all.rich = w.workers[3], w.workers[7]
	jobs := make([]string, 4)
	for i := range jobs {
		jobs[i] = w.submit(nil)
	}
	w.runAllTasks()
	all.openJob = w.submit(nil)
	all.paidJob, all.lockedJob, all.unpaidJob = jobs[0], jobs[1], jobs[3]
	m.mustCommit(all.client, transferAction(public(w.workers[0]), 1_250_000), transferAction(public(w.workers[1]), 90_000))
	all.settlement = m.mustCommit(own, escrowAction(jobs[0], 10_000_000), settlementAction(newDecision(jobs[0], []ed25519.PrivateKey{w.workers[0], w.workers[6]}), 51_200))
	m.mustCommit(own, escrowAction(jobs[1], 4_000_000))
	all.anchor = m.mustCommit(own, &ledgerv1.Action{Kind: &ledgerv1.Action_LogAnchor{LogAnchor: &ledgerv1.LogAnchor{Checkpoint: signedCheckpoint(t, own, 8_120, 1)}}})
	verdict := newDecision(jobs[2], []ed25519.PrivateKey{w.workers[1], w.workers[5], w.workers[6], w.workers[7]}, w.workers[2], w.workers[3])
	m.mustCommit(own, escrowAction(jobs[2], 4_000_000), settlementAction(verdict, 51_200))
	all.slash = m.mustCommit(own, slashAction(verdict))
	m.mustCommit(w.workers[5], &ledgerv1.Action{Kind: &ledgerv1.Action_Unstake{Unstake: &ledgerv1.Unstake{Amount: 400_000_000}}},
		&ledgerv1.Action{Kind: &ledgerv1.Action_StakeSet{StakeSet: &ledgerv1.StakeSet{Stake: 3_100_000_001}}})
	void, err := proto.Marshal(&ledgerv1.SlashVoidBody{Orchestrator: public(own), Job: jobs[2], Worker: public(w.workers[2])})
	if err != nil {
		t.Fatal(err)
	}
	all.void = m.mustCommit(m.keys[1], &ledgerv1.Action{Kind: &ledgerv1.Action_VoidSlash{VoidSlash: &ledgerv1.SlashVoid{
		Body: void, Approvals: m.approve(seal.VoidText(testChain, void), 0, 1, 2, 3),
	}}})
	poor := m.tx(all.client, transferAction(public(own), 1), transferAction(public(own), 1<<40))
	m.addBlock(poor, m.tx(own, transferAction(public(all.client), 5_000)), m.tx(seedKey(99), transferAction(public(own), 1)))
	id := poor.ID()
	all.refused = bytes.Clone(id[:])
	all.results = m.mustCommit(all.client, equivocationAction(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Results{Results: &ledgerv1.ResultPair{
		Job: jobs[3], Module: testModule[:], Input: testInput[:], First: signedResult(jobs[3], w.workers[4], 1, 7), Second: signedResult(jobs[3], w.workers[4], 1, 8),
	}}}))
	all.checkpoints = m.mustCommit(all.client, equivocationAction(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Checkpoints{Checkpoints: &ledgerv1.CheckpointPair{
		Orchestrator: public(all.client), First: signedCheckpoint(t, all.client, 512, 1), Second: signedCheckpoint(t, all.client, 512, 2),
	}}}))
	all.votes = m.mustCommit(own, twoVotes(m.keys[4], m.Height()))
	m.mustCommit(own, escrowAction("a job of long ago", 7_000), &ledgerv1.Action{Kind: &ledgerv1.Action_Refund{Refund: &ledgerv1.Refund{
		Job: "a job of long ago", Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM,
	}}})
	var crowd []ledger.Checked
	for i := range 130 {
		crowd = append(crowd, m.tx(own, transferAction(public(seedKey(200+i)), uint64(10_000+i*i))))
	}
	moved, err := proto.Marshal(&ledgerv1.ValidatorChangeBody{Version: 3, Add: []*ledgerv1.Validator{{
		Key: public(m.keys[3]), Name: "west", Peer: []byte{3}, Addresses: []string{"/dns4/west.example/tcp/7430", "/ip4/192.0.2.44/tcp/7430"},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	west := m.tx(m.keys[3], &ledgerv1.Action{Kind: &ledgerv1.Action_ValidatorSet{ValidatorSet: &ledgerv1.ValidatorChange{
		Body: moved, Approvals: m.approve(seal.ValidatorsText(testChain, moved), 0, 2, 3),
	}}})
	id = west.ID()
	all.validators = bytes.Clone(id[:])
	var actions []*ledgerv1.Action
	for i := range 32 {
		job := fmt.Sprintf("batched-%d", i)
		actions = append(actions, escrowAction(job, 1_000_000), settlementAction(newDecision(job, []ed25519.PrivateKey{w.workers[0], w.workers[6]}), 51_200))
	}
	batch := m.tx(own, actions...)
	id = batch.ID()
	all.batch = bytes.Clone(id[:])
	m.addBlock(append(crowd, west, batch)...)
	id = crowd[128].ID()
	all.many = bytes.Clone(id[:])
	m.absent = 2
	for range 60 {
		m.addBlock()
	}
	m.status = &operatorv1.SettlementStatus{
		Position: 8_102, LogHead: 8_120, LagSeconds: 18, Paid: 1_204, Refused: 2, Unpaid: 3, Open: 7, Waiting: 18, Sent: 2, Doubts: 1, LastRefusal: "insufficient balance: 90 to pay, 12 in escrow",
	}
	s.waitForModel()
	return s, m, all
}

// approve returns the signatures of text by the validators with the given indexes.
func (m *fakeLedger) approve(text []byte, validators ...int) (out []*ledgerv1.ValidatorSignature) {
	for _, i := range validators {
		out = append(out, &ledgerv1.ValidatorSignature{Validator: public(m.keys[i]), Signature: ed25519.Sign(m.keys[i], text)})
	}
	return out
}

// signedCheckpoint returns a log checkpoint signed with key.
func signedCheckpoint(t testing.TB, key ed25519.PrivateKey, size int64, root byte) []byte {
	t.Helper()
	b, err := checkpoint.Sign(checkpoint.Head{Origin: checkpoint.Origin(public(key)), Size: size, Root: sha256.Sum256([]byte{root})}, key)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func testMesh() *operatorv1.GetMeshResponse {
	since := time.Now().Add(-26 * time.Hour).UnixMicro()
	peer := func(id, node string, validator bool, latency int64, score float64, height uint64, direction string) *operatorv1.MeshPeer {
		return &operatorv1.MeshPeer{
			Peer: "12D3KooW" + id, Node: node, Validator: validator, Addresses: []string{"/ip4/192.0.2.7/tcp/7430"}, Direction: direction, SinceUs: since, LatencyUs: latency,
			Score: score, Height: height, Agent: "shardy/1.2.3", BytesIn: 41_000_000, BytesOut: 39_200_000,
		}
	}
	return &operatorv1.GetMeshResponse{
		Peer: "12D3KooWNorthNorthNorthNorthNorthNorthNorthNorth01", ChainId: testChain, Node: "north", Version: "1.2.3", SinceUs: since, Validator: true, Height: 74,
		Listen: []string{"/ip4/192.0.2.1/tcp/7430/p2p/12D3KooWNorthNorthNorthNorthNorthNorthNorthNorth01", "/dns4/north.example/tcp/7430/p2p/12D3KooWNorthNorthNorthNorthNorthNorthNorthNorth01"},
		Peers: []*operatorv1.MeshPeer{
			peer("EastEastEastEastEastEastEastEastEastEastEast02", "east", true, 830, 12.4, 74, "outbound"),
			peer("SouthSouthSouthSouthSouthSouthSouthSouthSout03", "south", true, 41_250, 11.9, 73, "inbound"),
			peer("WatcherWatcherWatcherWatcherWatcherWatcherWa04", "lisbon", false, 0, -3.5, 70, "inbound"),
		},
		Topics: []*operatorv1.MeshTopic{
			{Name: "shardy.presence.v1", Peers: 3, Accepted: 90_211, Published: 31_004, Bytes: 21_000_000, Duplicates: 120_422, Ignored: 4},
			{Name: "shardy.blockchain.transactions.v1", Peers: 3, Accepted: 4_120, Published: 1_388, Bytes: 9_310_000, Duplicates: 5_012, Rejected: 2, Ignored: 9, Throttled: 3},
			{Name: "shardy.block.announce.v1", Peers: 3, Accepted: 73, Published: 1, Bytes: 31_000, Duplicates: 140},
		},
		Orchestrators: []*operatorv1.MeshOrchestrator{
			{Peer: "12D3KooWEast", Key: public(seedKey(1)), Validator: true, Node: "east", Version: "1.2.3", Height: 74, Idle: []uint32{3, 1, 0}, FreeCredits: 9, SeenUs: time.Now().UnixMicro()},
			{Peer: "12D3KooWLisbon", Key: public(seedKey(40)), Node: "lisbon", Version: "1.2.2", Height: 70, Idle: []uint32{12, 4, 2}, FreeCredits: 44, SeenUs: time.Now().Add(-4 * time.Second).UnixMicro()},
		},
		Validators: 4, ValidatorsReached: 2, Routes: 5, Known: 9, Refused: 12, Cut: 1, Queued: 0, BytesIn: 123_000_000, BytesOut: 117_600_000,
	}
}
