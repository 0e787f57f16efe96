package mesh

import (
	"sync"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// validatorPeers caches the peer IDs of the current validator set.
type validatorPeers struct {
	current func() *ledgerv1.ValidatorSet // Ports.Validators; may be nil

	mu      sync.Mutex
	set     *ledgerv1.ValidatorSet // the set from which ids and ordered were derived
	ids     map[peer.ID]bool
	ordered []peer.ID
}

// refresh updates the cache if set has changed. The caller must hold mu.
func (m *validatorPeers) refresh(set *ledgerv1.ValidatorSet) {
	if set == m.set || set.GetVersion() == m.set.GetVersion() && len(set.GetValidators()) == len(m.ordered) {
		return
	}
	m.set, m.ids, m.ordered = set, map[peer.ID]bool{}, nil
	for _, v := range set.GetValidators() {
		if id, err := PeerOf(v.GetKey()); err == nil && !m.ids[id] {
			m.ids[id] = true
			m.ordered = append(m.ordered, id)
		}
	}
}

func (m *validatorPeers) has(id peer.ID) bool {
	if m.current == nil {
		return false
	}
	set := m.current()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refresh(set)
	return m.ids[id]
}

func (m *validatorPeers) all() []peer.ID {
	if m.current == nil {
		return nil
	}
	set := m.current()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refresh(set)
	return m.ordered
}

// IsValidator reports whether a peer is in the current validator set.
func (m *Mesh) IsValidator(id peer.ID) bool { return m.validators.has(id) }

// ForValidators wraps a stream handler so that streams from peers that are not validators are
// reset. It is meant for the consensus protocol.
func (m *Mesh) ForValidators(handle network.StreamHandler) network.StreamHandler {
	return func(s network.Stream) {
		if !m.validators.has(s.Conn().RemotePeer()) {
			m.gater.refused.Add(1)
			_ = s.ResetWithError(network.StreamGated)
			return
		}
		handle(s)
	}
}
