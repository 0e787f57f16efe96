package workercmd

import "os"

// Windows has no job control.

func notifyStop(chan<- os.Signal) {}

func stopProcess() {}

func inForeground(*os.File) bool { return true }
