package pay

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// scene is a watcher with a scripted operator, in virtual time.
type scene struct {
	*testing.T
	watcher *Watcher
	stop    func()
	log     bytes.Buffer // may be read after stop

	mu        sync.Mutex
	status    int
	terms     Terms
	stopped   string
	transfers []*ledgerv1.Transaction
	ranges
}

func play(t *testing.T, name string, wallet *Wallet, status int, script func(*scene)) {
	wallet.Key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	wallet.Policy.Timeout = DefaultTimeout
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &scene{T: t, watcher: NewWatcher(wallet, false), status: status}
			s.served = map[[32]byte][]byte{}
			s.kept = map[[32]byte][]byte{}
			s.terms.Operator = bytes.Repeat([]byte{1}, ed25519.PublicKeySize)
			s.terms.Price = &Price{PerMegafuel: 10, Least: 1000}
			s.terms.Ledger = Ledger{Chain: "lab", Height: 7, Fee: 100, Window: 600, Funds: million}
			link := Link{
				HTTP:   &http.Client{Transport: s},
				Server: func() string { return "http://127.0.0.1" },
				Stop:   func(reason string) { s.locked(func() { s.stopped = reason }) },
				Log:    slog.New(slog.NewTextHandler(&s.log, nil)),
				KeepVerdicts: func(_ []byte, files map[[32]byte][]byte) error {
					maps.Copy(s.kept, files)
					return nil
				},
			}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { s.watcher.Run(ctx, link) })
			s.stop = func() {
				cancel()
				running.Wait()
			}
			defer s.stop()
			synctest.Wait()
			script(s)
		})
	})
}

func (s *scene) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *scene) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := httptest.NewRecorder()
	w.WriteHeader(s.status)
	if r.URL.Path == Path {
		err := json.NewEncoder(w.Body).Encode(s.terms)
		return w.Result(), err
	}
	if r.URL.Path != submitPath {
		return s.serveAudit(r)
	}
	var request struct{ Transaction []byte }
	signed := new(ledgerv1.SignedTransaction)
	body := new(ledgerv1.Transaction)
	err := json.NewDecoder(r.Body).Decode(&request)
	err = errors.Join(err, proto.Unmarshal(request.Transaction, signed))
	err = errors.Join(err, proto.Unmarshal(signed.Body, body))
	s.transfers = append(s.transfers, body)
	w.Body.WriteString("{}") // The operator withholds every transfer.
	return w.Result(), err
}

// work records results that are worth 10,000 micro-units each.
func (s *scene) work(results int) {
	for i := range results {
		s.watcher.Record(strconv.Itoa(i), 1000*million)
	}
}

func (s *scene) earn(amount uint64, fromOperator bool) {
	s.locked(func() {
		s.terms.Ledger.Earned += amount
		s.terms.Ledger.JobSettled = fromOperator
	})
}

// await reports whether the worker reaches the state within the limit. The state "" means working.
func (s *scene) await(limit time.Duration, state string) (reached bool) {
	for end := time.Now().Add(limit); !reached && time.Now().Before(end); time.Sleep(5 * time.Second) {
		s.locked(func() { reached = strings.Contains(s.stopped, state) && (state == "") == (s.stopped == "") })
	}
	return reached
}

func (s *scene) expect(limit time.Duration, state string) {
	s.Helper()
	if !s.await(limit, state) {
		s.Fatalf("the state is not %q after %s: %+v", state, limit, s.watcher.Status())
	}
}

func (s *scene) keepsWorking(d time.Duration) {
	s.Helper()
	if s.await(d, "operator") {
		s.Fatalf("the worker stopped: %+v", s.watcher.Status())
	}
}

func TestUnpaidWorkerStopsUntilItIsPaid(t *testing.T) {
	for name, cheat := range map[string]func(*scene){
		"no payment":               func(*scene) {},
		"a tenth of the price":     func(s *scene) { s.earn(20_000, true) },
		"paid by another operator": func(s *scene) { s.earn(200_000, false) },
		"terms are withheld":       func(s *scene) { s.locked(func() { s.status = http.StatusNoContent }) },
	} {
		play(t, name, &Wallet{}, http.StatusOK, func(s *scene) {
			s.work(20)
			cheat(s)
			s.keepsWorking(9 * time.Minute)
			s.expect(3*time.Minute, "stopped paying")
			s.expect(2*firstPause, "")
			s.work(20)
			s.expect(time.Minute, "stopped paying")
			s.locked(func() { s.status = http.StatusOK })
			s.earn(200_000, true)
			s.expect(time.Minute, "")
			s.keepsWorking(time.Hour)
		})
	}
}

func TestConditionsForWorking(t *testing.T) {
	unpaid := func(s *scene) {
		s.locked(func() { s.terms.Ledger.Funds = 0 })
		s.work(20)
		s.keepsWorking(time.Hour)
	}
	stopped := func(state string) func(*scene) {
		return func(s *scene) { s.expect(time.Second, state) }
	}
	play(t, "no ledger", &Wallet{}, http.StatusNoContent, unpaid)
	play(t, "earlier release", &Wallet{}, http.StatusNotFound, unpaid)
	play(t, "volunteer", &Wallet{Policy: Policy{Volunteer: true}}, http.StatusOK, unpaid)
	play(t, "pool", &Wallet{}, http.StatusOK, func(s *scene) {
		s.watcher.Connected(true)
		unpaid(s)
	})
	play(t, "no price", &Wallet{Policy: Policy{MinPrice: 1}}, http.StatusNoContent, stopped("no price"))
	play(t, "low price", &Wallet{Policy: Policy{MinPrice: 11}}, http.StatusOK, stopped("below the minimum"))
	play(t, "no proofs", &Wallet{Genesis: &ledgerv1.Genesis{ChainId: "lab"}}, http.StatusOK, stopped("genesis"))
	play(t, "few unpaid results", &Wallet{Policy: Policy{MinPrice: 10}}, http.StatusOK, func(s *scene) {
		s.work(minUnpaid - 1)
		s.keepsWorking(time.Hour)
	})
	play(t, "funds in escrow", &Wallet{}, http.StatusOK, func(s *scene) {
		s.locked(func() { s.terms.Ledger.Funds = 500 })
		s.expect(time.Minute, "cannot pay")
		s.locked(func() { s.terms.Escrowed = true })
		s.expect(time.Minute, "")
	})
	play(t, "run with a bound", &Wallet{}, http.StatusOK, func(s *scene) {
		s.locked(func() { s.terms.Held = true })
		s.work(20)
		s.keepsWorking(23 * time.Hour)
		s.expect(2*time.Hour, "stopped paying")
	})
}

func TestWithholdingYieldsNoFurtherTransfers(t *testing.T) {
	payout := bytes.Repeat([]byte{9}, ed25519.PublicKeySize)
	play(t, "same block", &Wallet{Payout: payout}, http.StatusOK, func(s *scene) {
		s.locked(func() { s.terms.Ledger.Balance = 5000 })
		s.keepsWorking(time.Hour)
		s.stop()
		if n := len(s.transfers); n < 2 || n > 12 {
			s.Fatalf("%d attempts in an hour", n)
		}
		want := &ledgerv1.Transfer{To: payout, Amount: 4900}
		for _, tx := range s.transfers {
			if !proto.Equal(tx, s.transfers[0]) || tx.ValidUntil != 107 || !proto.Equal(tx.Actions[0].GetTransfer(), want) {
				s.Errorf("unexpected transfer %v", tx)
			}
		}
	})
}
