package mesh

import (
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/metrics"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"

	"github.com/shardy-network/orchestrator/mesh/endpoint"
)

// userAgent is the name sent by the identify protocol. Config.Version is appended to it.
const userAgent = "shardy"

// newHost creates the libp2p host with TCP, Noise and Yamux only. It does not relay traffic for
// other peers.
func newHost(c Config, g *connGater, bandwidth metrics.Reporter) (host.Host, error) {
	key, err := privateKey(c.Key)
	if err != nil {
		return nil, err
	}
	resources, err := newResources(c)
	if err != nil {
		return nil, err
	}
	connections, err := connmgr.NewConnManager(c.LowPeers, c.HighPeers, connmgr.WithGracePeriod(20*time.Second))
	if err != nil {
		return nil, fmt.Errorf("mesh: connection manager: %w", err)
	}
	agent := userAgent
	if c.Version != "" {
		agent += "/" + c.Version
	}
	announce, err := multiaddrs(c.Announce)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	h, err := endpoint.New(endpoint.Config{
		Key: key, UserAgent: agent, Gater: g, Connections: connections, Resources: resources, Bandwidth: bandwidth,
		DialTimeout: c.DialTimeout, Announce: announce,
	})
	if err != nil {
		return nil, fmt.Errorf("mesh: host: %w", err)
	}
	listen, err := multiaddrs(c.Listen)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrConfig, err), h.Close())
	}
	if err := endpoint.Listen(h, listen...); err != nil {
		return nil, errors.Join(fmt.Errorf("mesh: %w", err), h.Close())
	}
	return h, nil
}
