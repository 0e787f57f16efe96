package operator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// errWire is a message that is none.
var errWire = errors.New("malformed protobuf")

// strict reads requests as they were meant or not at all, in every protocol of the port: nothing is decoded that has more
// elements than its bounds allow, and JSON has only fields and values of the schema, since people write it. Fields that
// only a newer schema has are ignored in protobuf's binary form, which programs write.
var strictDecoding = connect.WithHandlerOptions(
	connect.WithCodec(binaryCodec{}), connect.WithCodec(jsonCodec{"json"}), connect.WithCodec(jsonCodec{"json; charset=utf-8"}),
	connect.WithInterceptors(decodeErrorInterceptor{}),
)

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
	return proto.Unmarshal(data, m)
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
		return errors.New("an empty text is no JSON object: send {}")
	}
	if err := checkJSON(data, m.ProtoReflect().Descriptor()); err != nil {
		return embedRefusal(m, err)
	}
	return protojson.Unmarshal(data, m)
}

func asMessage(v any) (proto.Message, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("%T is no message", v)
	}
	return m, nil
}

// refusalField carries a refusal from the codec to the interceptor, in the message that was not decoded: of a codec's
// error a client would see the text, but neither reason nor field. A client that sends this field is refused with its own
// words.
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

// reader refuses what the codecs refused.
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
