//go:build !linux

package socket

// Lobby is a poller for parked connections. It is not supported on this system, so idle connections
// keep their goroutines.
type Lobby struct{}

// NewLobby returns a new poller. The caller must call Close.
func NewLobby() *Lobby { return &Lobby{} }

// Close stops the poller.
func (*Lobby) Close() {}

func (*Lobby) watch(*bufferedConn) bool { return false }
func (*Lobby) remove(*bufferedConn)     {}
