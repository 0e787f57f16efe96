package node

import (
	"bytes"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// Phase is the state of block synchronisation.
type Phase string

// The phases of block synchronisation.
const (
	Asking  Phase = "asking"  // querying peers for their height, or fetching blocks
	Current Phase = "current" // up to date at the last check
	Behind  Phase = "behind"  // catching up failed; see Sync.Err
)

// Sync is the status of block synchronisation.
type Sync struct {
	Phase Phase
	Err   error
}

// Status is a snapshot of a node's state.
type Status struct {
	Role       consensus.Role
	Leader     []byte // public key of the leader; nil if this node does not vote
	Height     uint64
	Hash       ledger.Hash // hash of the last block's header
	Low        uint64      // height of the oldest retained block
	Snapshot   uint64      // height of the newest snapshot, or 0
	Genesis    ledger.Hash
	Heard      uint64 // highest block height known to exist
	Sync       Sync
	Pending    int    // uncommitted transactions in the engine's pool
	Waiting    int    // uncommitted transactions submitted to this node, whether it is a validator or an observer
	Dropped    uint64 // consensus messages dropped because a queue was full
	Restarts   uint64 // restarts of the ordering protocol since the engine was opened
	Accusing   int    // pending accusations
	Validators int    // size of the current validator set
	Version    uint64 // version of the current validator set
	Failure    error  // the fatal error, if the node has failed

	// PendingAge is the age of the oldest pending transaction that a block could execute, or 0. It is updated once
	// per heartbeat. Stalled reports that it has waited for 20 heartbeats without any block. On a follower that
	// reaches a quorum, those begin when the transaction can be gossiped again.
	PendingAge time.Duration
	Stalled    bool
	// NotVoting is the reason why a validator does not vote, with its remedy. Awaited lists the validators whose
	// upgrade it waits for.
	NotVoting string
	Awaited   [][]byte
}

// AwaitsBlock reports whether the node is a new validator that begins to vote after the next block.
func (n *Node) AwaitsBlock() bool {
	e := n.engine.Load()
	return e != nil && e.Status().Objection == consensus.ObjectionNewcomer
}

// Status returns the node's current status.
func (n *Node) Status() Status {
	c, set := n.chain.Status(), n.chain.Validators()
	s := Status{
		Role: consensus.Starting, Height: c.Height, Hash: c.Hash, Low: c.Low, Snapshot: c.Snapshot, Genesis: c.Genesis,
		Heard: max(n.highestKnown.Load(), c.Height), Sync: *n.sync.Load(), Waiting: n.pool.size(), Accusing: n.accuser.size(),
		Validators: len(set.GetValidators()), Version: set.GetVersion(),
	}
	s.PendingAge = n.progress.age()
	s.Stalled = n.progress.overdue(time.Now(), stallHeartbeats*n.cfg.Heartbeat)
	s.NotVoting, _ = n.awaiting.Load().(string)
	if e := n.engine.Load(); e != nil {
		es := e.Status()
		s.Role, s.Pending, s.Dropped, s.Restarts, s.Failure = es.Role, es.Pending, es.Dropped, es.Restarts, es.Err
		s.NotVoting = es.Objection
		for _, key := range e.Awaited() {
			s.Awaited = append(s.Awaited, key[:])
		}
		if !bytes.Equal(es.Leader[:], make([]byte, len(es.Leader))) {
			s.Leader = es.Leader[:]
		}
	}
	if err := n.failure.Load(); err != nil {
		s.Role, s.Failure = consensus.Failed, *err
	}
	return s
}
