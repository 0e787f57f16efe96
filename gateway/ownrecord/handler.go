package ownrecord

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// clockSlack is the largest accepted difference between a request's timestamp and the server's
// clock. It allows for a wrong time zone, and MUST be well below plainAge.
const clockSlack = 20 * time.Hour

const maxLookups = 16

type handler struct {
	operator ed25519.PublicKey
	find     func(ctx context.Context, key []byte) (Record, error)
	lookups  chan struct{} // semaphore that limits concurrent lookups
}

// Handler serves GET Path?key=HEX&for=HEX&signature=HEX. find returns ErrUnknown if there is no such worker.
// A request for a plain answer has at=SECONDS in place of for, and may be signed for the given operator alone.
func Handler(operator ed25519.PublicKey, find func(ctx context.Context, key []byte) (Record, error)) http.Handler {
	return &handler{operator: operator, find: find, lookups: make(chan struct{}, maxLookups)}
}

type request struct {
	key, signature []byte
	recipient      *ecdh.PublicKey // nil if the request is for a plain answer
	at             int64           // the Unix time of such a request
}

func parseRequest(q url.Values) (r request, ok bool) {
	var keyErr, signatureErr, hexErr, err error
	r.key, keyErr = hex.DecodeString(q.Get("key"))
	r.signature, signatureErr = hex.DecodeString(q.Get("signature"))
	if q.Has("for") {
		var recipient []byte
		recipient, hexErr = hex.DecodeString(q.Get("for"))
		r.recipient, err = ecdh.P256().NewPublicKey(recipient)
	} else {
		r.at, err = strconv.ParseInt(q.Get("at"), 10, 64)
	}
	complete := len(r.key) == ed25519.PublicKeySize && len(r.signature) == ed25519.SignatureSize
	return r, complete && errors.Join(keyErr, signatureErr, hexErr, err) == nil
}

func (r request) validAt(operator ed25519.PublicKey) bool {
	signs := func(text []byte) bool { return ed25519.Verify(r.key, text, r.signature) }
	if r.recipient != nil {
		return signs(sealedText(r.recipient))
	}
	recent := time.Since(time.Unix(r.at, 0)).Abs() <= clockSlack
	return recent && (signs(signedFor(operator, r.at)) || signs(SignedText(r.at)))
}

// answer returns the body of the response. A sealed one also hides whether the worker is known.
func (h *handler) answer(ctx context.Context, r request) ([]byte, error) {
	found, err := h.find(ctx, r.key)
	if errors.Is(err, ErrUnknown) && r.recipient != nil {
		return seal(r.recipient, []byte("null"))
	} else if err != nil {
		return nil, err
	}
	text, err := json.Marshal(found)
	if err != nil || r.recipient == nil {
		return append(text, '\n'), err
	}
	return seal(r.recipient, text)
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	req, ok := parseRequest(r.URL.Query())
	if !ok {
		http.Error(w, "the parameters key, signature and for (a P-256 public key) are required, in hex",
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
	if !req.validAt(h.operator) {
		http.Error(w, "the signature is invalid, or its time is more than 20 hours from the server's",
			http.StatusForbidden)
		return
	}
	body, err := h.answer(r.Context(), req)
	switch {
	case errors.Is(err, ErrUnknown):
		http.Error(w, ErrUnknown.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, "the worker's record is temporarily unavailable", http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		if req.recipient != nil {
			w.Header().Set("Content-Type", "application/octet-stream")
		}
		_, _ = w.Write(body) // fails only if the client has disconnected
	}
}
