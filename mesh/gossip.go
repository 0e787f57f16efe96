package mesh

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
)

const (
	validateQueue = 1_024 // messages waiting for signature verification
	outboundQueue = 1_024 // RPCs waiting to be sent to one peer
	readerQueue   = 512   // messages waiting for a Ports callback
	// how long pubsub remembers message IDs; see Config.Remember for transactions and blocks
	seenTTL       = 2 * time.Minute
	maxControl    = 128 << 10 // bytes of control messages in an RPC
	maxSubscribed = 16        // subscriptions in an RPC
	scoresEvery   = time.Second
)

// RepeatAfter is the time after which a gossip message can be published again. Until then pubsub may drop it as a
// duplicate: it forgets expired message IDs only once a minute. The rest allows for the message's time in transit.
const RepeatAfter = seenTTL + time.Minute + 10*time.Second

// gossipProtocols omits floodsub and gossipsub 1.0, which have no peer scoring.
var gossipProtocols = []protocol.ID{pubsub.GossipSubID_v13, pubsub.GossipSubID_v12, pubsub.GossipSubID_v11}

// gossip wraps pubsub and the three topics.
type gossip struct {
	ps      *pubsub.PubSub
	topics  map[string]*pubsub.Topic // immutable
	subs    map[string]*pubsub.Subscription
	limits  *rateLimits
	traffic *traffic

	mu     sync.Mutex
	scores map[peer.ID]float64 // pubsub's latest snapshot
}

// newGossip starts pubsub and joins the presence topic and each topic whose callback is set in
// Ports. Pubsub runs until ctx is done.
func newGossip(ctx context.Context, h host.Host, c Config, k *gossipChecks, isValidator func(peer.ID) bool) (*gossip, error) {
	g := &gossip{
		topics: map[string]*pubsub.Topic{}, subs: map[string]*pubsub.Subscription{},
		limits: newRateLimits(c.MessagesPerSecond, c.BytesPerSecond), traffic: newTraffic(h.ID(), k.forget),
	}
	params, thresholds := scoreParams(c.PeersPerIP, isValidator)
	ps, err := pubsub.NewGossipSub(
		ctx, h,
		pubsub.WithMessageSignaturePolicy(pubsub.StrictSign),
		pubsub.WithMessageIdFn(messageID),
		pubsub.WithMaxMessageSize(c.MaxMessage),
		pubsub.WithMaxControlMessageSize(min(maxControl, c.MaxMessage)),
		pubsub.WithValidateQueueSize(validateQueue),
		pubsub.WithPeerOutboundQueueSize(outboundQueue),
		pubsub.WithValidateThrottle(2*c.MaxWaiting),
		pubsub.WithSeenMessagesTTL(seenTTL),
		pubsub.WithFloodPublish(true),
		pubsub.WithPeerExchange(false),
		pubsub.WithGossipSubParams(routerParams()),
		pubsub.WithGossipSubProtocols(gossipProtocols, pubsub.GossipSubDefaultFeatures),
		pubsub.WithSubscriptionFilter(pubsub.WrapLimitSubscriptionFilter(
			pubsub.NewAllowlistSubscriptionFilter(PresenceTopic, TransactionsTopic, AnnounceTopic), maxSubscribed,
		)),
		pubsub.WithAppSpecificRpcInspector(g.limits.inspect),
		pubsub.WithDefaultValidator(pubsub.ValidatorEx(k.decode), pubsub.WithValidatorInline(true)),
		pubsub.WithRawTracer(g.traffic),
		pubsub.WithPeerScore(params, thresholds),
		pubsub.WithPeerScoreInspect(pubsub.PeerScoreInspectFn(g.storeScores), scoresEvery),
	)
	if err != nil {
		return nil, fmt.Errorf("mesh: gossip: %w", err)
	}
	g.ps = ps
	if err := g.join(PresenceTopic, c, k.queued(k.checkPresence)); err != nil {
		return nil, err
	}
	if c.Ports.CheckTransaction != nil {
		if err := g.join(TransactionsTopic, c, k.queued(k.checkTransactions)); err != nil {
			return nil, err
		}
	}
	if c.Ports.Validators != nil {
		if err := g.join(AnnounceTopic, c, k.queued(k.checkAnnouncement)); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// messageID returns the first 20 bytes of a hash of the topic and the data. For presence, the hash
// also covers the author. Otherwise another peer could sign the same data first, and the real
// message would be dropped as a duplicate.
func messageID(m *pb.Message) string {
	h := sha256.New()
	h.Write([]byte(m.GetTopic()))
	h.Write([]byte{0})
	if m.GetTopic() == PresenceTopic {
		h.Write(m.GetFrom())
		h.Write([]byte{0})
	}
	h.Write(m.GetData())
	return string(h.Sum(nil)[:20])
}

func routerParams() pubsub.GossipSubParams {
	p := pubsub.DefaultGossipSubParams()
	p.D, p.Dlo, p.Dhi, p.Dscore, p.Dout, p.Dlazy = 8, 6, 12, 6, 3, 12
	p.HistoryLength, p.HistoryGossip = 10, 3
	return p
}

func (g *gossip) join(name string, c Config, check pubsub.ValidatorEx) error {
	err := g.ps.RegisterTopicValidator(name, check,
		pubsub.WithValidatorTimeout(c.CheckTimeout), pubsub.WithValidatorConcurrency(c.MaxWaiting))
	if err != nil {
		return fmt.Errorf("mesh: topic %s: %w", name, err)
	}
	t, err := g.ps.Join(name)
	if err != nil {
		return fmt.Errorf("mesh: topic %s: %w", name, err)
	}
	s, err := t.Subscribe(pubsub.WithBufferSize(readerQueue))
	if err != nil {
		return fmt.Errorf("mesh: topic %s: %w", name, err)
	}
	g.topics[name], g.subs[name] = t, s
	return nil
}

func (g *gossip) publish(ctx context.Context, topic string, b []byte) error {
	t, ok := g.topics[topic]
	if !ok {
		return ErrOff
	}
	err := t.Publish(ctx, b)
	var refused pubsub.ValidationError
	switch {
	case err == nil:
		g.traffic.published(topic)
		return nil
	case errors.As(err, &refused) && refused.Reason == pubsub.RejectValidationIgnored:
		return fmt.Errorf("%w: %s", ErrNotNow, topic)
	case errors.As(err, &refused):
		return fmt.Errorf("%w: %s: %s", ErrMalformed, topic, refused.Reason)
	case errors.Is(err, context.Canceled):
		return ErrClosed
	}
	return fmt.Errorf("mesh: publish %s: %w", topic, err)
}

// read calls handle sequentially for each message of a topic, except those that this orchestrator
// published.
func (g *gossip) read(ctx context.Context, self peer.ID, topic string, handle func(*pubsub.Message)) {
	s, ok := g.subs[topic]
	if !ok {
		return
	}
	for {
		m, err := s.Next(ctx)
		if err != nil {
			return // The context is done or pubsub has stopped.
		}
		if m.ReceivedFrom != self {
			handle(m)
		}
	}
}

// watchJoins signals wake whenever a peer joins the presence topic.
func (g *gossip) watchJoins(ctx context.Context, events *pubsub.TopicEventHandler, wake chan<- struct{}) {
	defer events.Cancel()
	for {
		e, err := events.NextPeerEvent(ctx)
		if err != nil {
			return
		}
		if e.Type == pubsub.PeerJoin {
			select {
			case wake <- struct{}{}:
			default: // A signal is already pending.
			}
		}
	}
}

func (g *gossip) storeScores(s map[peer.ID]float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.scores = s
}

func (g *gossip) score(id peer.ID) float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.scores[id]
}
