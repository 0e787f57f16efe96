package service

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

// A trigger needs no privileges if it names its own user. By default, Windows ends a task after three days or on
// battery power, about which the worker has a setting of its own.
const taskFormat = `<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <Triggers><LogonTrigger>%[1]s</LogonTrigger></Triggers>
  <Principals><Principal id="User">%[1]s<LogonType>InteractiveToken</LogonType></Principal></Principals>
  <Settings>
    <MultipleInstancesPolicy>StopExisting</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
  </Settings>
  <Actions Context="User"><Exec>%[2]s</Exec></Actions>
</Task>
`

func scheduledTask(u User) Service {
	file := filepath.Join(u.ConfigDir, "shardy", name+".xml")
	task := name + "-" + u.ID // The tasks of all users share one namespace.
	return Service{
		File:   file,
		Advice: "It has a window of its own. Closing that window stops it until the next login.",
		define: func(p Program) ([]byte, error) { return defineTask(p, u) },
		parse:  parseTask,
		probe:  []string{"schtasks", "/Query"},
		stop:   [][]string{{"schtasks", "/End", "/TN", task}},
		register: [][]string{
			{"schtasks", "/Create", "/F", "/TN", task, "/XML", file},
			{"schtasks", "/Run", "/TN", task},
		},
		unregister: [][]string{{"schtasks", "/Delete", "/F", "/TN", task}},
	}
}

var (
	// In a Windows command line, backslashes are special only before a quote, which may be the closing one.
	beforeQuote     = regexp.MustCompile(`(\\+)("|$)`)
	quotedArgument  = regexp.MustCompile(`"((?:\\.|[^"\\])*)"`)
	windowsVariable = regexp.MustCompile(`%\w+%`)
)

func defineTask(p Program, u User) ([]byte, error) {
	var args []string
	for _, arg := range p.Args {
		arg = beforeQuote.ReplaceAllString(arg, "$1$1$2")
		args = append(args, `"`+strings.ReplaceAll(arg, `"`, `\"`)+`"`)
	}
	action := element("Command", args[0]) + element("Arguments", strings.Join(args[1:], " ")) +
		element("WorkingDirectory", p.Dir)
	if variable := windowsVariable.FindString(action); variable != "" {
		return nil, fmt.Errorf("a scheduled task would expand %s: use paths and flags without it", variable)
	}
	text := fmt.Appendf(nil, taskFormat, element("UserId", u.ID), action)
	return unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(text)
}

func parseTask(definition []byte) (Program, error) {
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	d := xml.NewDecoder(utf16.NewDecoder().Reader(bytes.NewReader(definition)))
	d.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	var task struct {
		Exec struct{ Command, Arguments, WorkingDirectory string } `xml:"Actions>Exec"`
	}
	if err := d.Decode(&task); err != nil {
		return Program{}, err
	}
	p := Program{Dir: task.Exec.WorkingDirectory}
	// Before a quote, n backslashes were written as 2n+1, and at the end as 2n.
	unescape := func(run string) string { return run[len(run)/2:] }
	for _, match := range quotedArgument.FindAllStringSubmatch(task.Exec.Command+" "+task.Exec.Arguments, -1) {
		p.Args = append(p.Args, beforeQuote.ReplaceAllStringFunc(match[1], unescape))
	}
	return p, nil
}
