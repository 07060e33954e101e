package shard

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard/role"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func standbyCommands() []Command {
	user, system := []byte("\x02a"), []byte("\x01a")
	a := role.Assignment{Role: role.Role{Number: 300, Mode: role.Following, Floor: 1000}, Revision: 2000}.Encode()
	return []Command{
		{Kind: role.KindAssign, Key: user, Value: a},
		{Kind: role.KindAssignOracle, Key: system, Value: a},
		{Kind: role.KindReplay, Key: user, Value: rowsOf(1, "a", "b").Append([]byte("b"), nil, 301, KeyMeta{})},
		{Kind: role.KindWriteIf, Key: system, Expect: []byte("old"),
			Value: role.AppendWrite(role.AppendWrite(nil, system, []byte("new")), []byte("\x01b"), nil)},
		{Kind: KindAllocate, InAnyRole: true},
	}
}

func TestFormatOfStandbyCommands(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_standby_commands", *update)
	for _, c := range standbyCommands() {
		var got Command
		err := DecodeCommand(s.Bytes(c.Kind.Name(), AppendCommand(nil, &c)), &got)
		if err != nil || !sameCommand(&got, &c) || got.Check() != nil {
			t.Errorf("%s: decoded %+v, %v, %v", c.Kind.Name(), got, err, got.Check())
		}
	}
	s.Bytes("error", AppendError(nil, ErrStandby))
	s.Check()
}

func TestInvalidStandbyCommands(t *testing.T) {
	user, system := []byte("\x02a"), []byte("\x01a")
	assign := func(key []byte, r role.Role) Command {
		return Command{Kind: role.KindAssign, Key: key, Value: role.Assignment{Role: r, Revision: 10}.Encode()}
	}
	replay := func(rows RestoreRows) Command { return Command{Kind: role.KindReplay, Key: user, Value: rows} }
	deposit := func(d role.Deposit, rows RestoreRows) Command {
		return Command{Kind: role.KindReplay, Key: user, Expect: d.Encode(), Value: rows}
	}
	for name, c := range map[string]Command{
		"a deposit at revision 0":   deposit(role.Deposit{}, nil),
		"a deposit of half a row":   deposit(role.Deposit{Revision: 2}, rowsOf(9, "a")[:5]),
		"a read with rows":          deposit(role.Deposit{Revision: 2, Read: true}, rowsOf(1, "a")),
		"a role for the meta shard": assign(system, role.Role{Number: 1}),
		"a role without a number":   assign(user, role.Role{}),
		"an unknown mode":           assign(user, role.Role{Number: 1, Mode: role.Copying + 1}),
		"a floor that is too high":  assign(user, role.Role{Number: 1, Floor: 11}),
		"rows out of order":         replay(rowsOf(1, "b", "a")),
		"a row twice":               replay(rowsOf(1, "a", "a")),
		"half a row":                replay(rowsOf(9, "a")[:5]),
		"a delete with a value":     replay(rowsOf(0).Append([]byte("a"), []byte("v"), 5, KeyMeta{})),
		"a write of a user key":     {Kind: role.KindWriteIf, Key: system, Value: role.AppendWrite(nil, user, nil)},
		"half a write":              {Kind: role.KindWriteIf, Key: system, Value: []byte{9, 1}},
	} {
		if err := c.Check(); !errors.As(err, new(*InvalidError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
