package gateway

import (
	"strings"

	"github.com/shardy-network/orchestrator/events/version"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// tabSoftware is the agent in the profile of a browser tab, which has its code from the orchestrator.
const tabSoftware = "shardy tab"

// whyOutdated returns the reason why the session must end because of the worker's version, or nil.
func (c *workerConn) whyOutdated() *wire.Error {
	software := c.software.Load()
	if software == nil || c.gw.deps.MinWorkerVersion == nil {
		return nil
	}
	return checkVersion(*software, c.gw.deps.MinWorkerVersion(), c.gw.cfg.OfferedRelease)
}

// checkVersion refuses software, such as shardy/v1.2.3, that is older than the minimum. It uses the code VERSION,
// because workers of every release show its message and do not reconnect.
func checkVersion(software, minimum, offered string) *wire.Error {
	_, reported, _ := strings.Cut(software, "/")
	if software == tabSoftware || !version.Older(reported, minimum) {
		return nil
	}
	remedy := "install a newer shardy-worker"
	if !version.Older(offered, minimum) {
		remedy = "download " + offered + " from the operator's page /join"
	}
	return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_VERSION,
		"this operator requires worker version %s or later, but this worker is %.64q: %s",
		version.Parse(minimum), software, remedy)
}
