package sandbox

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// exitCPU is the exit code of a child that exceeded its CPU time limit.
	exitCPU = 97
	// collectAfter is the size of Go heap above which a child runs the garbage collector between
	// two requests.
	collectAfter = 32 * mebibyte
	// releaseAfter is the size above which it also returns the free memory to the system, if that may be a module's.
	releaseAfter = 512 * mebibyte
	// transferSeconds is the CPU time that a child may use to receive or send one frame.
	transferSeconds = 60
	// watchInterval is how often a busy child checks that its input is still open.
	watchInterval = time.Second
)

// Argument is the command-line argument that starts a program as a sandbox's child process. Its
// main must then call [Child]. Tests call [ServeChild] instead.
const Argument = "sandbox-child"

// ServeChild runs [Child] and exits, if this process was started as a sandbox's child. Otherwise it
// returns immediately.
func ServeChild() {
	if len(os.Args) < 2 || os.Args[1] != Argument {
		return
	}
	if err := Child(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Child serves one sandbox's requests from in until in is closed. main calls it when the first
// argument is [Argument]. Child takes over the whole process: it limits and confines it
// permanently, and exits the process if in is closed while a module is running.
func Child(in io.Reader, out io.Writer) error {
	// A garbage collection would wait for the running module and block every other goroutine
	// meanwhile. Automatic collection is therefore disabled, except when the heap approaches the
	// memory limit.
	debug.SetGCPercent(-1)
	// A running module cannot be preempted, and a timer must be able to end its batch.
	if runtime.GOMAXPROCS(0) < 2 {
		runtime.GOMAXPROCS(2)
	}
	s := &childServer{in: bufio.NewReaderSize(in, 64<<10), out: bufio.NewWriterSize(out, 64<<10)}
	if err := s.configure(); err != nil {
		return ignoreEOF(err)
	}
	defer s.engine.close()
	return ignoreEOF(s.serve())
}

// ignoreEOF returns nil if err is the normal end of the input.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// childServer serves requests inside the child process.
type childServer struct {
	reading sync.Mutex
	in      *bufio.Reader // guarded by reading
	out     *bufio.Writer
	buf     []byte // reused for each request's payload
	shared  []byte // placed before the input of tasks that have flagShared
	cfg     childConfig
	engine  *engine
	running atomic.Bool // set while a request is being handled
}

// configure reads the first frame, restricts the process and starts the engine.
func (s *childServer) configure() error {
	kind, size, err := readHeader(s.in)
	if err != nil {
		return err
	}
	if kind != frameConfig {
		return fmt.Errorf("%w: first frame is %q", ErrProtocol, kind)
	}
	payload, err := readPayload(s.in, nil, size, childConfigSize+4096)
	if err != nil {
		return err
	}
	s.cfg, err = decodeChildConfig(payload)
	if err != nil {
		return err
	}
	confinement, err := restrict(s.cfg) // An engine may start threads, so this comes first.
	if err != nil {
		return err
	}
	debug.SetMemoryLimit(int64(s.cfg.heapLimit()))
	s.engine, err = newEngine(s.cfg)
	if err != nil {
		return err
	}
	return s.send(frameDone, confinement.encode())
}

func (s *childServer) serve() error {
	done := make(chan struct{})
	defer close(done)
	go s.watchInput(done)
	for {
		kind, payload, err := s.receive()
		if err != nil {
			return err
		}
		s.running.Store(true)
		err = s.handle(kind, payload)
		s.running.Store(false)
		if err != nil {
			return err
		}
		// A compilation may have left almost nothing of its CPU time, and shared data can have many parts. The
		// limit of a run has enough to spare for the next frame.
		if kind != frameRun && kind != frameBatch {
			if err := limitCPU(transferSeconds); err != nil {
				return err
			}
		}
		if kind != frameOffer && kind != frameFetch { // These create no garbage.
			collectIfNeeded(cap(s.shared))
		}
	}
}

// receive waits for the next request. The payload is valid until the next call.
func (s *childServer) receive() (kind byte, payload []byte, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	kind, size, err := readHeader(s.in)
	if err != nil {
		return 0, nil, err
	}
	payload, err = readPayload(s.in, s.buf, size,
		max(maxInline+runHeaderSize+frameHeaderSize+BatchBytes, uint64(s.cfg.maxModuleBytes)+32))
	s.buf = payload[:0]
	return kind, payload, err
}

// watchInput exits the process if the input ends during a request, which means that the parent is
// gone. It looks only now and then, because handing every request from one goroutine to another
// costs more than a small task.
func (s *childServer) watchInput(done <-chan struct{}) {
	for {
		select {
		case <-time.After(watchInterval):
		case <-done:
			return
		}
		s.reading.Lock()
		_, err := s.in.Peek(1)
		s.reading.Unlock()
		if err != nil && s.running.Load() {
			os.Exit(0)
		}
	}
}

// handle serves one request. An error that affects only this request is sent as an error frame. A
// returned error ends the child.
func (s *childServer) handle(kind byte, payload []byte) error {
	if kind != frameFetch {
		s.engine.cache.produced = nil // The parent does not want it.
	}
	switch kind {
	case frameOffer:
		if err := s.engine.cache.receive(payload); err != nil {
			return err
		}
		return s.reply(nil)
	case frameFetch:
		return s.send(frameDone, s.engine.cache.nextPart())
	case frameLoad:
		if len(payload) < 32 {
			return fmt.Errorf("%w: load frame of %d bytes", ErrProtocol, len(payload))
		}
		limit := compileLimit(time.Duration(s.cfg.compileSeconds)*time.Second, len(payload))
		if err := limitCPU(uint64(limit / time.Second)); err != nil {
			return err
		}
		s.buf = nil // the engine keeps the payload, so it cannot be reused
		if err := s.engine.load([32]byte(payload), payload[32:]); err != nil || s.engine.cache.produced == nil {
			return s.reply(err)
		}
		return s.send(frameDone, []byte{1})
	case frameDrop:
		if len(payload) != 32 {
			return fmt.Errorf("%w: drop frame of %d bytes", ErrProtocol, len(payload))
		}
		s.engine.drop([32]byte(payload))
		return s.reply(nil)
	case frameShare:
		if len(payload) != 8 || binary.LittleEndian.Uint64(payload) > MaxShared {
			return fmt.Errorf("%w: share frame of %d bytes", ErrProtocol, len(payload))
		}
		s.engine.forgetWeights()
		s.shared = nil
		runtime.GC() // the old and the new data may not both fit into memory
		s.shared = make([]byte, 0, binary.LittleEndian.Uint64(payload))
		return s.reply(nil)
	case framePart:
		if len(payload) > cap(s.shared)-len(s.shared) {
			return fmt.Errorf("%w: part of %d bytes", ErrProtocol, len(payload))
		}
		s.shared = append(s.shared, payload...)
		return s.reply(nil)
	case frameRun:
		r, err := s.decodeRun(payload)
		if err != nil {
			return err
		}
		if err := limitRun(r.seconds); err != nil {
			return err
		}
		r.onPause = func(m memory, v Result) error { return s.servePause(r, m, v) }
		return s.reportFailure(s.engine.run(r, func(v Result) error { return s.sendVerdict(r, v) }))
	case frameBatch:
		return s.runBatch(payload)
	}
	return fmt.Errorf("%w: request %q", ErrProtocol, kind)
}

// decodeRun decodes a run frame, and adds the shared data that it asks for.
func (s *childServer) decodeRun(payload []byte) (runRequest, error) {
	r, err := decodeRun(payload)
	if r.withShared {
		r.shared = s.shared
	}
	if r.hasSource {
		request := r
		r.readSource = func(to []byte) error { return s.serveInput(request, to) }
	}
	return r, err
}

// limitRun grants the CPU time for a run with the given time limit.
func limitRun(seconds uint32) error { return limitCPU(uint64(seconds)*uint64(runtime.NumCPU()) + 4) }

// verdict returns the parts of a verdict frame.
func (s *childServer) verdict(r runRequest, v Result) [][]byte {
	return [][]byte{{byte(s.engine.fallbacks(r))}, encodeVerdict(v), v.Output}
}

// sendVerdict writes the output straight from the module's memory.
func (s *childServer) sendVerdict(r runRequest, v Result) error {
	if len(v.Output) > maxInline { // The run may have left too little CPU time.
		if err := limitCPU(transferSeconds); err != nil {
			return err
		}
	}
	return s.send(frameVerdict, s.verdict(r, v)...)
}

// reportFailure sends the error of a run, if there is one and the parent can be reached.
func (s *childServer) reportFailure(err error) error {
	if errors.Is(err, errPipe) || err == nil {
		return err
	}
	if errors.Is(err, errAbandoned) {
		err = nil
	}
	return s.reply(err)
}

func (s *childServer) reply(err error) error {
	if err == nil {
		return s.send(frameDone)
	}
	text := err.Error()
	return s.send(frameError, []byte{errorCode(err)}, []byte(text[:min(len(text), maxErrorText-1)]))
}

// errPipe marks a failure to write to the parent.
var errPipe = errors.New("sandbox: cannot write to the parent process")

func (s *childServer) send(kind byte, parts ...[]byte) error {
	if err := writeFrame(s.out, kind, parts...); err != nil {
		return fmt.Errorf("%w: %w", errPipe, err)
	}
	if err := s.out.Flush(); err != nil {
		return fmt.Errorf("%w: %w", errPipe, err)
	}
	return nil
}

// collectIfNeeded runs the garbage collector if the heap exceeds collectAfter by more than kept,
// the number of bytes that are known to be live.
func collectIfNeeded(kept int) {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	if heap[0].Value.Kind() != metrics.KindUint64 {
		return
	}
	switch used := heap[0].Value.Uint64(); {
	case memoryOnHeap && used > releaseAfter+uint64(kept):
		debug.FreeOSMemory()
	case used > collectAfter+uint64(kept):
		runtime.GC()
	}
}
