package gpu

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Argument turns this program into a child that computes on a card, if it is followed by the name of a library: main calls [Child]
// then.
const Argument = "gpu-child"

// errNone means that the library works, and finds no card.
var errNoAdapter = errors.New("the library finds no graphics card")

// computer is a card that was opened.
type backend interface {
	deviceName() Name
	compute(k *Kernel, input []byte) ([]byte, error)
	isLost() bool // it will compute nothing any more
}

// request is a kernel, as its module has it, and an input of its length.
type request struct{ Kernel, Input []byte }

// answer says what came of the request before; the first one of a child, that it has begun.
type response struct {
	Output  []byte
	Took    time.Duration
	Failure string
	Lost    bool // the child ends: its card is lost
	Name    Name // of the first answer
}

// Child serves a card on a pair of pipes until in ends, which ends the process also while the card computes.
func Child(path string, in io.Reader, out io.Writer) error {
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // are the parent's business
	answers := gob.NewEncoder(out)
	card, err := open(path)
	if err != nil {
		return answers.Encode(response{Failure: err.Error()})
	}
	if err := answers.Encode(response{Name: card.deviceName()}); err != nil {
		return err
	}
	requests := make(chan request)
	go func() {
		for decoder := gob.NewDecoder(in); ; {
			var r request
			if decoder.Decode(&r) != nil {
				os.Exit(0)
			}
			requests <- r
		}
	}()
	for {
		a := serve(card, <-requests)
		a.Lost = card.isLost()
		if err := answers.Encode(a); err != nil || a.Lost {
			return err
		}
	}
}

func serve(card backend, r request) (a response) {
	k := parse(r.Kernel)
	if k == nil || len(r.Input) != k.Input() {
		return response{Failure: fmt.Sprintf("no kernel that takes %d bytes", len(r.Input))}
	}
	begun := time.Now()
	output, err := card.compute(k, r.Input)
	if err != nil {
		return response{Failure: err.Error()}
	}
	return response{Output: output, Took: time.Since(begun)}
}
