package operator

import (
	"errors"
	"fmt"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestWatchThatLagsIsEnded(t *testing.T) {
	h := newHub(3)
	w, end := h.watchJobs(nil)
	defer end()
	for range 4 {
		if _, err := w.drain(nil); err != nil {
			t.Fatal(err)
		}
		h.publishJob(&operatorv1.JobUpdate{Id: "x"})
	}
	if got, err := w.drain(nil); err != nil || len(got) != 1 {
		t.Fatalf("a watch that keeps up: %v, %v", got, err)
	}
	for i := range 4 {
		h.publishJob(&operatorv1.JobUpdate{Id: fmt.Sprint(i)})
	}
	if _, err := w.drain(nil); !errors.Is(err, errSlow) {
		t.Errorf("a watch that lags: %v", err)
	}
}

// For any sequence of subscriptions, each watch receives only its own jobs, and ended watches leave
// nothing behind.
func TestHubRemovesEndedWatches(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newHub(1000)
		counts := map[string]int{}
		h.count = func(job string, n int) { counts[job] += n }
		type sub struct {
			w    *jobWatch
			ids  []string
			end  func()
			want int
		}
		var subs []*sub
		id := rapid.SampledFrom([]string{"a", "b", "c"})
		t.Repeat(map[string]func(*rapid.T){
			"subscribe": func(t *rapid.T) {
				ids := rapid.SliceOfNDistinct(id, 0, 3, rapid.ID).Draw(t, "ids")
				w, end := h.watchJobs(ids)
				subs = append(subs, &sub{w: w, ids: ids, end: end})
			},
			"leave": func(t *rapid.T) {
				if len(subs) == 0 {
					t.Skip("no subscriptions")
				}
				i := rapid.IntRange(0, len(subs)-1).Draw(t, "who")
				subs[i].end()
				subs = append(subs[:i], subs[i+1:]...)
			},
			"update": func(t *rapid.T) {
				job := id.Draw(t, "job")
				h.unwatchJob(job, new(runJob)) // A job that was refused has no subscription.
				if counts[job] != len(h.byJob[job]) || counts[""] != len(h.all) {
					t.Fatalf("the counts are %v for %d watchers of %s and %d of all jobs", counts, len(h.byJob[job]), job, len(h.all))
				}
				h.publishJob(&operatorv1.JobUpdate{Id: job})
				for _, s := range subs {
					named := len(s.ids) == 0
					for _, x := range s.ids {
						named = named || x == job
					}
					if named {
						s.want++
					}
				}
			},
			"": func(t *rapid.T) {
				for _, s := range subs {
					if got := len(s.w.queue); got != s.want {
						t.Fatalf("watch of %v has %d updates, want %d", s.ids, got, s.want)
					}
				}
			},
		})
		for _, s := range subs {
			s.end()
		}
		if len(h.all)+len(h.byJob)+len(h.pipelines) > 0 {
			t.Fatalf("left behind: %v, %v", h.all, h.byJob)
		}
	})
}

// The cache keeps the most recent entries and has a bounded size.
func TestTenantCacheIsBounded(t *testing.T) {
	soaktest.SkipShort(t)
	b := newTenantCache()
	submitted := []events.Fact{&eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "a"}}}
	b.observe("early", submitted)
	if _, ok := b.byJob.Get("early"); ok {
		t.Error("a tenant was cached although there is no watcher")
	}
	b.watchers.Add(1)
	jobs := soaktest.Size(maxTenants+100, maxTenants+100, 3*maxTenants)
	for i := range jobs {
		b.observe(fmt.Sprint(i), submitted)
	}
	if n := b.byJob.Len(); n > maxTenants {
		t.Errorf("the cache holds %d jobs", n)
	}
	for i := jobs - maxTenants; i < jobs; i++ {
		if tenant, ok := b.byJob.Get(fmt.Sprint(i)); !ok || tenant != "a" {
			t.Fatalf("job %d was evicted", i)
		}
	}
}

// Every known error maps to one code, also when it is wrapped, and the text of an internal error is
// not exposed.
func TestEveryRefusalHasACode(t *testing.T) {
	reasons := map[string]connect.Code{}
	for _, m := range mappings {
		err := toConnect(fmt.Errorf("while asking: %w", m.err))
		if got := connect.CodeOf(err); got != m.code {
			t.Errorf("%v: %v, want %v", m.err, got, m.code)
		}
		if old, ok := reasons[m.reason]; ok && old != m.code {
			t.Errorf("reason %s means %v and %v", m.reason, old, m.code)
		}
		reasons[m.reason] = m.code
		if m.reason != toReasonCase(m.reason) {
			t.Errorf("reason %s is not in upper snake case", m.reason)
		}
	}
	for err, want := range map[error]connect.Code{
		errors.New("disk of 10.0.0.7 is on fire"):                     connect.CodeInternal,
		invalidField("x", "y"):                                        connect.CodeInvalidArgument,
		&ModuleRefusal{Code: "too_large"}:                             connect.CodeInvalidArgument,
		connect.NewError(connect.CodeAborted, errors.New("as it is")): connect.CodeAborted,
	} {
		got := toConnect(err)
		if connect.CodeOf(got) != want {
			t.Errorf("%v: %v", err, got)
		}
		if want == connect.CodeInternal && errors.Is(got, err) {
			t.Errorf("an internal error is exposed to the client: %v", got)
		}
	}
}

// FuzzPageToken checks that only tokens with the right list hash are accepted, and that every
// issued token can be parsed.
func FuzzPageToken(f *testing.F) {
	c, _, _ := openPage(0, "", "jobs", 1)
	f.Add(c.token("some place"), "place")
	f.Add("", "")
	f.Add("####", "\x00")
	f.Fuzz(func(t *testing.T, token, place string) {
		_, page, err := openPage(1<<31, token, "jobs", 1)
		if err == nil && token != "" && c.token(page.After) != token {
			t.Errorf("token %q was parsed as %q", token, page.After)
		}
		if page.Limit < 1 || page.Limit > maxPage {
			t.Errorf("limit %d", page.Limit)
		}
		if place == "" || len(place) > 300 {
			return
		}
		if _, page, err := openPage(0, c.token(place), "jobs", 1); err != nil || page.After != place {
			t.Errorf("position %q was parsed as %q, %v", place, page.After, err)
		}
		if _, _, err := openPage(0, c.token(place), "jobs", 2); err == nil {
			t.Error("a token was accepted for another list")
		}
	})
}

// FuzzSpec checks that validating an arbitrary spec fails only with a typed error.
func FuzzSpec(f *testing.F) {
	seed, err := proto.Marshal(&eventv1.JobSpec{Module: make([]byte, 32), FuelLimit: 1, Labels: []*eventv1.Label{{Key: "k"}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		spec := new(eventv1.JobSpec)
		if proto.Unmarshal(data, spec) != nil {
			return
		}
		c := &caller{Principal: access.Principal{Role: access.Client, Tenants: []string{"a"}}}
		err := c.checkSpec(spec, &eventv1.Policy{MaxFuel: 100, MaxOutputBytes: 100})
		if err == nil {
			return
		}
		if code, _ := classify(err); code != connect.CodeInvalidArgument && code != connect.CodePermissionDenied {
			t.Errorf("%v is %v", err, code)
		}
	})
}
