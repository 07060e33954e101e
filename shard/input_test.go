package shard

import (
	"errors"
	"fmt"
	"testing"
)

// The fields are spelled out, because nodes of other releases send them.
func TestRefusedInput(t *testing.T) {
	for err, want := range map[error]Input{
		nil: NoInput, ErrBusy: NoInput, ErrRangeTooWide: InputBatch, &InvalidError{Field: "watch"}: InputWatch,
		&InvalidError{Field: "value"}: InputValue, &InvalidError{Field: "batch"}: InputBatch, &InvalidError{Field: "drain"}: InputDoneDrain,
		&InvalidError{Field: "source"}: InputSourceNode, &InvalidError{Field: "target"}: InputTargetNode,
		&InvalidError{Field: "--at"}: InputArgument, &InvalidError{Field: "key"}: InputOther, &InvalidError{}: InputOther,
	} {
		sent, _ := DecodeError(AppendError(nil, err))
		if got := RefusedInput(fmt.Errorf("put: %w", sent)); got != want {
			t.Errorf("%v refuses input %d, want %d", err, got, want)
		}
		if got := RefusedInput(errors.Join(sent, ErrUndetermined)); got != NoInput {
			t.Errorf("%v after an attempt with an open outcome refuses input %d", err, got)
		}
	}
}
