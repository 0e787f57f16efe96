package kurrenttest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

const (
	clusterName    = "cluster.test" // the DNS name of all nodes
	clusterAddress = clusterName + ":2113"
	socketBuffer   = 64 << 10 // bytes in each direction of a connection in memory
)

// Client is the network between one client and the cluster. It has faults of its own.
type Client struct {
	c *Cluster

	// The cluster's mutex guards the following fields.
	blocked []bool // by node
	delay   time.Duration
	lookups int             // the number of times that clusterName has been resolved
	conns   context.Context // cancelled by Reset
	reset   context.CancelFunc
}

// NewClient returns the network of a further client.
func (c *Cluster) NewClient() *Client {
	k := &Client{c: c, blocked: make([]bool, len(c.nodes))}
	k.conns, k.reset = context.WithCancel(c.ctx)
	return k
}

// Block stops all bytes between the client and a node, without closing any connection.
func (k *Client) Block(node int) { k.c.change(func() { k.blocked[node] = true }) }

// Unblock reverses Block.
func (k *Client) Unblock(node int) { k.c.change(func() { k.blocked[node] = false }) }

// DelayNewLeader blocks the winner of each election for the given time, so that this client reaches
// it later than others.
func (k *Client) DelayNewLeader(d time.Duration) { k.c.change(func() { k.delay = d }) }

// Reset closes the client's connections.
func (k *Client) Reset() {
	k.c.change(func() {
		k.reset()
		k.conns, k.reset = context.WithCancel(k.c.ctx)
	})
}

// Dial connects to a node in memory. It implements kurrent.Network. The cluster's DNS name
// resolves to each node in turn.
func (k *Client) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c := k.c
	c.mu.Lock()
	id := slices.IndexFunc(c.nodes, func(n *node) bool { return n.addr == addr })
	if addr == clusterAddress {
		id = k.lookups % len(c.nodes)
		k.lookups++
	}
	c.mu.Unlock()
	if id < 0 {
		return nil, fmt.Errorf("dial %s: no such host", addr)
	}
	ln := bufconn.Listen(socketBuffer)
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, _ := ln.Accept() // This fails only if the dial does.
		accepted <- conn
	}()
	conn, err := ln.DialContext(ctx)
	if err != nil {
		_ = ln.Close()
		return nil, err
	}
	if !k.connect(c.nodes[id], <-accepted) {
		return nil, fmt.Errorf("dial %s: connection refused", addr)
	}
	return conn, nil
}

// listen gives the node a loopback port. The port stays open while the node is dead, so that no
// other process can take it.
func (n *node) listen(t testing.TB) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.addr = ln.Addr().String()
	context.AfterFunc(n.c.ctx, func() { _ = ln.Close() })
	k := n.c.NewClient()
	n.c.work.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			k.connect(n, conn)
		}
	})
}

// connect relays between a client's connection and a node. If the node is dead, it closes the
// connection and returns false.
func (k *Client) connect(n *node, outer net.Conn) bool {
	k.c.mu.Lock()
	p, conns := n.process, k.conns
	k.c.mu.Unlock()
	var inner net.Conn
	if p != nil {
		inner, _ = p.listener.DialContext(p.ctx) // This fails only if the node has just died.
	}
	if inner == nil {
		_ = outer.Close()
		return false
	}
	k.c.work.Go(func() {
		closeBoth := func() { _, _ = inner.Close(), outer.Close() }
		defer context.AfterFunc(p.ctx, func() { _ = inner.Close() })()
		defer context.AfterFunc(conns, closeBoth)()
		var both sync.WaitGroup
		both.Go(func() { k.relay(conns, n, inner, outer); closeBoth() })
		both.Go(func() { k.relay(conns, n, outer, inner); closeBoth() })
		both.Wait()
	})
	return true
}

// relay copies bytes until either connection ends. A fault delays the bytes, and the end too.
func (k *Client) relay(ctx context.Context, n *node, to, from net.Conn) {
	buf := make([]byte, 16<<10)
	for {
		size, err := from.Read(buf)
		if k.awaitPath(ctx, n) != nil || err != nil {
			return
		}
		if _, err := to.Write(buf[:size]); err != nil {
			return
		}
	}
}

// awaitPath waits until bytes can pass between the client and a node.
func (k *Client) awaitPath(ctx context.Context, n *node) error {
	c := k.c
	var wakeAt time.Time
	return c.await(ctx, func() bool {
		if end := c.electedAt.Add(k.delay); n.id == c.leader && time.Now().Before(end) {
			if !end.Equal(wakeAt) {
				wakeAt = end
				c.changeAfter(time.Until(end), func() {})
			}
			return false
		}
		return !n.frozen && !n.offline && !k.blocked[n.id]
	})
}

// newCertificate returns a self-signed certificate for all nodes, and the file that holds it. It is
// also valid at the time of a synctest bubble.
func newCertificate(t testing.TB) (tls.Certificate, string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(10, 0, 0),
		DNSNames: []string{clusterName, "*." + clusterName}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, file
}
