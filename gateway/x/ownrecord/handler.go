package ownrecord

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"
)

// clockSlack is the largest accepted difference between a request's timestamp and the server's
// clock. It can be large because replaying a request reveals only a few counters.
const clockSlack = 24 * time.Hour

const maxLookups = 16

type handler struct {
	operator ed25519.PublicKey
	find     func(ctx context.Context, key []byte) (Record, error)
	lookups  chan struct{} // semaphore that limits concurrent lookups
}

// Handler serves GET Path?key=HEX&at=SECONDS&signature=HEX. find returns ErrUnknown if there is no such worker.
// If operator is not nil, the handler also accepts the requests that are signed for that key alone.
func Handler(operator ed25519.PublicKey, find func(ctx context.Context, key []byte) (Record, error)) http.Handler {
	return &handler{operator: operator, find: find, lookups: make(chan struct{}, maxLookups)}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	q := r.URL.Query()
	key, keyErr := hex.DecodeString(q.Get("key"))
	signature, signatureErr := hex.DecodeString(q.Get("signature"))
	at, atErr := strconv.ParseInt(q.Get("at"), 10, 64)
	complete := len(key) == ed25519.PublicKeySize && len(signature) == ed25519.SignatureSize
	if errors.Join(keyErr, signatureErr, atErr) != nil || !complete {
		http.Error(w, "the parameters key and signature (in hex) and at (Unix time in seconds) are required",
			http.StatusBadRequest)
		return
	}
	select {
	case h.lookups <- struct{}{}:
		defer func() { <-h.lookups }()
	default:
		w.Header().Set("Retry-After", "10")
		http.Error(w, "too many concurrent requests; try again later", http.StatusServiceUnavailable)
		return
	}
	signed := ed25519.Verify(key, signedFor(h.operator, at), signature) || ed25519.Verify(key, SignedText(at), signature)
	if time.Since(time.Unix(at, 0)).Abs() > clockSlack || !signed {
		http.Error(w, "the signature is invalid, or its time is more than 24 hours from the server's",
			http.StatusForbidden)
		return
	}
	found, err := h.find(r.Context(), key)
	switch {
	case errors.Is(err, ErrUnknown):
		http.Error(w, ErrUnknown.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, "the worker's record is temporarily unavailable", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found) // fails only if the client has disconnected
	}
}
