// Package recall defines the reasons with which a slot recalls a lost attempt. Gateways recognise them by their text,
// also in a cluster of mixed versions, so the texts must not change.
package recall

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

var texts = map[eventv1.StripReason]string{
	eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT:       "not acknowledged in time",
	eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT: "not returned in time",
	eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED:    "the connection was lost",
	eventv1.StripReason_STRIP_REASON_PROTOCOL:          "the session violated the protocol",
	eventv1.StripReason_STRIP_REASON_BANNED:            "the worker was banned",
	eventv1.StripReason_STRIP_REASON_DRAINED:           "the worker is being drained",
	eventv1.StripReason_STRIP_REASON_NOT_RESUMED:       "not resumed in time",
	eventv1.StripReason_STRIP_REASON_TAKEN_BACK:        "taken back for a worker that can start it sooner",
}

// Text returns the reason in the recall of an attempt that was lost because of r.
func Text(r eventv1.StripReason) string { return texts[r] }

// ForAbsence reports whether the reason for a recall is that the worker was not connected.
func ForAbsence(reason string) bool {
	return reason == Text(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED) ||
		reason == Text(eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
}
