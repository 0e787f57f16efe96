package settlement

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// load generates the records of jobs that two of many workers compute. It keeps none of them.
type load struct {
	t       *testing.T
	workers [][]byte
	jobs    int
	at      events.Position
}

// next returns the records of n more jobs. A range does not verify attestations, so they are made up.
func (l *load) next(n int, now time.Time) (batch []events.Record) {
	add := func(stream string, facts ...events.Fact) {
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(stream), nil)}, facts)
		must(l.t, err)
		for _, d := range drafts {
			l.at++
			batch = append(batch, events.Record{Draft: d, Stream: stream, Pos: l.at, Time: now})
		}
	}
	output := sha256.Sum256([]byte{0, 0, 0, 0, 0, 0x1e, 0x84, 0x80}) // that of the fuel honest
	for range n {
		job := fmt.Sprintf("%026d", l.jobs)
		submission := submitted(job)
		submission.AtUs = time.Now().UnixMicro()
		add("job-"+job, submission)
		slots := 2
		if l.jobs%50 == 0 { // Results that earn nothing interrupt the runs of numbers that a range names.
			slots++
		}
		for slot := range slots {
			add(actors.SlotAddress(job, uint32(slot)).Stream(),
				&eventv1.AssignmentDispatched{Attempt: 1, Worker: l.workers[(2*l.jobs+slot)%len(l.workers)], Token: 1},
				&eventv1.ResultReturned{
					Attempt: 1, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: honest + uint64(slot/2),
					Output: &eventv1.BlobRef{Sha256: output[:]}, Attestation: make([]byte, ed25519.SignatureSize),
				})
		}
		v := verdict()
		v.AtUs = now.UnixMicro()
		add("job-"+job, v)
		l.jobs++
	}
	return batch
}

func liveHeap() uint64 {
	runtime.GC()
	runtime.GC() // The first cycle only empties the pools.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func directoryBytes(t *testing.T, dir string) (total int64) {
	must(t, filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		total += info.Size()
		return err
	}))
	return total
}

// TestMillionJobs pays a million jobs of 1,000 workers on a chain on disk, with a simulated clock.
func TestMillionJobs(t *testing.T) {
	soaktest.Only(t)
	for _, rate := range []int{6000, 100} {
		t.Run(fmt.Sprint(rate, " jobs a second"), func(t *testing.T) {
			const jobs, tick = 1_000_000, 250 * time.Millisecond
			dir, maker := t.TempDir(), chaintest.New(t, 4, 0)
			g := new(ledgerv1.Genesis)
			must(t, proto.Unmarshal(maker.Genesis, g))
			ledger.SetRules(g, ledger.LatestRules)
			encoded, err := proto.Marshal(g)
			must(t, err)
			c, err := chain.Open(chain.Config{Dir: filepath.Join(dir, "chain"), Genesis: encoded})
			must(t, err)
			defer c.Close()
			o, now := &orderer{t: t, chain: c, maker: maker}, time.Now()
			s, err := open(t.Context(), Config{
				Key: maker.Validators[0], Ledger: On(c, o), Log: memlog.New(), File: filepath.Join(dir, "settlement"), Logger: quiet, Share: 1,
				Prices:     settle.Schedule{PerMegafuel: 100},
				Checkpoint: growing(maker.Validators[0]), Hold: func(uint64, [32]byte) error { return nil },
			}, diskStorage{filepath.Join(dir, "settlement")}, func() time.Time { return now }, threadTime)
			must(t, err)
			s.pace = newPacer(1, time.Now, threadTime) // It sleeps on the real clock.
			l := &load{t: t}
			for n := range 1000 {
				l.workers = append(l.workers, chaintest.Public(chaintest.Key(2000+n)))
			}
			var longest time.Duration
			run := func(upTo int) {
				for s.Status().Paid < uint64(upTo) {
					now = now.Add(tick)
					batch := l.next(min(rate/int(time.Second/tick), upTo-l.jobs), now)
					must(t, s.Apply(t.Context(), batch, l.at))
					for s.sendOnce(t.Context()) == minSleep && s.settler.Releasable() {
					}
					if s.full() {
						t.Fatalf("settlement falls behind: %+v", s.Status())
					}
					if o.commit() {
						b, err := s.blocks.Next(t.Context())
						must(t, err)
						s.applyBlock(b)
					}
					longest = max(longest, time.Duration(s.Status().Waiting)*time.Second/time.Duration(rate))
				}
			}
			run(jobs / 10)
			early := liveHeap()
			run(jobs)
			late := liveHeap()
			perJob := float64(directoryBytes(t, filepath.Join(dir, "chain"))) / jobs
			t.Logf("%.2f bytes of chain a job in %d blocks; heap of %d KB after a tenth and %d KB at the end; longest wait %s; %s of CPU and %d bytes of verdicts a job",
				perJob, c.Height(), early>>10, late>>10, longest.Round(time.Second), s.Status().Worked/jobs, directoryBytes(t, string(s.verdicts.dir))/jobs)
			if perJob > 10 || late > early*12/10 || longest > 2*time.Minute {
				t.Error("want at most 10 bytes a job, 1.2 times the heap, and a wait of two minutes")
			}
			for _, key := range l.workers {
				if a, _ := c.State().Account(key); a.Settled != 2*jobs/uint64(len(l.workers)) {
					t.Fatalf("a worker was paid for %d results", a.Settled)
				}
			}
		})
	}
}
