package certs

import (
	"strings"
	"testing"
)

func TestEndlessFileIsRefused(t *testing.T) {
	if _, err := readPEM("/dev/zero"); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Error(err)
	}
}
