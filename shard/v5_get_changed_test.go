package shard

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfGetChanged(t *testing.T) {
	s := goldentest.NewSamples(t, "v5_get_changed", *update)
	c := Command{Kind: KindGetChanged, Op: OpID{Session: 0x0123456789abcdef, Sequence: 300}, Key: []byte("\x01policy"), Expect: []byte("stamp")}
	var got Command
	if err := DecodeCommand(s.Bytes("command", AppendCommand(nil, &c)), &got); err != nil || !sameCommand(&got, &c) || got.Check() != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if c.Key = UserKey([]byte("a")); c.Check() == nil {
		t.Error("accepted for a user's key")
	}
	s.Check()
}
