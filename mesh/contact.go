package mesh

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// bootstrapLoop asks a bootstrap endpoint for addresses until a connection succeeds. After that, the mesh remembers
// its peers by itself.
func (m *Mesh) bootstrapLoop(ctx context.Context, url string) {
	for wait := 250 * time.Millisecond; ; wait = min(2*wait, 30*time.Second) {
		_, err := m.connectVia(ctx, url)
		if err == nil || ctx.Err() != nil {
			return
		}
		if wait > time.Second {
			m.cfg.Logger.Warn("cannot connect to any peer through this bootstrap address yet", "bootstrap", url, "error", err)
		}
		if ctxtime.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// connectVia connects to the first reachable address that a bootstrap endpoint lists. It returns the peer that is
// listed first, which is the endpoint's own orchestrator, even if it cannot connect.
func (m *Mesh) connectVia(ctx context.Context, url string) (first peer.ID, _ error) {
	client := &http.Client{Timeout: m.cfg.DialTimeout}
	addresses, err := AskBootstrap(ctx, client, url, m.cfg.Chain)
	if err != nil {
		return "", err
	}
	if info, err := peer.AddrInfoFromString(addresses[0]); err == nil {
		first = info.ID
	}
	err = ErrBootstrap
	for _, a := range addresses {
		dialErr := m.Connect(ctx, a)
		if dialErr == nil {
			return first, nil
		}
		err = errors.Join(err, dialErr)
	}
	return first, err
}

// A Contact is a peer that may know more of the chain than this orchestrator.
type Contact struct {
	ID         peer.ID // empty if its bootstrap endpoint has not answered
	Name       string  // its bootstrap URL without credentials, or its ID
	Configured bool    // it is in Config.Bootstrap or Config.BootstrapURLs
}

// Contact dials the configured peers and the best stored ones once, whatever their backoff. It returns them together
// with the connected peers, whether they were reached or not. It leaves out those that may not connect.
func (m *Mesh) Contact(ctx context.Context) []Contact {
	all := make([]Contact, len(m.cfg.BootstrapURLs))
	var g errgroup.Group
	g.SetLimit(parallelDials)
	for i, url := range m.cfg.BootstrapURLs {
		all[i] = Contact{Name: safetext.RedactURL(strings.TrimSuffix(url, BootstrapPath)), Configured: true}
		g.Go(func() error {
			all[i].ID, _ = m.connectVia(ctx, url) // The caller notices a peer that is not connected.
			return nil
		})
	}
	var known []Contact
	add := func(id peer.ID, configured bool) {
		if slices.ContainsFunc(known, func(c Contact) bool { return c.ID == id }) {
			return
		}
		known = append(known, Contact{ID: id, Name: id.String(), Configured: configured})
		g.Go(func() error {
			_ = m.connect(ctx, id, append(m.dials.addresses(id), m.store.addresses(id)...)) // as above
			return nil
		})
	}
	for id := range m.dials.bootstrap {
		add(id, true)
	}
	for _, p := range m.store.best(exportedPeers) {
		if id, err := peer.Decode(p.Peer); err == nil {
			add(id, false)
		}
	}
	for _, id := range m.host.Network().Peers() {
		add(id, false)
	}
	_ = g.Wait() // The goroutines always return nil.
	return slices.DeleteFunc(append(all, known...), func(c Contact) bool {
		return c.ID == m.self || c.ID != "" && !m.gater.allows(c.ID)
	})
}
