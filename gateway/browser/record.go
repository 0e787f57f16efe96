package browser

import (
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"
)

const recordTag = "shardy/record/v1\x00"

// clockSlack is the largest accepted difference between a request's timestamp and the server's
// clock. It can be large because replaying a request reveals only a few counters.
const clockSlack = 24 * time.Hour

// RecordText returns the bytes that a worker signs to request its record: a tag, followed by the
// Unix time in seconds as 8 big-endian bytes.
func RecordText(at int64) []byte {
	return binary.BigEndian.AppendUint64([]byte(recordTag), uint64(at))
}

// serveRecord handles GET /join/record?key=HEX&at=SECONDS&signature=HEX.
func (p *Page) serveRecord(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	key, err := hex.DecodeString(q.Get("key"))
	signature, err2 := hex.DecodeString(q.Get("signature"))
	at, err3 := strconv.ParseInt(q.Get("at"), 10, 64)
	if errors.Join(err, err2, err3) != nil || len(key) != ed25519.PublicKeySize || len(signature) != ed25519.SignatureSize {
		http.Error(w, "the parameters key and signature (in hex) and at (Unix time in seconds) are required", http.StatusBadRequest)
		return
	}
	select {
	case p.lookups <- struct{}{}:
		defer func() { <-p.lookups }()
	default:
		w.Header().Set("Retry-After", "10")
		http.Error(w, "too many concurrent requests; try again later", http.StatusServiceUnavailable)
		return
	}
	if off := time.Since(time.Unix(at, 0)); off > clockSlack || off < -clockSlack || !ed25519.Verify(key, RecordText(at), signature) {
		http.Error(w, "the signature is invalid, or its time is more than 24 hours from the server's", http.StatusForbidden)
		return
	}
	found, err := p.cfg.Record(r.Context(), key)
	switch {
	case errors.Is(err, ErrUnknown):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, "the worker's record is temporarily unavailable", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found) // fails only if the client has disconnected
	}
}
