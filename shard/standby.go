package shard

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/kiloraft/kiloraft/shard/role"
)

// ErrStandby: the cluster is a standby, or is handing over to one. Nothing was done. Use the cluster that serves.
var ErrStandby = errors.New("the cluster is a standby, or hands over to one; see `kiloraft standby status`")

// checkStandby checks a command whose kind is in package role.
func (c *Command) checkStandby() error {
	span := UserSpan()
	if c.Kind == role.KindAssignOracle || c.Kind == role.KindWriteIf {
		span = SystemSpan()
	}
	if !span.Contains(c.Key) {
		return &InvalidError{Field: "key", Reason: "is outside the keyspace that this command is for"}
	}
	switch c.Kind {
	case role.KindReplay:
		if c.IsAboutDeposit() {
			return c.checkDeposit()
		}
		return checkReplayed(c.Key, c.Value)
	case role.KindWriteIf:
		r := newReader(c.Value)
		for r.Len() > 0 {
			key, _ := r.Bytes(), r.Bytes()
			if !span.Contains(key) {
				r.Fail("a key outside the system keyspace")
			}
		}
		return invalidCommand(r.Err())
	}
	_, err := role.DecodeAssignment(c.Value)
	return invalidCommand(err)
}

// IsAboutDeposit reports whether the command has a role.Deposit.
func (c *Command) IsAboutDeposit() bool { return c.Kind == role.KindReplay && len(c.Expect) > 0 }

func (c *Command) checkDeposit() error {
	d, err := role.DecodeDeposit(c.Expect)
	if d.Read && len(c.Value) > 0 {
		return &InvalidError{Field: "command", Reason: "reads a deposit, and has rows"}
	}
	return cmp.Or(invalidCommand(err), CheckKey(c.Key), checkReplayed(nil, c.Value))
}

func checkReplayed(first, rows []byte) error {
	before := Row{Key: first}
	for r := newReader(rows); r.Len() > 0; {
		row := r.restoreRow()
		if cmp.Or(bytes.Compare(before.Key, row.Key), cmp.Compare(before.Revision, row.Revision)) >= 0 {
			r.Fail("rows out of order")
		}
		if row.KeyMeta == (KeyMeta{}) && len(row.Value) == 0 { // a delete has the limits of a put
			row.CreateRevision, row.Version = row.Revision, 1
		}
		if err := cmp.Or(invalidCommand(r.Err()), checkRestoreRow(&row, nil)); err != nil {
			return err
		}
		before = row
	}
	return nil
}

func invalidCommand(err error) error {
	if err == nil {
		return nil
	}
	return &InvalidError{Field: "command", Reason: "has " + err.Error()}
}
