//go:build !windows

package daemon

func prepareConsole() {}
