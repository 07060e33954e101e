package shard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Input is what an InvalidError refuses, as far as callers act on that. The wire has only the error's Field, so the names below
// are frozen. Only this file interprets them, and package api for the name that 0.14.0 gives to InputSplitKeys.
type Input uint8

// The inputs.
const (
	NoInput         Input = iota // the error is no refusal of an input
	InputValue                   // of a put; only its size can be wrong
	InputBatch                   // as a whole: its size, its shape, or the keys and shards that it reaches
	InputSourceNode              // that is to lose a replica
	InputTargetNode              // that is to get a replica, or to lead
	InputSplitKeys               // whatever the state of the cluster is
	InputWatch                   // as a whole; from a node, it is one too many for the client's stream
	InputDoneDrain               // as an operation to cancel
	InputArgument                // a flag or an argument of the process, which the Field spells as its usage does
	InputOther
)

var inputFields = [...]string{
	InputValue: "value", InputBatch: "batch", InputSourceNode: "source", InputTargetNode: "target", InputSplitKeys: "field keys", InputDoneDrain: "drain",
	InputWatch: "watch",
}

// Invalidf returns the InvalidError that refuses an input from InputValue to InputDoneDrain.
func (i Input) Invalidf(format string, args ...any) error {
	return &InvalidError{Field: inputFields[i], Reason: fmt.Sprintf(format, args...)}
}

// RefusedInput returns the input that err refuses. ErrRangeTooWide refuses a batch. Unless the result is NoInput, nothing was
// written.
func RefusedInput(err error) Input {
	invalid, ok := errors.AsType[*InvalidError](err)
	switch {
	case errors.Is(err, ErrUndetermined): // it may wrap the refusal of a later attempt
		return NoInput
	case errors.Is(err, ErrRangeTooWide):
		return InputBatch
	case !ok:
		return NoInput
	case strings.HasPrefix(invalid.Field, "--"), invalid.Field == "HOST", invalid.Field == "NAME":
		return InputArgument
	}
	if i := slices.Index(inputFields[:], invalid.Field); i > 0 {
		return Input(i)
	}
	return InputOther
}
