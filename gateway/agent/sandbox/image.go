package sandbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
)

// An image is a pageMap, followed by the pages that it lists. This file has that format, and the child's side of a pause.

const (
	wasmPage      = 64 << 10
	maxPages      = 1 << 16
	pageCountSize = 4
	// pagesPerFrame fills a frame that both processes accept, whatever their limits are.
	pagesPerFrame = entryPart / wasmPage
)

// A pageMap has the number of a memory's pages, little-endian, and then a bit for each that is set unless it is blank.
type pageMap []byte

func bitmapSize(pages uint32) int { return int(pages+7) / 8 }

func decodePageMap(b []byte) (pageMap, error) {
	m := pageMap(b)
	if len(b) < pageCountSize || m.size() > maxPages || len(b) != pageCountSize+bitmapSize(m.size()) {
		return nil, fmt.Errorf("%w: malformed page map", ErrProtocol)
	}
	if extra := m.size() % 8; extra > 0 && b[len(b)-1]>>extra != 0 {
		return nil, fmt.Errorf("%w: the page map lists a page beyond the memory", ErrProtocol)
	}
	return m, nil
}

func (m pageMap) size() uint32 { return binary.LittleEndian.Uint32(m) }

func (m pageMap) has(page int) bool { return m[pageCountSize+page/8]>>(page%8)&1 != 0 }

func (m pageMap) count() (n int) {
	for _, b := range m[pageCountSize:] {
		n += bits.OnesCount8(b)
	}
	return n
}

var blankWasmPage [wasmPage]byte

func (m memory) page(n int) []byte { return m[n*wasmPage:][:wasmPage] }

func (m memory) isBlank(page int) bool { return bytes.Equal(m.page(page), blankWasmPage[:]) }

// An imageCursor holds the pages of a memory that have yet to be sent or received.
type imageCursor struct{ pages [][]byte }

// beginSave selects the pages that are not blank, and returns their map.
func (c *imageCursor) beginSave(m memory) pageMap {
	size := len(m) / wasmPage
	pages := make(pageMap, pageCountSize+bitmapSize(uint32(size)))
	binary.LittleEndian.PutUint32(pages, uint32(size))
	c.pages = nil
	for n := range size {
		if !m.isBlank(n) {
			pages[pageCountSize+n/8] |= 1 << (n % 8)
			c.pages = append(c.pages, m.page(n))
		}
	}
	return pages
}

// beginRestore selects the pages of a map, and clears the others. It reports false if the memory has another size.
func (c *imageCursor) beginRestore(m memory, pages pageMap) bool {
	if uint64(pages.size())*wasmPage != uint64(len(m)) {
		return false
	}
	c.pages = nil
	for n := range len(m) / wasmPage {
		if pages.has(n) {
			c.pages = append(c.pages, m.page(n))
		} else if !m.isBlank(n) { // Writing to a blank page would make it take memory.
			clear(m.page(n))
		}
	}
	return true
}

// take removes and returns at most n pages.
func (c *imageCursor) take(n int) [][]byte {
	n = min(n, len(c.pages))
	taken := c.pages[:n]
	c.pages = c.pages[n:]
	return taken
}

// errAbandoned ends a run whose parent has sent frameAbandon.
var errAbandoned = errors.New("sandbox: the paused task was abandoned")

// bindPauses sets j.begin and j.proceed if the module pauses. Any module can export functions with those names, and they
// could differ from its shardy_run, which other hosts call. Only the rewriter can export the fuel counter, however.
func (j *job) bindPauses() {
	alias := j.instance.global(framing.PauseGlobal)
	if alias == nil || j.fuel == nil {
		return
	}
	before := j.fuel.Get()
	defer j.fuel.Set(before)
	for _, value := range []uint64{1, 2} {
		j.fuel.Set(value)
		if alias.Get() != value {
			return
		}
	}
	j.proceed = j.instance.function(framing.ContinueFunction, "", i64)
	if j.proceed != nil {
		j.begin = j.instance.function(framing.StartFunction, i32+i32, i64)
	}
}

// runWithPauses calls a module that pauses until it ends. start is nil if the parent restores the memory.
func (j *job) runWithPauses(r runRequest, start func() (uint64, error)) (ret uint64, err error) {
	ret = framing.Paused
	if start != nil {
		ret, err = start()
	}
	for err == nil && ret == framing.Paused {
		if err := r.onPause(j.memory(), j.withProgramErrors(j.result(paused, r, ""))); err != nil {
			return 0, err
		}
		ret, err = j.proceed()
	}
	return ret, err
}

// servePause reports a pause, and serves the parent's requests until the task is to continue.
func (s *childServer) servePause(r runRequest, m memory, v Result) error {
	err := s.send(frameVerdict, s.verdict(r, v)...)
	var cursor imageCursor
	for err == nil {
		kind, payload, failure := s.receive()
		switch {
		case failure != nil:
			return fmt.Errorf("%w: %w", errPipe, failure)
		case kind == frameContinue:
			return limitRun(r.seconds)
		case kind == frameAbandon:
			return errAbandoned
		}
		if err = limitCPU(transferSeconds); err == nil {
			err = s.transferImage(&cursor, m, kind, payload)
		}
	}
	return err
}

func (s *childServer) transferImage(cursor *imageCursor, m memory, kind byte, payload []byte) error {
	switch kind {
	case frameSave:
		return s.send(frameDone, cursor.beginSave(m))
	case frameReadPages:
		return s.send(frameDone, cursor.take(pagesPerFrame)...)
	case frameRestore:
		pages, err := decodePageMap(payload)
		if err != nil {
			return err
		}
		if !cursor.beginRestore(m, pages) {
			return s.send(frameDone)
		}
		return s.send(frameDone, []byte{1})
	case frameWritePages:
		for _, page := range cursor.take(len(payload) / wasmPage) {
			payload = payload[copy(page, payload):]
		}
		if len(payload) == 0 {
			return s.send(frameDone)
		}
	}
	return fmt.Errorf("%w: request %q during a pause", ErrProtocol, kind)
}
