package machine

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

var getSystemPowerStatus = windows.NewLazySystemDLL("kernel32.dll").NewProc("GetSystemPowerStatus")

// endedChildrenSeconds returns 0, because Windows does not add the time of a child to its parent.
func endedChildrenSeconds() float64 { return 0 }

func onBattery() bool {
	var status struct { // SYSTEM_POWER_STATUS
		acLine byte
		_      [3]byte
		_      [2]uint32
	}
	ok, _, _ := getSystemPowerStatus.Call(uintptr(unsafe.Pointer(&status)))
	return ok != 0 && status.acLine == 0
}
