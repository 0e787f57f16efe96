package orchestrator

import (
	"strings"
	"time"
)

// expiryNotice is how long before its end the certificate of a file causes a warning. certbot and similar tools renew
// earlier than that.
const expiryNotice = 48 * time.Hour

// certificateWarning describes the certificates that need an operator's attention, or returns "".
func (o *Orchestrator) certificateWarning() string {
	var warnings []string
	if o.domain != nil {
		if err := o.domain.Warning(); err != nil {
			warnings = append(warnings, err.Error())
		}
	}
	checkFile := func(flag string, end time.Time) {
		left := time.Until(end)
		if left > expiryNotice {
			return
		}
		verb := " expires at "
		if left < 0 {
			verb = " expired at "
		}
		warnings = append(warnings, "the certificate of "+flag+verb+end.UTC().Format(time.RFC3339)+", so replace its file")
	}
	if c := o.reloader.certificate.Load(); c != nil && c.Leaf != nil {
		checkFile("--tls-cert", c.Leaf.NotAfter)
	}
	if o.logServer != nil {
		if end, ok := o.logServer.CertificateExpiry(); ok {
			checkFile("the log server", end)
		}
	}
	return strings.ToValidUTF8(strings.Join(warnings, "; "), "?") // It can contain the authority's text.
}

// domainReady returns an error if the domain's certificate has expired. Monitoring uses the unencrypted port then, and
// would not notice that all other clients fail. With --tls-cert, its own handshake tells it.
func (o *Orchestrator) domainReady() error {
	if o.domain == nil {
		return nil
	}
	return o.domain.CheckExpiry()
}
