package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"connectrpc.com/connect"
	"github.com/klauspost/compress/gzip"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// errWire reports a message that is not valid protobuf wire format.
var errWire = errors.New("malformed protobuf")

// strictDecoding installs codecs that validate requests in every protocol. A message that exceeds
// repeatedLimits is not decoded. JSON, which people write by hand, may contain only fields and enum
// values that the schema defines. In the binary format, which programs write, fields from a newer
// schema are ignored.
var strictDecoding = connect.WithHandlerOptions(
	connect.WithCodec(binaryCodec{}), connect.WithCodec(jsonCodec{"json"}), connect.WithCodec(jsonCodec{"json; charset=utf-8"}),
	connect.WithInterceptors(decodeErrorInterceptor{}),
)

// fastGzip replaces Connect's gzip, whose default level is slower than most networks.
var fastGzip = connect.WithCompression("gzip", func() connect.Decompressor { return new(gzip.Reader) }, func() connect.Compressor {
	w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // Only an invalid level is an error.
	return w
})

type binaryCodec struct{}

func (binaryCodec) Name() string { return "proto" }

func (c binaryCodec) Marshal(message any) ([]byte, error) { return c.MarshalAppend(nil, message) }

func (binaryCodec) MarshalAppend(to []byte, message any) ([]byte, error) {
	m, err := asMessage(message)
	if err != nil {
		return nil, err
	}
	return proto.MarshalOptions{}.MarshalAppend(to, m)
}

func (binaryCodec) Unmarshal(data []byte, message any) error {
	m, err := asMessage(message)
	if err != nil {
		return err
	}
	if err := countWire(data, m.ProtoReflect().Descriptor().FullName()); err != nil {
		return embedRefusal(m, err)
	}
	// An unknown field would otherwise reach the log, whose backups and sweeps refuse records that they do not understand.
	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
}

type jsonCodec struct{ name string }

func (c jsonCodec) Name() string { return c.name }

func (c jsonCodec) Marshal(message any) ([]byte, error) { return c.MarshalAppend(nil, message) }

func (jsonCodec) MarshalAppend(to []byte, message any) ([]byte, error) {
	m, err := asMessage(message)
	if err != nil {
		return nil, err
	}
	return protojson.MarshalOptions{}.MarshalAppend(to, m)
}

func (jsonCodec) Unmarshal(data []byte, message any) error {
	m, err := asMessage(message)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return errors.New("the request body is empty: send {} for a request without fields")
	}
	if err := checkJSON(data, m.ProtoReflect().Descriptor()); err != nil {
		return embedRefusal(m, err)
	}
	if err := protojson.Unmarshal(data, m); err != nil {
		return err
	}
	if req, ok := m.(*operatorv1.ChangePolicyRequest); ok {
		return noteStatedFields(req, data)
	}
	return nil
}

func asMessage(v any) (proto.Message, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("%T is not a protobuf message", v)
	}
	return m, nil
}

// refusalField is the number of the unknown field that carries a validation error from the codec to
// the interceptor, inside the otherwise empty message. If the codec returned the error itself, the
// client would get its text but no reason or field name. The codec discards a client's own unknown
// fields, including this one.
const refusalField = protowire.MaxValidNumber

func embedRefusal(m proto.Message, err error) error {
	bad, ok := errors.AsType[*fieldError](err)
	if !ok {
		return err
	}
	text, err := json.Marshal([2]string{bad.field, bad.why})
	if err != nil {
		return err
	}
	proto.Reset(m)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, refusalField, protowire.BytesType), text))
	return nil
}

func extractRefusal(message any) error {
	m, ok := message.(proto.Message)
	if !ok {
		return nil
	}
	raw := m.ProtoReflect().GetUnknown()
	num, _, n := protowire.ConsumeTag(raw)
	if n < 0 || num != refusalField {
		return nil
	}
	var fields [2]string
	text, _ := protowire.ConsumeBytes(raw[n:])
	if err := json.Unmarshal(text, &fields); err != nil {
		return toConnect(invalidField("request", "malformed"))
	}
	return toConnect(invalidField(fields[0], fields[1]))
}

// decodeErrorInterceptor fails requests in which a codec has embedded a validation error.
type decodeErrorInterceptor struct{}

func (decodeErrorInterceptor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if err := extractRefusal(req.Any()); err != nil {
			return nil, err
		}
		return next(ctx, req)
	}
}

func (decodeErrorInterceptor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (decodeErrorInterceptor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return next(ctx, decodeErrorConn{conn})
	}
}

type decodeErrorConn struct{ connect.StreamingHandlerConn }

func (c decodeErrorConn) Receive(message any) error {
	if err := c.StreamingHandlerConn.Receive(message); err != nil {
		return err
	}
	return extractRefusal(message)
}
