// Package ownrecord lets a worker read its own record over HTTP, with a signature by its key instead of a token.
//
// The worker signs a new public key, for which the orchestrator encrypts its answer. Anyone else who repeats the
// request, at any operator, learns nothing. Earlier releases sign the time instead, and get a plain answer.
//
// This package is not offered to other programs, and may change in any release.
package ownrecord

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// Path is the URL path of the record.
const Path = "/join/record"

// ErrUnknown means that the orchestrator has no record of a worker.
var ErrUnknown = errors.New("no record of this worker")

// A Record is all that a worker may learn about itself. It names no job, address or other worker, and ringers count
// like other tasks.
type Record struct {
	Agreed       uint64 `json:"agreed"`
	Contradicted uint64 `json:"contradicted"`
	Refused      uint64 `json:"refused"`
	Lost         uint64 `json:"lost"`

	// Older orchestrators omit the remaining fields.
	State string `json:"state,omitempty"`
	Tier  uint32 `json:"tier,omitempty"`
	// Contribution is also omitted while the orchestrator is counting.
	Contribution *Contribution `json:"contribution,omitempty"`
}

// A Contribution is a worker's verified work, as the leaderboard counts it.
type Contribution struct {
	Rank    int     `json:"rank"` // 0 if the worker has no name or no verified work, or there is no leaderboard
	Name    string  `json:"name"`
	Tag     string  `json:"tag"`
	Results uint64  `json:"verified_results"`
	Fuel    float64 `json:"verified_fuel"`
}

// SignedText returns the bytes that a worker signs to request a plain answer at a Unix time in seconds.
func SignedText(at int64) []byte {
	return binary.BigEndian.AppendUint64([]byte("shardy/record/v1\x00"), uint64(at))
}

// signedFor returns the text of a request that only the operator with the given key accepts, or any if the key is nil.
func signedFor(operator ed25519.PublicKey, at int64) []byte {
	return append(SignedText(at), operator...)
}

const maxResponseBytes = 16 << 10

// Fetch asks the orchestrator with the given base URL for a worker's record. Its texts are safe to print.
func Fetch(ctx context.Context, server string, key ed25519.PrivateKey) (Record, error) {
	return FetchVia(ctx, http.DefaultTransport, server, nil, key)
}

// plainAge is the age that a request for a plain answer claims to have. Any server can provoke such a request, so it
// must be of little use elsewhere: this release refuses it, and earlier ones, which allow 24 hours, do so after another
// half hour.
const plainAge = 23*time.Hour + 30*time.Minute

// FetchVia is like Fetch with the given transport. If the orchestrator has an earlier release and operator is not nil,
// the request for a plain answer is signed for that operator alone.
func FetchVia(
	ctx context.Context, via http.RoundTripper, server string, operator ed25519.PublicKey, key ed25519.PrivateKey,
) (Record, error) {
	own, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return Record{}, err
	}
	address := fmt.Sprintf("%s%s?key=%x", strings.TrimSuffix(server, "/"), Path, key.Public())
	signature := ed25519.Sign(key, sealedText(own.PublicKey()))
	status, body, err := get(ctx, via, fmt.Sprintf("%s&for=%x&signature=%x", address, own.PublicKey().Bytes(), signature))
	plain := status == http.StatusBadRequest // An earlier release requires the time.
	if plain {
		at := time.Now().Add(-plainAge).Unix()
		signature = ed25519.Sign(key, signedFor(operator, at))
		status, body, err = get(ctx, via, fmt.Sprintf("%s&at=%d&signature=%x", address, at, signature))
	}
	switch {
	case err != nil:
		return Record{}, err
	case status == http.StatusNotFound:
		return Record{}, ErrUnknown
	case status != http.StatusOK:
		return Record{}, fmt.Errorf("HTTP status %d: %.200q", status, bytes.TrimSpace(body))
	case plain:
		return decode(body)
	}
	body, err = unseal(own, body)
	if err != nil {
		return Record{}, fmt.Errorf("the response is not a record: %w", err)
	}
	return decode(body)
}

func get(ctx context.Context, via http.RoundTripper, address string) (status int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return 0, nil, errors.Unwrap(err) // The outer error would repeat the signature.
	}
	// A redirect could lead to the worker's own network.
	client := http.Client{
		Transport:     via,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := client.Do(req)
	if err != nil {
		return 0, nil, errors.Unwrap(err)
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, maxResponseBytes))
	return res.StatusCode, body, err
}

func decode(body []byte) (Record, error) {
	var r *Record
	if err := json.Unmarshal(body, &r); err != nil {
		return Record{}, fmt.Errorf("the response is not a record: %w", err)
	}
	if r == nil {
		return Record{}, ErrUnknown
	}
	r.State = safetext.DisplayName.OrEmpty(r.State)
	if c := r.Contribution; c != nil {
		c.Name = safetext.DisplayName.OrEmpty(c.Name)
		c.Tag = safetext.DisplayName.OrEmpty(c.Tag)
	}
	return *r, nil
}
