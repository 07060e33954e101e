package router

import _ "github.com/kiloraft/kiloraft/raftgroup" // want imports "nothing of raftgroup"
