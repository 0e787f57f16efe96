package readmodel

import (
	"context"

	"github.com/shardy-network/orchestrator/events"
)

const (
	insertJob = `INSERT INTO jobs (seq, id, kind, state, tenant, pipeline, module, submitted, decided, contradicted, reason,
		verdict_seq, dead_seq, body, begun) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	// updateJob changes no indexed column.
	updateJob      = `UPDATE jobs SET body = ? WHERE seq = ?`
	updateJobState = `UPDATE jobs SET state = ?, decided = ?, contradicted = ?, reason = ?, verdict_seq = ?, dead_seq = ?, body = ? WHERE seq = ?`
	insertFact     = `INSERT INTO turns (job, seq, type, at, position, data) VALUES (?, ?, ?, ?, ?, ?)`
	insertAttempt  = `INSERT INTO attempts (job, slot, attempt, seq, worker, outcome, body) VALUES (?, ?, ?, ?, ?, ?, ?)`
	updateAttempt  = `UPDATE attempts SET outcome = ?, body = ? WHERE job = ? AND slot = ? AND attempt = ?`

	insertPipeline = `INSERT INTO pipelines (seq, id, position, state, name, tenant, stage, stages, submitted, ended, detail, by_whom,
		output_bytes, resumptions, more_chunks, tainted, report, caught, begun) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	updatePipeline = `UPDATE pipelines SET state = ?, stage = ?, stages = ?, ended = ?, detail = ?, by_whom = ?, output_bytes = ?,
		resumptions = ?, more_chunks = ?, tainted = ?, report = ?, caught = ?, begun = coalesce(nullif(?, x''), begun) WHERE seq = ?`
	putStage = `INSERT OR REPLACE INTO stages (pipeline, stage, chunks, settled, failed, started, completed, manifest, size, reused, repeats, resumption)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	insertHole = `INSERT OR IGNORE INTO holes (pipeline, stage, chunk) VALUES (?, ?, ?)`
	deleteHole = `DELETE FROM holes WHERE pipeline = ? AND stage = ? AND chunk = ?`

	insertWorker = `INSERT INTO workers (seq, key, position, owner, tier, state, flags, party, node, session, claim, proven, record,
		chunk_bytes, rejection, detail, registered, seen, sessions) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
	updateWorker = `UPDATE workers SET owner = ?, tier = ?, state = ?, flags = ?, party = ?, node = ?, session = ?, claim = ?, proven = ?,
		record = ?, chunk_bytes = ?, rejection = ?, detail = ?, seen = ?, sessions = ? WHERE seq = ?`
	insertSession = `INSERT INTO sessions (worker, seq, id, party, node, connected, ended, why) VALUES (?, ?, ?, ?, ?, ?, 0, '')`
	endSession    = `UPDATE sessions SET ended = ?, why = ? WHERE worker = ? AND seq = (SELECT max(seq) FROM sessions WHERE worker = ?) AND ended = 0`
	trimSessions  = `DELETE FROM sessions WHERE worker = ? AND seq <= (SELECT seq FROM sessions WHERE worker = ? ORDER BY seq DESC LIMIT 1 OFFSET ?)`

	deleteModule = `DELETE FROM modules WHERE original = ? RETURNING admitted`
	insertModule = `INSERT INTO modules (seq, original, position, at, admitted, fact) VALUES (?, ?, ?, ?, ?, ?)`
	trimModules  = `DELETE FROM modules WHERE admitted = 0 AND seq <= (SELECT seq FROM modules WHERE admitted = 0 ORDER BY seq DESC LIMIT 1 OFFSET ?) RETURNING seq`

	putCheckpoint = `INSERT OR REPLACE INTO place (one, position, ordinal, stream, rev, at, id, goal) VALUES (1, ?, ?, ?, ?, ?, ?, ?)`
)

// keptRefusals is the number of rejected modules to keep.
const keptRefusals = 10_000

// write writes the batch's changes within the open transaction.
func (b *batch) write(ctx context.Context) error {
	for _, part := range []func(context.Context) error{
		b.indexVerdicts, b.writeJobs, b.writeAttempts, b.deleteDiscardedStages, b.writePipelines, b.writeChunkJobs,
		b.writeWorkers, b.writeSessions, b.writeModules, b.deleteDropped, b.prune, b.unindexVerdicts, b.writeMarks,
	} {
		if err := part(ctx); err != nil {
			return err
		}
	}
	if err := b.series.write(ctx, b.s.w, &b.s.opts); err != nil {
		return err
	}
	if err := b.latencies.write(ctx, b.s.w, &b.s.opts); err != nil {
		return err
	}
	// Writing and pruning rows changes the counters, so they come last.
	return b.counts.write(ctx, b.s.w)
}

func (b *batch) writeJobs(ctx context.Context) error {
	if err := b.unpackChangedJobs(ctx); err != nil {
		return err
	}
	if err := b.packJobs(ctx); err != nil {
		return err
	}
	for i, j := range b.jobs {
		if i%1024 == 0 && b.ctx.Err() != nil {
			return context.Cause(b.ctx)
		}
		if j.packed {
			continue
		}
		if err := b.writeJob(ctx, j); err != nil {
			return err
		}
	}
	for _, t := range b.facts {
		if err := b.s.w.run(ctx, insertFact, t.job, t.seq, t.kind, t.at, t.position, t.data); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) writeJob(ctx context.Context, j *job) (err error) {
	w := b.s.w
	stateChanged := j.state != j.storedState || j.deadSeq != j.storedDeadSeq
	b.scratch = encodeBody(&j.jobBody, b.scratch)
	switch {
	case !j.stored:
		err = w.run(ctx, insertJob, j.seq, j.id, int64(j.kind), int64(j.state), j.tenant, j.pipeline, j.module,
			j.submitted, j.decided,
			j.contradicted, int64(j.reason), orNull(j.verdictSeq), orNull(j.deadSeq), b.scratch, j.submitFact)
	// A corrected verdict can replace the earlier one without a change of state.
	case stateChanged || j.verdictSeq != j.storedVerdictSeq:
		err = w.run(ctx, updateJobState, int64(j.state), j.decided, j.contradicted, int64(j.reason), orNull(j.verdictSeq),
			orNull(j.deadSeq),
			b.scratch, j.seq)
	default:
		err = w.run(ctx, updateJob, b.scratch, j.seq)
	}
	if err == nil {
		err = b.indexProgress(ctx, j)
	}
	if err != nil {
		return err
	}
	if stateChanged {
		b.counts.changeJobState(j)
	}
	j.stored = true
	j.touched = false
	j.submitFact = nil
	j.markStored()
	return nil
}

// orNull returns nil (SQL NULL) for 0, which keeps the row out of the partial indexes.
func orNull(n int64) any {
	if n == 0 {
		return nil
	}
	return n
}

func (b *batch) writeAttempts(ctx context.Context) error {
	w := b.s.w
	for _, a := range b.attempts {
		if a.job.packed {
			continue
		}
		var err error
		b.scratch = encodeBody(&a.attemptBody, b.scratch)
		if a.stored {
			err = w.run(ctx, updateAttempt, uint8(a.outcome), b.scratch, a.job.seq, a.slot, a.attempt)
		} else {
			err = w.run(ctx, insertAttempt, a.job.seq, a.slot, a.attempt, a.seq, a.worker, uint8(a.outcome), b.scratch)
		}
		if err != nil {
			return err
		}
		a.stored = true
		a.touched = false
	}
	for _, a := range b.attempts {
		a.job.releaseAttempts()
	}
	return nil
}

func (b *batch) writePipelines(ctx context.Context) (err error) {
	w := b.s.w
	for _, p := range b.pipelines {
		if p.stored {
			err = w.run(ctx, updatePipeline, int64(p.state), p.stage, p.stages, p.ended, p.detail, p.by, p.outputBytes,
				p.resumptions, p.moreChunks, p.tainted, message(p.report), p.caught, p.submitFact, p.seq)
		} else {
			err = w.run(ctx, insertPipeline, p.seq, p.id, p.position, int64(p.state), p.name, p.tenant, p.stage, p.stages,
				p.submitted,
				p.ended, p.detail, p.by, p.outputBytes, p.resumptions, p.moreChunks, p.tainted, message(p.report), p.caught,
				p.submitFact)
		}
		if err != nil {
			return err
		}
		if err := b.writeStages(ctx, p); err != nil {
			return err
		}
		if p.storedState != p.state {
			b.counts.addPipeline(p, int64(p.storedState), -1)
			b.counts.addPipeline(p, int64(p.state), 1)
		}
		p.stored = true
		p.touched = false
		p.submitFact = nil
		p.storedState = p.state
	}
	for _, h := range b.holes {
		text := insertHole
		if !h.added {
			text = deleteHole
		}
		if err := w.run(ctx, text, h.pipeline, h.stage, h.chunk); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) writeStages(ctx context.Context, p *pipeline) error {
	for i := range p.progress {
		s := &p.progress[i]
		if !s.touched {
			continue
		}
		err := b.s.w.run(ctx, putStage, p.seq, s.stage, s.chunks, s.settled, s.failed, s.started, s.completed, s.manifest,
			s.size,
			s.reused, s.repeats, s.resumption)
		if err != nil {
			return err
		}
		s.touched = false
	}
	return nil
}

func (b *batch) writeWorkers(ctx context.Context) (err error) {
	for _, w := range b.workers {
		state := w.state()
		if w.stored {
			err = b.s.w.run(ctx, updateWorker, w.owner, w.tier, state, w.flags, w.group, w.node, w.session, message(w.claim),
				message(w.proven),
				message(w.record), w.chunkBytes, int64(w.rejection), w.detail, w.seen, w.sessions, w.seq)
		} else {
			err = b.s.w.run(ctx, insertWorker, w.seq, w.key, w.position, w.owner, w.tier, state, w.flags, w.group, w.node,
				w.session,
				message(w.claim), message(w.proven), message(w.record), w.chunkBytes, int64(w.rejection), w.detail,
				w.registered, w.seen, w.sessions)
		}
		if err != nil {
			return err
		}
		if w.stored {
			b.counts.add(counter{family: countWorkers, scope: "", a: int64(w.storedTier), b: int64(w.storedState)}, -1)
		}
		b.counts.add(counter{family: countWorkers, scope: "", a: int64(w.tier), b: int64(state)}, 1)
		w.stored = true
		w.touched = false
		w.storedState = state
		w.storedTier = w.tier
	}
	return nil
}

func (b *batch) writeSessions(ctx context.Context) error {
	grown := map[int64]bool{}
	for _, t := range b.sessions {
		seq := t.worker.seq
		var err error
		if t.began {
			grown[seq] = true
			err = b.s.w.run(ctx, insertSession, seq, t.seq, t.id, t.group, t.node, t.at)
		} else {
			err = b.s.w.run(ctx, endSession, t.at, t.why, seq, seq)
		}
		if err != nil {
			return err
		}
	}
	for seq := range grown {
		if err := b.s.w.run(ctx, trimSessions, seq, seq, b.s.opts.Sessions); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) writeModules(ctx context.Context) error {
	for _, m := range b.modules {
		err := b.s.w.each(ctx, deleteModule, []any{m.original}, func(r row) error {
			b.counts.add(moduleCounter(r.int(0) != 0), -1)
			return nil
		})
		if err == nil {
			err = b.s.w.run(ctx, insertModule, m.seq, m.original, m.position, m.at, m.admitted, m.fact)
		}
		if err != nil {
			return err
		}
		b.counts.add(moduleCounter(m.admitted), 1)
	}
	if len(b.modules) == 0 {
		return nil
	}
	return b.s.w.each(ctx, trimModules, []any{keptRefusals}, func(row) error {
		b.counts.add(moduleCounter(false), -1)
		return nil
	})
}

func moduleCounter(admitted bool) counter {
	if admitted {
		return counter{family: countTotals, a: totalModules}
	}
	return counter{family: countTotals, a: totalRefused}
}

// A checkpoint records how far the log has been applied. It also identifies the last applied
// record, so that a database built from a different log can be detected. It is stored in the table
// "place".
type checkpoint struct {
	position events.Position
	ordinal  int64
	stream   string
	rev      uint64
	at       events.Position // log position of the last applied record
	id       events.ID
}

func (b *batch) writeCheckpoint(ctx context.Context, p checkpoint) error {
	return b.s.w.run(ctx, putCheckpoint, int64(p.position), p.ordinal, p.stream, int64(p.rev), int64(p.at), p.id[:],
		int64(b.s.goal))
}
