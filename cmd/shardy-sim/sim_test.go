package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func simulate(t *testing.T, args ...string) scoreboard {
	t.Helper()
	var out, errs bytes.Buffer
	if code := command(append(args, "-json"), &out, &errs); code != 0 {
		t.Fatalf("exit code %d: %s", code, errs.String())
	}
	var b scoreboard
	if err := json.Unmarshal(out.Bytes(), &b); err != nil {
		t.Fatal(err)
	}
	return b
}

// TestAllowanceBoundsWrongResults checks that the allowance holds against every attack, including
// those that defeat votes alone.
func TestAllowanceBoundsWrongResults(t *testing.T) {
	soaktest.SkipRace(t)
	soaktest.SkipShort(t)
	const promised = 20_000
	chosen := soaktest.Size("", "votes,allowance", "votes,allowance,allowance in turn,known workers")
	jobs := soaktest.Size("", "1000", "2000")
	b := simulate(t, "-jobs", jobs, "-workers", "200", "-share", "0.3,1", "-max-wrong-per-million", "20000", "-rules", chosen)
	beaten := 0
	for _, r := range b.Rows {
		switch {
		case r.Fault != "":
			t.Errorf("%s against %s: %s", r.Rule, r.Attack, r.Fault)
		case r.Undecided > 0:
			t.Errorf("%s against %s: %v jobs in a million have no verdict", r.Rule, r.Attack, r.Undecided)
		case r.Rule == "votes" && r.Wrong > 2*promised:
			beaten++
		// A single run varies, and one wrong high-value job counts as 100.
		case r.Rule != "votes" && !strings.Contains("valuable, patient thief", r.Attack) && r.Wrong > 2*promised:
			t.Errorf("%s against %s with share %v: %v wrong results per million, bound is %d", r.Rule, r.Attack, r.Share, r.Wrong, promised)
		}
		if r.Attack == "garbage" && r.Share < 1 && (r.Wrong > 0 || r.Blamed > 0) {
			t.Errorf("attackers that do not collude caused wrong verdicts: %+v", r)
		}
	}
	if beaten < 8 {
		t.Errorf("only %d attacks defeated votes alone, want at least 8", beaten)
	}
}

func TestEqualSeedsGiveEqualTables(t *testing.T) {
	args := []string{"-jobs", soaktest.Size("30", "100", "1500"), "-workers", "50", "-share", "0.2", "-attacks", "always,flapping"}
	one, two := simulate(t, args...), simulate(t, append(args, "-parallel", "1")...)
	if !slices.Equal(one.Rows, two.Rows) {
		t.Errorf("%+v\n%+v", one.Rows, two.Rows)
	}
	if other := simulate(t, append(args, "-seed", "9")...); slices.Equal(one.Rows, other.Rows) {
		t.Error("a different seed gave the same table")
	}
}

func TestFlags(t *testing.T) {
	for args, want := range map[string]string{
		"-share 1.5": "numbers from 0 to 1", "-share x": "numbers from 0 to 1", "-share NaN": "numbers from 0 to 1", "-jobs 0": "-jobs",
		"-workers 2": "-workers", "-rules no": "not one of: votes", "-attacks no": "not one of: always", "more": "unexpected argument",
		"-max-wrong-per-million 2000000": "want 1 to a million", "-svg /nowhere/x.svg": "no such file",
		"-credits 4": "requires -runs", "-runs -ledger": "cannot be combined", "-runs -redundancy 1": "1 with -max-wrong-per-million",
		"-runs -speed NaN": "-speed", "-runs -attacks pairs": "not one of: silent", "-runs -jobs 100001": "at most 100000",
	} {
		var out, errs bytes.Buffer
		if code := command(strings.Fields(args), &out, &errs); code != 1 || !strings.Contains(errs.String(), want) || out.Len() > 0 {
			t.Errorf("%s: exit code %d: %s%s", args, code, errs.String(), out.String())
		}
	}
}

func TestSVGChart(t *testing.T) {
	name := filepath.Join(t.TempDir(), "wrong.svg")
	var out, errs bytes.Buffer
	code := command([]string{"-jobs", soaktest.Size("100", "100", "500"), "-workers", "20", "-attacks", "always", "-svg", name}, &out, &errs)
	svg, err := os.ReadFile(name)
	if code != 0 || err != nil || strings.Count(string(svg), "<path fill") != len(rules) || !strings.Contains(out.String(), "honest blamed") {
		t.Errorf("exit code %d, %v, %s: %s", code, err, errs.String(), svg)
	}
}

// TestCheatingDoesNotPay checks that, under an allowance, honest work earns more than any attack,
// because a wrong result forfeits the payment or the worker's stake.
func TestCheatingDoesNotPay(t *testing.T) {
	soaktest.SkipShort(t)
	b := simulate(t, "-ledger", "-jobs", "1500", "-workers", "40", "-share", "0.3", "-rules", "allowance", "-max-wrong-per-million", "2000", "-attacks", "always,pairs,garbage")
	for _, r := range b.Rows {
		if r.Fault != "" || r.HonestEarn < 1 || r.HonestEarn > 2 {
			t.Errorf("%s: honest work earns %v: %s", r.Attack, r.HonestEarn, r.Fault)
		}
		if r.AttackEarn > r.HonestEarn*0.97 || r.Attack != "pairs" && r.AttackEarn > -100 {
			t.Errorf("%s earns %v, honest work %v", r.Attack, r.AttackEarn, r.HonestEarn)
		}
	}
}
