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

// maxMessage is how large a parcel may be, in bytes.
const maxMessage = 8 << 20

// Why a message does not travel.
var (
	errNotClusterMessage = errors.New("no message of the cluster")
	errTooLarge          = fmt.Errorf("more than %d bytes", maxMessage)
	errEmpty             = errors.New("parcel without a message")
)

// content is the oneof of a parcel: it lists all that may travel.
var messageOneof = (*clusterv1.Parcel)(nil).ProtoReflect().Descriptor().Oneofs().ByName("message")

// fields are those of the messages that actors send. Who watches whom is said by this package alone.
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

// pack puts what an actor sends into a parcel.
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

// unpack is the message in a parcel; nil: a newer release has put it in.
func unpack(p *clusterv1.Parcel) proto.Message {
	r := p.ProtoReflect()
	field := r.WhichOneof(messageOneof)
	if field == nil {
		return nil
	}
	return r.Get(field).Message().Interface()
}

// appendParcel appends a parcel behind its length. size is what proto.Size has just said.
func appendParcel(b []byte, p *clusterv1.Parcel, size int) ([]byte, error) {
	b = binary.AppendUvarint(b, uint64(size))
	start := len(b)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, p)
	if err == nil && len(b)-start != size { // everything behind it would be garbage
		err = errors.New("changed while it was sent")
	}
	return b, err
}

// readParcel reads the next parcel.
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
