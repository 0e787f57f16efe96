//go:build !race

package site

var buildFlags []string

const RaceEnabled = false
