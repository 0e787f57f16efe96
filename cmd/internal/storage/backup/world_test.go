package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestMain(m *testing.M) {
	scryptWork = 4
	os.Exit(m.Run())
}

var (
	testKeys    = keys{"server.key": bytes.Repeat([]byte{1}, 32), "group.key": bytes.Repeat([]byte{2}, 32)}
	smallLimits = limits{objectBytes: 2000, groupBlobs: 16, commitBytes: 3000, recentBlobs: 1000, recentCommit: 100}
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !bytes.Contains(fmt.Append(nil, err), []byte(text)) {
		t.Fatalf("got the error %v, want %v with %q", err, kind, text)
	}
}

// A world is a deployment in memory. It is the Source of its backups.
type world struct {
	Reader
	t         *testing.T
	random    *rand.ChaCha8
	live      map[[32]byte][]byte // the content that a restore must have
	gone      map[[32]byte][]byte // the content that it must not have
	deletions uint64
	limits    limits
	keys      keys
	chain     ChainSource // nil without a ledger

	before  func() error // runs before each read, and may fail it
	fetched int          // the blobs that were sent
	signed  []byte       // replaces the checkpoint of the whole log
}

func newWorld(t *testing.T) *world {
	w := worldOf(t, memlog.New(), "mem://")
	_, err := storage.Stores{Log: w.Log, Dir: t.TempDir()}.Bind(t.Context(), slog.New(slog.DiscardHandler))
	check(t, err)
	return w
}

func worldOf(t *testing.T, log events.Log, bucket string) *world {
	store, err := blobs.Open(t.Context(), bucket, blobs.Options{Log: log})
	check(t, err)
	t.Cleanup(func() { check(t, errors.Join(store.Close(), log.Close())) })
	return &world{
		Reader: Reader{Log: log, Blobs: store, pageBytes: 600}, t: t, random: rand.NewChaCha8([32]byte{}), limits: smallLimits, keys: testKeys,
		live: map[[32]byte][]byte{}, gone: map[[32]byte][]byte{}, before: func() error { return nil },
	}
}

func (w *world) bytes(n int) []byte {
	data := make([]byte, n)
	_, _ = w.random.Read(data) // never fails
	return data
}

func (w *world) put(data []byte) *eventv1.BlobRef {
	ref, err := w.Blobs.Put(w.t.Context(), data)
	check(w.t, err)
	w.live[ref.Sum] = data
	delete(w.gone, ref.Sum)
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}
}

// append writes one decision.
func (w *world) append(stream string, facts ...events.Fact) {
	drafts, err := events.Encode(events.Origin{
		ID: events.NewCommandID(w.bytes(16)), Command: &eventv1.Command{AtUs: time.Now().UnixMicro()}, Rules: actors.Rules,
	}, facts)
	check(w.t, err)
	_, err = w.Log.Append(w.t.Context(), stream, events.Any, drafts...)
	check(w.t, err)
}

func (w *world) stream(entityType string) string {
	return entityType + "-" + events.DeriveEntityID(w.bytes(16))
}

func (w *world) job(input *eventv1.BlobRef) *eventv1.BlobRef {
	w.append(w.stream("job"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Input: input}}, &eventv1.WaveOpened{}, &eventv1.WaveOpened{Wave: 1})
	return input
}

// work adds n jobs, a pipeline of n chunks, an unused upload and an event of another application. It returns the jobs' inputs.
func (w *world) work(n int) (inputs []*eventv1.BlobRef) {
	chunks := new(eventv1.ChunkManifest)
	for range n {
		inputs = append(inputs, w.job(w.put(w.bytes(300))))
		chunks.Chunks = append(chunks.Chunks, w.put(w.bytes(500)))
	}
	list, err := proto.Marshal(chunks)
	check(w.t, err)
	w.append(w.stream("pipeline"), &eventv1.StageStarted{Manifest: w.put(list)})
	w.append(fmt.Sprintf("content-%x", w.put(w.bytes(events.MaxStagedBytes+1)).Sha256), &eventv1.ContentClaimed{Owner: "lab"})
	w.append("sensor-1", &eventv1.ShardTaken{})
	return inputs
}

// announce begins a deletion whose first round is empty. The returned function decides it, and spares the first blob.
func (w *world) announce(spared *eventv1.BlobRef, refs ...*eventv1.BlobRef) (decide func()) {
	w.deletions++
	stream, list := deletion.Address(w.deletions).Stream(), &eventv1.ErasureAnnounced{Sha256: [][]byte{spared.Sha256}, Last: true}
	for _, ref := range refs {
		list.Sha256 = append(list.Sha256, ref.Sha256)
	}
	for _, f := range []events.Fact{
		&eventv1.DeletionRequested{Number: w.deletions}, &eventv1.DeletionStarted{},
		&eventv1.ErasureAnnounced{Last: true}, &eventv1.ErasureDecided{}, &eventv1.ErasureCompleted{}, list,
	} {
		w.append(stream, f)
	}
	return func() {
		w.append(stream, &eventv1.ErasureDecided{Spared: []uint32{0}})
		for _, ref := range refs {
			sum := [32]byte(ref.Sha256)
			w.gone[sum] = w.live[sum]
			delete(w.live, sum)
		}
	}
}

// lose removes blobs from the store.
func (w *world) lose(refs ...*eventv1.BlobRef) {
	for _, ref := range refs {
		check(w.t, w.Blobs.Erase(w.t.Context(), [][32]byte{[32]byte(ref.Sha256)}))
	}
}

func (w *world) checkpoint() []byte {
	kept, err := storage.Measure(w.t.Context(), w.Log, testKeys.server(), nil)
	check(w.t, err)
	signed, err := checkpoint.Sign(checkpoint.Head{Origin: transparency.Origin(testKeys.public()), Size: kept.Tree.Size, Root: kept.Tree.Root()}, testKeys.server())
	check(w.t, err)
	return signed
}

func (w *world) BeginBackup(ctx context.Context, _ *operatorv1.BeginBackupRequest) (*operatorv1.BeginBackupResponse, error) {
	id, err := storage.Identity(ctx, w.Log)
	res := &operatorv1.BeginBackupResponse{Deployment: id, Keys: w.keys, Checkpoint: w.signed, Ledger: w.chain != nil}
	if w.signed == nil {
		res.Checkpoint = w.checkpoint()
	}
	return res, err
}

func (w *world) ReadBackupRecords(ctx context.Context, req *operatorv1.ReadBackupRecordsRequest) (*operatorv1.ReadBackupRecordsResponse, error) {
	if err := w.before(); err != nil {
		return nil, err
	}
	return w.Reader.ReadBackupRecords(ctx, req)
}

func (w *world) ReadBackupContent(ctx context.Context, req *operatorv1.ReadBackupContentRequest) (*operatorv1.ReadBackupContentResponse, error) {
	if err := w.before(); err != nil {
		return nil, err
	}
	res, err := w.Reader.ReadBackupContent(ctx, req)
	w.fetched += len(res.GetBlobs())
	return res, err
}

func (w *world) FinishBackup(context.Context, *operatorv1.FinishBackupRequest) (*operatorv1.FinishBackupResponse, error) {
	return nil, nil
}

// atCall runs do before the nth read from now.
func (w *world) atCall(n int, do func() error) {
	w.before = func() error {
		if n--; n == 0 {
			return do()
		}
		return nil
	}
}

func (w *world) tryBackup(to, passphrase string) (Result, error) {
	w.fetched = 0
	return Run(w.t.Context(), Config{Source: w, Chain: w.chain, Destination: to, Passphrase: passphrase, limits: w.limits})
}

// backup makes a backup, and checks that it verifies and that the destination has no stray object.
func (w *world) backup(to string) Result {
	w.t.Helper()
	ctx := w.t.Context()
	res, err := w.tryBackup(to, "")
	check(w.t, err)
	if r, err := Verify(ctx, to, ""); err != nil || r.Damaged > 0 || r.Summary != res.Summary || r.Signed == 0 || !r.KeysChecked {
		w.t.Fatalf("after the backup %+v, Verify returns %+v, %v", res, r, err)
	}
	a, err := openArchive(ctx, to)
	check(w.t, err)
	defer a.Close()
	c, err := a.readAll(ctx)
	check(w.t, err)
	listed := map[string]bool{}
	for _, m := range c.manifests {
		for _, o := range m.objects() {
			listed[o.Name] = !c.replaced[o.Name]
		}
	}
	for _, dir := range []string{dataDir, chainDir} {
		for name, err := range a.List(ctx, dir) {
			if check(w.t, err); !listed[name] {
				w.t.Errorf("the destination has the stray object %s", name)
			}
		}
	}
	return res
}

// target returns the configuration of a restore into a log in memory.
func target(t *testing.T, from string) RestoreConfig {
	return RestoreConfig{Source: from, By: "anna", Copy: logcopy.Config{
		Target: logcopy.Side{Log: memlog.New(), Name: "memory", Remote: true}, Dir: filepath.Join(t.TempDir(), "data"),
		Progress: func(logcopy.Phase, int64, int64) {}, Unavailable: func(error) {},
	}}
}

// restore restores a backup, and compares the content with that of w.
func (w *world) restore(cfg RestoreConfig) (*world, Restored) {
	w.t.Helper()
	ctx := w.t.Context()
	res, err := Restore(ctx, cfg)
	check(w.t, err)
	restored := worldOf(w.t, cfg.Copy.Target.Log, cmp.Or(cfg.Copy.Bucket, storage.BlobDir(cfg.Copy.Dir)))
	restored.random, restored.deletions = rand.NewChaCha8([32]byte(w.bytes(32))), w.deletions
	if _, err := (storage.Stores{Log: restored.Log, Dir: cfg.Copy.Dir, Bucket: restored.Blobs}).Verify(ctx); err != nil || storage.RefuseBackup(cfg.Copy.Dir) != nil {
		w.t.Fatalf("an orchestrator would refuse the restored deployment: %v", err)
	}
	if seed, err := os.ReadFile(filepath.Join(cfg.Copy.Dir, "server.key")); err != nil || !ed25519.NewKeyFromSeed(seed).Equal(testKeys.server()) {
		w.t.Fatalf("the key was not restored: %v", err)
	}
	for sum, want := range w.live {
		if got, err := restored.Blobs.Get(ctx, sum, blobs.DefaultMaxBytes); err != nil || !bytes.Equal(got, want) {
			w.t.Fatalf("the blob %x was not restored: %v", sum, err)
		}
		restored.live[sum] = want
	}
	for sum := range w.gone {
		if has, err := restored.Blobs.Has(ctx, sum); has || err != nil {
			w.t.Fatalf("the deleted blob %x was restored: %v", sum, err)
		}
	}
	return restored, res
}
