package esdbserver

import (
	"context"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// These are the service names on the wire.
const (
	streamsService  = "event_store.client.streams.Streams"
	groupsService   = "event_store.client.persistent_subscriptions.PersistentSubscriptions"
	featuresService = "event_store.client.server_features.ServerFeatures"
	gossipService   = "event_store.client.gossip.Gossip"
)

// services describes the services that the server registers. The descriptions are not generated,
// because the names in our protobuf schema differ from those that EventStoreDB uses on the wire.
var services = []*grpc.ServiceDesc{
	{
		ServiceName: streamsService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{unary("Delete", (*Server).delete), unary("Tombstone", (*Server).tombstone)},
		Streams: []grpc.StreamDesc{
			streaming("Append", true, false, (*Server).append),
			streaming("BatchAppend", true, true, (*Server).batchAppend),
			serverStreaming("Read", (*Server).read),
		},
	},
	{
		ServiceName: groupsService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			unary("Create", (*Server).createGroup),
			unary("Update", (*Server).updateGroup),
			unary("Delete", (*Server).deleteGroup),
			unary("GetInfo", (*Server).groupInfo),
			unary("List", (*Server).listGroups),
			unary("ReplayParked", (*Server).replayParked),
			unary("RestartSubsystem", (*Server).restartSubsystem),
		},
		Streams: []grpc.StreamDesc{streaming("Read", true, true, (*Server).readGroup)},
	},
	{
		ServiceName: atomicService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{unary("AppendRecords", (*Server).appendRecords)},
		Streams: []grpc.StreamDesc{streaming("AppendSession", true, false, (*Server).appendSession)},
	},
	{
		ServiceName: linkService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{unary("Staged", (*Server).staged), unary("Disk", (*Server).disk)},
		Streams: []grpc.StreamDesc{
			streaming("Append", true, true, (*Server).linkAppends),
			streaming("Erase", true, false, (*Server).erase),
			streaming("Drop", true, false, (*Server).drop),
			serverStreaming("ReadFiltered", (*Server).readFiltered),
			serverStreaming("ReadStreams", (*Server).readStreams),
			serverStreaming("Follow", (*Server).linkFollow),
		},
	},
	{
		ServiceName: featuresService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{unary("GetSupportedMethods", (*Server).supportedMethods)},
	},
	{
		ServiceName: gossipService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{unary("Read", (*Server).gossip)},
	},
}

// unary describes a method with one request and one response.
func unary[Q, A any](name string, call func(*Server, context.Context, *Q) (*A, error)) grpc.MethodDesc {
	return grpc.MethodDesc{MethodName: name, Handler: func(srv any, ctx context.Context, decode func(any) error, around grpc.UnaryServerInterceptor) (any, error) {
		q := new(Q)
		if err := decode(q); err != nil {
			return nil, err
		}
		handle := func(ctx context.Context, q any) (any, error) {
			a, err := call(srv.(*Server), ctx, q.(*Q))
			if err != nil {
				return nil, err // Avoid returning a nil pointer inside a non-nil interface.
			}
			return a, nil
		}
		return around(ctx, q, &grpc.UnaryServerInfo{Server: srv, FullMethod: method(ctx)}, handle)
	}}
}

func method(ctx context.Context) string {
	m, _ := grpc.Method(ctx)
	return m
}

// streaming describes a method in which the client, the server or both send a stream of messages.
func streaming[Q, A any](name string, client, server bool, call func(*Server, *grpc.GenericServerStream[Q, A]) error) grpc.StreamDesc {
	return grpc.StreamDesc{StreamName: name, ClientStreams: client, ServerStreams: server, Handler: func(srv any, ss grpc.ServerStream) error {
		return call(srv.(*Server), &grpc.GenericServerStream[Q, A]{ServerStream: ss})
	}}
}

// serverStreaming describes a method with one request and a stream of responses.
func serverStreaming[Q, A any](name string, call func(*Server, *Q, *grpc.GenericServerStream[Q, A]) error) grpc.StreamDesc {
	return streaming(name, false, true, func(s *Server, ss *grpc.GenericServerStream[Q, A]) error {
		q := new(Q)
		err := ss.RecvMsg(q)
		if err == io.EOF {
			return invalid("the call contains no request message")
		}
		if err != nil {
			return err
		}
		return call(s, q, ss)
	})
}

// supportedMethods lists the supported methods, in lower case as clients expect.
func (s *Server) supportedMethods(context.Context, *esdbv1.Empty) (*esdbv1.SupportedMethods, error) {
	m := func(service, name string, features ...string) *esdbv1.SupportedMethod {
		return &esdbv1.SupportedMethod{ServiceName: service, MethodName: name, Features: features}
	}
	const streams = "event_store.client.streams.streams"
	a := &esdbv1.SupportedMethods{ServerVersion: ServedVersion, Methods: []*esdbv1.SupportedMethod{
		m(streams, "read", "position", "events"), m(streams, "append"), m(streams, "delete"), m(streams, "tombstone"),
		m(streams, "batchappend", "deadline_duration"),
		m("event_store.client.gossip.gossip", "read"),
		m("event_store.client.server_features.serverfeatures", "getsupportedmethods"),
	}}
	for _, name := range []string{"create", "update", "delete", "read", "getinfo", "replayparked", "list", "restartsubsystem"} {
		a.Methods = append(a.Methods, m("event_store.client.persistent_subscriptions.persistentsubscriptions", name, "stream", "all"))
	}
	if _, ok := s.log.(events.Atomic); ok {
		const atomic = "kurrentdb.protocol.v2.streams.streamsservice"
		a.Methods = append(a.Methods, m(atomic, "appendsession"), m(atomic, "appendrecords"))
		if _, ok := s.log.(events.Stager); ok {
			link := strings.ToLower(linkService)
			a.Methods = append(a.Methods, m(link, "append", "chains"), m(link, "staged"), m(link, "readfiltered"), m(link, "follow"))
			if _, ok := s.log.(events.Dropper); ok {
				a.Methods = append(a.Methods, m(link, "drop"), m(link, "readstreams"))
			}
		}
	}
	return a, nil
}

// ServedVersion is the EventStoreDB version whose behaviour the server imitates. It must consist of
// three numbers, because clients parse it.
const ServedVersion = "24.10.0"

// gossip describes the cluster, which consists of this node.
func (s *Server) gossip(context.Context, *esdbv1.Empty) (*esdbv1.ClusterInfo, error) {
	host, port := s.endpoint()
	if host == "" {
		return nil, status.Error(codes.Unavailable, "the server has no address to advertise")
	}
	return &esdbv1.ClusterInfo{Members: []*esdbv1.MemberInfo{{
		InstanceId: uuidMessage(s.id, false), State: esdbv1.MemberInfo_STATE_LEADER, IsAlive: true, TimeStamp: ticksNow(),
		HttpEndPoint: &esdbv1.EndPoint{Address: host, Port: uint32(port)},
	}}}, nil
}

// unsupportedServices maps the EventStoreDB services that this server lacks to their descriptions.
var unsupportedServices = map[string]string{
	"event_store.client.projections.Projections": "projections",
	"event_store.client.users.Users":             "the management of users",
	"event_store.client.operations.Operations":   "operations (scavenges, merges, shutdown)",
	"event_store.client.monitoring.Monitoring":   "monitoring",
	"event_store.client.redaction.Redaction":     "redaction",
}

// offered reports whether the server has the given method.
func offered(service, method string) bool {
	for _, d := range services {
		if d.ServiceName == service {
			return slices.ContainsFunc(d.Methods, func(m grpc.MethodDesc) bool { return m.MethodName == method }) ||
				slices.ContainsFunc(d.Streams, func(m grpc.StreamDesc) bool { return m.StreamName == method })
		}
	}
	return false
}

// handleUnknown rejects a call of an unknown method with an error that names the missing feature.
func handleUnknown(_ any, ss grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(ss)
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	feature, ok := unsupportedServices[service]
	if !ok {
		feature = "the method " + printable(method)
	}
	return refuse(codes.Unimplemented, "unimplemented: this server does not offer "+feature)
}
