package esdbserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"strings"
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// readWhole reads a whole stream, and fails the test on an error.
func readWhole(t *testing.T, c *esdb.Client, stream string) string {
	t.Helper()
	got, err := streamOf(testContext(t), c, stream, esdb.ReadStreamOptions{From: esdb.Start{}}, math.MaxInt64)
	if err != nil {
		t.Fatalf("read %s: %v", stream, err)
	}
	return got
}

// TestDuplicateAppendIsFoundByIDs retries appends after other events have been appended, as a
// client would after a lost response.
func TestDuplicateAppendIsFoundByIDs(t *testing.T) {
	c, log := newClient(t)
	paid, parts := event("Paid", `{"euros":10}`), []esdb.EventData{event("P", `1`), event("P", `2`), event("P", `3`)}
	first := put(t, c, "account", esdb.NoStream{}, paid)
	put(t, c, "account", esdb.Any{}, event("Seen", `{}`))
	put(t, c, "account", esdb.Any{}, parts...)
	put(t, c, "account", esdb.Any{}, event("Seen", `{}`))
	for _, want := range []esdb.ExpectedRevision{esdb.Any{}, esdb.StreamExists{}} {
		if again := put(t, c, "account", want, paid); again.NextExpectedVersion != 0 || again.CommitPosition != first.CommitPosition {
			t.Errorf("retry: %+v; first attempt: %+v", again, first)
		}
		if again := put(t, c, "account", want, parts...); again.NextExpectedVersion != 4 {
			t.Errorf("retry of three events: %+v", again)
		}
		if again := put(t, c, "account", want, parts[0]); again.NextExpectedVersion != 2 {
			t.Errorf("retry of the first of three events: %+v", again)
		}
	}
	_, err := c.AppendToStream(testContext(t), "account", esdb.AppendToStreamOptions{ExpectedRevision: esdb.Any{}}, parts[2], event("New", `{}`))
	if code(err) != esdb.ErrorCodeWrongExpectedVersion {
		t.Errorf("duplicate followed by a new event: %v", err)
	}
	if got := readWhole(t, c, "account"); got != "Paid0 Seen1 P2 P3 P4 Seen5" {
		t.Errorf("after all retries: %s", got)
	}
	// The same event ID in another stream is not a duplicate.
	if got := put(t, c, "copy", esdb.Any{}, paid); got.NextExpectedVersion != 0 || readWhole(t, c, "copy") != "Paid0" {
		t.Errorf("copy: %+v", got)
	}
	// Another server for the same log also finds the duplicates.
	_, addr := serve(t, &unclosableLog{log}, Config{})
	after := dial(t, "esdb://"+addr+"?tls=false")
	if again := put(t, after, "account", esdb.Any{}, paid); again.NextExpectedVersion != 0 {
		t.Errorf("retry after a restart: %+v", again)
	}
}

// unclosableLog is a log whose Close does nothing, because another server owns it.
type unclosableLog struct{ events.Log }

func (s *unclosableLog) Close() error { return nil }

func (s *unclosableLog) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return s.Log.(events.Backward).ReadAllBack(ctx, before, f)
}

// TestRecentIDsAreBounded checks that the newest IDs are kept and the oldest are dropped.
func TestRecentIDsAreBounded(t *testing.T) {
	soaktest.SkipShort(t)
	var m recentIDs
	m.init()
	draft := func(i int) events.Draft { return events.Draft{ID: events.ID{1, byte(i), byte(i >> 8), byte(i >> 16)}} }
	all := make([]events.Draft, 3*rememberedIDs)
	for i := range all {
		all[i] = draft(i)
		m.add("s", uint64(i), all[i:i+1])
	}
	if n := len(m.current) + len(m.previous); n > 2*rememberedIDs {
		t.Errorf("%d IDs are kept", n)
	}
	if known, rev := m.find("s", all[len(all)-rememberedIDs:]); known != rememberedIDs || rev != uint64(len(all)-1) {
		t.Errorf("found %d of the newest IDs, up to revision %d", known, rev)
	}
	if known, _ := m.find("s", all[:1]); known != 0 {
		t.Error("the oldest ID is still kept")
	}
}

// TestSoftDelete checks that deleting and recreating a stream behaves as in EventStoreDB.
func TestSoftDelete(t *testing.T) {
	c, _ := newClient(t)
	ctx := testContext(t)
	put(t, c, "s", esdb.NoStream{}, event("A", `{}`), event("B", `{}`))
	var m esdb.StreamMetadata
	m.SetMaxCount(1)
	if _, err := c.SetStreamMetadata(ctx, "s", esdb.AppendToStreamOptions{ExpectedRevision: esdb.Any{}}, m); err != nil {
		t.Fatal(err)
	}
	if _, err := c.DeleteStream(ctx, "s", esdb.DeleteStreamOptions{ExpectedRevision: esdb.Revision(1)}); err != nil {
		t.Fatal(err)
	}
	_, err := c.AppendToStream(ctx, "s", esdb.AppendToStreamOptions{ExpectedRevision: esdb.StreamExists{}}, event("X", `{}`))
	if code(err) != esdb.ErrorCodeStreamDeleted {
		t.Errorf("append to a deleted stream with StreamExists: %v", err)
	}
	// The stream continues from its last revision, and the old $maxCount no longer applies.
	put(t, c, "s", esdb.Revision(1), event("C", `{}`), event("D", `{}`))
	put(t, c, "s", esdb.Revision(3), event("E", `{}`))
	if got := readWhole(t, c, "s"); got != "C2 D3 E4" {
		t.Errorf("after the deletion: %s", got)
	}
	now, err := c.GetStreamMetadata(ctx, "s", esdb.ReadStreamOptions{})
	if err != nil || now.TruncateBefore() == nil || *now.TruncateBefore() != 2 || now.MaxCount() != nil {
		t.Errorf("metadata %+v, %v", now, err)
	}
	for _, want := range []esdb.ExpectedRevision{esdb.Any{}, esdb.NoStream{}, esdb.Revision(0), esdb.StreamExists{}} {
		_, err := c.DeleteStream(ctx, "never", esdb.DeleteStreamOptions{ExpectedRevision: want})
		if err == nil || !strings.Contains(err.Error(), "WrongExpectedVersion") {
			t.Errorf("delete of a missing stream with expectation %T: %v", want, err)
		}
	}
	rs, err := c.ReadAll(ctx, esdb.ReadAllOptions{From: esdb.Start{}}, 99)
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	deletions := 0
	for {
		e, err := rs.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if e.Event.EventType == "$metadata" && string(e.Event.Data) == `{"$tb":9223372036854775807}` {
			deletions++
		}
	}
	if deletions != 1 {
		t.Errorf("%d deletions are seen in the whole log, want 1", deletions)
	}
}

// TestLinksAreResolvedOnRequest reads link events with and without resolving them.
func TestLinksAreResolvedOnRequest(t *testing.T) {
	c, _ := newClient(t)
	ctx := testContext(t)
	put(t, c, "s", esdb.NoStream{}, event("A", `{}`), event("B", `{}`))
	put(t, c, "gone", esdb.NoStream{}, event("G", `{}`))
	link := func(to string) esdb.EventData {
		e := event("$>", to)
		e.ContentType = esdb.ContentTypeBinary
		return e
	}
	put(t, c, "links", esdb.NoStream{}, link("1@s"), link("0@gone"), event("Own", `{}`), link("nonsense"))
	if _, err := c.DeleteStream(ctx, "gone", esdb.DeleteStreamOptions{ExpectedRevision: esdb.Any{}}); err != nil {
		t.Fatal(err)
	}
	show := func(e *esdb.ResolvedEvent) string {
		text := ""
		if e.Event != nil {
			text = fmt.Sprint(e.Event.EventType, e.Event.EventNumber)
		}
		if e.Link != nil {
			text += fmt.Sprint("<-", e.Link.StreamID, e.Link.EventNumber)
		}
		return text
	}
	const plain, led = "$>0 $>1 Own2 $>3", "B1<-links0 <-links1 Own2 $>3"
	for resolve, want := range map[bool]string{false: plain, true: led} {
		rs, err := c.ReadStream(ctx, "links", esdb.ReadStreamOptions{From: esdb.Start{}, ResolveLinkTos: resolve}, 9)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for {
			e, err := rs.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, show(e))
		}
		rs.Close()
		if s := strings.Join(got, " "); s != want {
			t.Errorf("read, resolved %v: %s, want %s", resolve, s, want)
		}
		sub, err := c.SubscribeToStream(ctx, "links", esdb.SubscribeToStreamOptions{From: esdb.Start{}, ResolveLinkTos: resolve})
		if err != nil {
			t.Fatal(err)
		}
		got = nil
		for len(got) < 4 {
			e := sub.Recv()
			if e.SubscriptionDropped != nil {
				t.Fatal(e.SubscriptionDropped.Error)
			}
			if e.EventAppeared != nil {
				got = append(got, show(e.EventAppeared))
			}
		}
		sub.Close()
		if s := strings.Join(got, " "); s != want {
			t.Errorf("subscription, resolved %v: %s, want %s", resolve, s, want)
		}
		name := fmt.Sprint("g", resolve)
		createGroup(t, c, "links", name, esdb.Start{}, func(s *esdb.PersistentSubscriptionSettings) { s.ResolveLinkTos = resolve })
		group := joinGroup(t, c, "links", name, 10)
		got = nil
		for len(got) < 4 {
			e := nextEvent(t, group)
			got = append(got, show(e.Event))
			if err := group.Ack(e.Event); err != nil {
				t.Fatal(err)
			}
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("group, resolved %v: %s, want %s", resolve, s, want)
		}
		waitForGroup(t, c, "links", name, func(i *esdb.PersistentSubscriptionInfo) bool { return i.Stats.OutstandingMessagesCount == 0 })
	}
}

// TestLargeAppendsAndLongNames checks that an append may have many small events, and that the long
// type names of .NET clients are accepted.
func TestLargeAppendsAndLongNames(t *testing.T) {
	soaktest.SkipShort(t)
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	_, addr := serve(t, log, Config{})
	c := dial(t, "esdb://"+addr+"?tls=false")
	many := make([]esdb.EventData, 20_000)
	for i := range many {
		many[i] = event("Counted", `{"n":1}`)
	}
	if got := put(t, c, "many", esdb.NoStream{}, many...); got.NextExpectedVersion != 19_999 {
		t.Errorf("%+v", got)
	}
	stream, typ := strings.Repeat("s", 1000), "Shop.Ordered`1[["+strings.Repeat("System.String, ", 60)+"]]"
	put(t, c, stream, esdb.NoStream{}, event(typ, `{}`))
	if got := readWhole(t, c, stream); got != typ+"0" {
		t.Errorf("%d bytes of type, want %d", len(got)-1, len(typ))
	}
}

// TestNackedEventPrecedesLaterOnes checks the order of redelivery when several events are nacked
// out of order.
func TestNackedEventPrecedesLaterOnes(t *testing.T) {
	c, _ := newClient(t)
	for range 6 {
		put(t, c, "s", esdb.Any{}, event("E", `{}`))
	}
	createGroup(t, c, "s", "g", esdb.Start{}, nil)
	sub := joinGroup(t, c, "s", "g", 3)
	var held []*esdb.ResolvedEvent
	for range 3 {
		held = append(held, nextEvent(t, sub).Event)
	}
	if err := sub.Nack("again", esdb.NackActionRetry, held[2], held[0], held[1]); err != nil {
		t.Fatal(err)
	}
	for want := range uint64(6) {
		e := nextEvent(t, sub)
		if e.Event.Event.EventNumber != want {
			t.Fatalf("event %d, want %d", e.Event.Event.EventNumber, want)
		}
		if err := sub.Ack(e.Event); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnsupportedFeaturesAreNamed(t *testing.T) {
	_, addr := serve(t, memlog.New(), Config{})
	conn, ctx := raw(t, addr), testContext(t)
	for method, word := range map[string]string{
		"/event_store.client.projections.Projections/Create": "projections",
		"/event_store.client.users.Users/Create":             "users",
		"/event_store.client.streams.Streams/Nonsense":       "Nonsense",
	} {
		err := conn.Invoke(ctx, method, &esdbv1.Empty{}, &esdbv1.Empty{})
		if status.Code(err) != codes.Unimplemented || !strings.Contains(status.Convert(err).Message(), word) {
			t.Errorf("%s: %v", method, err)
		}
	}
	c := dial(t, "esdb://"+addr+"?tls=false")
	err := c.CreatePersistentSubscription(ctx, "s", "g", esdb.PersistentStreamSubscriptionOptions{Settings: settings(func(s *esdb.PersistentSubscriptionSettings) {
		s.ConsumerStrategyName = esdb.ConsumerStrategyPinned
	})})
	if err == nil || !strings.Contains(err.Error(), "Pinned is not offered") {
		t.Errorf("pinned: %v", err)
	}
	resp, err := http.Get("http://" + addr + "/streams/s")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusNotImplemented || !strings.Contains(string(text), "HTTP interface is not offered") {
		t.Errorf("HTTP: %s %q, %v", resp.Status, text, err)
	}
	// As in EventStoreDB, listing the groups of a stream that has none is an error, but listing all
	// groups returns an empty list.
	if _, err := c.ListPersistentSubscriptionsForStream(ctx, "none", esdb.ListPersistentSubscriptionsOptions{}); code(err) != esdb.ErrorCodeResourceNotFound {
		t.Errorf("groups of a stream without any: %v", err)
	}
	if all, err := c.ListAllPersistentSubscriptions(ctx, esdb.ListPersistentSubscriptionsOptions{}); err != nil || len(all) != 0 {
		t.Errorf("all groups: %v, %v", all, err)
	}
}
