package process

import (
	"runtime"
	"syscall"
	"testing"
	"time"
)

// TestProcessOutlivesCallingThread checks that a child survives the exit of the thread that called
// Start. The Go runtime may end threads at any time.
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
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		if syscall.Gettid() == syscall.Getpid() {
			results <- result{}
			<-over // the main thread never exits, so keep it occupied and try another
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
			t.Fatal("the thread did not exit")
		}
	}
	select {
	case <-p.Done():
		t.Fatal("the process was killed with the thread")
	case <-time.After(200 * time.Millisecond): // a parent-death signal would have been sent when the thread exited
	}
}
