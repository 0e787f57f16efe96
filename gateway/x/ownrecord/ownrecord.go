// Package ownrecord lets a worker read its own record over HTTP, with a signature by its key instead of a token.
package ownrecord

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/x/publictext"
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

// SignedText returns the bytes that a worker signs to request its record at a Unix time in seconds.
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

// FetchVia is like Fetch with the given transport. If operator is not nil, no other operator accepts the request, and
// neither does an orchestrator of an older release.
func FetchVia(
	ctx context.Context, via http.RoundTripper, server string, operator ed25519.PublicKey, key ed25519.PrivateKey,
) (Record, error) {
	at := time.Now().Unix()
	query := fmt.Sprintf("?key=%x&at=%d&signature=%x", key.Public(), at, ed25519.Sign(key, signedFor(operator, at)))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(server, "/")+Path+query, nil)
	if err != nil {
		return Record{}, errors.Unwrap(err) // The outer error would repeat the signature.
	}
	// A redirect could lead to the worker's own network.
	client := http.Client{
		Transport:     via,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := client.Do(req)
	if err != nil {
		return Record{}, errors.Unwrap(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes))
	switch {
	case err != nil:
		return Record{}, err
	case res.StatusCode == http.StatusNotFound:
		return Record{}, ErrUnknown
	case res.StatusCode != http.StatusOK:
		return Record{}, fmt.Errorf("HTTP status %d: %.200q", res.StatusCode, bytes.TrimSpace(body))
	}
	return decode(body)
}

func decode(body []byte) (Record, error) {
	var r Record
	if err := json.Unmarshal(body, &r); err != nil {
		return Record{}, fmt.Errorf("the response is not a record: %w", err)
	}
	r.State = publictext.DisplayName.OrEmpty(r.State)
	if c := r.Contribution; c != nil {
		c.Name = publictext.DisplayName.OrEmpty(c.Name)
		c.Tag = publictext.DisplayName.OrEmpty(c.Tag)
	}
	return r, nil
}
