package mesh

import (
	"net"
	"net/netip"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Score thresholds and weights. The penalty for provably invalid messages is invalidWeight times
// the square of their number, and decays within an hour. The third such message stops gossip with
// the peer, the fourth stops publishing to it, and after the sixth its messages are ignored.
const (
	gossipThreshold   = -500
	publishThreshold  = -1_000
	graylistThreshold = -2_500
	invalidWeight     = -100
	validatorScore    = 100 // score bonus for validators, so that other peers cannot crowd them out (an eclipse attack)
)

// scoreParams returns scoring parameters close to those of other low-traffic chains. Penalties for
// too few deliveries are disabled, because the mesh is small and often idle, so honest peers would
// be penalised.
func scoreParams(perIP int, isValidator func(peer.ID) bool) (*pubsub.PeerScoreParams, *pubsub.PeerScoreThresholds) {
	topics := map[string]*pubsub.TopicScoreParams{}
	for _, name := range []string{PresenceTopic, TransactionsTopic, AnnounceTopic} {
		topics[name] = &pubsub.TopicScoreParams{
			TopicWeight:                    1,
			TimeInMeshWeight:               0.0027, // at most 10 points, reached after an hour
			TimeInMeshQuantum:              time.Second,
			TimeInMeshCap:                  3_600,
			FirstMessageDeliveriesWeight:   0.5,
			FirstMessageDeliveriesDecay:    pubsub.ScoreParameterDecay(10 * time.Minute),
			FirstMessageDeliveriesCap:      20,
			InvalidMessageDeliveriesWeight: invalidWeight,
			InvalidMessageDeliveriesDecay:  pubsub.ScoreParameterDecay(time.Hour),
		}
	}
	p := &pubsub.PeerScoreParams{
		Topics:        topics,
		TopicScoreCap: 100,
		AppSpecificScore: func(id peer.ID) float64 {
			if isValidator(id) {
				return validatorScore
			}
			return 0
		},
		AppSpecificWeight:           1,
		IPColocationFactorWeight:    -100,
		IPColocationFactorThreshold: perIP,
		IPColocationFactorWhitelist: loopback(),
		BehaviourPenaltyWeight:      -10,
		BehaviourPenaltyThreshold:   6,
		BehaviourPenaltyDecay:       pubsub.ScoreParameterDecay(time.Hour),
		DecayInterval:               pubsub.DefaultDecayInterval,
		DecayToZero:                 pubsub.DefaultDecayToZero,
		RetainScore:                 6 * time.Hour, // Reconnecting does not reset a score.
	}
	return p, &pubsub.PeerScoreThresholds{
		GossipThreshold:             gossipThreshold,
		PublishThreshold:            publishThreshold,
		GraylistThreshold:           graylistThreshold,
		AcceptPXThreshold:           1_000_000, // Peer exchange is disabled.
		OpportunisticGraftThreshold: 3.5,
	}
}

func loopback() []*net.IPNet {
	var out []*net.IPNet
	for _, s := range []string{"127.0.0.0/8", "::1/128"} {
		p := netip.MustParsePrefix(s)
		out = append(out, &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())})
	}
	return out
}
