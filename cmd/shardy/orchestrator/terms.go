package orchestrator

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/settlement"
)

const (
	// maxTermsLookups limits the requests for terms that read the ledger at the same time.
	maxTermsLookups = 64
	// maxTermsChanges limits the changes of the validator set in one answer.
	maxTermsChanges = 16
	// offerAge is how long the status of settlement is reused. Reading it takes the settlement's lock.
	offerAge = time.Second
)

// termsHandler returns the handler of pay.Path. It needs no token, because the ledger is public.
func (o *Orchestrator) termsHandler() http.Handler {
	if o.ledger.node != nil {
		return o.api.Local(&termsServer{ledger: &o.ledger, lookups: make(chan struct{}, maxTermsLookups)})
	}
	none := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(http.StatusNoContent)
	})
	if o.cluster != nil {
		return o.cluster.forward(none, o.cluster.ledgerURL)
	}
	return none
}

// termsServer tells workers the price, the operator's funds and their own balance.
type termsServer struct {
	ledger  *sharedLedger
	lookups chan struct{} // a semaphore

	mu     sync.Mutex
	status settlement.Status // guarded by mu
	halted bool              // the ledger has stalled; guarded by mu
	readAt time.Time         // the time of status; guarded by mu
}

func (s *termsServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	values := r.URL.Query()
	worker, keyErr := hex.DecodeString(values.Get("worker"))
	version, versionErr := strconv.ParseUint(cmp.Or(values.Get("validators"), "0"), 10, 64)
	if keyErr != nil || versionErr != nil || len(worker) != ed25519.PublicKeySize || len(values["job"]) > pay.MaxJobs {
		const usage = "want worker (a key in hex), and optionally validators (a number) and up to %d times job"
		http.Error(w, fmt.Sprintf(usage, pay.MaxJobs), http.StatusBadRequest)
		return
	}
	terms, err := s.lookUp(r.Context(), pay.Query{Operator: s.ledger.node.Key(), Worker: worker, Jobs: values["job"]}, version, values.Has("ranges"))
	if err != nil {
		http.Error(w, "the terms are temporarily unavailable; try again later", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(terms) // fails only if the client has disconnected
}

// lookUp returns the terms, with proofs if the caller knows a version of the validator set.
func (s *termsServer) lookUp(ctx context.Context, q pay.Query, version uint64, knowsRanges bool) (t pay.Terms, err error) {
	select {
	case s.lookups <- struct{}{}:
		defer func() { <-s.lookups }()
	default:
		return t, errors.New("too many concurrent requests")
	}
	state := s.ledger.node.Chain().State()
	operator, _ := state.Account(q.Operator)
	worker, _ := state.Account(q.Worker)
	t = s.offer(state)
	t.Operator = q.Operator
	t.Ledger = pay.NewLedger(state.Chain(), state.Height(), state.Params(), operator, worker)
	t.Ledger.JobSettled = slices.ContainsFunc(q.Jobs, func(job string) bool {
		return state.Settled(q.Operator, job) != nil
	})
	t.Ledger.FromOperator = state.Earnings(q.Operator, q.Worker).GetEarned()
	if !knowsRanges && len(q.Jobs) > 0 && s.ledger.settlement != nil {
		// The worker stops unless one of its jobs counts as settled. It still compares its earnings with
		// its results.
		t.Ledger.JobSettled = t.Ledger.JobSettled || t.Ledger.FromOperator > 0
		if version > 0 {
			// This reads the log, so it must follow the proofs, which fail if a block is committed meanwhile.
			defer s.ledger.settlement.Acknowledge(ctx, q.Worker, q.Jobs)
		}
	}
	if version > 0 {
		t.Proofs, err = proveTerms(s.ledger.node.Chain(), state, q, version)
	}
	return t, err
}

// offer returns the part of the terms that only the operator knows.
func (s *termsServer) offer(state ledger.State) pay.Terms {
	if s.ledger.settlement == nil {
		return pay.Terms{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.readAt) >= offerAge {
		s.status = s.ledger.settlement.Status()
		s.halted = s.ledger.node.Status().Stalled
		s.readAt = time.Now()
	}
	cfg := s.ledger.cfg.Mesh
	stopped := s.status.Failed != nil || s.halted // Even money in escrow is not paid out then.
	return pay.Terms{
		Price:    new(pay.Price(cfg.Prices)),
		Stalled:  s.status.Poor != nil || stopped,
		Escrowed: cfg.Ahead && !stopped && s.status.Open > 0 && state.Supply().GetEscrows() > 0,
		Held:     s.status.Held > 0,
	}
}

// proveTerms proves the entries of q in state. It fails if a block was committed since state was read.
func proveTerms(c *chain.Chain, state ledger.State, q pay.Query, version uint64) (*pay.Proofs, error) {
	header, certificate, _, err := c.Prove(seal.ValidatorsKey())
	if err != nil {
		return nil, err
	}
	if seal.HeaderHash(header) != state.Head() {
		return nil, errors.New("the chain has advanced")
	}
	genesis := c.Status().Genesis
	p := &pay.Proofs{Genesis: genesis[:], Header: header, Certificate: certificate}
	for _, key := range q.Keys() {
		entry, err := proto.Marshal(state.Prove(key))
		if err != nil {
			return nil, err
		}
		p.Entries = append(p.Entries, entry)
	}
	p.Earnings, err = proto.Marshal(state.Prove(q.EarningsKey()))
	if err != nil {
		return nil, err
	}
	changes, _, err := c.Changes(version, maxTermsChanges)
	if err != nil {
		return nil, err
	}
	for _, change := range changes {
		encoded, err := proto.Marshal(change)
		if err != nil {
			return nil, err
		}
		p.Changes = append(p.Changes, encoded)
	}
	return p, nil
}
