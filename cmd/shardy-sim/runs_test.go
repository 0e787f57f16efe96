package main

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// simulateRuns returns the rows of -runs with the given flags, and the given attacks or all.
func simulateRuns(t *testing.T, flags string, attacks ...string) (rows []runRow) {
	t.Helper()
	args := append(strings.Fields("-runs -json "+flags), "-attacks", strings.Join(attacks, ","))
	var out, errs bytes.Buffer
	if code := command(args, &out, &errs); code != 0 {
		t.Fatalf("%s: exit code %d: %s", flags, code, errs.String())
	}
	if err := json.Unmarshal(out.Bytes(), &rows); err != nil || len(rows) == 0 {
		t.Fatalf("%s: %v: %s", flags, err, out.String())
	}
	return rows
}

// skipIfBrief skips a long simulation, in which the race detector has only one goroutine to watch.
func skipIfBrief(t *testing.T) {
	t.Helper()
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
}

func TestCreditsAndSpeedBuyNoPairs(t *testing.T) {
	skipIfBrief(t)
	for _, claims := range []string{"-credits 512 -speed 1", "-credits 512 -speed 1000", "-credits 2 -speed 1000"} {
		for _, r := range simulateRuns(t, "-jobs 2000 -workers 40 -share 0.1 "+claims, "silent", "silent hand back") {
			if r.Held == 0 || r.Held > 0.02 || r.Completed != 1 {
				t.Errorf("%s: %+v", claims, r)
			}
		}
	}
}

func TestSlowWorkersWithLargeClaimsHardlyDelayARun(t *testing.T) {
	skipIfBrief(t)
	const flags = "-jobs 500 -workers 20 -task 150ms -share 0.1 -speed 0.2 -credits "
	modest := simulateRuns(t, flags+"2", "silent")[0]
	if r := simulateRuns(t, flags+"512", "silent")[0]; r.Completed != 1 || r.Seconds > 1.3*modest.Seconds {
		t.Errorf("with 2 credits: %+v\nwith 512: %+v", modest, r)
	}
}

// With one replica and no honest worker, the attackers place exactly the lies that they aim for.
func TestFewRunsAreWorseThanTheirStatement(t *testing.T) {
	skipIfBrief(t)
	const flags = "-jobs 40 -workers 40 -credits 1 -share 1 -redundancy 1 -max-wrong-per-million 100000 -referees 4 -task 100ms -seeds "
	// At a risk of 5%, more than 25 of 300 runs are refuted for three in 1,000 choices of seeds.
	if r := simulateRuns(t, flags+"300", "above bound")[0]; r.Refuted == 0 || r.Refuted > 25 || r.Completed != 300 {
		t.Errorf("%+v", r)
	}
	if r := simulateRuns(t, flags+"50", "below bound")[0]; r.Refuted > 0 || r.WithWrong == 0 {
		t.Errorf("%+v", r)
	}
}

func TestEveryAttackEndsWithATrueStatement(t *testing.T) {
	skipIfBrief(t)
	var completed, refuted int
	for _, bound := range []string{"", "-redundancy 1 -max-wrong-per-million 100000"} {
		for _, r := range simulateRuns(t, "-jobs 100 -workers 10 -task 150ms -share 0.3,1 "+bound) {
			completed += r.Completed
			refuted += r.Refuted
			if r.Completed == 0 && r.Share < 1 || r.Attack == "always" && r.Wrong > 0 {
				t.Errorf("%q: %+v", bound, r)
			}
		}
	}
	if refuted*20 > completed {
		t.Errorf("%d of %d runs are worse than their statement", refuted, completed)
	}
}

func TestSampleAddsAtMostATenth(t *testing.T) {
	r := simulateRuns(t, "-jobs 500 -workers 10 -share 0")[0]
	const tick = samplerTickUs / 1e6
	if r.Sampled == 0 || r.Sampled == 500 || r.Added > (r.Seconds-r.Added)/10+tick {
		t.Errorf("%+v", r)
	}
}

// A sample of 10,000 chunks for 10,000 per million is the same share as one of 100,000 for 1,000.
func TestBoundWithOneReplicaHalvesTheCost(t *testing.T) {
	skipIfBrief(t)
	rows := simulateRuns(t, "-jobs 10000 -workers 100 -max-wrong-per-million 10000 -redundancy 1 -share 0,0.1", "always")
	for i, limit := range []float64{1.1, 1.3} {
		if r := rows[i]; r.Completed != 1 || r.Computations <= 1 || r.Computations > limit || r.Stated > 10_000 || r.Wrong > 0 {
			t.Errorf("want at most %v computations per chunk: %+v", limit, r)
		}
	}
}

func TestEqualSeedsGiveEqualRuns(t *testing.T) {
	const flags = "-jobs 100 -workers 10 -task 100ms -share 0.3 -seed "
	one := simulateRuns(t, flags+"1", "always", "new keys")
	if two := simulateRuns(t, flags+"1", "always", "new keys"); !slices.Equal(one, two) {
		t.Errorf("%+v\n%+v", one, two)
	}
	if slices.Equal(one, simulateRuns(t, flags+"2", "always", "new keys")) {
		t.Error("a different seed gave the same table")
	}
}
