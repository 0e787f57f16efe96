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

// clockSlack is how far a visitor's clock may be off. Who repeats a question that old learns a few counts.
const clockSlack = 24 * time.Hour

// RecordText is what a worker's key signs to see its record: tag, time in seconds (8 bytes, big endian).
func RecordText(at int64) []byte {
	return binary.BigEndian.AppendUint64([]byte(recordTag), uint64(at))
}

// record answers GET /join/record?key=HEX&at=SECONDS&signature=HEX.
func (p *Page) serveRecord(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	key, err := hex.DecodeString(q.Get("key"))
	signature, err2 := hex.DecodeString(q.Get("signature"))
	at, err3 := strconv.ParseInt(q.Get("at"), 10, 64)
	if errors.Join(err, err2, err3) != nil || len(key) != ed25519.PublicKeySize || len(signature) != ed25519.SignatureSize {
		http.Error(w, "a key and a signature in hex and a time in seconds are needed", http.StatusBadRequest)
		return
	}
	select {
	case p.lookups <- struct{}{}:
		defer func() { <-p.lookups }()
	default:
		w.Header().Set("Retry-After", "10")
		http.Error(w, "too many ask at once", http.StatusServiceUnavailable)
		return
	}
	if off := time.Since(time.Unix(at, 0)); off > clockSlack || off < -clockSlack || !ed25519.Verify(key, RecordText(at), signature) {
		http.Error(w, "the signature is not the worker's, or too old", http.StatusForbidden)
		return
	}
	found, err := p.cfg.Record(r.Context(), key)
	switch {
	case errors.Is(err, ErrUnknown):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, "the record cannot be read now", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found) // the reader is gone when this fails
	}
}
