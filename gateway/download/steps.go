package download

import (
	"io"
	"net/http"
)

// A Pacer is a response whose writes may have to wait in a Queue.
type Pacer interface {
	// Await waits until up to want bytes can be written, and returns how many.
	Await(want int) (int, error)
}

// WriteSteps passes p to write in the amounts that pacer allows.
func WriteSteps(pacer Pacer, p []byte, write func([]byte) (int, error)) (written int, err error) {
	for written < len(p) && err == nil {
		var n int
		n, err = pacer.Await(len(p) - written)
		if err == nil {
			n, err = write(p[written : written+n])
			written += n
		}
	}
	return written, err
}

// Stepwise returns a writer that passes data to w in small steps. If w wraps a Pacer, it waits between
// the writes and not within them, so that a timeout on writes measures only the reader.
func Stepwise(w http.ResponseWriter) io.Writer {
	for inner := w; ; {
		switch t := inner.(type) {
		case Pacer:
			return stepWriter{to: w, pacer: t}
		case interface{ Unwrap() http.ResponseWriter }:
			inner = t.Unwrap()
		default:
			return stepWriter{to: w, pacer: unpaced{}}
		}
	}
}

type stepWriter struct {
	to    io.Writer
	pacer Pacer
}

func (w stepWriter) Write(p []byte) (int, error) { return WriteSteps(w.pacer, p, w.to.Write) }

type unpaced struct{}

func (unpaced) Await(want int) (int, error) { return min(want, stepBytes), nil }
