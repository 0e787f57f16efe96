package readmodel

// version identifies the schema and the encoding of its contents. It is stored in the file. A file
// with another version is upgraded or rebuilt.
const version = 8

// application is the SQLite application ID that marks the file as a read model ("shrd" in ASCII).
const application = 0x73687264

// The schema has three goals. A job that starts and ends within one batch needs few index entries.
// Every list scans an index in the list's order, so the cost of a page does not depend on the size
// of the table. Rare cases use partial indexes, which cost nothing for other rows.
//
// A row's sequence number (seq) is the ordinal of the record that created it, counted from the
// start of the log, so a rebuild assigns the same numbers. Times are Unix microseconds, and 0 means
// that the event has not happened.
//
// Any edit of the SQL text, even of a comment, makes every installation rebuild its database,
// because store.initSchema compares the text with that in the file. The obscure names therefore
// stay, and mean the following:
//
//	place            the single checkpoint row; see the type checkpoint
//	  goal           log position at which a new or rebuilt database is complete
//	shelf            packed rows, each with up to 64 verified jobs; see packed.go and decodePackedRow
//	  first          lower bound of the row's job numbers, above all job numbers of the previous row
//	  most           upper bound of all job, attempt and verdict numbers in this and earlier rows
//	  at             submission time of the row's first job
//	shelf_marks      inverted index of shelf: maps an attribute (list) and a value to the rows that contain it
//	turns            the less common facts of a job, verbatim; see jobFact
//	holes            chunks whose job is dead-lettered
//	reusable         index of the verified jobs of pipelines by their reuse key; see reuse.go
//	chunk_jobs       chunks whose job is not the first that the pipeline would submit: after a resumption,
//	                 a requeue or a recomputation; also reused and corrected chunks, with their outputs
//	begun            the encoded JobSubmitted or PipelineSubmitted fact, without a ringer's expected checksum
//	verdict_seq      ordinal of the record with the job's verdict
//	dead_seq         ordinal of the record that dead-lettered the job
//	advanced, warned see LongChunks
//	attempts_odd     index of the attempts whose outcome is not OutcomeReturned (3)
//	party            a worker's identity group
//	claim, proven    a worker's self-reported profile and its benchmark results
//	record           a worker's track record (eventv1.Tally)
//	workers_caught   index of the workers that have returned a wrong result
//	counters.what    the counter family; see counters.go
const (
	schema         = schemaRows + schemaShelf + schemaReuse + schemaSample + schemaSegments
	schemaSegments = `
ALTER TABLE jobs ADD COLUMN advanced INTEGER NOT NULL DEFAULT 0;
ALTER TABLE jobs ADD COLUMN warned INTEGER NOT NULL DEFAULT 0;
CREATE INDEX jobs_advanced ON jobs (pipeline) WHERE advanced;
CREATE INDEX jobs_warned ON jobs (pipeline) WHERE warned;
`
	schemaSample = `
ALTER TABLE pipelines ADD COLUMN report BLOB;
ALTER TABLE pipelines ADD COLUMN caught BLOB NOT NULL DEFAULT x'';
ALTER TABLE stages ADD COLUMN resumption INTEGER NOT NULL DEFAULT 0;
ALTER TABLE chunk_jobs ADD COLUMN corrected INTEGER NOT NULL DEFAULT 0;
`
	schemaReuse = `
CREATE TABLE reusable (hash INTEGER PRIMARY KEY, job INTEGER NOT NULL);
CREATE TABLE chunk_jobs (
	pipeline INTEGER NOT NULL, stage INTEGER NOT NULL, chunk INTEGER NOT NULL,
	job TEXT NOT NULL, reused INTEGER NOT NULL, output BLOB NOT NULL, size INTEGER NOT NULL,
	PRIMARY KEY (pipeline, stage, chunk)
) WITHOUT ROWID;
ALTER TABLE stages ADD COLUMN reused INTEGER NOT NULL DEFAULT 0;
ALTER TABLE stages ADD COLUMN repeats INTEGER NOT NULL DEFAULT 0;
ALTER TABLE pipelines ADD COLUMN resumptions INTEGER NOT NULL DEFAULT 0;
ALTER TABLE pipelines ADD COLUMN more_chunks INTEGER NOT NULL DEFAULT 0;
ALTER TABLE pipelines ADD COLUMN tainted INTEGER NOT NULL DEFAULT 0;
`
	schemaShelf = `
CREATE TABLE shelf ( -- jobs that began and were verified within one batch
	first INTEGER PRIMARY KEY, -- not above the number of any of them, and above those of the row before
	most INTEGER NOT NULL, -- no number in this row or in one before is greater, verdicts and attempts included
	at INTEGER NOT NULL, -- when the first was submitted
	data BLOB NOT NULL -- see unpackShelf
);
CREATE TABLE shelf_marks ( -- rows of the shelf that have a job with a value
	list INTEGER NOT NULL, value BLOB NOT NULL, first INTEGER NOT NULL,
	PRIMARY KEY (list, value, first)
) WITHOUT ROWID;
`
	schemaRows = `
CREATE TABLE place (
	one INTEGER PRIMARY KEY CHECK (one = 1),
	position INTEGER NOT NULL, -- everything up to here is in the rows
	ordinal INTEGER NOT NULL, -- of the last record
	stream TEXT NOT NULL, rev INTEGER NOT NULL, at INTEGER NOT NULL, id BLOB NOT NULL, -- the last record
	goal INTEGER NOT NULL -- where a rebuild is complete
);

CREATE TABLE jobs (
	seq INTEGER PRIMARY KEY,
	id TEXT NOT NULL,
	kind INTEGER NOT NULL, state INTEGER NOT NULL,
	tenant TEXT NOT NULL, pipeline TEXT NOT NULL, module BLOB NOT NULL,
	submitted INTEGER NOT NULL, decided INTEGER NOT NULL,
	contradicted INTEGER NOT NULL, reason INTEGER NOT NULL,
	verdict_seq INTEGER,
	dead_seq INTEGER, -- of dead letters
	body BLOB NOT NULL, -- a jobBody
	begun BLOB NOT NULL -- the fact that began it, without the answer of a ringer
);
CREATE UNIQUE INDEX jobs_id ON jobs (id);
CREATE INDEX jobs_state ON jobs (kind, state);
CREATE INDEX jobs_tenant ON jobs (tenant, kind, state);
CREATE INDEX jobs_module ON jobs (module, state);
CREATE INDEX jobs_pipeline ON jobs (pipeline, state) WHERE pipeline <> '';
CREATE INDEX jobs_verdict ON jobs (verdict_seq) WHERE verdict_seq IS NOT NULL;
CREATE INDEX jobs_verdict_tenant ON jobs (tenant, verdict_seq) WHERE verdict_seq IS NOT NULL;
CREATE INDEX jobs_contradicted ON jobs (verdict_seq) WHERE contradicted > 0;
CREATE INDEX jobs_contradicted_tenant ON jobs (tenant, verdict_seq) WHERE contradicted > 0;
CREATE INDEX jobs_dead ON jobs (dead_seq) WHERE dead_seq IS NOT NULL;
CREATE INDEX jobs_dead_reason ON jobs (reason, dead_seq) WHERE dead_seq IS NOT NULL;
CREATE INDEX jobs_dead_tenant ON jobs (tenant, reason, dead_seq) WHERE dead_seq IS NOT NULL;
CREATE INDEX jobs_dead_pipeline ON jobs (pipeline, dead_seq) WHERE dead_seq IS NOT NULL;
CREATE INDEX jobs_dead_module ON jobs (module, dead_seq) WHERE dead_seq IS NOT NULL;

CREATE TABLE turns ( -- the rarer facts of a job, as they stand in the log
	job INTEGER NOT NULL, seq INTEGER NOT NULL, type TEXT NOT NULL, at INTEGER NOT NULL, position INTEGER NOT NULL,
	data BLOB NOT NULL,
	PRIMARY KEY (job, seq)
) WITHOUT ROWID;
CREATE INDEX turns_mismatch ON turns (seq) WHERE type = 'ConsensusMismatch';

CREATE TABLE attempts (
	job INTEGER NOT NULL, slot INTEGER NOT NULL, attempt INTEGER NOT NULL,
	seq INTEGER NOT NULL, worker BLOB NOT NULL, outcome INTEGER NOT NULL,
	body BLOB NOT NULL, -- an attemptBody
	PRIMARY KEY (job, slot, attempt)
) WITHOUT ROWID;
CREATE INDEX attempts_worker ON attempts (worker, seq);
CREATE INDEX attempts_odd ON attempts (outcome, seq) WHERE outcome <> 3;
CREATE INDEX attempts_odd_worker ON attempts (worker, outcome, seq) WHERE outcome <> 3;

CREATE TABLE pipelines (
	seq INTEGER PRIMARY KEY,
	id TEXT NOT NULL, position INTEGER NOT NULL, state INTEGER NOT NULL, name TEXT NOT NULL, tenant TEXT NOT NULL,
	stage INTEGER NOT NULL, stages INTEGER NOT NULL, submitted INTEGER NOT NULL, ended INTEGER NOT NULL,
	detail TEXT NOT NULL, by_whom TEXT NOT NULL, output_bytes INTEGER NOT NULL,
	begun BLOB NOT NULL
);
CREATE UNIQUE INDEX pipelines_id ON pipelines (id);
CREATE INDEX pipelines_state ON pipelines (state);
CREATE INDEX pipelines_tenant ON pipelines (tenant, state);

CREATE TABLE stages (
	pipeline INTEGER NOT NULL, stage INTEGER NOT NULL, chunks INTEGER NOT NULL, settled INTEGER NOT NULL, failed INTEGER NOT NULL,
	started INTEGER NOT NULL, completed INTEGER NOT NULL, manifest BLOB NOT NULL, size INTEGER NOT NULL,
	PRIMARY KEY (pipeline, stage)
) WITHOUT ROWID;
CREATE TABLE holes ( -- chunks whose job is a dead letter
	pipeline INTEGER NOT NULL, stage INTEGER NOT NULL, chunk INTEGER NOT NULL,
	PRIMARY KEY (pipeline, stage, chunk)
) WITHOUT ROWID;

CREATE TABLE workers (
	seq INTEGER PRIMARY KEY,
	key BLOB NOT NULL, position INTEGER NOT NULL, tier INTEGER NOT NULL, state INTEGER NOT NULL, flags INTEGER NOT NULL,
	owner BLOB NOT NULL, party TEXT NOT NULL, node TEXT NOT NULL, session BLOB NOT NULL,
	claim BLOB, proven BLOB, record BLOB NOT NULL, -- messages
	chunk_bytes INTEGER NOT NULL, rejection INTEGER NOT NULL, detail TEXT NOT NULL,
	registered INTEGER NOT NULL, seen INTEGER NOT NULL, sessions INTEGER NOT NULL
);
CREATE UNIQUE INDEX workers_key ON workers (key);
CREATE INDEX workers_tier ON workers (tier, state);
CREATE INDEX workers_caught ON workers (seq) WHERE flags & 16; -- flagCaught

CREATE TABLE sessions (
	worker INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL, party TEXT NOT NULL, node TEXT NOT NULL,
	connected INTEGER NOT NULL, ended INTEGER NOT NULL, why TEXT NOT NULL,
	PRIMARY KEY (worker, seq)
) WITHOUT ROWID;

CREATE TABLE modules (
	seq INTEGER PRIMARY KEY, original BLOB NOT NULL, position INTEGER NOT NULL, at INTEGER NOT NULL,
	admitted INTEGER NOT NULL, fact BLOB NOT NULL
);
CREATE UNIQUE INDEX modules_original ON modules (original);
CREATE INDEX modules_refused ON modules (seq) WHERE admitted = 0;

CREATE TABLE counters (
	what INTEGER NOT NULL, scope TEXT NOT NULL, a INTEGER NOT NULL, b INTEGER NOT NULL, n INTEGER NOT NULL,
	PRIMARY KEY (what, scope, a, b)
) WITHOUT ROWID;

CREATE TABLE series (
	step INTEGER NOT NULL, at INTEGER NOT NULL, -- both seconds
	submitted INTEGER NOT NULL, verified INTEGER NOT NULL, dead INTEGER NOT NULL, cancelled INTEGER NOT NULL,
	mismatches INTEGER NOT NULL, dispatched INTEGER NOT NULL, stripped INTEGER NOT NULL, rejected INTEGER NOT NULL,
	events INTEGER NOT NULL,
	PRIMARY KEY (step, at)
) WITHOUT ROWID;
CREATE TABLE latencies ( -- of clients' jobs, from submission to verdict
	step INTEGER NOT NULL, at INTEGER NOT NULL, -- both seconds
	bucket INTEGER NOT NULL, n INTEGER NOT NULL,
	PRIMARY KEY (step, at, bucket)
) WITHOUT ROWID;
`
)
