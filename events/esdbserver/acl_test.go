package esdbserver

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// as returns the context of a call by an authenticated user.
func as(t *testing.T, name string, role Role) context.Context {
	return context.WithValue(testContext(t), callerKey{}, caller{name, role})
}

func TestACL(t *testing.T) {
	log := memlog.New()
	s, _ := serve(t, log, Config{})
	set := func(stream, typ, data string) {
		t.Helper()
		if _, err := log.Append(testContext(t), stream, events.Any, events.Draft{ID: newUUID(), Type: typ, JSON: true, Data: []byte(data)}); err != nil {
			t.Fatal(err)
		}
	}
	all := []permission{permRead, permWrite, permDelete, permReadMeta, permWriteMeta}
	check := func(desc, stream string, allowed map[string][]permission) {
		t.Helper()
		for _, principal := range []caller{{"eve", RoleWriter}, {"wendy", RoleWriter}, {"node", RoleCluster}} {
			for _, do := range all {
				ok, err := s.aclAllows(testContext(t), principal, stream, do)
				if want := principal.role == RoleCluster || slices.Contains(allowed[principal.name], do); err != nil || ok != want {
					t.Errorf("%s: %s may %s: %v, %v", desc, principal.name, do, ok, err)
				}
			}
		}
	}
	check("no metadata", "s", map[string][]permission{"eve": all, "wendy": all})
	set("$$s", typeMetadata, `{"$maxCount":5,"$acl":{"$r":["wendy","eve"],"$w":"wendy","$d":[],"$mw":"$admins"}}`)
	check("lists", "s", map[string][]permission{"eve": {permRead, permReadMeta}, "wendy": {permRead, permWrite, permReadMeta}})
	set("$$s", typeMetadata, `{"$acl":{"$r":"$all","$w":null,"$d":"$admins"}}`)
	check("everybody", "s", map[string][]permission{"eve": {permRead, permWrite, permReadMeta, permWriteMeta}, "wendy": {permRead, permWrite, permReadMeta, permWriteMeta}})
	for _, broken := range []string{`{"$acl":7}`, `{"$acl":{"$r":7}}`, `{"$maxCount":"x","$acl":{"$r":[1]}}`} {
		set("$$s", typeMetadata, broken)
		check(broken, "s", nil)
	}
	set("$$s", typeMetadata, `{"$maxCount":"many","$acl":{"$r":"eve","$w":"eve","$d":"eve","$mr":"eve","$mw":"eve"}}`)
	check("another field is malformed", "s", map[string][]permission{"eve": all})
	set("$settings", "update", `{"$userStreamAcl":{"$r":"$all","$w":"eve","$d":"eve","$mr":"eve","$mw":"eve"}}`)
	check("defaults", "other", map[string][]permission{"eve": all, "wendy": {permRead}})

	// Access to a metadata stream is governed by the ACL of the stream that it describes.
	set("$$s", typeMetadata, `{"$acl":{"$r":"eve","$mr":"wendy","$w":"$all","$mw":"wendy"}}`)
	for _, c := range []struct {
		principal, stream string
		reads             bool
	}{{"eve", "s", true}, {"eve", "$$s", false}, {"wendy", "s", false}, {"wendy", "$$s", true}} {
		if err := s.authorizeRead(as(t, c.principal, RoleReader), c.stream); (err == nil) != c.reads {
			t.Errorf("%s reads %s: %v", c.principal, c.stream, err)
		}
		if err := s.authorizeWrite(as(t, c.principal, RoleReader), "s", permWrite); err == nil {
			t.Errorf("an ACL allowed the reader %s to write", c.principal)
		}
	}
}

// TestACLAppliesToEveryAccessPath uses the official client to try every kind of access to a stream
// that only one user may read.
func TestACLAppliesToEveryAccessPath(t *testing.T) {
	pair, root := serverPair(t)
	_, addr := serve(t, memlog.New(), Config{TLS: pair, Users: []User{
		{Name: "eve", Hash: mustHash(t, "e"), Role: RoleWriter}, {Name: "wendy", Hash: mustHash(t, "w"), Role: RoleWriter},
	}})
	user := func(login string) *esdb.Client { return dial(t, "esdb://"+login+"@"+addr+"?tls=true&tlsCaFile="+root) }
	eve, wendy := user("eve:e"), user("wendy:w")
	ctx := testContext(t)
	put(t, wendy, "salaries", esdb.NoStream{}, event("Paid", `{}`))
	put(t, wendy, "links", esdb.NoStream{}, event("$>", `0@salaries`), event("Open", `{}`))
	var m esdb.StreamMetadata
	var lists esdb.Acl
	for _, add := range []func(...string){lists.AddReadRoles, lists.AddWriteRoles, lists.AddDeleteRoles, lists.AddMetaReadRoles, lists.AddMetaWriteRoles} {
		add("wendy")
	}
	m.SetAcl(lists)
	if _, err := wendy.SetStreamMetadata(ctx, "salaries", esdb.AppendToStreamOptions{ExpectedRevision: esdb.Any{}}, m); err != nil {
		t.Fatal(err)
	}
	for desc, err := range map[string]error{
		"read": func() error {
			_, err := streamOf(ctx, eve, "salaries", esdb.ReadStreamOptions{From: esdb.Start{}}, 1)
			return err
		}(),
		"append": func() error {
			_, err := eve.AppendToStream(ctx, "salaries", esdb.AppendToStreamOptions{}, event("More", `{}`))
			return err
		}(),
		"delete": func() error { _, err := eve.DeleteStream(ctx, "salaries", esdb.DeleteStreamOptions{}); return err }(),
		"tombstone": func() error {
			_, err := eve.TombstoneStream(ctx, "salaries", esdb.TombstoneStreamOptions{})
			return err
		}(),
		"metadata": func() error { _, err := eve.GetStreamMetadata(ctx, "salaries", esdb.ReadStreamOptions{}); return err }(),
		"new metadata": func() error {
			_, err := eve.SetStreamMetadata(ctx, "salaries", esdb.AppendToStreamOptions{ExpectedRevision: esdb.Any{}}, esdb.StreamMetadata{})
			return err
		}(),
		"group": eve.CreatePersistentSubscription(ctx, "salaries", "g", esdb.PersistentStreamSubscriptionOptions{Settings: settings(nil)}),
	} {
		if code(err) != esdb.ErrorCodeAccessDenied {
			t.Errorf("%s: %v", desc, err)
		}
	}
	for c, want := range map[*esdb.Client]string{eve: "$>0 Open1", wendy: "Paid0 $>0 Open1 $metadata0"} {
		rs, err := c.ReadAll(ctx, esdb.ReadAllOptions{From: esdb.Start{}}, 99)
		if err != nil {
			t.Fatal(err)
		}
		got, err := list(rs)
		rs.Close()
		if err != nil || got != want {
			t.Errorf("the whole log: %s, %v, want %s", got, err, want)
		}
		rs, err = c.ReadStream(ctx, "links", esdb.ReadStreamOptions{From: esdb.Start{}, ResolveLinkTos: true}, 1)
		if err != nil {
			t.Fatal(err)
		}
		e, err := rs.Recv()
		rs.Close()
		if err != nil || (e.Event != nil) != (c == wendy) {
			t.Errorf("through a link: %s, %v", fmt.Sprint(e), err)
		}
	}
	if got := readWhole(t, wendy, "salaries"); got != "Paid0" {
		t.Errorf("the owner reads %s", got)
	}
}
