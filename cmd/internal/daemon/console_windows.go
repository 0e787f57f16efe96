package daemon

import "golang.org/x/sys/windows"

// prepareConsole makes the console interpret the escape sequences for colours and progress, which the
// classic console otherwise prints as text. It leaves files and pipes alone.
func prepareConsole() {
	for _, stream := range []windows.Handle{windows.Stdout, windows.Stderr} {
		var mode uint32
		if windows.GetConsoleMode(stream, &mode) == nil {
			_ = windows.SetConsoleMode(stream, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
		}
	}
}
