package mesh

import (
	"context"
	"fmt"

	dht "github.com/libp2p/go-libp2p-kad-dht"
	"github.com/libp2p/go-libp2p/p2p/discovery/mdns"
)

const mdnsService = "_shardy._udp"

// startDiscovery starts the Kademlia DHT and mDNS, if they are enabled. The DHT is used only to
// find peers; it stores neither values nor provider records.
func (m *Mesh) startDiscovery() error {
	if !m.cfg.NoDHT {
		routes, err := dht.New(
			m.host,
			dht.Mode(dht.ModeServer),
			dht.ProtocolPrefix("/shardy"),
			dht.DisableValues(),
			dht.DisableProviders(),
		)
		if err != nil {
			return fmt.Errorf("mesh: routing table: %w", err)
		}
		m.routes = routes
		// This does not block; it only triggers a background refresh.
		if err := routes.Bootstrap(context.Background()); err != nil {
			return fmt.Errorf("mesh: routing table: %w", err)
		}
	}
	if m.cfg.MDNS {
		local := mdns.NewMdnsService(m.host, mdnsService, m)
		if err := local.Start(); err != nil {
			return fmt.Errorf("mesh: mdns: %w", err)
		}
		m.mdns = local
	}
	return nil
}
