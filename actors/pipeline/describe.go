package pipeline

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var stageNumber = regexp.MustCompile(`\bstage \d{1,4}\b`)

// DescribeFailure returns the Detail of a PipelineFailed as people should read it. The log counts stages from 0, and its
// texts must replay unchanged, but commands and pages count them from 1.
func DescribeFailure(detail string) string {
	return stageNumber.ReplaceAllStringFunc(detail, func(text string) string {
		n, _ := strconv.Atoi(strings.TrimPrefix(text, "stage "))
		return fmt.Sprint("stage ", n+1)
	})
}
