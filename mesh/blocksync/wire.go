package blocksync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio/pbio"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/chain"
)

// Protocol limits.
const (
	MaxRange      = 128     // blocks per response
	MaxRangeBytes = 4 << 20 // bytes of blocks per response; the first block is always sent

	maxRequest  = 1 << 10
	maxResponse = chain.MaxBlockBytes + 16
	maxManifest = chain.MaxManifestBytes + 16
	maxChunk    = ledger.MaxChunkBytes + 16
	maxChanges  = chain.MaxChangesBytes + 16
)

// Errors returned by a Client.
var (
	// ErrLiar reports data that no honest peer would send. The peer is banned for Config.Ban.
	ErrLiar = errors.New("blocksync: peer sent provably invalid data")
	// ErrBusy reports that the peer is at one of its limits. The request may be retried.
	ErrBusy = errors.New("blocksync: peer is busy")
	// ErrNotThere reports that one peer lacks the requested data or has pruned it.
	ErrNotThere = errors.New("blocksync: peer does not have the requested data")
	// ErrNobody reports that every available peer was tried without success.
	ErrNobody = errors.New("blocksync: no peer has the missing data")
	// ErrNoTarget reports that the height to sync to is unknown.
	ErrNoTarget  = errors.New("blocksync: too few peers report the chain height")
	errMalformed = errors.New("malformed message")
)

// Timeouts bounds the time spent waiting for a peer. A field that is zero selects its default.
type Timeouts struct {
	Open    time.Duration // for opening a stream; default 5 s
	Message time.Duration // for one whole message; default 10 s
	Total   time.Duration // for a whole response; default 60 s
	Status  time.Duration // for a status request, and for a server's wait to read the disk; default 3 s
}

func (p Timeouts) withDefaults() Timeouts {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&p.Open, 5*time.Second)
	def(&p.Message, 10*time.Second)
	def(&p.Total, time.Minute)
	def(&p.Status, 3*time.Second)
	return p
}

// readMessage reads one message of at most limit bytes. It rejects a longer message without
// allocating memory for it.
func readMessage(r io.Reader, limit int, m proto.Message) error {
	err := pbio.NewDelimitedReader(r, limit).ReadMsg(m)
	if errors.Is(err, io.ErrShortBuffer) || errors.Is(err, proto.Error) {
		return fmt.Errorf("%w: %w", errMalformed, err)
	}
	return err
}

// call is a request whose response is being read.
type call struct {
	stream  network.Stream
	reader  pbio.Reader
	message time.Duration
	end     time.Time
}

// sendRequest opens a stream and sends its only request. The stream is reset when ctx is done. The
// caller must call the returned function to release the stream.
func sendRequest(ctx context.Context, h host.Host, to peer.ID, id protocol.ID, p Timeouts, limit int, request proto.Message) (*call, func(), error) {
	opening, cancel := context.WithTimeout(ctx, p.Open)
	defer cancel()
	s, err := h.NewStream(opening, to, id)
	if err != nil {
		return nil, nil, fmt.Errorf("open stream to %s: %w", to, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = s.Reset() })
	done := func() {
		stop()
		_ = s.Reset() // The caller has read all that it needs.
	}
	c := &call{stream: s, reader: pbio.NewDelimitedReader(s, limit), message: p.Message, end: time.Now().Add(p.Total)}
	err = s.SetWriteDeadline(time.Now().Add(p.Message))
	if err == nil {
		err = pbio.NewDelimitedWriter(s).WriteMsg(request)
	}
	if err == nil {
		err = s.CloseWrite()
	}
	if err != nil {
		done()
		return nil, nil, fmt.Errorf("send request to %s: %w", to, err)
	}
	return c, done, nil
}

// next reads the next message of the response, which must arrive completely within
// Timeouts.Message.
func (c *call) next(m proto.Message) error {
	deadline := time.Now().Add(c.message)
	if c.end.Before(deadline) {
		deadline = c.end
	}
	if err := c.stream.SetReadDeadline(deadline); err != nil {
		return err
	}
	err := c.reader.ReadMsg(m)
	if errors.Is(err, io.ErrShortBuffer) || errors.Is(err, proto.Error) {
		return fmt.Errorf("%w: %w", ErrLiar, err)
	}
	return err
}

// The protocol IDs.
const (
	blocksProtocol   = mesh.BlockSyncProtocol
	snapshotProtocol = mesh.SnapshotProtocol
)
