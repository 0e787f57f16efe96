package kurrent_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestOpenWaitsForANewCluster(t *testing.T) {
	for way, uri := range clusterURIs {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := kurrenttest.New(t, kurrenttest.Config{FirstStart: 4 * time.Second})
				var logged bytes.Buffer
				began := time.Now()
				l := openIn(t, c.NewClient(), uri(c), kurrent.Options{Logger: slog.New(slog.NewTextHandler(&logged, nil))})
				if took := time.Since(began); took > 4*time.Second+recovery {
					t.Errorf("Open took %v", took)
				}
				time.Sleep(time.Second)
				loseLeader(t, c, leaderFaults["frozen"])
				mustAppend(t, l, "job-1", events.Absent, eventstest.Draft("A"))
				if _ = l.Close(); strings.Count(logged.String(), "until it has created its users") != 1 {
					t.Errorf("the log does not give the reason for the wait once:\n%s", &logged)
				}
			})
		})
	}
}

func TestWrongPassword(t *testing.T) {
	for _, c := range []struct {
		name, way, login string
		deadline, want   time.Duration
	}{
		{"server", "all seeds", "admin:s3cret@", time.Hour, 30 * time.Second},
		{"server with one address", "a follower", "admin:s3cret@", time.Hour, 30 * time.Second},
		{"command", "all seeds", "admin:s3cret@", 15 * time.Second, 7500 * time.Millisecond},
		{"no password", "all seeds", "", time.Hour, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := kurrenttest.New(t, kurrenttest.Config{})
				uri := strings.Replace(clusterURIs[c.way](cluster), kurrenttest.User+":"+kurrenttest.Password+"@", c.login, 1)
				ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
				defer cancel()
				began := time.Now()
				_, err := kurrent.Open(ctx, uri, kurrent.Options{Network: cluster.NewClient()})
				if took := time.Since(began); !errors.Is(err, events.ErrDenied) || took < c.want || took > c.want+recovery {
					t.Fatalf("Open = %v after %v, want ErrDenied after %v", err, took, c.want)
				}
				if text := err.Error(); !strings.Contains(text, "password") || strings.Contains(text, "$admins") || strings.Contains(text, "s3cret") {
					t.Errorf("the error is %q", text)
				}
			})
		})
	}
}

func TestMissingPermissionNamesTheGroup(t *testing.T) {
	p := proxied(t, serve(t, memlog.New(), esdbserver.Config{}).addr)
	p.refuse.Store(new(func(string) (metadata.MD, error) {
		return metadata.Pairs("exception", "access-denied"), status.Error(codes.PermissionDenied, "Access Denied")
	}))
	_, err := kurrent.Open(t.Context(), "esdb://"+p.addr+"?tls=false", kurrent.Options{})
	if !errors.Is(err, events.ErrDenied) || !strings.Contains(err.Error(), "$admins") {
		t.Errorf("Open = %v", err)
	}
}

func TestReadsSeeAppendsWithEveryNodePreference(t *testing.T) {
	soaktest.SkipShort(t)
	for _, preference := range []string{"follower", "random", "readOnlyReplica"} {
		for _, way := range []string{"all seeds", "a follower"} {
			t.Run(preference+"/"+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := kurrenttest.New(t, kurrenttest.Config{})
					c.SetLag(time.Minute)
					c.SetLatency(70 * time.Millisecond)
					l := openIn(t, c.NewClient(), clusterURIs[way](c)+"&nodePreference="+preference, kurrent.Options{})
					f, ld := startFollower(t, l), startLoad(t, l, time.Minute)
					time.Sleep(time.Second)
					ld.finish(t, c, f)
					want, _ := c.Log().Head(t.Context())
					if head, err := l.Head(t.Context()); head != want || err != nil {
						t.Errorf("Head = %d, %v, want %d", head, err, want)
					}
				})
			})
		}
	}
}

// TestGuardDistrustsAStaleLeader lets a client reach only a leader that wakes up after it has been
// replaced, and so lacks the newest event.
func TestGuardDistrustsAStaleLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		k, guard := c.NewClient(), kurrent.NewGuard("job-")
		var logged bytes.Buffer
		l := openIn(t, k, c.URI(), kurrent.Options{Guard: guard, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		loseLeader(t, c, leaderFaults["frozen"])
		mustAppend(t, l, "job-1", events.Absent, eventstest.Draft("A"))
		k.Block(1)
		k.Block(2)
		time.Sleep(2 * time.Second)
		c.Heal(0)
		time.Sleep(recovery)
		if _, err := l.Head(t.Context()); !errors.Is(err, events.ErrUnavailable) || guard.Err() != nil {
			t.Errorf("Head on the stale leader: %v; Guard.Err: %v", err, guard.Err())
		}
		k.Unblock(1)
		k.Unblock(2)
		mustAppend(t, l, "job-1", events.At(0), eventstest.Draft("A"))
		if _ = l.Close(); strings.Contains(logged.String(), "replaced") || !strings.Contains(logged.String(), "to=node0") {
			t.Errorf("want a move to the stale leader and no replacement:\n%s", &logged)
		}
	})
}

func TestGuardRefusesAnotherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		guard, elsewhere := kurrent.NewGuard("job-"), eventstest.Draft("A")
		l := openIn(t, c.NewClient(), c.URI(), kurrent.Options{Guard: guard})
		guard.Pin(elsewhere.Bookmark("job-1", 0))
		loseLeader(t, c, leaderFaults["killed"])
		time.Sleep(3 * time.Second)
		if _, err := l.Append(t.Context(), "job-2", events.Any, eventstest.Draft("A")); !errors.Is(err, kurrent.ErrReplaced) {
			t.Errorf("append to a cluster without the pinned event: %v", err)
		}
	})
}

func TestPositionInsideARecordIsInvalid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		l := openIn(t, c.NewClient(), c.URI(), kurrent.Options{})
		const inside = 549
		began, errs := time.Now(), map[string]error{}
		for _, errs["ReadAll"] = range l.ReadAll(t.Context(), inside, events.Filter{Streams: []string{"job-"}}) {
		}
		for _, errs["ReadAllBack"] = range l.(events.Backward).ReadAllBack(t.Context(), inside, events.Filter{}) {
		}
		for _, errs["Tail"] = range l.Tail(t.Context(), inside, events.Filter{}) {
			break
		}
		for _, call := range []string{"ReadAll", "ReadAllBack", "Tail"} {
			if err := errs[call]; !errors.Is(err, events.ErrInvalid) || errors.Is(err, events.ErrUnavailable) || !strings.Contains(err.Error(), "position 549") {
				t.Errorf("%s: %v", call, err)
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the refusals took %v", took)
		}
	})
}
