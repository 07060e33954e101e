package raftgroup

import (
	"testing"

	"go.uber.org/goleak"
)

// Complete is raftgrouptest.Complete, which the tests within this package cannot import. complete_test.go sets it.
var Complete func(Config) Config

// Every test closes what it starts: a goroutine that is left over fails the package.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
