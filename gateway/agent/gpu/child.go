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

// Argument is the command-line argument that starts this program as a GPU child process. The next
// argument names the wgpu-native library, and main must then call [Child].
const Argument = "gpu-child"

// errNoAdapter means that the library was loaded but found no GPU.
var errNoAdapter = errors.New("the library found no GPU")

// backend is an open GPU, as seen from inside the child process.
type backend interface {
	deviceName() Name
	compute(k *Kernel, input []byte) ([]byte, error)
	isLost() bool // reports whether the device has become unusable
}

// request asks the child to run a kernel. It holds the encoded wgsl.Plan, as stored in the
// kernel's module, and an input of the required size.
type request struct{ Kernel, Input []byte }

// response is the outcome of the preceding request. A child's first response reports whether it
// opened the GPU.
type response struct {
	Output  []byte
	Took    time.Duration
	Failure string
	Lost    bool // the device is lost and the child exits
	Name    Name // set in the first response only
}

// Child loads the library at path and serves requests from in. When in is closed it exits the
// process, even if a kernel is running.
func Child(path string, in io.Reader, out io.Writer) error {
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP) // the parent handles these signals
	answers := gob.NewEncoder(out)
	dev, err := open(path)
	if err != nil {
		return answers.Encode(response{Failure: err.Error()})
	}
	if err := answers.Encode(response{Name: dev.deviceName()}); err != nil {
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
		a := serve(dev, <-requests)
		a.Lost = dev.isLost()
		if err := answers.Encode(a); err != nil || a.Lost {
			return err
		}
	}
}

func serve(dev backend, r request) (a response) {
	k := parse(r.Kernel)
	if k == nil || len(r.Input) != k.Input() {
		return response{Failure: fmt.Sprintf("the request is not a valid kernel for an input of %d bytes", len(r.Input))}
	}
	begun := time.Now()
	output, err := dev.compute(k, r.Input)
	if err != nil {
		return response{Failure: err.Error()}
	}
	return response{Output: output, Took: time.Since(begun)}
}
