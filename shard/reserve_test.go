package shard

import (
	"bytes"
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func reserveCommands() []Command {
	key := []byte("\x02key")
	return []Command{
		{Kind: KindReserve, Key: key, Age: 300, Reservation: 1 << 63},
		{Kind: KindReserve, Key: key, Start: []byte("\x02a"), End: []byte("\x03"), Age: 1, Reservation: 7},
		{Kind: KindReserve, Key: key, Age: 300, Reservation: 7, Cancel: true},
	}
}

func TestFormatOfReservations(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_reserve", *update)
	for i, want := range reserveCommands() {
		var got Command
		err := DecodeCommand(s.Bytes([]string{"a key", "a range", "the end"}[i], AppendCommand(nil, &want)), &got)
		a, b := got.ReservedKeys(), want.ReservedKeys()
		if errors.Join(err, got.Check()) != nil || got.Age != want.Age || got.Reservation != want.Reservation ||
			got.Cancel != want.Cancel || !bytes.Equal(got.Key, want.Key) || !bytes.Equal(a.Start, b.Start) ||
			!bytes.Equal(a.End, b.End) {
			t.Errorf("decoded %+v, %v", got, err)
		}
	}
	s.Check()
}

func TestInvalidReservations(t *testing.T) {
	for name, change := range map[string]func(*Command){
		"no age":               func(c *Command) { c.Age = 0 },
		"no key":               func(c *Command) { c.Key, c.Start, c.End = nil, nil, nil },
		"a system key":         func(c *Command) { c.Key, c.Start, c.End = []byte("\x01key"), nil, nil },
		"a key outside":        func(c *Command) { c.End = c.Key },
		"no end":               func(c *Command) { c.End = nil },
		"no start":             func(c *Command) { c.Start = nil },
		"both keyspaces":       func(c *Command) { c.Start = []byte("\x01") },
		"for any replica, too": func(c *Command) { c.AnyReplica = true },
	} {
		c := reserveCommands()[1]
		change(&c)
		if err := c.Check(); !errors.As(err, new(*InvalidError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
