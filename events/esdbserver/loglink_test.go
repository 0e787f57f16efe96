package esdbserver

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

const methodLink = "/" + linkService + "/Append"

func linkEvent(size int) *esdbv1.LinkEvent {
	id := newUUID()
	return &esdbv1.LinkEvent{Id: id[:], Type: "E", Data: make([]byte, size), Meta: []byte{0, 0xff}}
}

func linkPart(stream string, want int64, evs ...*esdbv1.LinkEvent) *esdbv1.LinkPart {
	return &esdbv1.LinkPart{Stream: stream, Expected: want, Events: evs}
}

// TestLinkAnswersEachAppend sends valid and invalid appends in one message, as a user that may not
// write to protected streams.
func TestLinkAnswersEachAppend(t *testing.T) {
	log := memlog.New()
	_, addr := serve(t, log, Config{Users: []User{{Name: "x", Hash: mustHash(t, "x"), Role: RoleReader}}, Anonymous: RoleWriter})
	ctx := testContext(t)
	ss := call(t, ctx, raw(t, addr), methodLink)
	short, ending := linkEvent(1), linkEvent(1)
	short.Id, ending.Type = short.Id[1:], typeTombstone
	appends := []struct {
		desc  string
		parts []*esdbv1.LinkPart
		want  codes.Code
	}{
		{"one stream", []*esdbv1.LinkPart{linkPart("a", -1, linkEvent(1), linkEvent(1))}, codes.OK},
		{"two streams and a condition", []*esdbv1.LinkPart{linkPart("b", -1, linkEvent(1)), linkPart("c", -2, linkEvent(1)), linkPart("none", -1)}, codes.OK},
		{"a condition that does not hold", []*esdbv1.LinkPart{linkPart("d", -1, linkEvent(1)), linkPart("none", 7)}, codes.FailedPrecondition},
		{"a protected stream", []*esdbv1.LinkPart{linkPart("job-1", -1, linkEvent(1))}, codes.PermissionDenied},
		{"a protected stream among others", []*esdbv1.LinkPart{linkPart("d", -1, linkEvent(1)), linkPart("$x", -1, linkEvent(1))}, codes.PermissionDenied},
		{"a short id", []*esdbv1.LinkPart{linkPart("d", -1, short)}, codes.InvalidArgument},
		{"a reserved type", []*esdbv1.LinkPart{linkPart("d", -1, ending)}, codes.InvalidArgument},
		{"an invalid expectation", []*esdbv1.LinkPart{linkPart("d", -3, linkEvent(1))}, codes.InvalidArgument},
		{"events without a stream", []*esdbv1.LinkPart{linkPart("", -1, linkEvent(1))}, codes.InvalidArgument},
		{"nothing", nil, codes.InvalidArgument},
		{"too large", []*esdbv1.LinkPart{linkPart("d", -1, linkEvent(events.MaxAppendBytes))}, codes.InvalidArgument},
	}
	m := &esdbv1.LinkRequest{}
	for i, a := range appends {
		m.Appends = append(m.Appends, &esdbv1.LinkAppend{Number: uint64(i), Parts: a.parts})
	}
	if err := ss.SendMsg(m); err != nil {
		t.Fatal(err)
	}
	for seen := 0; seen < len(appends); {
		var r esdbv1.LinkResponse
		if err := ss.RecvMsg(&r); err != nil {
			t.Fatal(err)
		}
		for _, answer := range r.GetAnswers() {
			seen++
			a := appends[answer.GetNumber()]
			if got := codes.Code(answer.GetRefusal().GetCode()); got != a.want || a.want == codes.OK && len(answer.GetPlaces()) != len(a.parts) {
				t.Errorf("%s: %v", a.desc, answer)
			}
			if c := answer.GetRefusal().GetConflict(); a.want == codes.FailedPrecondition && (c.GetStream() != "none" || c.GetExpected() != 7 || c.GetActual() != -1) {
				t.Errorf("%s: %v", a.desc, c)
			}
		}
	}
	var got []string
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		if err != nil || string(r.Meta) != "\x00\xff" {
			t.Errorf("%+v, %v", r, err)
		}
		got = append(got, r.Stream)
	}
	if s := strings.Join(got, " "); s != "a a b c" && s != "b c a a" {
		t.Errorf("written: %s", s)
	}
}

// TestLinkAcceptsAppendInPieces checks that an append in several messages is written only if it is
// complete.
func TestLinkAcceptsAppendInPieces(t *testing.T) {
	log := memlog.New()
	_, addr := serve(t, log, Config{})
	ctx, c := testContext(t), raw(t, addr)
	first := &esdbv1.LinkAppend{Number: 1, More: true, Parts: []*esdbv1.LinkPart{linkPart("s", -1, linkEvent(1))}}
	last := &esdbv1.LinkAppend{Number: 1, Parts: []*esdbv1.LinkPart{linkPart("", 0, linkEvent(1)), linkPart("t", -1, linkEvent(1))}}
	ss := call(t, ctx, c, methodLink, &esdbv1.LinkRequest{Appends: []*esdbv1.LinkAppend{first}}, &esdbv1.LinkRequest{Appends: []*esdbv1.LinkAppend{last}})
	var r esdbv1.LinkResponse
	if err := ss.RecvMsg(&r); err != nil || len(r.GetAnswers()) != 1 || len(r.GetAnswers()[0].GetPlaces()) != 2 || r.GetAnswers()[0].GetPlaces()[0].GetRevision() != 1 {
		t.Errorf("%v, %v", &r, err)
	}
	first.Parts[0].Stream = "half"
	other := &esdbv1.LinkAppend{Number: 2, Parts: []*esdbv1.LinkPart{linkPart("other", -1, linkEvent(1))}}
	ss = call(t, ctx, c, methodLink, &esdbv1.LinkRequest{Appends: []*esdbv1.LinkAppend{first, other}})
	if err := ss.RecvMsg(&r); status.Code(err) != codes.InvalidArgument {
		t.Errorf("append that interrupts another: %v", err)
	}
	ss = call(t, ctx, c, methodLink, &esdbv1.LinkRequest{Appends: []*esdbv1.LinkAppend{first}})
	if err := ss.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if err := ss.RecvMsg(&r); err != io.EOF {
		t.Errorf("a call that ends within an append: %v", err)
	}
	if head, err := log.Head(ctx); err != nil || head != 3 {
		t.Errorf("head %d, %v", head, err)
	}
}

// TestLinkAppliesBackpressure sends appends without reading the responses.
func TestLinkAppliesBackpressure(t *testing.T) {
	soaktest.SkipShort(t)
	log := memlog.New()
	_, addr := serve(t, log, Config{})
	ss := call(t, testContext(t), raw(t, addr), methodLink)
	const most = 200_000
	var sent, limit atomic.Int64
	limit.Store(most)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		m := &esdbv1.LinkRequest{}
		for range 50 {
			m.Appends = append(m.Appends, &esdbv1.LinkAppend{Number: 1 << 60, Parts: []*esdbv1.LinkPart{linkPart("none", -1)}})
		}
		for sent.Load() < limit.Load() && ss.SendMsg(m) == nil {
			sent.Add(int64(len(m.Appends)))
		}
	}()
	wait(t, "the first appends", func() bool { return sent.Load() > 0 })
	for before := int64(-1); before != sent.Load(); time.Sleep(300 * time.Millisecond) {
		before = sent.Load()
	}
	if n := sent.Load(); n == 0 || n >= most {
		t.Errorf("%d appends were accepted from a client that reads no responses", n)
	}
	if !soaktest.Enabled() {
		limit.Store(min(sent.Load()+20_000, most))
	}
	for r := new(esdbv1.LinkResponse); sent.Load() < limit.Load(); { // The server resumes once the client reads.
		if err := ss.RecvMsg(r); err != nil {
			t.Fatal(err)
		}
	}
	<-ended
}
