package gpu

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These patterns match lines of a kernel's shader. Module validation generates every shader in the
// same format.
var (
	sharedLine = regexp.MustCompile(`(?m)^var<workgroup> (w\d+): array<(\w+), (\d+)>;$`)
	headLine   = regexp.MustCompile(`(?m)^(?:@compute @workgroup_size\((\d+), (\d+), (\d+)\)\n)?fn (f\d+)\(`)
	bodyLine   = regexp.MustCompile(`(?m)^  let id = .*;\n`)
	labels     = regexp.MustCompile(`\b[fw]\d+\b`)
)

// zeroWorkgroupMemory returns the shader with code added that zeroes its workgroup memory. The
// WebGPU standard requires zeroed memory, but wgpu-native leaves the previous contents. Each entry
// point zeroes the arrays that it uses, and then waits at a barrier.
func zeroWorkgroupMemory(shader string) string {
	shared := sharedLine.FindAllStringSubmatch(shader, -1)
	if len(shared) == 0 {
		return shader
	}
	heads := headLine.FindAllStringSubmatchIndex(shader, -1)
	bodies := map[string]string{}
	uses := map[string][]string{}
	for i, at := range heads {
		end := len(shader)
		if i+1 < len(heads) {
			end = heads[i+1][0]
		}
		name := shader[at[8]:at[9]]
		bodies[name] = shader[at[0]:end]
		uses[name] = slices.Compact(slices.Sorted(slices.Values(labels.FindAllString(bodies[name], -1))))
	}
	var reaches func(function, array string) bool // terminates because shaders cannot recurse
	reaches = func(function, array string) bool {
		return slices.ContainsFunc(uses[function], func(x string) bool {
			return x == array || x != function && reaches(x, array)
		})
	}
	var b strings.Builder
	b.WriteString(shader[:heads[0][0]])
	for _, at := range heads {
		name := shader[at[8]:at[9]]
		var fill []string
		for _, s := range shared {
			if at[2] < 0 || !reaches(name, s[1]) {
				continue
			}
			size := 1
			for i := 2; i < 8; i += 2 {
				n, _ := strconv.Atoi(shader[at[i]:at[i+1]]) // the pattern matches only digits
				size *= n
			}
			fill = append(fill, fmt.Sprintf("  for (var zero = index; zero < %su; zero += %du) {\n    %s[zero] = %s();\n  }\n", s[3], size, s[1], s[2]))
		}
		body := bodies[name]
		if fill != nil {
			end := bodyLine.FindStringIndex(body)[1]
			body = body[:end] + strings.Join(fill, "") + "  workgroupBarrier();\n" + body[end:]
		}
		b.WriteString(body)
	}
	return b.String()
}
