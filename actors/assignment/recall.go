package assignment

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// This file defines the reasons with which a slot recalls a lost attempt. Gateways recognise them by their text,
// also in a cluster of mixed versions, so the texts must not change.

var recallTexts = map[eventv1.StripReason]string{
	eventv1.StripReason_STRIP_REASON_ACK_TIMEOUT:       "not acknowledged in time",
	eventv1.StripReason_STRIP_REASON_EXECUTION_TIMEOUT: "not returned in time",
	eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED:    "the connection was lost",
	eventv1.StripReason_STRIP_REASON_PROTOCOL:          "the session violated the protocol",
	eventv1.StripReason_STRIP_REASON_BANNED:            "the worker was banned",
	eventv1.StripReason_STRIP_REASON_DRAINED:           "the worker is being drained",
	eventv1.StripReason_STRIP_REASON_NOT_RESUMED:       "not resumed in time",
	eventv1.StripReason_STRIP_REASON_TAKEN_BACK:        "taken back for a worker that can start it sooner",
}

// RecallText returns the reason in the recall of an attempt that was lost because of r.
func RecallText(r eventv1.StripReason) string { return recallTexts[r] }

// RecalledForAbsence reports whether the reason for a recall is that the worker was not connected.
func RecalledForAbsence(reason string) bool {
	return reason == RecallText(eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED) ||
		reason == RecallText(eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
}
