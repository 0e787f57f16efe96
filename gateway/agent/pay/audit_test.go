package pay

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// ranges is the part of a scene that concerns audits.
type ranges struct {
	blocks   []*ledgerv1.CertifiedBlock // each has one range
	served   map[[32]byte][]byte
	refusal  int // the status of all answers about verdicts, or 0
	requests int
	kept     map[[32]byte][]byte
}

func (s *scene) encode(m proto.Message) []byte {
	encoded, err := proto.Marshal(m)
	if err != nil {
		s.Error(err)
	}
	return encoded
}

// serveAudit answers with the generated code of the operator API. s.mu is held.
func (s *scene) serveAudit(r *http.Request) (*http.Response, error) {
	s.requests++
	w := httptest.NewRecorder()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	switch r.URL.Path {
	case operatorv1connect.LedgerServiceGetProofProcedure:
		var req operatorv1.GetProofRequest
		err = proto.Unmarshal(body, &req)
		if bytes.Equal(req.GetCursor(), s.terms.Operator) {
			cursor := s.encode(&ledgerv1.Cursor{Height: uint64(len(s.blocks))})
			w.Body.Write(s.encode(&operatorv1.GetProofResponse{Proof: &ledgerv1.TrieProof{Value: cursor}}))
		}
	case operatorv1connect.LedgerServiceGetBlockProcedure:
		var req operatorv1.GetBlockRequest
		err = proto.Unmarshal(body, &req)
		if s.blocks[req.GetHeight()-1] == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		w.Body.Write(s.encode(&operatorv1.GetBlockResponse{Hash: []byte{1}, Block: s.blocks[req.GetHeight()-1]}))
	case operatorv1connect.VerdictServiceGetVerdictsProcedure:
		var req operatorv1.GetVerdictsRequest
		err = proto.Unmarshal(body, &req)
		w.Body.Write(s.encode(&operatorv1.GetVerdictsResponse{Content: s.served[[32]byte(req.Hash)]}))
		if s.refusal != 0 {
			w.WriteHeader(s.refusal)
		}
	}
	return w.Result(), err
}

// payMinute computes 20 results, and a minute later settles a range with a page for each. The verdicts name the
// worker for the given number of results, and the range pays for the other given number.
func (s *scene) payMinute(named, paid uint64) {
	const price = 10_000
	worker := s.watcher.wallet.public()
	var hashes [][]byte
	for i := range uint64(20) {
		v := &ledgerv1.Verdict{Job: fmt.Sprint(len(s.blocks), "-", i), Price: price}
		s.watcher.Record(v.Job, 1000*million)
		if i < named {
			v.Workers = [][]byte{worker}
		}
		page := s.encode(&ledgerv1.VerdictPage{Verdicts: []*ledgerv1.Verdict{v}})
		hash := sha256.Sum256(page)
		s.locked(func() { s.served[hash] = page })
		hashes = append(hashes, hash[:])
	}
	time.Sleep(time.Minute)
	synctest.Wait() // A period of the watcher can end at this very instant. Without an order, the range would fall into either.
	s.mu.Lock()
	defer s.mu.Unlock()
	root := seal.Root(hashes)
	s.served[root] = bytes.Join(hashes, nil)
	part := &ledgerv1.RangeSettlement{
		PreviousHeight: uint64(len(s.blocks)), Root: root[:], Pages: uint32(len(hashes)), Last: true,
		Payees: []*ledgerv1.Payee{{Worker: worker, Amount: paid * price, Results: paid}},
	}
	action := &ledgerv1.Action{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: part}}
	body := s.encode(&ledgerv1.Transaction{Sender: s.terms.Operator, Actions: []*ledgerv1.Action{action}})
	txs := [][]byte{s.encode(&ledgerv1.SignedTransaction{Body: body})}
	txRoot := seal.Root(txs)
	header := &ledgerv1.Header{Height: uint64(len(s.blocks) + 1), TimeUs: time.Now().UnixMicro(), Transactions: txRoot[:]}
	s.blocks = append(s.blocks, &ledgerv1.CertifiedBlock{Block: &ledgerv1.Block{Header: s.encode(header), Transactions: txs}})
	s.terms.Ledger.Earned += paid * price
	s.terms.Ledger.FromOperator += paid * price
	s.terms.Ledger.Results += paid
}

func TestShortPayIsAudited(t *testing.T) {
	for name, c := range map[string]struct {
		named, paid uint64
		kept        int // with the list of the pages
	}{
		"omitted":   {named: 14, paid: 14, kept: 6 + 1},
		"underpaid": {named: 20, paid: 14, kept: 20 + 1},
	} {
		play(t, name, &Wallet{}, http.StatusOK, func(s *scene) {
			s.payMinute(c.named, c.paid)
			s.keepsWorking(5 * time.Minute)
			s.stop()
			if len(s.kept) != c.kept {
				s.Errorf("%d files are kept, want %d", len(s.kept), c.kept)
			}
		})
	}
}

func TestLastingShortPayIsLoggedOnce(t *testing.T) {
	play(t, "three results in ten are unpaid", &Wallet{}, http.StatusOK, func(s *scene) {
		for range 20 {
			s.payMinute(14, 14)
		}
		s.stop()
		if n := bytes.Count(s.log.Bytes(), []byte("nine tenths")); n != 1 {
			s.Errorf("%d warnings:\n%s", n, &s.log)
		}
	})
}

func TestNearlyFullPayCausesNoTraffic(t *testing.T) {
	play(t, "one result in twenty is unpaid", &Wallet{}, http.StatusOK, func(s *scene) {
		for range 60 {
			s.payMinute(19, 19)
		}
		s.keepsWorking(time.Hour)
		s.stop()
		if s.requests > 0 {
			s.Errorf("%d requests", s.requests)
		}
	})
}

func TestWithheldVerdictsStopTheWorker(t *testing.T) {
	// stopsAfter pays for 14 of 20 results, which would satisfy the overdue rule alone.
	stopsAfter := func(s *scene, refusal int) (minutes int) {
		s.locked(func() { s.refusal = refusal })
		for ; minutes < 60 && s.watcher.Status().Objection == ""; minutes++ {
			s.payMinute(14, 14)
		}
		return minutes
	}
	play(t, "served", &Wallet{}, http.StatusOK, func(s *scene) {
		if n := stopsAfter(s, 0); n < 60 {
			s.Errorf("the worker stopped after %d minutes", n)
		}
	})
	play(t, "always busy", &Wallet{}, http.StatusOK, func(s *scene) {
		if n := stopsAfter(s, http.StatusServiceUnavailable); n < 10 || n > 30 {
			s.Errorf("the worker stopped after %d minutes", n)
		}
	})
	play(t, "refused", &Wallet{}, http.StatusOK, func(s *scene) {
		if n := stopsAfter(s, http.StatusNotFound); n > 15 {
			s.Errorf("the worker stopped after %d minutes", n)
		}
		s.expect(time.Second, "does not serve the verdicts")
		for range 30 {
			s.payMinute(20, 20)
		}
		s.keepsWorking(time.Hour)
	})
}

func TestOnlyOldBlocksMayBePruned(t *testing.T) {
	for height, stops := range map[uint64]bool{2: true, 2 * recentBlocks: false} {
		play(t, fmt.Sprint("height ", height), &Wallet{}, http.StatusOK, func(s *scene) {
			s.locked(func() {
				s.blocks = append(s.blocks, nil)
				s.terms.Ledger.Height = height
			})
			s.payMinute(14, 14)
			if s.await(10*time.Minute, "does not serve") != stops {
				s.Errorf("want stops = %t", stops)
			}
		})
	}
}

func FuzzFieldOf(f *testing.F) {
	f.Add([]byte{0x08, 0x01, 0x12, 0x7f}, []byte("value"))
	f.Fuzz(func(t *testing.T, other, value []byte) {
		if got := fieldOf(other, 2); !bytes.Contains(other, got) {
			t.Errorf("%x is not in %x", got, other)
		}
		if got := fieldOf(append(bytesField(1, other), bytesField(2, value)...), 2); !bytes.Equal(got, value) {
			t.Errorf("got %x, want %x", got, value)
		}
	})
}
