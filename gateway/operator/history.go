package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"

	"connectrpc.com/connect"
)

// historyHeader names the history of the log, which changes with every restore. Each response has it. A request that
// depends on an earlier response repeats the value, and is refused if that history is no longer the current one.
const historyHeader = "Shardy-History"

var errRestored = errors.New("the deployment was restored from a backup while this client was using it, " +
	"so work, uploads and positions since that backup are lost: start again")

// historyID returns the value of historyHeader for Deps.Restore.
func historyID(restore string) string {
	sum := sha256.Sum256([]byte(restore))
	return hex.EncodeToString(sum[:8])
}

// gate refuses a call that belongs to another history, or that the caller may not make. The history comes first,
// because the restore may also have lost the caller's token.
func (a *API) gate(ctx context.Context, spec connect.Spec, peer connect.Peer, h http.Header) (context.Context, error) {
	if known := h.Get(historyHeader); known != "" && known != a.history {
		return nil, noteError(ctx, notExecuted{errRestored})
	}
	return a.auth.gate(ctx, spec, peer, h)
}
