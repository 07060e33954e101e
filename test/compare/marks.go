package main

import (
	"slices"
	"strings"
)

// The marks of a figure that is clearly worse than that of a store.
const etcdMark, otherBinaryMark, kiloraftMark = "*", "†", "‡"

const marksLegend = "Clearly worse than: " + etcdMark + " etcd, " + otherBinaryMark +
	" the last release or a -binary, " + kiloraftMark + " " + kiloraftName + ", the current build."

func markOf(system string) string {
	switch system {
	case etcdSystem:
		return etcdMark
	case kiloraftName:
		return kiloraftMark
	}
	return otherBinaryMark
}

func isOtherBinary(system string) bool { return markOf(system) == otherBinaryMark }

// markedText puts the marks of some systems before the text of a figure.
func markedText(text string, worseThan []string) string {
	var marks []string
	for _, system := range worseThan {
		marks = append(marks, markOf(system))
	}
	return strings.TrimSpace(strings.Join(slices.Compact(marks), "") + " " + text)
}

// isClearlyHigher reports whether a value is at least factor times as high as another, and also at least margin higher.
// The factor hides the noise of large values, and the margin that of small ones. It is false if either is notMeasured.
func isClearlyHigher(value, other, factor, margin float64) bool {
	return value >= factor*other && value >= other+margin
}
