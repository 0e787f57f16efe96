package narrate

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/admission"
	pipelines "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// workerFact describes a fact of a worker's stream. It returns nil for any other fact.
func workerFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.WorkerRegistered:
		return Sentence{text("worker "), worker(f.Key), text(" registered")}
	case *eventv1.ProfileReported:
		p := f.GetProfile()
		return sentence("claims %s and %s, %s, %s",
			GFLOPS(p.GetMflops()), Size(p.GetMaxAllocationBytes()), phrase.Count(int(p.GetCores()), "core"), p.GetAgent())
	case *eventv1.ChallengePassed:
		return sentence("passed a %s challenge in %s",
			phrase.Of(f.Kind), Duration(time.Duration(f.ElapsedUs)*time.Microsecond))
	case *eventv1.ChallengeFailed:
		return sentence("failed a %s challenge: %s%s", phrase.Of(f.Kind), phrase.Of(f.Reason), colon(f.Detail))
	case *eventv1.WorkerAdmitted:
		return sentence("admitted to tier %d with a measured %s and %s",
			f.Tier, GFLOPS(f.GetProven().GetMflops()), Size(f.GetProven().GetMemoryBytes()))
	case *eventv1.AdmissionRejected:
		return sentence("not admitted: %s%s", phrase.Of(f.Reason), colon(f.Detail))
	case *eventv1.TierChanged:
		return sentence("moved from tier %d to tier %d: %s", f.From, f.To, f.Why)
	case *eventv1.WorkerConnected:
		return sentence("connected to %s", f.Node)
	case *eventv1.WorkerDisconnected:
		return sentence("disconnected%s", colon(f.Why))
	case *eventv1.ReliabilityChanged:
		d := f.GetDelta()
		confirmed := ""
		if n := d.GetRefuted(); n > 0 {
			confirmed = "; the referee found " + phrase.Count(int64(n), "wrong result")
		}
		if n := d.GetRedone(); n > 0 {
			confirmed += "; other workers completed " + phrase.Count(int64(n), "failed task")
		}
		return sentence("%d agreed, %d contradicted, %d rejected, %d timed out, %d dropped, %d failed%s",
			d.GetAgreed(), d.GetContradicted(), d.GetRejected(), d.GetTimedOut(), d.GetDropped(), d.GetFailed(), confirmed)
	case *eventv1.TrustChanged:
		if f.Trusted {
			return sentence("passed its trial, so its tasks are no longer limited")
		}
		return sentence("is on trial again after a contradicted result, so its tasks are limited")
	case *eventv1.WorkerQuarantined:
		return sentence("%s", admission.DescribeQuarantine(f))
	case *eventv1.QuarantineEnded:
		return sentence("left quarantine and is on probation")
	case *eventv1.BenchmarkRequested:
		return sentence("is benchmarked again because its tasks are slow: %s", f.Why)
	case *eventv1.WorkerSnapshotTaken:
		return sentence("had its state saved in a snapshot")
	case *eventv1.WorkerDrained:
		return sentence("%s", Action("drained", f.By, f.Reason))
	case *eventv1.WorkerBanned:
		return sentence("%s", Action("banned", f.By, f.Reason))
	case *eventv1.WorkerNameModerated:
		if f.Hidden {
			return sentence("%s", Action("hidden from the leaderboard", f.By, f.Reason))
		}
		return sentence("%s", Action("restored to the leaderboard", f.By, f.Reason))
	case *eventv1.WorkerReinstated:
		return sentence("%s", Action("reinstated", f.By, f.Reason))
	}
	return nil
}

// pipelineFact describes a fact of a pipeline's stream. It returns nil for any other fact.
func pipelineFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.PipelineSubmitted:
		return sentence("submitted: %q, %s, %s", f.GetSpec().GetName(),
			phrase.Count(len(f.GetSpec().GetStages()), "stage"), phrase.Count(int(f.GetSpec().GetChunks()), "chunk"))
	case *eventv1.StageStarted:
		if f.Repeats {
			return sentence("stage %d started: %s; another level of the reduction follows",
				f.Stage+1, phrase.Count(int(f.Chunks), "chunk"))
		}
		return sentence("stage %d started: %s", f.Stage+1, phrase.Count(int(f.Chunks), "chunk"))
	case *eventv1.ChunksAdded:
		if f.Part == nil {
			return sentence("the input is complete")
		}
		return sentence("stage %d: %s added", f.Stage+1, phrase.Count(int(f.Part.Chunks), "chunk"))
	case *eventv1.WindowChanged:
		return sentence("up to %s may be open", phrase.Count(int(f.Window), "job"))
	case *eventv1.JobsSettled:
		return settled(f)
	case *eventv1.ChunksReopened:
		return sentence("stage %d is waiting again for %s", f.Stage+1, phrase.Count(len(f.Chunks), "chunk"))
	case *eventv1.StageCompleted:
		return sentence("stage %d is complete", f.Stage+1)
	case *eventv1.PipelineCompleted:
		return sentence("complete: %s of output", Size(f.OutputBytes))
	case *eventv1.PipelineFailed:
		return sentence("failed: %s", pipelines.DescribeFailure(f.Detail))
	case *eventv1.PipelineCancelled:
		return sentence("%s", Action("cancelled", f.By, f.Reason))
	case *eventv1.PipelineResumed:
		s := sentence("%s", Action("resumed", f.By, ""))
		if f.Retries {
			s = append(s, text("; the failed chunks are retried"))
		}
		if f.Template != nil {
			s = append(s, text("; the stage has new limits"))
		}
		return s
	}
	return nil
}

func settled(f *eventv1.JobsSettled) Sentence {
	var verified, reused, corrected int
	for _, j := range f.Jobs {
		if j.GetCorrected() {
			corrected++
		}
		if j.GetVerified() {
			verified++
			if j.Reused != "" {
				reused++
			}
		}
	}
	s := sentence("stage %d: %s verified", f.Stage+1, phrase.Count(verified, "chunk"))
	if reused > 0 {
		s = append(s, text(" (%d reused)", reused))
	}
	s = append(s, text(", %d failed", len(f.Jobs)-verified))
	if corrected > 0 {
		s = append(s, text("; %s replaced", phrase.Count(corrected, "earlier outcome")))
	}
	return s
}

// deploymentFact describes a fact about modules, runtimes, policy or tenants. It returns nil for
// any other fact.
func deploymentFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.ModuleAdmitted:
		return sentence("module %s admitted as %s: %s, %s of memory",
			ShortHex(f.Original), ShortHex(f.Name), phrase.Of(f.Class), Size(f.MemoryBytes))
	case *eventv1.ModuleRefused:
		return sentence("module %s refused: %s%s", ShortHex(f.Original), f.Code, colon(f.Detail))
	case *eventv1.RuntimeAdded:
		r := f.Runtime
		return sentence("%s as module %s",
			Action("runtime "+r.GetName()+" "+r.GetVersion()+" added", r.GetAddedBy(), ""), ShortHex(r.GetModule()))
	case *eventv1.PolicyChanged:
		return sentence("%s", Action("policy changed", f.By, f.Reason))
	case *eventv1.TenantChanged:
		return sentence("%s", Action("settings of tenant "+f.Tenant+" changed", f.By, f.Reason))
	case *eventv1.DeploymentIdentified:
		return sentence("the deployment was assigned the ID %s", ShortHex(f.Id))
	}
	return nil
}
