package node

// This file keeps the node's copy of the policy up with the sequence number that the node has heard of (package
// policyseq).
//
// The record's number can fall behind that one only if a forced recovery has lost the record's last writes. Nodes would
// then wait for it forever, and would not notice the next changes. So a node that finds the record behind writes it
// again, with a number above the one that it has heard.

import (
	"bytes"
	"errors"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// Heard returns the newest sequence number of the policy that the node has heard of.
func (c *PolicyCopy) Heard() *policyseq.Heard { return c.heard }

// Held is View for a caller that compares the copy's sequence number with Heard itself. The number is 0 while
// authentication is off. leased says whether the copy is valid by the node's clock.
func (c *PolicyCopy) Held() (v *auth.View, sequence uint64, leased bool) {
	h := c.held.Load()
	if h.record.Policy.Enabled {
		sequence = h.record.Sequence
	}
	return h.view, sequence, h.expires == never || c.latest() < h.expires
}

// connect is called before the transport starts. The node passes on what its store has, because it may have data that
// was written after that.
func (c *PolicyCopy) connect(transport Transport) {
	if t, ok := transport.(policyseq.Transport); ok {
		t.SetHeardPolicy(c.heard)
	}
	c.heard.Raise(c.held.Load().record.Sequence)
	c.metaLoaded()
}

// metaWritten is called for each record that the node's replica of the meta shard has changed.
func (c *PolicyCopy) metaWritten(key, value []byte) {
	if !bytes.Equal(key, catalog.PolicyKey()) {
		return
	}
	if record, err := catalog.DecodePolicyRecord(value); err == nil { // a read of the record reports the error
		c.heard.Raise(record.Sequence)
	}
}

// metaLoaded is called when the node's replica of the meta shard may have a record that it has not applied: at the
// start, and after a snapshot.
func (c *PolicyCopy) metaLoaded() {
	v := c.node.cfg.Engine.NewView()
	value, _, _, err := v.Get(catalog.PolicyKey(), shard.MaxRevision)
	c.metaWritten(catalog.PolicyKey(), value)
	if err = errors.Join(err, v.Close()); err != nil {
		c.log.Error("failed to read users and roles from the node's replica of the meta shard", "err", err)
	}
}

// catchUp reads the record until the copy has the number that the node has heard of. It does so also while
// authentication is off, because the change may have revoked a certificate.
func (c *PolicyCopy) catchUp() {
	heard := c.heard.Sequence()
	if c.catchingUp || c.held.Load().record.Sequence >= heard {
		return
	}
	c.catchingUp = true
	again := func() {
		c.catchingUp = false
		c.catchUp()
	}
	c.refresh(func(err error) {
		if err == nil && c.held.Load().record.Sequence < heard {
			c.raiseRecord(heard, again)
			return
		}
		again()
	})
}

// raiseRecord gives the record a sequence number above heard, unless it has reached that.
func (c *PolicyCopy) raiseRecord(heard uint64, done func()) {
	c.catalog.ChangePolicy(c.held.Load().record, func(current *catalog.PolicyRecord) (*catalog.PolicyRecord, error) {
		if current.Sequence >= heard {
			return nil, nil
		}
		return &catalog.PolicyRecord{Policy: current.Policy, Confirmed: current.Confirmed, Sequence: heard}, nil
	}, func(_ *catalog.PolicyRecord, err error) {
		if err != nil {
			c.node.afterOn(c.queue, policyBackoff, done)
			return
		}
		done()
	})
}
