package worker

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// SnapshotInterval is the number of facts after which the next decision begins with a snapshot. A
// worker's stream gains a fact for almost every result, and the worker is loaded whenever it
// connects. Without snapshots, a fleet that had worked for a day could not reconnect in time.
const SnapshotInterval = 256

// decideWithSnapshots is Decide, except that it puts a snapshot before the facts when one is due.
func decideWithSnapshots(s State, cmd *eventv1.Command) (actors.Decision, error) {
	d, err := Decide(s, cmd)
	if len(d.Facts) > 0 && s.sinceSnapshot >= SnapshotInterval {
		d.Facts = slices.Insert(d.Facts, 0, events.Fact(s.snapshot()))
	}
	return d, err
}

func (s *State) snapshot() *eventv1.WorkerSnapshotTaken {
	r, c := s.Record, s.conduct
	f := &eventv1.WorkerSnapshotTaken{
		Identity: &eventv1.WorkerRegistered{Key: s.Key, Owner: s.Owner},
		Session:  &eventv1.WorkerConnected{Session: s.Session, Group: s.Group, Node: s.Node}, Connected: s.Connected,
		Profile: s.Profile, Proven: s.Proven, Nonce: s.Nonce, Failure: s.Failure,
		Admission: &eventv1.WorkerAdmitted{Tier: s.Tier, Proven: s.Sure, ChunkBytes: s.ChunkBytes}, Rejection: s.Rejected,
		Drained: s.Drained, Banned: s.Banned, NameHidden: s.NameHidden, CountedUs: s.countedUs,
		Record: &eventv1.Tally{
			Agreed:        r.Agreed,
			Contradicted:  r.Contradicted,
			Rejected:      r.Rejected,
			TimedOut:      r.TimedOut,
			Dropped:       r.Dropped,
			Failed:        r.Failed,
			Fuel:          r.Fuel,
			RingersPassed: r.RingersPassed,
			RingersFailed: r.RingersFailed,
			ChecksPassed:  r.ChecksPassed,
		},
		Conduct: &eventv1.WorkerConduct{
			Version:        c.version,
			Trusted:        c.trusted,
			Quarantine:     c.quarantine,
			Level:          c.level,
			Streak:         c.streak,
			Clean:          c.clean,
			Wrong:          c.wrong,
			Failed:         c.failed,
			FirstFailedUs:  c.firstFailedUs,
			LastFailedUs:   c.lastFailedUs,
			Reviews:        c.reviews,
			ReviewsUntilUs: c.reviewsUntilUs,
		},
	}
	for i := s.Speed.Count; i > 0; i-- {
		f.Speeds = append(f.Speeds, s.Speed.last(i-1))
	}
	return f
}

// restore returns the state that a snapshot describes.
func restore(id string, f *eventv1.WorkerSnapshotTaken) State {
	c := f.Conduct
	s := State{
		ID:         id,
		Key:        f.Identity.GetKey(),
		Owner:      f.Identity.GetOwner(),
		Connected:  f.Connected,
		Session:    f.Session.GetSession(),
		Group:      f.Session.GetGroup(),
		Node:       f.Session.GetNode(),
		Profile:    f.Profile,
		Proven:     f.Proven,
		Nonce:      f.Nonce,
		Failure:    f.Failure,
		Tier:       f.Admission.GetTier(),
		Sure:       f.Admission.GetProven(),
		ChunkBytes: f.Admission.GetChunkBytes(),
		Rejected:   f.Rejection,
		Drained:    f.Drained,
		Banned:     f.Banned,
		NameHidden: f.NameHidden,
		Record:     Record{}.plus(f.Record),
		countedUs:  f.CountedUs,
		conduct: conduct{
			version: c.GetVersion(), trusted: c.GetTrusted(), quarantine: c.GetQuarantine(), level: c.GetLevel(),
			streak: c.GetStreak(), clean: c.GetClean(), wrong: c.GetWrong(),
			failed: c.GetFailed(), firstFailedUs: c.GetFirstFailedUs(), lastFailedUs: c.GetLastFailedUs(),
			reviews: c.GetReviews(), reviewsUntilUs: c.GetReviewsUntilUs(),
		},
	}
	for _, rate := range f.Speeds {
		s.Speed = s.Speed.add(rate)
	}
	return s
}

// SnapshotFacts returns facts that lead to the session, admission, standing and record in a snapshot. They serve views
// of a stream whose beginning was dropped. They lack the reasons for a ban or a drain, which a snapshot does not have.
func SnapshotFacts(f *eventv1.WorkerSnapshotTaken) []events.Fact {
	var facts []events.Fact
	add := func(applies bool, fact events.Fact) {
		if applies {
			facts = append(facts, fact)
		}
	}
	add(f.Identity != nil, f.Identity)
	add(f.Session != nil, f.Session)
	add(!f.Connected, &eventv1.WorkerDisconnected{})
	add(f.Profile != nil, &eventv1.ProfileReported{Profile: f.Profile})
	add(f.Failure != nil, f.Failure)
	add(f.Proven != nil, &eventv1.ChallengePassed{Proven: f.Proven})
	add(f.Admission.GetTier() > 0, f.Admission)
	add(f.Rejection != nil, f.Rejection)
	add(f.Record != nil, &eventv1.ReliabilityChanged{Delta: f.Record})
	add(f.Conduct.GetQuarantine() != nil, f.Conduct.GetQuarantine())
	add(f.Drained, &eventv1.WorkerDrained{})
	add(f.Banned, &eventv1.WorkerBanned{})
	add(f.NameHidden, &eventv1.WorkerNameModerated{Hidden: true})
	return facts
}
