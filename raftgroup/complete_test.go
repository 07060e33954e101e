package raftgroup_test

import (
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/raftgrouptest"
)

func init() { raftgroup.Complete = raftgrouptest.Complete }
