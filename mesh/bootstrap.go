package mesh

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// BootstrapPath is the HTTP path at which to mount BootstrapHandler.
const BootstrapPath = "/api/libp2p/bootstrap"

const (
	maxBootstrapBytes = 64 << 10
	maxBootstrapPeers = 16
)

// ErrBootstrap reports an unusable bootstrap response from another orchestrator.
var ErrBootstrap = errors.New("mesh: invalid bootstrap response")

// Bootstrap is the JSON response served at BootstrapPath.
type Bootstrap struct {
	PeerID    string   `json:"peer_id"`
	Chain     string   `json:"chain"`
	Addresses []string `json:"addresses"` // this orchestrator's multiaddrs, with /p2p
	Peers     []string `json:"peers"`     // multiaddrs of some connected peers, with /p2p
}

// Bootstrap returns the addresses of this orchestrator and of some of its peers.
func (m *Mesh) Bootstrap() Bootstrap {
	b := Bootstrap{PeerID: m.PeerID(), Chain: m.cfg.Chain, Addresses: []string{}, Peers: []string{}}
	for _, a := range m.host.Addrs() {
		b.Addresses = append(b.Addresses, a.String()+"/p2p/"+b.PeerID)
	}
	for _, id := range m.host.Network().Peers() {
		o, ok := m.presences.find(id) // List only peers that advertise their own address.
		if ok && len(o.Addresses) > 0 && len(b.Peers) < maxBootstrapPeers {
			b.Peers = append(b.Peers, o.Addresses[0]+"/p2p/"+o.Peer)
		}
	}
	return b
}

// BootstrapHandler returns a handler that serves Bootstrap as JSON for GET and HEAD requests.
func (m *Mesh) BootstrapHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed; use GET or HEAD", http.StatusMethodNotAllowed)
			return
		}
		b, err := json.Marshal(m.Bootstrap())
		if err != nil {
			http.Error(w, "cannot encode the response", http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_, _ = w.Write(b) // A write error means that the client has disconnected.
	})
}

// AskBootstrap fetches addresses from the bootstrap endpoint at url, for use in Config.Bootstrap.
// It fails if the orchestrator there is not on the given chain.
func AskBootstrap(ctx context.Context, client *http.Client, url, chain string) ([]string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBootstrap, err)
	}
	resp, err := client.Do(r)
	if err != nil {
		return nil, fmt.Errorf("mesh: bootstrap: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w: %s", ErrBootstrap, resp.Status)
	}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxBootstrapBytes+1))
	if err != nil {
		return nil, fmt.Errorf("mesh: bootstrap: %w", err)
	}
	return parseBootstrap(raw, chain)
}

// parseBootstrap decodes a bootstrap response and returns its addresses, which are all valid
// multiaddrs with /p2p.
func parseBootstrap(raw []byte, chain string) ([]string, error) {
	var b Bootstrap
	if len(raw) > maxBootstrapBytes {
		return nil, fmt.Errorf("%w: more than %d bytes", ErrBootstrap, maxBootstrapBytes)
	}
	if err := json.Unmarshal(raw, &b); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBootstrap, err)
	}
	if b.Chain != chain {
		return nil, fmt.Errorf("%w: chain %q, want %q", ErrBootstrap, b.Chain, chain)
	}
	if len(b.Addresses) > 2*maxBootstrapPeers || len(b.Peers) > maxBootstrapPeers {
		return nil, fmt.Errorf("%w: too many entries (%d addresses, %d peers)", ErrBootstrap, len(b.Addresses), len(b.Peers))
	}
	all := append(b.Addresses, b.Peers...)
	if _, err := AddrInfos(all); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBootstrap, err)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: no addresses", ErrBootstrap)
	}
	return all, nil
}
