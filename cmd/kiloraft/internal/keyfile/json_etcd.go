package keyfile

import "cmp"

// heldMax bounds the records that wait for the first value of their answer. So their keys take up to 32 MiB.
const heldMax = 4096

// answer is the array kvs of `etcdctl get -w json`. etcdctl leaves out an empty value, and with --keys-only every
// value. So a missing value is empty only if another record of the same answer has one.
type answer struct {
	*source
	hasValues bool
	held      []Record
}

func (r jsonReader) readAnswer(p *page) error {
	if err := r.expect('['); err != nil {
		return err
	}
	a := &answer{source: r.source, hasValues: r.EmptyValues}
	err := r.readElements(func(o object) error {
		p.keys++
		return a.add(o)
	})
	if err == nil && len(a.held) > 0 {
		return &LineError{a.held[0].Line, errNoValue}
	}
	return err
}

func (a *answer) add(o object) error {
	record, err := o.record(&converter{Options: Options{Base64: All, EmptyValues: true}})
	if err = cmp.Or(err, record.check()); err != nil {
		return &LineError{o.line, err}
	}
	a.held, a.hasValues = append(a.held, o.annotate(record)), a.hasValues || len(record.Value) > 0
	switch {
	case !a.hasValues && len(a.held) > heldMax:
		return &LineError{a.held[0].Line, errNoValue}
	case !a.hasValues:
		a.recordBytes = 0
		return nil
	}
	for _, held := range a.held {
		if err := a.yield(held, nil); err != nil {
			return err
		}
	}
	a.held = nil
	return nil
}
