package sample

import (
	"math/big"
	"strings"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// missProbability computes exactly how likely a sample is to miss all wrong chunks.
func missProbability(chunks, wrong, sampled int64) float64 {
	p, _ := new(big.Rat).SetFrac(new(big.Int).Binomial(chunks-wrong, sampled), new(big.Int).Binomial(chunks, sampled)).Float64()
	return p
}

func TestBoundIsTheLeastThatTheRiskAllows(t *testing.T) {
	for _, chunks := range []int64{2, 7, 101, 1009} {
		for sampled := int64(1); sampled < chunks; sampled += 1 + sampled/8 {
			for _, draw := range []uint32{1, 2, 30} {
				wrong := int64(Bound(uint32(chunks), uint32(sampled), draw)) * chunks / Unbounded
				if missProbability(chunks, wrong, sampled) > risk(draw) || missProbability(chunks, wrong-1, sampled) <= risk(draw) {
					t.Errorf("%d of %d chunks in draw %d: fewer than %d wrong", sampled, chunks, draw, wrong)
				}
			}
		}
	}
}

func TestRisksAddUpToTheConfidence(t *testing.T) {
	sum := 0.0
	for draw := range uint32(100_000) {
		sum += risk(draw + 1)
	}
	if sum > 1-ConfidencePercent/100.0 {
		t.Errorf("the risks add up to %v", sum)
	}
}

func TestSizeIsTheSmallestSampleForABound(t *testing.T) {
	for _, chunks := range []uint32{1, 500, 5000, 1_000_000} {
		for _, bound := range []uint32{0, 1, 1000, 500_000} {
			n := Size(chunks, bound, 1)
			if Bound(chunks, n, 1) > bound || Bound(chunks, n-1, 1) <= bound {
				t.Errorf("Size(%d, %d) = %d", chunks, bound, n)
			}
		}
	}
}

func TestStatement(t *testing.T) {
	report := func(chunks, sampled uint32) *eventv1.SampleReport {
		return &eventv1.SampleReport{Chunks: chunks, Sampled: sampled, MaxWrongPerMillion: Bound(chunks, sampled, 1)}
	}
	for want, r := range map[string]*eventv1.SampleReport{
		"checked 300 of 5,000 chunks at random, 0 wrong: fewer than 1% are wrong, with 95% confidence":          report(5000, 300),
		"checked 3,000 of 1,000,000 chunks at random, 0 wrong: fewer than 0.11% are wrong, with 95% confidence": report(1_000_000, 3000),
		"checked 8 of 8 chunks, 0 wrong: the referee has confirmed them all":                                    report(8, 8),
		"checked no chunk at random: the result rests on votes alone":                                           nil,
	} {
		if got := Statement(r); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestStatementMentionsAgreementOnlyIfVotesWereRequired(t *testing.T) {
	healthy := &eventv1.SampleReport{Chunks: 6, Sampled: 1, MaxWrongPerMillion: 840_000}
	corrected := &eventv1.SampleReport{Chunks: 6, Sampled: 1, MaxWrongPerMillion: 840_000, Wrong: 1}
	for _, c := range []struct {
		policy *eventv1.JobPolicy
		report *eventv1.SampleReport
		want   string
	}{
		{policy: &eventv1.JobPolicy{Margin: 2}, report: healthy, want: "independent workers agreed"},
		{policy: &eventv1.JobPolicy{Margin: 2}, report: corrected, want: "checked 1 of 6"},
		{policy: &eventv1.JobPolicy{Margin: 1}, report: healthy, want: "checked 1 of 6"},
		{policy: &eventv1.JobPolicy{Margin: 2, KnownAlone: true}, report: healthy, want: "checked 1 of 6"},
	} {
		spec := &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Policy: c.policy}}}
		if got := StatementFor(spec, c.report); !strings.HasPrefix(got, c.want) || !strings.Contains(got, "fewer than 84%") {
			t.Errorf("%v: got %q", c.policy, got)
		}
	}
}
