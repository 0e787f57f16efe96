package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	lru "github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Source is the part of the API's BackupService that a run uses.
type Source interface {
	BeginBackup(context.Context, *operatorv1.BeginBackupRequest) (*operatorv1.BeginBackupResponse, error)
	ReadBackupRecords(context.Context, *operatorv1.ReadBackupRecordsRequest) (*operatorv1.ReadBackupRecordsResponse, error)
	ReadBackupContent(context.Context, *operatorv1.ReadBackupContentRequest) (*operatorv1.ReadBackupContentResponse, error)
	FinishBackup(context.Context, *operatorv1.FinishBackupRequest) (*operatorv1.FinishBackupResponse, error)
}

// Config describes a run.
type Config struct {
	Source      Source
	Chain       ChainSource // is used only if Source reports a ledger
	Destination string      // a directory, or the URL of a bucket
	Passphrase  string      // encrypts the keys; optional
	ReadAll     bool        // makes the run read every object that it builds on
	// ChangePassphrase lets the run replace keys that Passphrase does not open.
	ChangePassphrase bool
	// Checking is called before each of the objects that the run reads to check them. It is optional.
	Checking func(done, total int)
	// Progress is called after each page of records with the number of events in the destination. It is optional.
	Progress func(events int64)

	// Guard makes the run fail if the destination lacks dropped events that the log says it has.
	Guard bool

	limits limits // tests lower them
}

// Result describes a run that has completed a backup.
type Result struct {
	Summary
	Encrypted bool `json:"encrypted"`
	// Removed counts the deleted blobs that this run has removed from the destination.
	Removed int64 `json:"removed"`
	// NewlyMissing is the part of Missing that the previous backup has not reported, and MissingHashes lists
	// the first of all missing blobs.
	NewlyMissing  int64    `json:"newly_missing"`
	MissingHashes []string `json:"missing_hashes"`
	// Repaired counts the missing or damaged objects that this run has written again.
	Repaired int64 `json:"repaired"`
	// StartedOver is set if the log had dropped events that the previous backup lacks, so that this one copies all that remains.
	StartedOver bool `json:"started_over,omitempty"`
	// KeysReplaced is set if the destination had encrypted keys that the passphrase did not open.
	KeysReplaced bool `json:"keys_replaced"`
	// ChainError is the reason why the ledger's new blocks could not be copied, or empty.
	ChainError string `json:"chain_error"`
	// ChainDamage describes damage to the destination's chain that could not be repaired, or is empty.
	// ChainNewlyDamaged is set if the previous backup has not reported it.
	ChainDamage       string `json:"chain_damage"`
	ChainNewlyDamaged bool   `json:"chain_newly_damaged"`
}

// errResponse is returned for a response that breaks the rules of the API.
var errResponse = errors.New("the orchestrator has sent an invalid response")

// A run is the state of one backup. It is not safe for concurrent use.
type run struct {
	Config
	writer
	absences
	sealed     sealedKeys                           // the encrypted keys at the start of the run
	previous   *manifest                            // the latest complete backup, or an empty manifest
	chain      chainPart                            // the destination's chain
	knownGone  map[[32]byte]projections.ContentKind // the content that it lacks
	recent     *lru.LRU[[32]byte, struct{}]         // some of the blobs that the destination has
	checkpoint checkpoint.Head                      // the orchestrator's latest, or zero
	matched    bool                                 // the events have reproduced checkpoint
	// earlier is the tree of the previous backup if that belongs to another series, until the events reach its size.
	earlier      transparency.Frontier
	damage       map[string]error // describes the damaged objects that the run has found, by their names
	checked      checkMark        // the value of completion.Checked
	hasLedger    bool             // Config.Chain can be used
	chainRepairs chainRepairs
	// behind is set when a blob turns out to be absent, because a later record may explain that.
	behind bool
}

// Run adds a backup to the destination, or continues an interrupted one.
func Run(ctx context.Context, cfg Config) (_ Result, err error) {
	a, err := createArchive(ctx, cfg.Destination)
	if err != nil {
		return Result{}, beyondRepair(err)
	}
	defer func() { err = errors.Join(err, a.Close()) }()
	sealed, err := a.checkPassphrase(ctx, cfg, sealedKeys{})
	if err != nil {
		return Result{}, err
	}
	begun, err := cfg.Source.BeginBackup(ctx, &operatorv1.BeginBackupRequest{Destination: a.name})
	if err != nil {
		return Result{}, err
	}
	if err := keys(begun.Keys).validate(); err != nil {
		return Result{}, fmt.Errorf("%w: %w", errResponse, err)
	}
	if err := a.claim(ctx, begun.Deployment, begun.Keys); err != nil {
		return Result{}, err
	}
	attempt := func(how continuation) (Result, error) {
		r := &run{
			Config: cfg, sealed: sealed, hasLedger: begun.Ledger,
			writer: writer{archive: a, limits: cmp.Or(cfg.limits, defaultLimits)},
		}
		return r.attempt(ctx, begun, how)
	}
	res, err := attempt(continueSeries)
	for i := 0; i < maxNewSeries && errors.Is(err, errOvertaken); i++ {
		res, err = attempt(newSeries)
	}
	if errors.Is(err, errOvertaken) {
		return res, refuse("%v, each of %d times that the run began. Make the backup through the orchestrator "+
			"that has --keep-history, which waits for it, or remove that flag for a while", err, maxNewSeries)
	}
	if err != nil {
		return res, err
	}
	_, err = cfg.Source.FinishBackup(ctx, &operatorv1.FinishBackupRequest{Backup: &eventv1.BackupCompleted{
		Destination: a.name, Number: uint64(res.Number), Events: uint64(res.Events), NewEvents: uint64(res.NewEvents),
		Bytes: uint64(res.Bytes), Missing: uint64(res.Missing),
	}})
	if err != nil {
		return res, fmt.Errorf("backup %d is complete, but the orchestrator has not recorded that: %w", res.Number, err)
	}
	return res, nil
}

// attempt completes a backup, or fails with errOvertaken if that needs a new series.
func (r *run) attempt(ctx context.Context, begun *operatorv1.BeginBackupResponse, how continuation) (res Result, err error) {
	r.checkpoint, _ = checkpoint.Open(begun.Checkpoint, keys(begun.Keys).public()) // There may be none.
	c, history, err := r.resume(ctx, how)
	if err != nil {
		return res, beyondRepair(err)
	}
	err = r.prepare(ctx, c, history, how)
	if err == nil {
		res, err = r.complete(ctx, begun, c)
	}
	if err != nil {
		return res, r.giveUp(ctx, err)
	}
	return res, nil
}

// giveUp removes the objects that a failed run has written in vain. It returns the cause of the failure, unless another
// run has taken this one's number.
func (r *run) giveUp(ctx context.Context, cause error) error {
	r.discard(ctx)
	m, err := r.archive.readManifest(ctx, r.next.Number)
	if err != nil || m.Time.Equal(r.next.Time) {
		return beyondRepair(cause)
	}
	return errors.Join(r.archive.concurrentRun(), r.archive.tidy(ctx, m))
}

// maxPasses limits how often a run reads up to the log's head. States are erased all the time, so a run that copies
// them more slowly than workers produce them would never catch up.
const maxPasses = 6

// catchUp copies records until they explain all absent content. After maxPasses, the backup instead lacks content that
// was deleted after its last record, as every earlier backup does.
func (r *run) catchUp(ctx context.Context) error {
	r.behind = true
	for pass := 1; r.behind && pass <= maxPasses; pass++ {
		r.behind = false
		if err := r.copyToHead(ctx); err != nil {
			return err
		}
		if !r.behind || pass == maxPasses {
			if err := r.retryMissing(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// complete copies what the destination lacks, and commits the backup.
func (r *run) complete(ctx context.Context, begun *operatorv1.BeginBackupResponse, c catalogue) (res Result, err error) {
	if err := r.catchUp(ctx); err != nil {
		return res, err
	}
	if r.earlier.Size > 0 {
		return res, r.diverged()
	}
	sizes, err := r.fetchSizes(ctx, c.lastSigned())
	if err != nil {
		return res, err
	}
	res.StartedOver = r.previous.Complete != nil && r.previous.Series != r.next.Series
	res.Removed, err = r.replacePacks(ctx)
	if err != nil {
		return res, err
	}
	res.ChainError, err = r.addChain(ctx)
	if err != nil {
		return res, err
	}
	res.Repaired = int64(len(r.damage)) + r.chainRepairs.repaired
	res.ChainDamage = r.chainRepairs.text
	res.ChainNewlyDamaged = r.chainRepairs.isNew
	sealed, replaced, err := r.writeKeys(ctx, begun.Keys)
	if err != nil {
		return res, err
	}
	res.KeysReplaced = replaced
	m := r.next
	m.Complete = &completion{
		Cluster: begun.Cluster, NewEvents: m.Tree.Size - r.previous.Tree.Size, Missing: int64(len(r.missing)),
		Checked: r.checked, Keys: sealed, Signed: sizes, Ledger: r.hasLedger, ChainFailed: res.ChainError != "",
	}
	if r.matched {
		m.Complete.Checkpoint = string(begun.Checkpoint)
	} else if previous := r.previous.Complete; previous != nil && !res.StartedOver { // A gap may extend across its end.
		if _, err := checkpoint.Open([]byte(previous.Checkpoint), keys(begun.Keys).public()); err == nil {
			m.Complete.Checkpoint = previous.Checkpoint
		}
	}
	r.journal = r.journal[:0]
	for sum, kind := range r.missing {
		r.journal = appendChange(r.journal, missingChange(kind), sum)
		if _, known := r.knownGone[sum]; !known {
			res.NewlyMissing++
		}
	}
	if err := r.commit(ctx); err != nil {
		return res, err
	}
	res.Summary, res.Encrypted, res.MissingHashes = summarise(m), r.Passphrase != "", firstHashes(r.missing)
	return res, nil
}

func (s series) recordsAfter(last []bookmark) *operatorv1.ReadBackupRecordsRequest {
	req := &operatorv1.ReadBackupRecordsRequest{Drop: s.Drop}
	for _, b := range last {
		req.After = append(req.After, &operatorv1.RecordBookmark{
			Stream: b.Stream, Revision: b.Revision, Id: b.ID, Checksum: b.Checksum, Position: b.Position,
		})
	}
	return req
}

// copyToHead copies at least the records that the log has now, with their content.
func (r *run) copyToHead(ctx context.Context) error {
	for head := uint64(0); ; {
		page, records, err := r.readPage(ctx, r.next.Last, r.next.Tree.Size)
		if err != nil || len(records) == 0 {
			return err
		}
		if err := r.copyPage(ctx, page, records); err != nil {
			return err
		}
		if r.Progress != nil {
			r.Progress(r.next.Tree.Size)
		}
		if head = cmp.Or(head, page.Head); page.Position >= head {
			return nil
		}
	}
}

// readPage returns the page that follows the given records, which end with a number of leaves, and its parsed leaves.
func (r *run) readPage(
	ctx context.Context, after []bookmark, size int64,
) (*operatorv1.ReadBackupRecordsResponse, []events.Record, error) {
	page, err := r.Source.ReadBackupRecords(ctx, r.next.Series.recordsAfter(after))
	switch {
	case err != nil:
		return nil, nil, err
	case page.Dropped, page.Diverged && int64(page.Horizon) > size-spanOf(after):
		return nil, nil, errOvertaken
	case page.Diverged:
		return nil, nil, r.diverged()
	case size == 0 && page.Horizon > 0 && r.next.Series.Drop == 0: // The run would meet a gap sooner or later.
		return nil, nil, errOvertaken
	case r.next.Series.Drop > 0 && len(page.Positions) != len(page.Leaves):
		return nil, nil, fmt.Errorf("%w: %d positions for %d records", errResponse, len(page.Positions), len(page.Leaves))
	}
	records := make([]events.Record, len(page.Leaves))
	for i, leaf := range page.Leaves {
		records[i], err = transparency.ParseLeaf(leaf)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %w", errResponse, err)
		}
		if i < len(page.Positions) {
			records[i].Pos = events.Position(page.Positions[i])
		}
	}
	return page, records, nil
}

func (r *run) diverged() error {
	return refuse("the orchestrator's log lacks events that %s holds, so its history has diverged, "+
		"for example through the restore of an older backup. Use a new destination", r.archive.name)
}

func (r *run) copyPage(ctx context.Context, page *operatorv1.ReadBackupRecordsResponse, records []events.Record) error {
	tree := r.next.Tree.Clone()
	indexes := make([]int64, len(records)) // of the first leaf of each
	drops := r.next.Drops
	var wanted wants
	for i := range records {
		indexes[i] = tree.Size
		drops = max(drops, logcopy.DropNumber(&records[i]))
		if err := r.extend(&tree, &records[i]); err != nil {
			return err
		}
		if records[i].IsGap() {
			continue
		}
		refs, err := projections.ContentOf(records[i])
		if errors.Is(err, projections.ErrForeign) {
			return refuse("revision %d of %s was %v. Make the backup with the orchestrator's release", records[i].Rev, records[i].Stream, err)
		}
		if err != nil {
			return err
		}
		wanted.add(refs, indexes[i])
	}
	for _, e := range page.Erasures {
		if int(e.Leaf) >= len(records) {
			return fmt.Errorf("%w: an erasure belongs to no record", errResponse)
		}
		for _, sum := range e.Sha256 {
			if len(sum) != 32 {
				return fmt.Errorf("%w: a hash has %d bytes", errResponse, len(sum))
			}
			r.note(blobErased, [32]byte(sum), indexes[e.Leaf])
		}
	}
	r.pending = lastDecision(records)
	if err := r.fetch(ctx, wanted.all); err != nil {
		return err
	}
	for i, leaf := range page.Leaves {
		r.events = r.next.Series.appendRecord(r.events, indexes[i], leaf, records[i].Pos)
	}
	r.next.Drops = drops
	r.next.Tree, r.next.Last, r.pending = tree, r.pending, nil
	r.journal, r.changes = append(r.journal, r.changes...), r.changes[:0]
	return r.commitIfFull(ctx)
}

// extend adds an event or a gap to a tree, and compares that with the checkpoints.
func (r *run) extend(tree *transparency.Frontier, record *events.Record) (mismatch error) {
	err := tree.AddRecord(record, func() { mismatch = cmp.Or(mismatch, r.compare(*tree)) })
	if err != nil {
		return fmt.Errorf("%w: %w", errResponse, err)
	}
	if record.IsGap() && tree.Size > r.next.Series.Size {
		return fmt.Errorf("%w: a gap follows the horizon", errResponse)
	}
	return mismatch
}

// compare refuses a tree that contradicts the orchestrator's checkpoint, or the tree of an earlier series.
func (r *run) compare(tree transparency.Frontier) error {
	if contradicts(tree, r.earlier) {
		return r.diverged()
	}
	if tree.Size >= r.earlier.Size {
		r.earlier = transparency.Frontier{}
	}
	if tree.Size != r.checkpoint.Size {
		return nil
	}
	if r.matched = tree.Root() == r.checkpoint.Root; !r.matched {
		return refuse("the first %d events of %s and the log do not match the orchestrator's checkpoint. Check the log with "+
			"`shardy audit verify`, and the destination with `shardy backup verify`", tree.Size, r.archive.name)
	}
	return nil
}

// lastDecision returns the value of manifest.Last for a page of records.
func lastDecision(records []events.Record) (marks []bookmark) {
	last := len(records) - 1
	first := last
	for first > 0 && !records[last].IsGap() &&
		records[first-1].Stream == records[last].Stream && records[first-1].ID.Command() == records[last].ID.Command() {
		first--
	}
	for _, i := range slices.Compact([]int{first, last}) {
		b := records[i].Bookmark(records[i].Stream, records[i].Rev)
		mark := bookmark{Stream: b.Stream, Revision: b.Rev, ID: b.ID[:], Checksum: b.Checksum}
		if records[i].IsGap() {
			mark.Position = uint64(records[i].Pos)
		}
		marks = append(marks, mark)
	}
	return marks
}

// spanOf returns the number of records from the first to the last bookmark of a value of manifest.Last.
func spanOf(marks []bookmark) int64 {
	if len(marks) == 0 {
		return 0
	}
	return int64(marks[len(marks)-1].Revision-marks[0].Revision) + 1
}
