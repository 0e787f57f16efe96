package download

import (
	"fmt"
	"net/http"
	"regexp"
)

// A WorkerOffer describes the worker for one platform to a contributor.
type WorkerOffer struct {
	Platform string
	Name     string
	URL      string // relative to the orchestrator
	Size     string
	SHA256   string
	Shell    string // the program into which Command is pasted
	Command  string // downloads, verifies and runs the worker
}

var plainHost = regexp.MustCompile(`^[0-9A-Za-z._:\[\]-]+$`)

// Offers returns the offers, with the address by which r reached the orchestrator. It returns none if that address has
// characters that a shell could interpret.
func (rel *WorkerRelease) Offers(r *http.Request) []WorkerOffer {
	if !plainHost.MatchString(r.Host) {
		return nil
	}
	origin := "http://" + r.Host
	if rel.https || r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		origin = "https://" + r.Host
	}
	var offers []WorkerOffer
	for _, a := range rel.archives {
		shell, command := a.command(origin)
		offers = append(offers, WorkerOffer{
			Platform: a.platform(),
			Name:     a.name,
			URL:      WorkerPath + a.name,
			Size:     fmt.Sprintf("%.1f MB", float64(len(a.data))/1e6),
			SHA256:   a.sum,
			Shell:    shell,
			Command:  command,
		})
	}
	return offers
}

var displayNames = map[string]string{
	"linux": "Linux", "darwin": "macOS", "windows": "Windows", "amd64": "x86-64", "arm64": "ARM64",
}

func (a archive) platform() string {
	return displayNames[a.system] + " on " + displayNames[a.architecture]
}

// The arguments of these formats are the origin, the archive's name and its checksum.
const (
	unixCommand = `curl -fgO '%[1]s` + WorkerPath + `%[2]s' &&
echo '%[3]s  %[2]s' | %[4]s -c &&
tar -xzf %[2]s shardy-worker &&
./shardy-worker --server '%[1]s'`

	windowsCommand = `curl.exe -fgO '%[1]s` + WorkerPath + `%[2]s'
if ((Get-FileHash %[2]s).Hash -eq '%[3]s') {
  tar -xf %[2]s shardy-worker.exe
  .\shardy-worker.exe --server '%[1]s'
} else { throw 'The download is damaged.' }`
)

func (a archive) command(origin string) (shell, command string) {
	switch a.system {
	case "windows":
		return "PowerShell", fmt.Sprintf(windowsCommand, origin, a.name, a.sum)
	case "darwin":
		return "Terminal", fmt.Sprintf(unixCommand, origin, a.name, a.sum, "shasum -a 256")
	}
	return "a terminal", fmt.Sprintf(unixCommand, origin, a.name, a.sum, "sha256sum")
}
