package clusterversion

import (
	"fmt"
	"math"
)

// State has the three versions of a node; see the package comment.
type State struct{ Newest, Minimum, Active Version }

// Initial is the state of a node of commit 6e50a5b, which names no versions.
var Initial = State{Newest: V1, Minimum: V1, Active: V1}

// FromNumber returns the version that a number on the wire stands for. 0 means that the sender has
// named none, which is version 1.
func FromNumber(n uint64) Version { return Version(min(max(n, uint64(V1)), math.MaxUint32)) }

// Describe returns the version with its first release, if this binary knows that: "2 (Kiloraft 0.2.0)".
func (v Version) Describe() string {
	if e, _ := Lookup(v); e.Release != "" {
		return fmt.Sprintf("%d (Kiloraft %s)", v, e.Release)
	}
	return fmt.Sprint(uint32(v))
}

// Require returns nil if version v is active. Otherwise the error says what to do, and continues a sentence whose subject needs v.
func (s State) Require(v Version) error {
	switch {
	case v <= s.Active:
		return nil
	case v <= s.Minimum:
		return fmt.Errorf("needs cluster version %s, which is not active yet; try again when `kiloraft upgrade finalize` has completed", v.Describe())
	}
	return fmt.Errorf("needs cluster version %s, and the cluster is at version %s; upgrade all nodes, then run `kiloraft upgrade finalize`", v.Describe(), s.Active.Describe())
}

// CheckBinary returns a *TooOldError if a binary with the given newest version may not take part in
// the cluster of a node in state s.
func (s State) CheckBinary(newest Version) error {
	if newest < s.Minimum {
		return &TooOldError{Newest: newest, Minimum: s.Minimum}
	}
	return nil
}

// CheckPeer returns a *TooOldError or an *OldStoreError if a node in state s must not exchange raft
// messages with another one.
func (s State) CheckPeer(peer State) error {
	if err := s.CheckBinary(peer.Newest); err != nil {
		return err
	}
	if peer.Minimum < s.Active {
		return &OldStoreError{Minimum: peer.Minimum, Active: s.Active}
	}
	return nil
}

// TooOldError refuses a node whose binary does not support the cluster's minimum.
type TooOldError struct{ Newest, Minimum Version }

func (e *TooOldError) Error() string {
	return fmt.Sprintf("the node's binary supports cluster versions up to %s, and the cluster was finalized at version %s; start the node with a binary that supports version %d",
		e.Newest.Describe(), e.Minimum.Describe(), e.Minimum)
}

// OldStoreError refuses a node whose store was not raised to the active version. A version becomes
// active only after the stores of all members were raised. So a member's store has gone back in time,
// and has forgotten votes and acknowledgements.
type OldStoreError struct{ Minimum, Active Version }

func (e *OldStoreError) Error() string {
	return fmt.Sprintf("the node's store is at cluster version %d, and the cluster was finalized at version %d: it is an image from before that; start the node with an empty store and --join, and decommission its old ID",
		e.Minimum, e.Active)
}
