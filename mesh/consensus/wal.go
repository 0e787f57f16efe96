package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	cmt "github.com/cometbft/cometbft/consensus"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/events/durable"
)

// walHead is the file to which CometBFT appends. When it grows large, CometBFT renames it to the
// next of wal.000, wal.001 and so on.
const walHead = "wal"

func rotatedFiles(dir string) []string { return filesIn(dir, walHead+".[0-9]*") }

// walLength returns the length of the WAL in dir. If the head is rotated meanwhile, the result may
// be too low, but it is never too high.
func walLength(dir string) (int64, error) {
	var length int64
	for _, name := range append(rotatedFiles(dir), filepath.Join(dir, walHead)) {
		info, err := os.Stat(name)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, err
		}
		length += info.Size()
	}
	return length, nil
}

// repairWAL creates the WAL in dir, or repairs what a crash has done to it, and returns the name of
// its head. The first synced bytes were on disk when the key last signed. Anything that is wrong with
// those is damage, and not the effect of a crash: a replay could forget the block that this validator
// has locked.
func repairWAL(dir string, synced int64) (string, error) {
	head, rotated := filepath.Join(dir, walHead), rotatedFiles(dir)
	if len(rotated) > 0 && rotated[0] != head+".000" {
		return "", fmt.Errorf("%w: CometBFT has removed the start of %s, which exceeded a gigabyte", errDamaged, head)
	}
	var intact int64
	for _, name := range rotated {
		valid, size, err := scanWAL(name, nil)
		if err != nil {
			return "", err
		}
		if valid < size {
			return "", fmt.Errorf("%w: %s has an invalid record at byte %d", errDamaged, name, valid)
		}
		intact += valid
	}
	valid, _, err := scanWAL(head, nil)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	if intact+valid < synced {
		return "", fmt.Errorf("%w: %s has %d intact bytes, want at least %d", errDamaged, head, intact+valid, synced)
	}
	if valid == 0 && len(rotated) > 0 {
		// CometBFT would begin the height again in an empty head, and ignore the rotated files.
		err = os.Rename(rotated[len(rotated)-1], head)
	} else {
		err = truncateOrCreate(head, valid)
	}
	if err != nil {
		return "", err
	}
	return head, durable.SyncDir(dir)
}

// votesInWAL returns the votes in the repaired WAL in dir, in the order in which they were handled.
func votesInWAL(dir string) ([]*types.Vote, error) {
	var votes []*types.Vote
	collect := func(m cmt.WALMessage) {
		// The type of a record is not exported, but its encoding is. Both calls repeat conversions that
		// have just succeeded in the decoder.
		record, _ := cmt.WALToProto(m)
		if info := record.GetMsgInfo(); info != nil && info.Msg.GetVote() != nil {
			if v, err := types.VoteFromProto(info.Msg.GetVote().Vote); err == nil {
				votes = append(votes, v)
			}
		}
	}
	for _, name := range append(rotatedFiles(dir), filepath.Join(dir, walHead)) {
		if _, _, err := scanWAL(name, collect); err != nil {
			return nil, err
		}
	}
	return votes, nil
}

// scanWAL returns the length of the valid records at the start of a file, and the file's size. It
// passes each of those records to visit, unless that is nil.
func scanWAL(name string, visit func(cmt.WALMessage)) (valid, size int64, err error) {
	raw, err := os.ReadFile(name)
	if err != nil {
		return 0, 0, err
	}
	r := bytes.NewReader(raw)
	for d := cmt.NewWALDecoder(r); ; {
		record, err := d.Decode()
		if err != nil {
			return valid, r.Size(), nil
		}
		if visit != nil {
			visit(record.Msg)
		}
		valid, _ = r.Seek(0, io.SeekCurrent) // It cannot fail.
	}
}

func truncateOrCreate(name string, size int64) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// maxStoppedWALs is the number of stopped WALs that are closed together.
const maxStoppedWALs = 64

// walFiles closes the files of stopped WALs. CometBFT leaves two goroutines and a ticker behind for
// each, and exposes the WAL only as an argument of a log call. Closing such a file closes a channel
// that is still subscribed to SIGHUP, so the next signal would crash the process. The only way to
// cancel that subscription is to cancel all of them. A SIGHUP in the microseconds until resubscribe
// has run is lost, so files are closed in batches.
type walFiles struct {
	resubscribe func() // may be nil

	mu      sync.Mutex
	stopped []*cmt.BaseWAL
}

func (w *walFiles) add(wal *cmt.BaseWAL) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = append(w.stopped, wal)
}

// closeMany closes the stopped WALs if there are enough. No WAL of this engine may be running.
func (w *walFiles) closeMany() { w.closeFrom(maxStoppedWALs) }

// closeAll closes the stopped WALs. No WAL of this engine may be running.
func (w *walFiles) closeAll() { w.closeFrom(1) }

func (w *walFiles) closeFrom(least int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.stopped) < least {
		return
	}
	signal.Ignore(syscall.SIGHUP)
	if w.resubscribe != nil {
		w.resubscribe()
	}
	for _, wal := range w.stopped {
		_ = wal.Group().Head.Close() // The WAL was synced when it stopped.
	}
	w.stopped = nil
}
