package dispatch

import (
	"maps"
	"slices"
)

// minNetworks is the size of the smallest fleet with quotas and a lottery. In a smaller one, two accomplices are a
// third of the networks, for which these rules give no protection.
const minNetworks = 7

// A census describes the networks that can serve a queue. Its counts are in multiples of 1/unit, except for turns.
type census struct {
	tally
	paused  int64 // the part of tally.networks that has no credits for the moment
	cluster int64 // the networks at all members of the cluster
	turns   int   // the number of groups that have a turn
	limited bool  // quotas and the lottery apply

	understaffed bool // this member has at most half of an equal part of the networks
}

// census counts the networks that can serve a queue. Quotas and the lottery protect votes from colluders, so it
// returns the zero census, which limits nothing, if the jobs are not decided by votes or the workers of an
// independent pool can take them.
func (x *classIndex) census(q *queue) (s census) {
	if q.need.unverified {
		return census{}
	}
	for _, p := range q.buckets {
		if p.cap.independent {
			return census{}
		}
		t := p.tally
		t.cores *= q.factor(p)
		t.power *= q.factor(p)
		s.add(t, 1)
		s.turns += len(p.turns)
		if !p.cap.borrowed {
			s.cluster += t.networks
		}
	}
	for c, n := range x.fleet.pausedByCap {
		if c.meets(q.need) {
			s.paused += n * unit
		}
	}
	s.networks += s.paused
	if q.need.traits != 0 {
		// Other members do not report traits, so only this member's networks are counted. Those with the traits may
		// be fewer than minNetworks. That must not lift their limits, so the size of the whole fleet decides.
		s.cluster = s.networks
		s.limited = x.usesWeights()
		return s
	}
	own := s.cluster + s.paused
	s.cluster = max(own+q.elsewhere, s.networks)
	s.understaffed = x.peers > 0 && 2*own*int64(1+x.peers) <= s.cluster
	s.limited = s.cluster > (minNetworks-1)*unit
	// Every member owns an equal part of the jobs. Workers must not get all of it by choosing a member that has few
	// others, so the missing networks count as busy ones, for which loans stand in. This also applies to the slots of
	// other members, because a loan comes with a token. The member with the most networks misses none, and can always
	// lend.
	if missing := s.cluster/int64(1+x.peers) - s.networks; missing > 0 {
		s.networks += missing
		s.power += missing
	}
	return s
}

// manyFree reports whether so many networks have a free credit that they need not wait for the others. A tenth of a
// cluster's networks can be a third of those at one member, so a member requires up to three fifths of its own.
func (s census) manyFree() bool {
	thirdOfOwn := 3*s.free >= s.networks
	fifthOfCluster := 5*s.free >= s.cluster
	threeFifthsOfOwn := 5*s.free >= 3*s.networks
	return thirdOfOwn && (fifthOfCluster || threeFifthsOfOwn)
}

// mostFree reports whether the networks with a free credit are a fair sample of all.
func (s census) mostFree() bool { return 5*s.free >= 4*s.networks }

// permits reports whether a slot of the queue may be placed now.
func (s census) permits(q *queue) bool {
	switch {
	case !s.limited:
		return true
	case 2*s.paused > s.networks: // The few networks that are not paused would get all waiting jobs.
		return false
	case q.need.started: // Later slots are drawn by lottery, and need no turn.
		return true
	}
	return s.turns > 0 || s.manyFree()
}

// UsesWeights reports whether the fleet is large enough for Worker.Throughput to matter.
func (m *Matcher) UsesWeights() bool { return m.index.usesWeights() }

func (x *classIndex) usesWeights() bool {
	n := len(x.fleet.all)
	for _, c := range x.elsewhere {
		n += int(c.Networks)
	}
	return n >= minNetworks
}

// A Class counts the networks whose workers can take the same jobs.
type Class struct {
	Worker   Worker // has only the fields that decide which jobs these are
	Networks float64
}

// Classes describes this matcher's own workers that are subject to quotas.
func (m *Matcher) Classes() (classes []Class) {
	for _, p := range slices.SortedFunc(maps.Values(m.index.buckets), compareCapacity) {
		if c := p.cap; !c.borrowed && !c.independent && !c.referee {
			classes = append(classes, Class{Networks: float64(p.tally.networks) / unit, Worker: Worker{
				Tier: uint32(c.tier), MemoryBytes: maxMemoryOf(c.memory), ChunkBytes: maxSizeOf(c.chunk), SharedData: c.shared,
				Pool: c.pool, Exclusive: c.exclusive, PortableOnly: c.portableOnly,
			}})
		}
	}
	return classes
}

// SetClassesElsewhere records the number of other members in the cluster, and their results of [Matcher.Classes].
func (m *Matcher) SetClassesElsewhere(peers int, classes []Class) {
	if peers < m.index.peers {
		m.continuations.movingUntilUs = m.clock.nowUs + moveUs
	}
	m.index.setElsewhere(peers, classes)
}

func (x *classIndex) setElsewhere(peers int, classes []Class) {
	x.peers = peers
	x.elsewhere = classes
	for _, q := range x.order {
		x.countElsewhere(q)
	}
}

// countElsewhere updates a queue's count of the networks at other members.
func (x *classIndex) countElsewhere(q *queue) {
	q.elsewhere = 0
	for _, c := range x.elsewhere {
		if capacityOf(c.Worker).meets(q.need) {
			q.elsewhere += int64(c.Networks * unit)
		}
	}
}
