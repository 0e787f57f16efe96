package download

import "golang.org/x/sys/unix"

func limitUnsent(fd uintptr) {
	// Without the option, the measurements are only less exact.
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 2*stepBytes)
}
