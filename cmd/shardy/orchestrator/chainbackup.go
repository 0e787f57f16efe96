package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// ledgerMarker is the file in a cluster's blob store that records that a member has a ledger node. The list of members
// cannot tell, because it lacks those that are down.
const ledgerMarker = "ledger-member"

// markLedger writes ledgerMarker if this process is a member of a cluster.
func (l *sharedLedger) markLedger(ctx context.Context) error {
	if l.cfg.Cluster == nil {
		return nil
	}
	text := "A member of this cluster runs with --mesh. Remove this file only if the cluster has left its ledger for good.\n"
	if err := l.storage.blobs.WriteMarker(ctx, ledgerMarker, []byte(text)); err != nil {
		return fmt.Errorf("record the cluster's ledger in the blob store: %w", err)
	}
	return nil
}

// hasLedger reports whether this orchestrator, or another member of its cluster, has a ledger node. That member may be down.
func (o *Orchestrator) hasLedger(ctx context.Context) (bool, error) {
	if o.ledger.node != nil || o.cluster == nil {
		return o.ledger.node != nil, nil
	}
	s, _ := o.cluster.member.List()
	for _, m := range s.Members {
		if m.Seat.GetLedger() {
			return true, nil
		}
	}
	return bucketMarkers{store: o.storage.blobs}.Has(ctx, ledgerMarker)
}

// chainBackupAPI implements ChainBackupService with the ledger node of this orchestrator or of its cluster.
type chainBackupAPI struct{ o *Orchestrator }

const (
	chainCallTimeout  = time.Minute // for one call to another member
	chainCallAttempts = 30          // a second apart, while that member limits the rate of calls
	maxChainResponse  = 16 << 20    // bytes; the largest response is a snapshot's manifest of about 4 MiB
)

func (a chainBackupAPI) source() (backup.ChainSource, error) {
	if n := a.o.ledger.node; n != nil {
		return backup.ChainReader{Chain: n.Chain(), Peers: n.Mesh().ExportPeers}, nil
	}
	at := a.o.cluster.ledgerURL()
	if at == nil {
		return nil, errors.New("the member with --mesh is unavailable")
	}
	client := &http.Client{Transport: a.o.cluster.apiTransport, Timeout: chainCallTimeout}
	return op.NewChainBackupServiceClient(client, at.String(), connect.WithReadMaxBytes(maxChainResponse)), nil
}

func callChain[Req, Res any](
	ctx context.Context, a chainBackupAPI, method func(backup.ChainSource, context.Context, *Req) (*Res, error), req *Req,
) (*Res, error) {
	source, err := a.source()
	if err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		res, err := method(source, ctx, req)
		if connect.CodeOf(err) != connect.CodeResourceExhausted || attempt == chainCallAttempts {
			return res, ledgerAPIError(err)
		}
		if err := ctxtime.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

func (a chainBackupAPI) DescribeChain(
	ctx context.Context, req *operatorv1.DescribeChainRequest,
) (*operatorv1.DescribeChainResponse, error) {
	return callChain(ctx, a, backup.ChainSource.DescribeChain, req)
}

func (a chainBackupAPI) ReadChain(ctx context.Context, req *operatorv1.ReadChainRequest) (*operatorv1.ReadChainResponse, error) {
	return callChain(ctx, a, backup.ChainSource.ReadChain, req)
}
