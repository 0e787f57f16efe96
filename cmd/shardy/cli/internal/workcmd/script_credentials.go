package workcmd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/pythonjob"
)

// credentialsFlag is the value of --credentials. The zero value means credentialsWarn.
type credentialsFlag string

const (
	credentialsWarn   credentialsFlag = "warn"
	credentialsRefuse credentialsFlag = "refuse"
	credentialsSend   credentialsFlag = "send"
)

const credentialsUsage = "`action` if a Python script or its packages would send what looks like a credential: " +
	"warn (the default), refuse, or send, which also omits no file"

func (c *credentialsFlag) String() string { return string(*c) }
func (c *credentialsFlag) Type() string   { return "string" }

func (c *credentialsFlag) Set(text string) error {
	*c = credentialsFlag(text)
	if *c != credentialsWarn && *c != credentialsRefuse && *c != credentialsSend {
		return errors.New("want warn, refuse or send")
	}
	return nil
}

// disclose returns the files of the site that may be uploaded, after telling the user what workers can read.
func (s *script) disclose(a *core.App, site *pythonjob.Site) ([]pythonjob.File, error) {
	if s.flags.credentials == credentialsSend {
		return site.Files(), nil
	}
	d := pythonjob.Disclose(s.Script, site.Files(), site.IsInstalled)
	for _, data := range s.variant.Data {
		file := pythonjob.File{Name: data.Name, Data: data.Content}
		if shared, ok := s.flags.smallShared[data.Name]; ok {
			var err error
			file.Data, err = shared.read()
			if err != nil {
				return nil, err
			}
		}
		if what := file.Credential(); what != "" {
			d.Credentials = append(d.Credentials, what+" in --data "+data.Name)
		}
	}
	if len(d.Credentials) > 0 {
		found := "what looks like a credential, and workers can read all that is sent: " + firstNames(d.Credentials)
		if s.flags.credentials == credentialsRefuse {
			return nil, core.Exitf(core.ExitRefused, "%s would send %s; remove it, or set --credentials warn", s.Name, found)
		}
		warn(a, fmt.Sprintf("%s sends %s; --credentials refuse prevents such runs", s.Name, found))
	}
	if len(d.Withheld) > 0 {
		warn(a, fmt.Sprintf("jobs do not receive these files, which seem to hold credentials: %s; "+
			"if the script needs them, set --credentials send", firstNames(d.Withheld)))
	}
	if len(d.Own) > 0 {
		a.Logf("sending these files of yours, which workers can read: %s", firstNames(d.Own))
	}
	return d.Packages, nil
}

func firstNames(names []string) string {
	const limit = 30
	if len(names) > limit {
		return fmt.Sprintf("%s, and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}
