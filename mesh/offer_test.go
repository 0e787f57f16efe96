package mesh

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestPresenceIsAcceptedWithoutItsInvalidOffer(t *testing.T) {
	public, own, _ := ed25519.GenerateKey(nil)
	_, foreign, _ := ed25519.GenerateKey(nil)
	sign := func(chain string, key ed25519.PrivateKey) *ledgerv1.WorkOffer {
		o := &ledgerv1.WorkOffer{Endpoint: "https://a.example"}
		offer.Sign(chain, o, key)
		return o
	}
	for i, o := range []*ledgerv1.WorkOffer{sign("c", own), sign("d", own), sign("c", foreign), nil} {
		cfg := Config{Chain: "c", PresenceSkew: time.Hour, PresenceExpiry: time.Hour}
		table := newPresenceTable(cfg, func(peer.ID) bool { return true })
		if err := table.record("p", &ledgerv1.Presence{Key: public, AtUs: time.Now().UnixMicro(), Offer: o}); err != nil {
			t.Fatal(err)
		}
		if kept := table.list()[0].Offer != nil; kept != (i == 0) {
			t.Errorf("offer %d: kept is %v", i, kept)
		}
	}
}
