package process

import (
	"runtime"
	"syscall"
	"testing"
	"time"
)

// A process lives on when the thread that asked for it ends, as threads of Go do.
func TestProcessOutlivesCallingThread(t *testing.T) {
	g := &Group{Binary: "/bin/sleep", LogDir: t.TempDir()}
	defer g.Stop(0)
	type result struct {
		thread int
		p      *Process
	}
	results, over := make(chan result), make(chan struct{})
	defer close(over)
	start := func() {
		runtime.LockOSThread() // never unlocked: the thread ends with this goroutine
		if syscall.Gettid() == syscall.Getpid() {
			results <- result{}
			<-over // the first thread of a process does not end
			return
		}
		p, err := g.Start("sleeper", "60")
		if err != nil {
			t.Error(err)
		}
		results <- result{syscall.Gettid(), p}
	}
	go start()
	a := <-results
	if a.thread == 0 {
		go start()
		a = <-results
	}
	tid, p := a.thread, a.p
	if p == nil {
		return
	}
	for end := time.Now().Add(2 * time.Minute); syscall.Tgkill(syscall.Getpid(), tid, 0) == nil; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the thread does not end")
		}
	}
	select {
	case <-p.Done():
		t.Fatal("the process was killed with the thread")
	case <-time.After(200 * time.Millisecond): // the signal, if there were one, would have come with the thread's end
	}
}
