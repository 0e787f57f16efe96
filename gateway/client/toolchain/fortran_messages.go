package toolchain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file filters and explains flang's messages.

// flangNoise matches the lines about skipped passes, and the warnings that do not concern the program: those about flang's own
// modules, and about expressions that it has left to the runtime.
var flangNoise = regexp.MustCompile(`(?m)^BISECT: .*\n|^(.*/flang/\w+\.mod:[\d:]+ warning: .*|.* cannot be folded on host)\n(  .*\n)*`)

// undeclaredExtension matches the error about a function that is intrinsic only in gfortran, and that the runtime has.
var undeclaredExtension = regexp.MustCompile(
	`No explicit type declared for '(` + strings.Join(slices.Sorted(maps.Keys(extensions)), "|") + `)'`)

// unknownConversion matches the same error about a conversion that only gfortran has. The group is the kind of its result.
var unknownConversion = regexp.MustCompile(`No explicit type declared for 'int([28])'`)

func (t Toolchain) runFlang(ctx context.Context, args []string) error {
	var messages strings.Builder
	to := t.Err
	t.Err = &messages
	failure := t.run(ctx, flang, args...)
	text := flangNoise.ReplaceAllString(messages.String(), "")
	if m := undeclaredExtension.FindStringSubmatch(text); m != nil {
		text += fmt.Sprintf("note: gfortran's %s is available, but flang needs its type: declare it like an external function\n", m[1])
	}
	if m := unknownConversion.FindStringSubmatch(text); m != nil {
		text += fmt.Sprintf("note: flang lacks gfortran's int%s(x): write int(x, %[1]s)\n", m[1])
	}
	_, err := io.WriteString(to, text)
	return errors.Join(failure, err)
}
