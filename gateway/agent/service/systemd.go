package service

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// With KillMode=mixed only the worker receives SIGTERM, so that its sandboxes can finish their tasks. Every exit code
// but 0 and 4, which means a ban, causes a restart. That includes 2, because the Go runtime uses it for a crash as we
// do for wrong settings.
//
// Linux compares nice values only within a control group, so the unit has the lowest weight. A weight counts only
// among siblings, which in the default slice are the user's applications. Package sharing raises it for benchmarks.
//
// The limit on starts is off, because repeated runs of "service install" count towards it too.
const unitFormat = `[Unit]
Description=Shardy worker
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=%s
WorkingDirectory=%s/
Environment=%s
Restart=on-failure
RestartSec=30
RestartPreventExitStatus=4
KillMode=mixed
CPUWeight=1

[Install]
WantedBy=default.target
`

func systemd(u User) Service {
	const unit = name + ".service"
	file := filepath.Join(u.ConfigDir, "systemd", "user", unit)
	return Service{
		File: file,
		Advice: "Read its log with: journalctl --user -u " + name + "\n" +
			"To run it from boot, without a login: loginctl enable-linger\n" +
			"To make it give way to SSH sessions and other users too, install it with --only-idle.",
		define: defineUnit,
		parse:  parseUnit,
		probe:  []string{"systemctl", "--user", "show", "--property=Version"},
		register: [][]string{
			{"systemctl", "--user", "enable", file}, // This also reloads the definitions.
			{"systemctl", "--user", "restart", unit},
		},
		unregister: [][]string{{"systemctl", "--user", "disable", "--now", unit}},
	}
}

func defineUnit(p Program) ([]byte, error) {
	args := slices.Clone(p.Args)
	args[0] = ":" + args[0] // This prefix turns the expansion of variables off.
	unit := fmt.Sprintf(unitFormat, unitWords(args), p.Dir, unitWords(p.Env))
	return []byte(strings.ReplaceAll(unit, "%", "%%")), nil
}

// unitWords quotes a list of words. systemd accepts the escapes of Go.
func unitWords(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, strconv.Quote(word))
	}
	return strings.Join(quoted, " ")
}

func parseUnit(unit []byte) (p Program, _ error) {
	text := strings.NewReplacer("%%", "%", "\\\n", " ").Replace(string(unit))
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		var err error
		switch key {
		case "ExecStart":
			p.Args, err = appendUnitWords(nil, value)
		case "Environment":
			p.Env, err = appendUnitWords(p.Env, value)
		case "WorkingDirectory":
			p.Dir = strings.TrimSuffix(value, "/")
		}
		if err != nil {
			return p, fmt.Errorf("%s: %w", key, err)
		}
	}
	if len(p.Args) > 0 {
		p.Args[0] = strings.TrimPrefix(p.Args[0], ":")
	}
	return p, nil
}

var unitWord = regexp.MustCompile(`"(\\.|[^"\\])*"|\S+`)

// appendUnitWords is the inverse of unitWords. It also accepts plain words, which the user may have added.
func appendUnitWords(words []string, text string) (_ []string, err error) {
	for _, word := range unitWord.FindAllString(text, -1) {
		if strings.ContainsAny(word, `"'\%$`) {
			word, err = strconv.Unquote(word)
			if err != nil {
				return nil, err
			}
		}
		words = append(words, word)
	}
	return words, nil
}
