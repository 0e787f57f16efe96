package kurrent

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
)

// TestNoCallUsesAnUncheckedConnection covers a reconnect between the guard's check and a call.
func TestNoCallUsesAnUncheckedConnection(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	defer server.Stop()
	go func() { _ = server.Serve(ln) }()
	cfg, err := parseURI("esdb://" + ln.Addr().String() + "?tls=false")
	if err != nil {
		t.Fatal(err)
	}
	d, err := newDialer(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	checked := &checkedConn{breaks: new(atomic.Uint64)}
	cc, err := d.dial(ln.Addr().String(), checked)
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	// The server has no methods, so Unimplemented means that the call arrived.
	reaches := func(ctx context.Context) bool {
		return status.Code(cc.Invoke(ctx, "/a/b", &shared.Empty{}, &shared.Empty{}, grpc.WaitForReady(true))) == codes.Unimplemented
	}
	if reaches(t.Context()) {
		t.Error("a call reached the server before the check")
	}
	if !reaches(unchecked(t.Context())) {
		t.Error("the check itself does not reach the server")
	}
}
