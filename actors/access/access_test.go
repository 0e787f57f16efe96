package access_test

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors/access"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestSeesTenant(t *testing.T) {
	for name, c := range map[string]struct {
		who  access.Principal
		want bool
	}{
		"nobody":                 {},
		"anonymous":              {who: access.Principal{Role: access.Anonymous}},
		"client without tenants": {who: access.Reader([]string{})},
		"another client":         {who: access.Reader([]string{"bob"})},
		"its client":             {who: access.Reader([]string{"bob", "ann"}), want: true},
		"viewer":                 {who: access.Reader(nil), want: true},
	} {
		if got := c.who.SeesTenant("ann"); got != c.want {
			t.Errorf("%s sees the tenant: %t, want %t", name, got, c.want)
		}
	}
}

func TestRedactHidesResultsUntilTheJobIsFinal(t *testing.T) {
	for name, c := range map[string]struct {
		role   access.Roles
		final  bool
		lookup error
		hidden bool
	}{
		"admin, open job":       {role: access.Admin},
		"operator, open job":    {role: access.Operator, hidden: true},
		"client, open job":      {role: access.Client, hidden: true},
		"viewer, open job":      {role: access.Viewer, hidden: true},
		"client, final job":     {role: access.Client, final: true},
		"client, failed lookup": {role: access.Client, final: true, lookup: errors.New("outage"), hidden: true},
	} {
		fact := &eventv1.ReplicaReturned{Output: &eventv1.BlobRef{Sha256: []byte("result")}}
		record := access.Record{Stream: "job-a", Fact: fact, Envelope: &eventv1.Envelope{}}
		isFinal := func(string) (bool, error) { return c.final, c.lookup }
		hidden, err := access.Principal{Role: c.role}.Redact(record, isFinal)
		removed := fact.Output.GetSha256() == nil
		if hidden != c.hidden || removed != c.hidden || !errors.Is(err, c.lookup) {
			t.Errorf("%s: hidden %t, removed %t, error %v; want %t and %v", name, hidden, removed, err, c.hidden, c.lookup)
		}
	}
}

func TestDecodedHalfOfARecordIsRedacted(t *testing.T) {
	fact := &eventv1.ReplicaReturned{Output: &eventv1.BlobRef{Size: 1}}
	hidden, err := access.Principal{}.Redact(access.Record{Stream: "job-1", Fact: fact}, nil)
	if !hidden || err != nil || fact.Output != nil {
		t.Errorf("Redact returned %t, %v and left %v", hidden, err, fact)
	}
}
