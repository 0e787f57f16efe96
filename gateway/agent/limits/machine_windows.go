package limits

import (
	"time"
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

// Zone returns the current time zone. Go reads time.Local only once, but a laptop travels.
func (*LocalMachine) Zone() *time.Location {
	const standard, daylight = 1, 2 // TIME_ZONE_ID_STANDARD and TIME_ZONE_ID_DAYLIGHT
	var zone windows.Timezoneinformation
	season, err := windows.GetTimeZoneInformation(&zone)
	if err != nil {
		return time.Local
	}
	minutesWest := zone.Bias
	switch season {
	case standard:
		minutesWest += zone.StandardBias
	case daylight:
		minutesWest += zone.DaylightBias
	}
	return time.FixedZone("Local", -60*int(minutesWest))
}
