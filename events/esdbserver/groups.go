package esdbserver

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// The state of groups (persistent subscriptions) is stored in system streams of the served log, so
// it survives a restart. The last event of configStream holds the settings of all groups. Each
// group has one stream for its checkpoints and one for links to its parked events.
const (
	groupStreams   = "$persistentsubscription-"
	configStream   = "$persistentSubscriptionConfig"
	typeConfig     = "$PersistentConfig"
	typeCheckpoint = "$SubscriptionCheckpoint"
	maxGroupName   = 128
)

// groups is the registry of all groups of a log.
type groups struct {
	s *Server

	mu     sync.Mutex // guards the following fields
	loaded bool
	want   events.Expect // the expected state of configStream
	all    map[string]*group
}

func groupKey(source, name string) string { return source + "::" + name }

// load reads the settings from the log, unless they are already loaded.
func (gs *groups) load(ctx context.Context) error {
	if gs.loaded {
		return nil
	}
	configs := &esdbv1.GroupConfigs{}
	want := events.Absent
	r, found, err := logread.Optional(gs.s.log, configStream).Last(ctx)
	if err != nil {
		return err
	}
	if found {
		want = events.At(r.Rev)
		if err := proto.Unmarshal(r.Data, configs); err != nil {
			return errors.Join(events.ErrCorrupt, err)
		}
	}
	all := make(map[string]*group)
	for _, c := range configs.GetGroups() {
		k := groupKey(c.GetSource(), c.GetName())
		if old := gs.all[k]; old != nil {
			old.configure(c)
			all[k] = old
			continue
		}
		g, err := newGroup(gs.s, c)
		if err != nil {
			return errors.Join(events.ErrCorrupt, err)
		}
		all[k] = g
	}
	for k, g := range gs.all {
		if all[k] == nil {
			g.drop()
		}
	}
	gs.loaded = true
	gs.want = want
	gs.all = all
	return nil
}

// saveConfigs writes the settings of all groups, with the entry for key set to c. If c is nil, the
// entry is removed.
func (gs *groups) saveConfigs(ctx context.Context, key string, c *esdbv1.GroupConfig) error {
	configs := &esdbv1.GroupConfigs{}
	for k, g := range gs.all {
		if k != key {
			configs.Groups = append(configs.Groups, g.config())
		}
	}
	if c != nil {
		configs.Groups = append(configs.Groups, c)
	}
	slices.SortFunc(configs.Groups, func(a, b *esdbv1.GroupConfig) int {
		return strings.Compare(groupKey(a.GetSource(), a.GetName()), groupKey(b.GetSource(), b.GetName()))
	})
	data, err := proto.Marshal(configs)
	if err != nil {
		return err
	}
	got, err := gs.s.log.Append(ctx, configStream, gs.want, events.Draft{ID: newUUID(), Type: typeConfig, Data: data})
	if err != nil {
		gs.loaded = false // The outcome is unknown, or another server has written the settings.
		if errors.Is(err, events.ErrConflict) {
			return refuse(codes.Aborted, "another server changed the groups at the same time; try again")
		}
		return err
	}
	gs.want = events.At(got.Rev)
	return nil
}

// get returns a group, and starts it if necessary.
func (gs *groups) get(ctx context.Context, source, name string) (*group, error) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if err := gs.load(ctx); err != nil {
		return nil, err
	}
	g := gs.all[groupKey(source, name)]
	if g == nil {
		return nil, noGroup(source, name)
	}
	return g, g.start(ctx)
}

func noGroup(source, name string) error {
	return refuse(codes.NotFound, "Subscription group "+name+" on stream "+sourceName(source)+" does not exist.",
		groupTrailers("persistent-subscription-does-not-exist", source, name)...)
}

// create adds a group.
func (gs *groups) create(ctx context.Context, c *esdbv1.GroupConfig) error {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if err := gs.load(ctx); err != nil {
		return err
	}
	k := groupKey(c.GetSource(), c.GetName())
	if gs.all[k] != nil {
		return refuse(codes.AlreadyExists,
			"Subscription group "+c.GetName()+" on stream "+sourceName(c.GetSource())+" exists.",
			groupTrailers("persistent-subscription-exists", c.GetSource(), c.GetName())...)
	}
	if len(gs.all) >= gs.s.cfg.MaxGroups {
		return refuse(codes.ResourceExhausted, "too many groups")
	}
	g, err := newGroup(gs.s, c)
	if err != nil {
		return err
	}
	if err := g.deleteStreams(ctx); err != nil { // An earlier group with the same name may have left state behind.
		return err
	}
	if err := gs.saveConfigs(ctx, k, c); err != nil {
		return err
	}
	gs.all[k] = g
	return nil
}

// update changes the settings of a group. Its start, filter and progress are unchanged.
func (gs *groups) update(ctx context.Context, c *esdbv1.GroupConfig) error {
	g, err := gs.get(ctx, c.GetSource(), c.GetName())
	if err != nil {
		return err
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	old := g.config()
	c = &esdbv1.GroupConfig{
		Source:   old.GetSource(),
		Name:     old.GetName(),
		Start:    old.GetStart(),
		Filter:   old.GetFilter(),
		Settings: c.GetSettings(),
	}
	if err := gs.saveConfigs(ctx, groupKey(c.GetSource(), c.GetName()), c); err != nil {
		return err
	}
	g.configure(c)
	return nil
}

// remove deletes a group and its saved state.
func (gs *groups) remove(ctx context.Context, source, name string) error {
	g, err := gs.get(ctx, source, name)
	if err != nil {
		return err
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	k := groupKey(source, name)
	if gs.all[k] != g {
		return nil // A concurrent call has already removed it.
	}
	if err := gs.saveConfigs(ctx, k, nil); err != nil {
		return err
	}
	delete(gs.all, k)
	g.drop()
	return nil
}

// list returns the groups whose source matches, and starts them if necessary.
func (gs *groups) list(ctx context.Context, of func(source string) bool) ([]*group, error) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if err := gs.load(ctx); err != nil {
		return nil, err
	}
	var got []*group
	for _, g := range gs.all {
		if of(g.source) {
			if err := g.start(ctx); err != nil {
				return nil, err
			}
			got = append(got, g)
		}
	}
	slices.SortFunc(got, func(a, b *group) int {
		return strings.Compare(groupKey(a.source, a.name), groupKey(b.source, b.name))
	})
	return got, nil
}

// sourceName returns the name that clients use for the source of a group.
func sourceName(source string) string {
	if source == "" {
		return "$all"
	}
	return source
}

func groupTrailers(exception, source, name string) []string {
	return []string{"exception", exception, "stream-name", printable(sourceName(source)), "group-name", printable(name)}
}
