package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// maxMessage is the maximum size of a parcel in bytes. A parcel is the envelope of one actor
// message.
const maxMessage = 8 << 20

// Reasons why a message cannot be sent or received.
var (
	errNotClusterMessage = errors.New("type is not a cluster message")
	errTooLarge          = fmt.Errorf("message is larger than %d bytes", maxMessage)
	errEmpty             = errors.New("parcel without a message")
)

// messageOneof is the oneof of Parcel, which lists all message types that may be sent.
var messageOneof = (*clusterv1.Parcel)(nil).ProtoReflect().Descriptor().Oneofs().ByName("message")

// messageFields maps each message type that actors may send to its field in Parcel. It omits the
// watch messages, which only this package sends.
var messageFields = func() map[protoreflect.FullName]protoreflect.FieldDescriptor {
	m := map[protoreflect.FullName]protoreflect.FieldDescriptor{}
	for i := range messageOneof.Fields().Len() {
		f := messageOneof.Fields().Get(i)
		m[f.Message().FullName()] = f
	}
	for _, own := range []proto.Message{&clusterv1.Watch{}, &clusterv1.Unwatch{}, &clusterv1.Terminated{}} {
		delete(m, own.ProtoReflect().Descriptor().FullName())
	}
	return m
}()

// pack wraps an actor's message in a Parcel, the envelope that names its recipient and sender.
func pack(to, from string, message any) (*clusterv1.Parcel, error) {
	m, ok := message.(proto.Message)
	if !ok {
		return nil, errNotClusterMessage
	}
	r := m.ProtoReflect()
	field := messageFields[r.Descriptor().FullName()]
	if field == nil || !r.IsValid() {
		return nil, errNotClusterMessage
	}
	p := &clusterv1.Parcel{To: to, From: from}
	p.ProtoReflect().Set(field, protoreflect.ValueOfMessage(r))
	return p, nil
}

// unpack returns the message in a parcel, or nil if its type is from a newer release.
func unpack(p *clusterv1.Parcel) proto.Message {
	r := p.ProtoReflect()
	field := r.WhichOneof(messageOneof)
	if field == nil {
		return nil
	}
	return r.Get(field).Message().Interface()
}

// appendParcel appends a length-prefixed parcel to b. size must be the result of a preceding call
// to proto.Size.
func appendParcel(b []byte, p *clusterv1.Parcel, size int) ([]byte, error) {
	b = binary.AppendUvarint(b, uint64(size))
	start := len(b)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, p)
	if err == nil && len(b)-start != size { // A wrong length prefix would corrupt the rest of the stream.
		err = errors.New("message was modified while it was being encoded")
	}
	return b, err
}

// readParcel reads the next length-prefixed parcel.
func readParcel(r *bufio.Reader) (*clusterv1.Parcel, error) {
	p := &clusterv1.Parcel{}
	if err := (protodelim.UnmarshalOptions{MaxSize: maxMessage}).UnmarshalFrom(r, p); err != nil {
		return nil, err
	}
	if p.Message == nil && len(p.ProtoReflect().GetUnknown()) == 0 {
		return nil, errEmpty
	}
	return p, nil
}
