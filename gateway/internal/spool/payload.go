package spool

import (
	"errors"
	"fmt"
	"math"
	"time"
)

const (
	// rateWindow is the time after which a received byte counts 1/e times as much towards a payload's rate.
	rateWindow = 5 * time.Second
	// A payload's first bytes say little about its rate. For unknownRateFor, it counts as finishing within newcomerTime.
	unknownRateFor = 2 * time.Second
	newcomerTime   = time.Minute
	// An open payload counts as lacking at least 1/minLeftShare of its size, so that it gains nothing by stalling just
	// before its end.
	minLeftShare = 8
)

var errClosed = errors.New("the upload has ended")

// A Payload is the part of a result that has arrived. Write and CopyTo MUST NOT be called concurrently with each
// other, nor CopyTo with Close or Move. Its owner MUST call Close.
type Payload struct {
	spool *Spool
	size  uint64 // as announced

	// The spool's lock guards the fields below.
	storage
	err     error // why the payload has no bytes and takes no more; nil until then
	sealed  bool  // all bytes have arrived
	reading bool  // CopyTo is running

	began, written time.Time
	recent         float64 // the bytes so far, each weighted by its age at the time written
}

// storage is the space of a payload.
type storage struct {
	length    uint64   // the number of bytes that have been stored
	blocks    []*block // nil for a block in the file, where it has the same offset as in the payload
	inFile    uint64   // the bytes of those blocks
	file      *tempFile
	unclaimed bool // see Spool.Begin
}

// Begin returns an empty payload that is announced to have the given size. An unclaimed one may turn out to belong to no
// task. It gets no memory and only a small share of the files, and never takes space from another payload.
func (s *Spool) Begin(size uint64, unclaimed bool) *Payload {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(size, storage{unclaimed: unclaimed})
}

func (s *Spool) add(size uint64, st storage) *Payload {
	now := time.Now()
	p := &Payload{spool: s, size: size, storage: st, began: now, written: now}
	s.payloads[p] = struct{}{}
	return p
}

// Claim makes an unclaimed payload an ordinary one.
func (p *Payload) Claim() {
	p.spool.mu.Lock()
	defer p.spool.mu.Unlock()
	if p.unclaimed {
		p.unclaimed = false
		p.spool.unclaimed -= p.inFile
	}
}

// Move closes p, and returns a new payload with its bytes. A Write that is running is not among them. Move returns nil
// if p has lost its bytes.
func (p *Payload) Move() *Payload {
	s := p.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.err != nil {
		return nil
	}
	moved := s.add(p.size, p.storage)
	moved.began = p.began
	moved.written = p.written
	moved.recent = p.recent
	p.storage = storage{}
	s.free(p, errClosed)
	return moved
}

// Len returns the number of bytes that the payload holds.
func (p *Payload) Len() uint64 {
	p.spool.mu.Lock()
	defer p.spool.mu.Unlock()
	return p.length
}

// Seal notes that the last byte has arrived, after which only an unclaimed payload can be dropped. It returns the reason
// why the payload has lost its bytes, or nil.
func (p *Payload) Seal() error {
	p.spool.mu.Lock()
	defer p.spool.mu.Unlock()
	p.sealed = true
	return p.err
}

// Close frees the payload's space. It does not block, and may be called again.
func (p *Payload) Close() {
	p.spool.mu.Lock()
	defer p.spool.mu.Unlock()
	p.spool.free(p, errClosed)
}

// Write appends bytes. After an error, the payload has lost all of its bytes, and every later call fails.
func (p *Payload) Write(data []byte) (n int, err error) {
	p.spool.measureDisk()
	for n < len(data) {
		k, err := p.writeBlock(data[n:])
		if err != nil {
			return n, err
		}
		n += k
	}
	return n, nil
}

// writeBlock appends as many bytes as belong into one block.
func (p *Payload) writeBlock(data []byte) (int, error) {
	s, now := p.spool, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	at := p.length
	data = data[:min(len(data), int(blockSize-at%blockSize))]
	p.recent = p.recentAt(now) + float64(len(data))
	p.written = now
	if at == uint64(len(p.blocks))*blockSize {
		s.addBlock(p, now)
	}
	if p.err != nil {
		return 0, p.err
	}
	if b := p.blocks[at/blockSize]; b != nil {
		copy(b[at%blockSize:], data)
	} else {
		p.writeToFile(data, at)
	}
	if p.err != nil {
		return 0, p.err
	}
	p.length += uint64(len(data))
	return len(data), nil
}

// writeToFile ends the payload if it fails. It releases the spool's lock meanwhile.
func (p *Payload) writeToFile(data []byte, at uint64) {
	s := p.spool
	if p.file == nil {
		p.file = &tempFile{dir: s.cfg.Dir}
	}
	temp := p.file
	s.mu.Unlock()
	file, err := temp.open()
	if err == nil {
		_, err = file.WriteAt(data, int64(at))
	}
	s.mu.Lock()
	if err != nil {
		s.free(p, fmt.Errorf("write an upload to a temporary file: %w", err))
	}
}

// CopyTo fills dst, which must not be longer than Len, with the payload's first bytes.
func (p *Payload) CopyTo(dst []byte) error {
	s := p.spool
	s.mu.Lock()
	st, err := p.storage, p.err
	p.reading = true
	s.mu.Unlock()
	if err == nil {
		err = st.copyTo(dst)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.reading = false
	return err
}

func (st storage) copyTo(dst []byte) error {
	for at := 0; at < len(dst); at += blockSize {
		part := dst[at:min(at+blockSize, len(dst))]
		if b := st.blocks[at/blockSize]; b != nil {
			copy(part, b[:])
			continue
		}
		file, err := st.file.open()
		if err == nil {
			_, err = file.ReadAt(part, int64(at))
		}
		if err != nil {
			return fmt.Errorf("read an upload from its temporary file: %w", err)
		}
	}
	return nil
}

func (p *Payload) recentAt(now time.Time) float64 {
	return p.recent * math.Exp(-now.Sub(p.written).Seconds()/rateWindow.Seconds())
}

// secondsLeft estimates the time until the payload is complete. It uses the recent rate, so that a fast start does not
// protect an upload that then trickles.
func (p *Payload) secondsLeft(now time.Time) float64 {
	switch {
	case p.unclaimed:
		return math.Inf(1)
	case p.sealed:
		return 0
	}
	age := now.Sub(p.began)
	window := rateWindow.Seconds() * (1 - math.Exp(-max(age, time.Second).Seconds()/rateWindow.Seconds()))
	left := max(float64(p.size)-float64(p.length), float64(p.size)/minLeftShare, 1)
	seconds := left * window / p.recentAt(now)
	if age < unknownRateFor {
		return min(seconds, newcomerTime.Seconds())
	}
	return seconds
}
