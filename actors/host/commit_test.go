package host

import (
	"context"
	"errors"
	"os"
	"reflect"
	"regexp"
	"testing"

	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func TestConfigSelectsMode(t *testing.T) {
	t.Parallel()
	plain := memlog.New()
	ahead := eventstest.WithAhead(plain, 0)
	for mode, c := range map[string]struct {
		cfg  Config
		want committer
	}{
		"append-ahead":   {cfg: Config{Log: ahead}, want: &aheadCommitter{}},
		"synchronous":    {cfg: Config{Log: plain}, want: &syncCommitter{}},
		"fenced":         {cfg: Config{Log: ahead, Fence: plain}, want: &syncCommitter{}},
		"cluster":        {cfg: Config{Log: ahead, Cluster: new(Cluster)}, want: &syncCommitter{}},
		"fenced cluster": {cfg: Config{Log: ahead, Cluster: new(Cluster), Fence: plain}, want: &syncCommitter{}},
		"pipelined":      {cfg: Config{Log: plain, Cluster: new(Cluster), Fence: new(logLink)}, want: &chainCommitter{}},
	} {
		h := &Host{cfg: c.cfg, pool: crew.New(1)}
		h.ctx, h.stop = context.WithCancel(t.Context())
		if got, _ := newCommitter(h); reflect.TypeOf(got) != reflect.TypeOf(c.want) {
			t.Errorf("the mode %s has a %T, want a %T", mode, got, c.want)
		}
		h.stop()
		h.wg.Wait()
		h.pool.Close()
	}
}

// keepingLog fails every append, and keeps its drafts.
type keepingLog struct {
	events.Log
	kept []events.Draft
}

func (l *keepingLog) Append(_ context.Context, _ string, _ events.Expect, drafts ...events.Draft) (events.Appended, error) {
	l.kept = drafts
	return events.Appended{}, events.ErrUnavailable
}

// A remote log may still hold the drafts of an append that has failed, while the entity encodes its next decision into
// the same buffer.
func TestSynchronousLogOwnsItsDrafts(t *testing.T) {
	t.Parallel()
	log := new(keepingLog)
	h := &Host{cfg: Config{Log: log}, ctx: t.Context()}
	drafts := []events.Draft{{Type: "A", Data: []byte("data"), Meta: []byte("meta")}}
	c := pendingCommit{req: new(request), drafts: drafts, post: &postCommit{host: h}}
	sent, err := (&syncCommitter{host: h}).commit(&entityActor{parent: &parent{host: h}}, c)
	if !sent || !errors.Is(err, events.ErrUnavailable) {
		t.Errorf("commit returned %t, %v; want true, ErrUnavailable", sent, err)
	}
	if c.post.arrivals.Load() > 0 {
		t.Error("a failed append was reported as synced")
	}
	clear(drafts[0].Data)
	clear(drafts[0].Meta)
	clear(drafts)
	if d := log.kept[0]; d.Type != "A" || string(d.Data) != "data" || string(d.Meta) != "meta" {
		t.Errorf("the log's draft changed to %+v", d)
	}
}

func TestCommandLoopNamesNoEntityType(t *testing.T) {
	t.Parallel()
	names := regexp.MustCompile(`actors\.\w+Type\b|eventv1\.|\.cmd\.Get|\.Look\(|\.State\(|(sync|ahead|chain)Committer`)
	for _, file := range []string{"entity.go", "command.go", "effects.go", "postcommit.go"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if name := names.Find(source); name != nil {
			t.Errorf("%s uses %s; use a declaration, a hook or the committer interface instead", file, name)
		}
	}
}
