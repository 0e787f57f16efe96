package orchestrator

import (
	"bytes"
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// listenEndpoint is the value of MeshConfig.Endpoint that stands for the listen address.
const listenEndpoint = "listen"

// namesHost reports whether a listen address is one to which others can connect.
func namesHost(listen string) bool {
	host, _, _ := net.SplitHostPort(listen)
	return host != "" && !net.ParseIP(host).IsUnspecified()
}

// announceEndpoint starts to offer work on the mesh, if the operator has asked for that.
func (l *sharedLedger) announceEndpoint(listenAddress string) {
	endpoint := l.cfg.Mesh.Endpoint
	switch {
	case endpoint == "":
		return
	case endpoint == listenEndpoint && l.cfg.Domain.Name != "":
		endpoint = "https://" + l.cfg.Domain.Name
	case endpoint == listenEndpoint && l.cfg.TLSCert != "":
		endpoint = "https://" + listenAddress
	case endpoint == listenEndpoint:
		endpoint = "http://" + listenAddress
	}
	l.endpoint.Store(&endpoint)
}

// ownOffer returns a new signed offer, or nil if no endpoint is announced.
func (l *sharedLedger) ownOffer() *ledgerv1.WorkOffer {
	endpoint := l.endpoint.Load()
	if endpoint == nil {
		return nil
	}
	prices := l.cfg.Mesh.Prices
	o := &ledgerv1.WorkOffer{
		AtUs:             time.Now().UnixMicro(),
		Endpoint:         *endpoint,
		PricePerMegafuel: prices.PerMegafuel,
		PriceLeast:       prices.Least,
		PriceMost:        prices.Most,
	}
	offer.Sign(l.node.Chain().ID(), o, l.storage.key)
	return o
}

// listOperators returns the offers of the richest live operators, with proofs of their accounts.
func (l *sharedLedger) listOperators() ([]*ledgerv1.ListedOperator, error) {
	var offers []*ledgerv1.WorkOffer
	if own := l.ownOffer(); own != nil {
		offers = append(offers, own)
	}
	for _, peer := range l.node.Mesh().Orchestrators() {
		if peer.Offer != nil && !bytes.Equal(peer.Key, l.node.Key()) {
			offers = append(offers, peer.Offer)
		}
	}
	state := l.node.Chain().State()
	slices.SortStableFunc(offers, func(a, b *ledgerv1.WorkOffer) int {
		first, _ := state.Account(a.Key)
		second, _ := state.Account(b.Key)
		return cmp.Compare(second.GetBalance(), first.GetBalance())
	})
	var listed []*ledgerv1.ListedOperator
	for _, o := range offers[:min(len(offers), offer.MaxListed)] {
		header, certificate, proof, err := l.node.Chain().Prove(seal.AccountKey(o.Key))
		if err != nil {
			return nil, err
		}
		account := &ledgerv1.AccountProof{Header: header, Certificate: certificate, Account: o.Key, Proof: proof}
		listed = append(listed, &ledgerv1.ListedOperator{Offer: o, Account: account})
	}
	return listed, nil
}

// directoryHandler serves the operators to workers. It needs no token, so it builds the list at most once a second.
type directoryHandler struct {
	ledger  *sharedLedger
	refresh rate.Sometimes
	latest  atomic.Pointer[operatorList]
}

type operatorList struct {
	operators []*ledgerv1.ListedOperator
	err       error
}

func newDirectoryHandler(l *sharedLedger) *directoryHandler {
	return &directoryHandler{ledger: l, refresh: rate.Sometimes{Interval: time.Second}}
}

func (h *directoryHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	known, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("validators"), "1"), 10, 63)
	if err != nil {
		http.Error(w, "validators: want the version of a validator set", http.StatusBadRequest)
		return
	}
	body, err := h.encode(known)
	if err != nil {
		h.ledger.cfg.Logger.Debug("cannot list the ledger's operators", "error", err)
		http.Error(w, "the ledger is unavailable; ask another operator", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // A worker that has left needs no answer.
}

func (h *directoryHandler) encode(knownValidators uint64) ([]byte, error) {
	h.refresh.Do(func() {
		operators, err := h.ledger.listOperators()
		h.latest.Store(&operatorList{operators: operators, err: err})
	})
	list := h.latest.Load()
	if list.err != nil || len(list.operators) == 0 {
		return []byte("{}"), list.err
	}
	changes, _, err := h.ledger.node.Chain().Changes(knownValidators, offer.MaxListed)
	if err != nil {
		return nil, err
	}
	// A block that changes the validators is signed by the old ones. A worker that had followed the change could not
	// verify the accounts in that block, which may stay the latest for a long time.
	proven := heightOf(list.operators[0].Account.Header)
	answer := &ledgerv1.OperatorDirectory{Operators: list.operators}
	for _, change := range changes {
		if heightOf(change.Header) < proven {
			answer.Changes = append(answer.Changes, change)
		}
	}
	return protojson.Marshal(answer)
}

// heightOf returns the height in a header of the local chain, which is always valid.
func heightOf(header []byte) uint64 {
	h, _ := light.ParseHeader("", header)
	return h.GetHeight()
}
