package kurrent

import (
	"context"

	"github.com/shardy-network/orchestrator/events/diskspace"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

var _ diskspace.Remote = linkedLog{}

// Disk implements diskspace.Remote. It fails if the server is too old.
func (l linkedLog) Disk(ctx context.Context) (diskspace.Disk, error) {
	if err := l.beginCall(ctx); err != nil {
		return diskspace.Disk{}, err
	}
	defer l.calls.Done()
	c, cancel := l.callContext(ctx)
	defer cancel()
	a := new(esdbv1.DiskResponse)
	cc, err := l.reads.conn(c)
	if err == nil {
		err = translateError(cc.Invoke(c, diskMethod, new(esdbv1.Empty), a), nil, "")
	}
	return diskspace.Disk{Size: a.Size, Free: a.Free, Reserve: a.Reserve, Ballast: a.Ballast}, l.callerError(ctx, err)
}
