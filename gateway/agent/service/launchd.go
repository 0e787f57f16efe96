package service

import (
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"os"
	"path/filepath"
	"strings"
)

const label = "network.shardy.worker"

const agentFormat = `<?xml version="1.0" encoding="UTF-8"?>
<plist version="1.0"><dict>
  <key>Label</key><string>` + label + `</string>
  <key>ProgramArguments</key><array>%s</array>
  <key>EnvironmentVariables</key><dict>%s</dict>
  <key>WorkingDirectory</key>%s
  <key>StandardErrorPath</key>%s
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
  <key>ThrottleInterval</key><integer>30</integer>
  <key>ExitTimeOut</key><integer>30</integer>
</dict></plist>
`

// IsLaunchdAgent reports whether launchd has started this process as the service. It then starts it again after every
// exit code but 0.
func IsLaunchdAgent() bool { return os.Getenv("XPC_SERVICE_NAME") == label }

func launchd(u User) Service {
	file := filepath.Join(u.Home, "Library", "LaunchAgents", label+".plist")
	log := filepath.Join(u.Home, "Library", "Logs", name+".log")
	domain := "gui/" + u.ID
	return Service{
		File:     file,
		Advice:   "Its log is " + log,
		define:   func(p Program) ([]byte, error) { return defineAgent(p, log), nil },
		parse:    parseAgent,
		probe:    []string{"launchctl", "print", domain},
		stop:     [][]string{{"launchctl", "bootout", domain, file}},
		register: [][]string{{"launchctl", "bootstrap", domain, file}},
	}
}

func defineAgent(p Program, log string) []byte {
	var args, env strings.Builder
	for _, arg := range p.Args {
		args.WriteString(element("string", arg))
	}
	for _, variable := range p.Env {
		key, value, _ := strings.Cut(variable, "=")
		env.WriteString(element("key", key))
		env.WriteString(element("string", value))
	}
	return fmt.Appendf(nil, agentFormat, &args, &env, element("string", p.Dir), element("string", log))
}

func parseAgent(definition []byte) (Program, error) {
	var agent struct {
		Args    []string `xml:"dict>array>string"`
		Strings []string `xml:"dict>string"` // the label, the directory and the log
		Dicts   []struct {
			Keys   []string `xml:"key"`
			Values []string `xml:"string"`
		} `xml:"dict>dict"` // the environment comes first
	}
	if err := xml.Unmarshal(definition, &agent); err != nil {
		return Program{}, err
	}
	if len(agent.Strings) != 3 || len(agent.Dicts) == 0 || len(agent.Dicts[0].Keys) != len(agent.Dicts[0].Values) {
		return Program{}, errors.New("its keys were changed")
	}
	p := Program{Args: agent.Args, Dir: agent.Strings[1]}
	for i, key := range agent.Dicts[0].Keys {
		p.Env = append(p.Env, key+"="+agent.Dicts[0].Values[i])
	}
	return p, nil
}

// element returns an XML element that contains text.
func element(tag, text string) string {
	return "<" + tag + ">" + html.EscapeString(text) + "</" + tag + ">"
}
