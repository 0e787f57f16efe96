package submit

import (
	"bytes"
	"context"
	"io"

	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

// writeTo writes the concatenated outputs and returns the number of bytes written.
func (s outputSource) writeTo(ctx context.Context, to io.Writer) (uint64, error) {
	if !s.headerOnce {
		return s.stream(ctx, to, nil)
	}
	w := &headerWriter{to: to}
	_, err := s.stream(ctx, w, func(chunk uint32) { w.next = chunk })
	if err == nil {
		err = w.endHeader()
	}
	return w.written, err
}

// A headerWriter passes on the outputs of consecutive chunks, without the first record of all but
// the first output that is not empty. The caller must call endHeader after the last write.
type headerWriter struct {
	to      io.Writer
	written uint64
	inLine  bool   // the last byte that was written is not a line feed
	next    uint32 // the chunk that the next Write belongs to

	chunk   uint32 // the chunk whose output is being written
	inBody  bool   // its header has ended
	pending []byte // the part of its header that has arrived
	end     split.RecordEnd

	header      []byte // the header as it was written, or nil
	headerChunk uint32
}

func (w *headerWriter) Write(data []byte) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	if w.next != w.chunk {
		if err := w.endHeader(); err != nil {
			return 0, err
		}
		w.chunk, w.inBody, w.end = w.next, false, split.RecordEnd{}
	}
	n := 0
	if !w.inBody {
		n, w.inBody = w.end.Find(data)
		if w.pending = append(w.pending, data[:n]...); !w.inBody {
			return n, nil
		}
		if err := w.endHeader(); err != nil {
			return 0, err
		}
	}
	return len(data), w.pass(data[n:])
}

// endHeader writes the pending header if it is the first, and otherwise compares it with the first.
func (w *headerWriter) endHeader() error {
	got := w.pending
	w.pending = nil
	want, text := bytes.TrimRight(w.header, "\r\n"), bytes.TrimRight(got, "\r\n")
	switch {
	case got == nil:
		return nil
	case !w.inBody && bytes.HasSuffix(got, []byte("\n")):
		return contentError{Failedf("--header-once: the header of chunk %d (%.60q) has a quote that is never closed: "+
			"make the program write CSV, or omit --header-once", w.chunk, text)}
	case w.header == nil:
		w.header, w.headerChunk = got, w.chunk
		return w.pass(got)
	case !bytes.Equal(text, want):
		return contentError{Failedf("--header-once: the output of chunk %d begins with %.200q, but that of chunk %d with %.200q: "+
			"make the program write the same header for every chunk, or omit --header-once", w.chunk, text, w.headerChunk, want)}
	case w.inLine: // Without a line end, the last record of an earlier output would merge with the next one.
		return w.pass(got[len(text):])
	}
	return nil
}

func (w *headerWriter) pass(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	w.inLine = data[len(data)-1] != '\n'
	n, err := w.to.Write(data)
	w.written += uint64(n)
	return err
}
