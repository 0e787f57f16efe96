package policy

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events/version"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These are the upper limits of the worker benchmark settings, of the referee's CPU time per
// minute, and of rates per million.
const (
	MaxProofTTLS    = 365 * 24 * 3600
	MaxChunkBytes   = uint64(1) << 30
	MaxMflops       = uint64(1) << 50
	MaxMemoryBytes  = uint64(1) << 50
	MaxRefereeCPUMs = 60 * 1000 * 1024 // 1,024 cores
	PerMillion      = 1_000_000
)

// Validate returns an error if a deployment's policy is out of bounds or inconsistent.
func Validate(p *eventv1.Policy) error {
	if p == nil {
		return invalid("missing")
	}
	kinds := []struct {
		name   string
		policy *eventv1.JobPolicy
	}{{name: "standard", policy: p.Standard}, {name: "stress", policy: p.Stress}, {name: "lite_test", policy: p.LiteTest}}
	for _, k := range kinds {
		if err := CheckJob(k.policy); err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
	}
	if err := validateAdmission(p.Admission); err != nil {
		return err
	}
	switch {
	case p.ReconnectGraceMs < 1 || p.ReconnectGraceMs > MaxGraceMs:
		return invalid("reconnect_grace_ms %d: want 1 to %d", p.ReconnectGraceMs, MaxGraceMs)
	case p.RetentionMs > uint64(tenant.MaxRetention.Milliseconds()):
		return invalid("retention_ms %d: want at most 100 years, or 0 to keep everything", p.RetentionMs)
	case p.MinWorkerVersion != "" && version.Parse(p.MinWorkerVersion) == "":
		return invalid("min_worker_version %.64q: want a version such as 1.2.3, or an empty string", p.MinWorkerVersion)
	case p.MaxFuel == 0 || p.MaxFuel > MaxFuel:
		return invalid("max_fuel %d: want 1 to %d", p.MaxFuel, MaxFuel)
	case p.MaxInputBytes < 1 || p.MaxInputBytes > MaxInputBytes:
		return invalid("max_input_bytes %d: want 1 to %d", p.MaxInputBytes, MaxInputBytes)
	case p.MaxOutputBytes < 1 || p.MaxOutputBytes > MaxInputBytes:
		return invalid("max_output_bytes %d: want 1 to %d", p.MaxOutputBytes, MaxInputBytes)
	case p.RingerPerMillion > PerMillion:
		return invalid("ringer_per_million %d: want at most %d", p.RingerPerMillion, PerMillion)
	case p.NoWorkerPatienceMs > MaxTimeoutMs:
		return invalid("no_worker_patience_ms %d: want at most %d", p.NoWorkerPatienceMs, MaxTimeoutMs)
	case p.Allowance.GetSpan() > allowance.MaxSpan:
		return invalid("allowance: span %d: want at most %d", p.Allowance.Span, allowance.MaxSpan)
	case p.Allowance.GetCaution() > allowance.MaxCaution:
		return invalid("allowance: caution %d: want at most %d", p.Allowance.Caution, allowance.MaxCaution)
	case p.Allowance.GetLookBack() > allowance.MaxLookBack:
		return invalid("allowance: look_back %d: want at most %d", p.Allowance.LookBack, allowance.MaxLookBack)
	case p.RefereeCpuMsPerMinute > MaxRefereeCPUMs:
		return invalid("referee_cpu_ms_per_minute %d: want at most %d", p.RefereeCpuMsPerMinute, MaxRefereeCPUMs)
	}
	return nil
}

// validateAdmission checks the worker benchmark settings. Tiers must be numbered consecutively from
// 1, and each must require at least as much as the one below it.
func validateAdmission(a *eventv1.AdmissionPolicy) error {
	switch {
	case a == nil:
		return invalid("admission is missing")
	case len(a.Tiers) < 1 || len(a.Tiers) > MaxTiers:
		return invalid("admission: want 1 to %d tiers, got %d", MaxTiers, len(a.Tiers))
	case a.ProofTtlS < 1 || a.ProofTtlS > MaxProofTTLS:
		return invalid("admission: proof_ttl_s %d: want 1 to %d", a.ProofTtlS, MaxProofTTLS)
	case a.MaxChunkBytes < 1 || a.MaxChunkBytes > MaxChunkBytes:
		return invalid("admission: max_chunk_bytes %d: want 1 to %d", a.MaxChunkBytes, MaxChunkBytes)
	}
	if err := validateQuarantine(admission.QuarantineRules(a.Quarantine)); err != nil {
		return err
	}
	var mflops, memory, gpuMops uint64
	for i, t := range a.Tiers {
		switch {
		case t.GetTier() != uint32(i)+1:
			return invalid("admission: tier %d is at position %d; list the tiers in order, starting with 1", t.GetTier(), i+1)
		case i == 0 && t.GpuMops > 0:
			return invalid("admission: tier 1 must not require a GPU, because it is the tier for every worker; require one in a higher tier")
		case t.Mflops < mflops || t.Mflops > MaxMflops || t.MemoryBytes < memory || t.MemoryBytes > MaxMemoryBytes ||
			t.GpuMops < gpuMops || t.GpuMops > MaxMflops:
			return invalid("admission: a requirement of tier %d is lower than in the tier below it, or exceeds the maximum",
				t.Tier)
		}
		mflops = t.Mflops
		memory = t.MemoryBytes
		gpuMops = t.GpuMops
	}
	return nil
}

func validateQuarantine(q *eventv1.QuarantinePolicy) error {
	const maxWrongResults, maxSeconds = 100, 365 * 24 * 3600
	switch {
	case q.WrongResults > maxWrongResults:
		return invalid("admission: quarantine: wrong_results %d: want at most %d", q.WrongResults, maxWrongResults)
	case q.FirstS > q.LongestS:
		return invalid("admission: quarantine: first_s %d: want at most longest_s (%d)", q.FirstS, q.LongestS)
	case q.LongestS > maxSeconds:
		return invalid("admission: quarantine: first_s and longest_s: want at most %d, got %d", maxSeconds, q.LongestS)
	}
	return nil
}
