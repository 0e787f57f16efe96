package segment_test

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// newChain returns a chunk whose fuel limit has no reserve, so that it gets its third replica as late as possible.
func newChain() segment.Chain {
	spec := &eventv1.JobSpec{
		Module: []byte("module"), Pipeline: "run", Kind: eventv1.JobKind_JOB_KIND_STANDARD, Tenant: "ada",
		FuelLimit: chunkFuel, SegmentFuel: story.SegmentLength,
	}
	return segment.Chain{Spec: spec, Policy: policy.Default().Standard}
}

func extend(c segment.Chain, s *eventv1.Segment) segment.Chain {
	s.End = segment.State
	s.Output = &eventv1.BlobRef{Size: 100}
	s.Used = c.Last().GetUsed() + story.SegmentLength
	return c.Apply(&eventv1.SegmentsRecorded{Segments: []*eventv1.Segment{s}})
}

// A history has a word for each segment, with a letter for each agreeing worker, a "+" for a large state and a "!" after a
// dispute. The wanted result is the workers that continue, the redundancy and the margin.
func TestPlace(t *testing.T) {
	late := strings.Repeat("ab ", segmentsPerChunk*2/3)
	for name, c := range map[string]struct {
		history, want string
		policy        *eventv1.JobPolicy
	}{
		"first segment":              {want: " 2 2"},
		"stable":                     {history: "ab ba ab", want: "ab 2 2"},
		"early departure":            {history: "ab cb", want: "bc 3 3"},
		"late departure":             {history: late + "cb", want: "bc 2 2"},
		"second departure":           {history: late + "cb db", want: " 3 3"},
		"both have left":             {history: "ab cd", want: "cd 3 3"},
		"the third continues":        {history: "ab cb cbd", want: "bcd 3 3"},
		"one leaver forces no draw":  {history: "ab cd cde fde", want: "def 3 3"},
		"a draw may repeat a worker": {history: "ab cd cde fge ehi", want: "ehi 3 3"},
		"a dissenter evicts nobody":  {history: late + "cdb!", want: "bc 2 2"},
		"a dispute keeps the third":  {history: "ab cd cd!", want: "cd 3 3"},
		"no third worker":            {history: "ab cb cb cb db db eb", want: "be 2 2"},
		"another try for a third":    {history: "ab cb cb de fg hi jk", want: "jk 3 3"},
		"very many departures":       {history: "ab cd " + strings.Repeat("efg hij ", 2), want: "hij 4 4"},
		"no fourth worker":           {history: "ab cd " + strings.Repeat("efg hij ", 5), want: "hij 3 3"},
		"long chain":                 {history: "ab cd " + strings.Repeat("cde ", 1023), want: "cde 3 3"},
		"large and stable":           {history: "ab ab+ ba+", want: "ab 2 2"},
		"large, with a third":        {history: late + "cbd+", want: "bcd 3 3"},
		"large, without a third":     {history: "ab cb+", want: "bc 2 2"},
		"large, a third at last":     {history: "ab cb+ dbe+", want: " 3 3"},
		"one replica":                {history: "a b c", want: "c 1 1", policy: &eventv1.JobPolicy{Redundancy: 1, Margin: 1, MaxReplicas: 7}},
		"at most two":                {history: "ab cd", want: "cd 2 2", policy: &eventv1.JobPolicy{Redundancy: 2, Margin: 2, MaxReplicas: 2}},
		"four":                       {history: "abcd abce", want: "abce 4 3", policy: &eventv1.JobPolicy{Redundancy: 4, Margin: 2, MaxReplicas: 7}},
		"in turn":                    {history: "ab cd cde", want: "cde 3 3", policy: &eventv1.JobPolicy{Redundancy: 2, Margin: 2, MaxReplicas: 7, InTurn: true}},
	} {
		chain := newChain()
		chain.Policy = cmp.Or(c.policy, chain.Policy)
		for word := range strings.FieldsSeq(c.history) {
			keys, disputed := strings.CutSuffix(word, "!")
			keys, large := strings.CutSuffix(keys, "+")
			s := &eventv1.Segment{Disputed: disputed}
			for _, key := range []byte(keys) {
				s.Workers = append(s.Workers, &eventv1.Party{Worker: []byte{key}})
			}
			chain = extend(chain, s)
			if large {
				chain.Last().Output.Size = largeStateBytes
			}
		}
		workers, p := chain.Place()
		var keys []byte
		for _, w := range workers {
			keys = append(keys, w.Worker...)
		}
		if got := fmt.Sprintf("%s %d %d", keys, p.Redundancy, p.Margin); got != c.want || p.InTurn != chain.Policy.InTurn {
			t.Errorf("%s: got %q with %v, want %q", name, got, p, c.want)
		}
	}
}

func TestOnlyALackOfWorkersRemovesAddedReplicas(t *testing.T) {
	const noQuorum = eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM
	for attempt, want := range map[*eventv1.Segment]uint32{
		{Reason: noQuorum}:                 2,
		{Reason: noQuorum, Disputed: true}: 3,
		{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED}: 3,
	} {
		chain := newChain()
		for _, keys := range []string{"ab", "cd"} {
			chain = extend(chain, &eventv1.Segment{Workers: []*eventv1.Party{{Worker: []byte(keys[:1])}, {Worker: []byte(keys[1:])}}})
		}
		attempt.End = segment.Undecided
		chain = chain.Apply(&eventv1.SegmentsRecorded{Segments: []*eventv1.Segment{attempt}})
		if _, p := chain.Place(); p.Margin != want {
			t.Errorf("after %v, the margin is %d, want %d", attempt, p.Margin, want)
		}
	}
}

var fleetSeed = flag.Uint64("seed", 1, "the seed of the simulated fleets")

var attacks = []attack{stay, rename, dawdle, leave, handBack, stall, dissent}

// halfLoad is a number of open chunks that keeps most workers computing, and fullLoad is a pipeline's least window.
const halfLoad, fullLoad = 50, 256

func simulate(t *testing.T, s scenario) float64 {
	t.Helper()
	percent := s.wrongPercent(*fleetSeed)
	t.Logf("%+v: %.1f%% wrong", s, percent)
	return percent
}

// checkDroppingOutGainsNothing compares the attacks that give up a task with those that finish each one.
func checkDroppingOutGainsNothing(t *testing.T, wrong map[attack]float64) {
	t.Helper()
	const standardError = 0.5 // in points, of the difference between two shares near 1.5% of 1,000 chunks
	if max(wrong[leave], wrong[handBack], wrong[stall]) > max(wrong[stay], wrong[rename], wrong[dawdle])+standardError {
		t.Errorf("dropping out gains more than staying: %v", wrong)
	}
}

// The attacker chooses the best attack against either design.
func TestSegmentsAreAsSafeAsWholeChunksOnAStableFleet(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	t.Parallel()
	for _, open := range soaktest.Size(nil, []int{halfLoad}, []int{halfLoad, fullLoad}) {
		var whole, segmented float64
		wrong := map[attack]float64{}
		for _, a := range soaktest.Size(nil, []attack{stay, dawdle, leave, stall}, attacks) {
			s := scenario{chunks: 1000, open: open, stay: 4, attack: a} // With fewer, chance alone exceeds the margin below.
			wrong[a] = simulate(t, s)
			segmented = max(segmented, wrong[a])
			s.whole = true
			s.chunks *= 4
			whole = max(whole, simulate(t, s))
		}
		checkDroppingOutGainsNothing(t, wrong)
		if segmented > 1.5*whole {
			t.Errorf("%d open: %.1f%% are wrong in segments, and %.1f%% whole", open, segmented, whole)
		}
	}
}

func TestFewChunksAreWrongUnderHeavyChurn(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	t.Parallel()
	s := scenario{chunks: soaktest.Size(0, 300, 1000), stay: 1.0 / 6}
	check := func(open int, a attack) float64 {
		s.open = open
		s.attack = a
		percent := simulate(t, s)
		if percent > 10 {
			t.Errorf("%+v: want at most 10%%", s)
		}
		return percent
	}
	patient := max(check(halfLoad, stay), check(halfLoad, dawdle))
	for _, a := range []attack{leave, handBack, stall, dissent} {
		if check(halfLoad, a) > patient {
			t.Errorf("the attack %q gains more than staying", a)
		}
	}
	wrong := map[attack]float64{}
	for _, a := range soaktest.Size(nil, attacks[:2], attacks) {
		wrong[a] = check(fullLoad, a)
	}
	checkDroppingOutGainsNothing(t, wrong)
	s.alike = true
	check(fullLoad, stay)
}
