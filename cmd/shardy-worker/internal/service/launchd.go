package service

import (
	"fmt"
	"html"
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

func launchd(u User) Service {
	file := filepath.Join(u.Home, "Library", "LaunchAgents", label+".plist")
	log := filepath.Join(u.Home, "Library", "Logs", name+".log")
	domain := "gui/" + u.ID
	return Service{
		File:     file,
		Advice:   "Its log is " + log,
		define:   func(p Program) ([]byte, error) { return defineAgent(p, log), nil },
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

// element returns an XML element that contains text.
func element(tag, text string) string {
	return "<" + tag + ">" + html.EscapeString(text) + "</" + tag + ">"
}
