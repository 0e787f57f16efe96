package settlement

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/projections/transparency"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestRestoredLogIsAnchoredOnceTheRulesAllowIt(t *testing.T) {
	var logged bytes.Buffer
	newest := head(keys[0], 50, 1)
	sc := newScene(t, 10_000_000, func(c *Config) {
		c.Checkpoint = func() ([]byte, error) { return newest, nil }
		c.Hold = func(uint64, [32]byte) error { return nil }
		c.Logger = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}, nil)
	restartWith := func(signed []byte) {
		newest = signed
		sc.start()
		for range 120 { // four minutes of simulated time
			sc.step()
		}
	}
	original := newest
	restartWith(original)

	origin := transparency.RestoredOrigin(pub(0), []byte{1})
	restored, err := checkpoint.Sign(checkpoint.Head{Origin: origin, Size: 20, Root: [32]byte{2}}, keys[0])
	must(t, err)
	restartWith(restored)
	if st := sc.s.Status(); !errors.Is(st.Unanchored, errAnchorRules) || strings.Count(logged.String(), "\n") != 1 {
		t.Fatalf("before the switch, the status is %+v and the log has %q; want one warning", st, &logged)
	}

	body, err := proto.Marshal(&ledgerv1.RulesChangeBody{Version: uint32(ledger.RulesPerWorker)})
	must(t, err)
	approval := &ledgerv1.ValidatorSignature{Validator: pub(0), Signature: ed25519.Sign(keys[0], seal.RulesText(chainID, body))}
	change := &ledgerv1.RulesChange{Body: body, Approvals: []*ledgerv1.ValidatorSignature{approval}}
	_, err = sc.chain.Submit(t.Context(), ledger.Sign(&ledgerv1.Transaction{
		ChainId: chainID, Sender: pub(20), Salt: make([]byte, 16), ValidUntil: sc.chain.State().Height() + 10,
		Actions: []*ledgerv1.Action{{Kind: &ledgerv1.Action_RulesChange{RulesChange: change}}},
	}, keys[20]))
	must(t, err)
	for range 30 {
		sc.step()
	}
	a := sc.chain.State().Anchor(pub(0))
	if st := sc.s.Status(); a.Origin != origin || a.Size != 20 || a.PredecessorSize != 50 || st.Unanchored != nil {
		t.Fatalf("after the switch, the anchor is %v and the status %+v", a, st)
	}

	restartWith(head(keys[0], 60, 1))
	if st := sc.s.Status(); !errors.Is(st.Unanchored, ErrAnchor) || st.Anchored != 20 {
		t.Errorf("the replaced log has the status %+v", st)
	}
}
