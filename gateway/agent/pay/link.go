package pay

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"time"
)

const (
	submitPath     = "/shardy.operator.v1.LedgerService/SubmitTransaction"
	jsonType       = "application/json"
	requestTimeout = 15 * time.Second
	blockWait      = 10 * time.Second // how long the orchestrator waits for a transfer's block
	maxAnswerBytes = 4 << 20
)

// Link connects a Watcher to the agent that works for one operator.
type Link struct {
	HTTP   *http.Client
	Server func() string       // returns the base URL of the orchestrator in use
	Stop   func(reason string) // keeps the agent from taking tasks, until it is called with ""
	Log    *slog.Logger
	// KeepVerdicts, if set, stores pages of an operator's verdicts and their list, by their hashes.
	KeepVerdicts func(operator []byte, files map[[32]byte][]byte) error
}

// errNoTerms means that the orchestrator has no ledger, or is of a release without terms.
var errNoTerms = errors.New("the orchestrator states no terms")

func (l Link) fetchTerms(ctx context.Context, query url.Values) (*Terms, error) {
	status, body, err := l.request(ctx, http.MethodGet, Path+"?"+query.Encode(), jsonType, nil)
	if err != nil {
		return nil, err
	}
	if status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
		return nil, fmt.Errorf("the orchestrator answered with status %d", status)
	}
	// An earlier release passes the request to its dashboard, which may answer with a login page.
	if status != http.StatusOK || !bytes.HasPrefix(body, []byte("{")) {
		return nil, errNoTerms
	}
	t := new(Terms)
	if err := json.Unmarshal(body, t); err != nil {
		return nil, fmt.Errorf("decode the terms: %w", err)
	}
	return t, nil
}

// submit sends a transaction, and returns nil if the orchestrator reports that it has succeeded. block is the
// height at which the ledger has executed or refused it, or 0 if that is unknown.
func (l Link) submit(ctx context.Context, transaction []byte) (block uint64, err error) {
	request, err := json.Marshal(map[string]any{"transaction": transaction, "waitMs": blockWait.Milliseconds()})
	if err != nil {
		return 0, err
	}
	status, body, err := l.request(ctx, http.MethodPost, submitPath, jsonType, request)
	if err != nil {
		return 0, err
	}
	var answer struct {
		Message string
		Height  uint64 `json:",string"`
		Receipt struct{ Code, Detail string }
	}
	if json.Unmarshal(body, &answer) != nil || status != http.StatusOK {
		return 0, fmt.Errorf("the orchestrator answered with status %d: %.200q", status, answer.Message)
	}
	switch answer.Receipt.Code {
	case "RECEIPT_CODE_OK":
		return answer.Height, nil
	case "":
		return 0, errors.New("the transfer is not in a block yet")
	}
	return answer.Height, fmt.Errorf("the ledger refused the transfer: %.200q", answer.Receipt.Detail)
}

func (l Link) request(ctx context.Context, method, path, contentType string, body []byte) (status int, answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, l.Server()+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", contentType)
	// An idle connection for each worker would double the orchestrator's connections.
	req.Close = true
	res, err := l.HTTP.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	answer, err = io.ReadAll(io.LimitReader(res.Body, maxAnswerBytes))
	return res.StatusCode, answer, err
}
