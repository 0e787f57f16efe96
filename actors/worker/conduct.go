package worker

import (
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// conduct is the part of a worker's state that decides its trial, quarantine and probation.
//
// Votes alone can only put a worker on trial, which a few agreeing results end. A quarantine needs
// evidence that other workers cannot fabricate: the referee's finding that results were wrong, or a
// long series of the worker's own failures.
type conduct struct {
	version    uint64 // number of facts that have changed the worker's Standing
	trusted    bool   // the worker is not on trial
	quarantine *eventv1.WorkerQuarantined
	level      uint32 // of the latest quarantine; 0 if there was none, or its probation is over

	streak uint64 // agreed results since the last contradicted one
	clean  uint64 // agreed results since the last refuted one or quarantine
	wrong  uint64 // refuted results that are neither forgiven nor paid for with a quarantine

	// failed counts the redone tasks since the last agreed result. They were assigned between
	// firstFailedUs and lastFailedUs.
	failed                      uint64
	firstFailedUs, lastFailedUs int64

	// reviews counts the referee's checks that were requested in the period that ends at
	// reviewsUntilUs.
	reviews        uint32
	reviewsUntilUs int64
}

const (
	// probationResults is the number of agreed results, for each level of quarantine, after which
	// a worker's past no longer counts. It also applies to wrong results that led to no quarantine.
	probationResults = 1000
	// minFailingUs is how long a worker must keep failing. A single incident can cost it all the
	// tasks that it holds.
	minFailingUs = 30_000_000
	// reviewPeriodUs is the period in which one worker may cause twice as many checks as it takes to
	// quarantine it.
	reviewPeriodUs = 60_000_000
)

// add applies a batch of outcomes. Their order within the batch is unknown, so contradicted and
// refuted results count as the latest, and failed tasks as the earliest.
func (c conduct) add(batch *eventv1.ReliabilityChanged) conduct {
	if len(batch.Reviews) > 0 {
		if batch.AtUs >= c.reviewsUntilUs {
			c.reviews = 0
			c.reviewsUntilUs = batch.AtUs + reviewPeriodUs
		}
		c.reviews += uint32(len(batch.Reviews))
	}
	if c.quarantine != nil {
		// A quarantined worker gets no tasks, so these are late outcomes of the work that led to the quarantine.
		// They must not count towards another one.
		return c
	}
	d := batch.Delta
	if d.GetRedone() > 0 {
		if c.failed == 0 {
			c.firstFailedUs = batch.FailedAtUs
			c.lastFailedUs = 0
		}
		c.failed = saturatingAdd(c.failed, d.Redone)
		c.lastFailedUs = max(c.lastFailedUs, batch.FailedAtUs)
	}
	if d.GetAgreed() > 0 {
		c.streak = saturatingAdd(c.streak, d.Agreed)
		c.clean = saturatingAdd(c.clean, d.Agreed)
		c.failed = 0
	}
	if d.GetContradicted() > 0 {
		c.streak = 0
	}
	if d.GetRefuted() > 0 {
		c.clean, c.wrong = 0, saturatingAdd(c.wrong, d.Refuted)
	}
	if c.clean >= probationResults*uint64(max(c.level, 1)) {
		c.wrong = 0
		c.level = 0
	}
	return c
}

// consequence returns the fact that the worker's conduct calls for, or nil.
func (c conduct) consequence(rules *eventv1.QuarantinePolicy, atUs int64) events.Fact {
	trusted := c.streak >= admission.TrialResults
	wrongOnProbation := c.wrong > 0 && c.level > 0
	failingUs := c.lastFailedUs - c.firstFailedUs
	switch {
	case rules.Disabled || c.quarantine != nil:
		return nil
	case c.wrong >= uint64(rules.WrongResults) || wrongOnProbation:
		return c.nextQuarantine(eventv1.QuarantineCause_QUARANTINE_CAUSE_WRONG_RESULTS, c.wrong, rules, atUs)
	case c.failed >= uint64(rules.FailedTasks) && failingUs >= minFailingUs:
		return c.nextQuarantine(eventv1.QuarantineCause_QUARANTINE_CAUSE_FAILED_TASKS, c.failed, rules, atUs)
	case trusted != c.trusted:
		return &eventv1.TrustChanged{Trusted: trusted}
	}
	return nil
}

// nextQuarantine returns a quarantine whose length doubles with each level.
func (c conduct) nextQuarantine(
	cause eventv1.QuarantineCause, count uint64, rules *eventv1.QuarantinePolicy, atUs int64,
) events.Fact {
	seconds := min(int64(rules.FirstS)<<min(c.level, 30), int64(rules.LongestS))
	return &eventv1.WorkerQuarantined{Cause: cause, Count: count, UntilUs: atUs + seconds*1_000_000, Level: c.level + 1}
}

// jobsToReview returns those of the jobs in which the worker was outvoted that the referee should
// check.
func (c conduct) jobsToReview(jobs []string, rules *eventv1.QuarantinePolicy, atUs int64) []string {
	if rules.Disabled || c.quarantine != nil {
		return nil
	}
	allowed := 2 * int(rules.WrongResults)
	if atUs < c.reviewsUntilUs {
		allowed -= int(c.reviews)
	}
	return jobs[:max(min(len(jobs), allowed), 0)]
}

// quarantined returns the conduct at the start of a quarantine, which settles all earlier outcomes.
func (c conduct) quarantined(f *eventv1.WorkerQuarantined) conduct {
	return conduct{version: c.version + 1, quarantine: f, level: f.Level}
}

// released returns the conduct at the start of probation.
func (c conduct) released() conduct {
	return conduct{version: c.version + 1, level: c.level}
}

// reinstated returns the conduct after an operator has ended any quarantine and probation. A trial continues.
func (c conduct) reinstated() conduct {
	return conduct{version: c.version + 1, trusted: c.trusted, streak: c.streak}
}
