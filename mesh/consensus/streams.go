package consensus

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Protocol is the libp2p protocol ID of the streams between validators. A stream carries frames,
// each prefixed with its length as a uvarint.
const Protocol protocol.ID = "/shardy/consensus/2.0.0"

// Timeouts and limits of streams.
const (
	streamOpenTimeout  = 5 * time.Second
	streamWriteTimeout = 10 * time.Second
	streamRetry        = 50 * time.Millisecond // initial backoff; doubles up to maxStreamRetry
	maxStreamRetry     = time.Second
	streamPenalty      = 5 * time.Second // ban after a protocol violation
	streamQueue        = 4096            // frames queued for one peer
)

// Streams is a Transport over libp2p. It uses one write-only stream to each validator and one
// read-only stream from each. The host authenticates the peer, and the validator set maps the peer
// ID to a voting key. If a validator's entry has no peer ID, the ID is derived from its key.
type Streams struct {
	host host.Host
	log  *slog.Logger

	receive  func(Key, []byte) error
	ctx      context.Context // cancelled by Close
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	notifiee network.Notifiee

	mu      sync.Mutex
	limit   int
	senders map[Key]*streamSender
	keys    map[peer.ID]Key
	inbound map[Key]network.Stream
	penalty map[Key]time.Time // time until which the peer's streams are refused
	closed  bool
}

// streamSender is the send queue for one peer. Its goroutine runs until cancel is called.
type streamSender struct {
	peer      peer.ID
	queue     chan []byte
	connected chan struct{} // signals a new connection to the peer; capacity 1
	cancel    context.CancelFunc

	mu     sync.Mutex
	queued int // in bytes
}

// NewStreams returns a Transport that uses h. The caller remains responsible for closing h.
func NewStreams(h host.Host, log *slog.Logger) *Streams {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Streams{
		host: h, log: log, senders: map[Key]*streamSender{}, keys: map[peer.ID]Key{}, inbound: map[Key]network.Stream{},
		penalty: map[Key]time.Time{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Receive sets the callback for incoming frames and starts accepting streams.
func (s *Streams) Receive(f func(Key, []byte) error) {
	s.receive = f
	s.host.SetStreamHandler(Protocol, s.handle)
	s.notifiee = &network.NotifyBundle{ConnectedF: func(_ network.Network, c network.Conn) { s.connected(c.RemotePeer()) }}
	s.host.Network().Notify(s.notifiee)
}

// connected ends the backoff of the sender to a newly connected peer.
func (s *Streams) connected(id peer.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.senders[s.keys[id]]; q != nil {
		select {
		case q.connected <- struct{}{}:
		default:
		}
	}
}

// peerOf returns a validator's peer ID.
func peerOf(v *ledgerv1.Validator) (peer.ID, error) {
	if len(v.GetPeer()) > 0 {
		if id, err := peer.IDFromBytes(v.Peer); err == nil {
			return id, nil
		}
		return peer.Decode(string(v.Peer))
	}
	k, err := crypto.UnmarshalEd25519PublicKey(v.GetKey())
	if err != nil {
		return "", err
	}
	return peer.IDFromPublicKey(k)
}

// Peers opens streams to new validators and closes the streams of removed ones. Validators accept
// streams only from each other, so a host that is not a validator opens none.
func (s *Streams) Peers(validators []*ledgerv1.Validator, maxFrame int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.limit = maxFrame
	keys := map[peer.ID]Key{}
	wanted := map[Key]peer.ID{}
	member := false
	for _, v := range validators {
		key, ok := KeyOf(v.GetKey())
		id, err := peerOf(v)
		if !ok || err != nil {
			s.log.Warn("validator has no usable peer ID", "validator", key, "err", err)
			continue
		}
		if id == s.host.ID() {
			member = true
			continue
		}
		keys[id], wanted[key] = key, id
		for _, a := range v.Addresses {
			if addr, err := multiaddr.NewMultiaddr(a); err == nil {
				s.host.Peerstore().AddAddr(id, addr, peerstore.PermanentAddrTTL)
			}
		}
	}
	if !member {
		clear(keys)
		clear(wanted)
	}
	s.keys = keys
	for key, sender := range s.senders {
		if wanted[key] != sender.peer {
			sender.cancel()
			delete(s.senders, key)
		}
	}
	for key, in := range s.inbound {
		if wanted[key] != in.Conn().RemotePeer() {
			_ = in.Reset()
		}
	}
	for key, id := range wanted {
		if s.senders[key] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(s.ctx)
		sender := &streamSender{peer: id, queue: make(chan []byte, streamQueue), connected: make(chan struct{}, 1), cancel: cancel}
		s.senders[key] = sender
		s.wg.Go(func() { s.sendLoop(ctx, sender) })
	}
}

// Send queues a frame.
func (s *Streams) Send(to Key, frame []byte) bool {
	s.mu.Lock()
	sender, limit := s.senders[to], s.limit
	s.mu.Unlock()
	return sender != nil && sender.put(frame, 2*limit)
}

func (q *streamSender) put(frame []byte, limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queued+len(frame) > limit {
		return false
	}
	select {
	case q.queue <- frame:
		q.queued += len(frame)
		return true
	default:
		return false
	}
}

func (q *streamSender) dequeued(frame []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queued -= len(frame)
}

// drain discards the queued frames, which are stale after the stream has failed.
func (q *streamSender) drain() {
	for {
		select {
		case f := <-q.queue:
			q.dequeued(f)
		default:
			return
		}
	}
}

// sendLoop writes queued frames to a peer, and reopens the stream with backoff, until ctx is done.
func (s *Streams) sendLoop(ctx context.Context, q *streamSender) {
	retry := streamRetry
	for ctx.Err() == nil {
		began := time.Now()
		if err := s.stream(ctx, q); err != nil && ctx.Err() == nil {
			s.log.Debug("stream to validator failed", "peer", q.peer, "err", err)
		}
		if time.Since(began) > 10*maxStreamRetry {
			retry = streamRetry
		}
		select {
		case <-ctx.Done():
		case <-q.connected:
			retry = streamRetry
		case <-time.After(retry):
			retry = min(2*retry, maxStreamRetry)
		}
		q.drain()
	}
}

// stream opens one stream and writes queued frames until it fails.
func (s *Streams) stream(ctx context.Context, q *streamSender) error {
	open, cancel := context.WithTimeout(ctx, streamOpenTimeout)
	st, err := s.host.NewStream(open, q.peer, Protocol)
	cancel()
	if err != nil {
		return err
	}
	defer st.Reset()
	if err := st.Scope().SetService(string(Protocol)); err != nil {
		return err
	}
	// The peer never writes, so the read returns only when the stream has ended.
	ended := make(chan error, 1)
	go func() {
		_, err := st.Read(make([]byte, 1))
		ended <- fmt.Errorf("closed by the peer: %w", errors.Join(err, io.EOF))
	}()
	defer func() {
		_ = st.Reset()
		<-ended
	}()
	// The first write also completes protocol negotiation, so that the peer knows of the stream
	// before it is needed.
	w := bufio.NewWriterSize(st, 64<<10)
	if err := flush(st, w); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-ended:
			ended <- err
			return err
		case f := <-q.queue:
			if err := s.write(st, w, q, f); err != nil {
				return err
			}
		}
	}
}

// write writes f and all frames that are currently queued, and then flushes.
func (s *Streams) write(st network.Stream, w *bufio.Writer, q *streamSender, f []byte) error {
	for n := len(q.queue); ; n-- {
		q.dequeued(f)
		var size [binary.MaxVarintLen64]byte
		if err := st.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil {
			return err
		}
		if _, err := w.Write(size[:binary.PutUvarint(size[:], uint64(len(f)))]); err != nil {
			return err
		}
		if _, err := w.Write(f); err != nil {
			return err
		}
		if n == 0 {
			return flush(st, w)
		}
		f = <-q.queue // This cannot block: n frames are queued and there is no other consumer.
	}
}

func flush(st network.Stream, w *bufio.Writer) error {
	if err := st.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil {
		return err
	}
	return w.Flush()
}

// handle reads an inbound stream until it fails. A newer stream from the same peer replaces an
// older one.
func (s *Streams) handle(st network.Stream) {
	key, ok := s.admit(st)
	if !ok {
		_ = st.Reset()
		return
	}
	defer s.wg.Done()
	err := s.read(key, st)
	s.mu.Lock()
	if s.inbound[key] == st {
		delete(s.inbound, key)
	}
	if errors.Is(err, ErrFrame) { // Set the ban before the reset, so that the peer cannot reconnect first.
		s.penalty[key] = time.Now().Add(streamPenalty)
		s.log.Warn("validator violated the protocol", "validator", key, "err", err)
	}
	s.mu.Unlock()
	_ = st.Reset()
}

func (s *Streams) admit(st network.Stream) (Key, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key, known := s.keys[st.Conn().RemotePeer()]
	if !known || s.closed || time.Now().Before(s.penalty[key]) || st.Scope().SetService(string(Protocol)) != nil {
		return Key{}, false
	}
	if old := s.inbound[key]; old != nil {
		_ = old.Reset()
	}
	s.inbound[key] = st
	s.wg.Add(1)
	return key, true
}

func (s *Streams) read(key Key, st network.Stream) error {
	r := bufio.NewReaderSize(st, 64<<10)
	for {
		s.mu.Lock()
		limit := s.limit
		s.mu.Unlock()
		frame, err := readFrame(r, limit)
		if err != nil {
			return err
		}
		if err := s.receive(key, frame); err != nil {
			return err
		}
	}
}

// readFrame reads one frame of at most limit bytes. For a large frame, it allocates memory as data
// arrives instead of trusting the length prefix.
func readFrame(r *bufio.Reader, limit int) ([]byte, error) {
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	if size == 0 || size > uint64(limit) {
		return nil, fmt.Errorf("%w: %d bytes, want 1 to %d", ErrFrame, size, limit)
	}
	if size <= 64<<10 {
		b := make([]byte, size)
		_, err := io.ReadFull(r, b)
		return b, err
	}
	var b bytes.Buffer
	if _, err := io.CopyN(&b, r, int64(size)); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// Close closes all streams. It does not close the host.
func (s *Streams) Close() error {
	s.host.RemoveStreamHandler(Protocol)
	if s.notifiee != nil {
		s.host.Network().StopNotify(s.notifiee)
	}
	s.cancel()
	s.mu.Lock()
	s.closed = true
	for _, in := range s.inbound {
		_ = in.Reset()
	}
	s.mu.Unlock()
	s.wg.Wait()
	return nil
}
