package esdbserver

import (
	"context"

	"google.golang.org/grpc/codes"

	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// disk reports the space on the disk of the log. Orchestrators keep its reserve by themselves, because only they can
// tell new work from the events of a deletion.
func (s *Server) disk(context.Context, *esdbv1.Empty) (*esdbv1.DiskResponse, error) {
	if s.cfg.Disk != nil {
		if disks := s.cfg.Disk.Disks(); len(disks) > 0 {
			d := disks[0]
			return &esdbv1.DiskResponse{Size: d.Size, Free: d.Free, Reserve: d.Reserve, Ballast: d.Ballast}, nil
		}
	}
	return new(esdbv1.DiskResponse), nil
}

// checkSpace keeps the streams of other applications out of the disk's reserve.
func (s *Server) checkSpace(stream string) error {
	if s.cfg.Disk == nil || s.protected(stream) || s.cfg.Disk.Err() == nil {
		return nil
	}
	return refuse(codes.ResourceExhausted, "the log server's disk is full; have its operator free space")
}
