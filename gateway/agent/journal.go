package agent

import (
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	maxJournalJob = 256 // the longest job ID that the protocol allows, in bytes
	// maxJournalBytes is the size of a full journal. The numbers and separators of a line take at most 33 bytes.
	maxJournalBytes = 2 * maxUnreceipted * (maxJournalJob + 33)
)

// journal is the file that lets a worker request its receipts after it was killed. It has a line "JOB SLOT TOKEN" for
// each result, which is written before the result is sent. The file is never synced, so that results do not wait for
// the disk. A superfluous or damaged line does no harm, because the orchestrator answers from its log.
//
// A journal that has no file only counts its entries. The caller provides the locking.
type journal struct {
	open func(orchestrator []byte, create bool) (*os.File, error) // Config.OpenJournal
	log  *slog.Logger

	orchestrator []byte   // nil before load and after close
	file         *os.File // nil until it exists
	size         int64    // the offset for unwritten
	unwritten    []byte
	entries      int  // number of lines, written or not
	failing      bool // the last access failed, which has been logged
}

// load switches to an orchestrator's file, and returns its results. The caller MUST then call replace.
func (j *journal) load(orchestrator []byte) []sentResult {
	j.close()
	j.orchestrator = orchestrator
	if j.open == nil {
		return nil
	}
	file, err := j.open(orchestrator, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var data []byte
	if err == nil {
		j.file = file
		data, err = io.ReadAll(io.LimitReader(file, maxJournalBytes))
	}
	j.report(err)
	return parseJournal(string(data))
}

// parseJournal returns the results of the valid lines.
func parseJournal(text string) (results []sentResult) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) != 3 || len(fields[0]) > maxJournalJob || !utf8.ValidString(fields[0]) {
			continue
		}
		slot, slotErr := strconv.ParseUint(fields[1], 10, 32)
		token, tokenErr := strconv.ParseUint(fields[2], 10, 64)
		if slotErr == nil && tokenErr == nil {
			results = append(results, sentResult{job: fields[0], slot: uint32(slot), token: token, inherited: true})
		}
	}
	return results
}

// add appends a result, which the next flush writes.
func (j *journal) add(s *sentResult) {
	j.entries++
	if j.open == nil {
		return
	}
	line := append(j.unwritten, s.job...)
	line = strconv.AppendUint(append(line, ' '), uint64(s.slot), 10)
	line = strconv.AppendUint(append(line, ' '), s.token, 10)
	j.unwritten = append(line, '\n')
}

// flush writes the added results. If that fails, they are dropped until the next replace, and the worker continues.
func (j *journal) flush() {
	if len(j.unwritten) == 0 || j.orchestrator == nil {
		return
	}
	lines := j.unwritten
	j.unwritten = j.unwritten[:0]
	if j.file == nil {
		file, err := j.open(j.orchestrator, true)
		if err != nil {
			j.report(err)
			return
		}
		j.file = file
	}
	_, err := j.file.WriteAt(lines, j.size)
	if err == nil {
		j.size += int64(len(lines))
	}
	j.report(err)
}

// replace rewrites the file in place. The results keep their order, so a line moves only towards the start, and is
// not overwritten before it has been copied.
func (j *journal) replace(results []*sentResult) {
	j.size = 0
	j.entries = 0
	j.unwritten = j.unwritten[:0]
	for _, s := range results {
		j.add(s)
	}
	j.flush()
	if j.file != nil && (len(results) == 0 || !j.failing) {
		j.report(j.file.Truncate(j.size))
	}
}

func (j *journal) close() {
	if j.file != nil {
		j.report(j.file.Close())
	}
	j.file = nil
	j.orchestrator = nil
}

// report logs the first of a series of failures.
func (j *journal) report(err error) {
	if err != nil && !j.failing {
		j.log.Warn("cannot keep the list of results that lack a receipt; a crash of this worker may lose receipts",
			"error", err)
	}
	j.failing = err != nil
}
