package esdbserver

import (
	"crypto/x509"
	"path/filepath"
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestSetAccessEndsOnlyTheCallsThatLoseTheirUser(t *testing.T) {
	ca, other := newAuthority(t), newAuthority(t)
	cfg := ca.server()
	cfg.ClientCAs = x509.NewCertPool()
	cfg.ClientCAs.AddCert(ca.cert)
	wendy, node := User{Name: "wendy", Hash: mustHash(t, "w"), Role: RoleWriter}, User{Name: "node", Role: RoleCluster}
	s, addr := serve(t, memlog.New(), Config{TLS: cfg, Users: []User{wendy, node, {Name: "eve", Hash: mustHash(t, "e"), Role: RoleReader}}})
	at := addr + "?tls=true&tlsCaFile=" + filepath.Join(ca.dir, "ca.crt")
	cert, key := ca.sign("node", false)
	clients := map[string]*esdb.Client{
		"wendy": dial(t, "esdb://wendy:w@"+at), "eve": dial(t, "esdb://eve:e@"+at),
		"node": dial(t, "esdb://"+at+"&userCertFile="+cert+"&userKeyFile="+key),
	}
	ctx, subscriptions := testContext(t), map[string]*esdb.Subscription{}
	for name, c := range clients {
		sub, err := c.SubscribeToStream(ctx, "s", esdb.SubscribeToStreamOptions{From: esdb.Start{}})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		subscriptions[name] = sub
	}
	expectLockedOut := func(name string) {
		t.Helper()
		for subscriptions[name].Recv().SubscriptionDropped == nil {
		}
		if _, err := streamOf(ctx, clients[name], "s", esdb.ReadStreamOptions{}, 1); code(err) != esdb.ErrorCodeUnauthenticated {
			t.Fatalf("%s reads: %v", name, err)
		}
	}

	if s.SetAccess(nil, cfg) == nil || s.SetAccess([]User{wendy}, nil) == nil || s.SetAccess([]User{wendy, wendy}, cfg) == nil {
		t.Fatal("an unsafe or invalid configuration was accepted")
	}
	if err := s.SetAccess([]User{wendy, node}, cfg); err != nil {
		t.Fatal(err)
	}
	expectLockedOut("eve")
	put(t, clients["node"], "s", esdb.Any{}, event("A", "{}"))
	appeared(t, subscriptions["node"], 1)

	next := other.server()
	next.ClientCAs = x509.NewCertPool()
	next.ClientCAs.AddCert(other.cert)
	if err := s.SetAccess([]User{wendy, node}, next); err != nil {
		t.Fatal(err)
	}
	expectLockedOut("node")
	put(t, dial(t, "esdb://wendy:w@"+addr+"?tls=true&tlsCaFile="+filepath.Join(other.dir, "ca.crt")), "s", esdb.Any{}, event("B", "{}"))
	if got := appeared(t, subscriptions["wendy"], 2); got != "A0 B1" {
		t.Errorf("the unchanged user received %q", got)
	}
}
