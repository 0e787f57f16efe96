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

// userAgent is what identify tells others; the version is the product's own.
const userAgent = "shardy"

// newHost makes the libp2p host: TCP, Noise and Yamux, by name and nothing else. No relay: others' traffic is not ours.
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
