package revocation

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// EntriesMax bounds a List.
const EntriesMax = 4000

// ErrFull refuses an entry beyond EntriesMax.
var ErrFull = fmt.Errorf("the list of revoked certificates is limited to %d entries; use `kiloraft cert revoke --undo` "+
	"to remove those whose certificates have expired, or whose CA is no longer trusted", EntriesMax)

// Entry concerns one certificate if it has a Serial. Otherwise it covers those with its Name that were issued up to its
// time.
type Entry struct {
	Name      string // with a Serial it may be "", unless the entry is Exempt
	Serial    string
	Issuer    string // with a Serial; "": any
	UnixNanos int64  // when the entry was made
	// Exempt, with a Serial and an Issuer, accepts a certificate although an earlier entry covers its name.
	Exempt bool
}

// EntryFor returns the entry that revokes exactly one certificate.
func EntryFor(c Certificate, unixNanos int64) Entry {
	return Entry{Name: c.Name, Serial: c.Serial, Issuer: c.Issuer, UnixNanos: unixNanos}
}

// Check returns an error if a List cannot have the entry.
func (e Entry) Check() error {
	switch serial, _ := ParseSerial(e.Serial); {
	case e.Name != cut(e.Name) || e.Issuer != cut(e.Issuer):
		return fmt.Errorf("a name must be UTF-8 text of at most %d bytes", TextBytesMax)
	case serial != e.Serial:
		return fmt.Errorf("%+.130q is not a serial number", e.Serial)
	case e.Serial == "" && (e.Name == "" || e.Issuer != "" || e.Exempt), e.UnixNanos < 0:
		return errors.New("an entry needs a name or a serial number, and a time")
	}
	return nil
}

// compareKeys orders entries by what they concern. Those of names come first.
func compareKeys(a, b Entry) int {
	if a.Serial == "" && b.Serial == "" {
		return cmp.Compare(a.Name, b.Name)
	}
	return cmp.Or(cmp.Compare(a.Serial, b.Serial), cmp.Compare(a.Issuer, b.Issuer))
}

// List is sorted by compareKeys. It is immutable: changes return another one.
type List []Entry

func (l List) find(key Entry) (Entry, bool) {
	if i, found := slices.BinarySearchFunc(l, key, compareKeys); found {
		return l[i], true
	}
	return Entry{}, false
}

// Covers reports whether a certificate is revoked. It is cheap unless an entry has the name or the serial number.
func (l List) Covers(c *x509.Certificate) bool {
	if len(l) == 0 {
		return false
	}
	_, mentioned := l.find(Entry{Name: cut(c.Subject.CommonName)})
	if !mentioned && l[len(l)-1].Serial != "" {
		serial := c.SerialNumber.Text(16)
		i, _ := slices.BinarySearchFunc(l, Entry{Serial: serial}, compareKeys)
		mentioned = i < len(l) && l[i].Serial == serial
	}
	return mentioned && l.Includes(Of(c))
}

// Includes is Covers for the description of a certificate.
func (l List) Includes(c Certificate) bool {
	if e, found := l.find(Entry{Serial: c.Serial}); found && !e.Exempt {
		return true
	}
	own, hasOwn := l.find(Entry{Serial: c.Serial, Issuer: c.Issuer})
	if hasOwn && !own.Exempt {
		return true
	}
	name, found := l.find(Entry{Name: c.Name})
	isExempt := hasOwn && own.Name == c.Name && own.UnixNanos > name.UnixNanos
	return found && !isExempt && c.Issued.UnixNano() <= name.UnixNanos
}

// Revoke returns the list with an entry. The time of a name only moves forward, and its exemptions end. It fails with
// ErrFull.
func (l List) Revoke(e Entry) (List, error) {
	earlier, found := l.find(e)
	switch {
	case e.Serial == "":
		for _, other := range l {
			if other.Name == e.Name && other.Exempt {
				e.UnixNanos = max(e.UnixNanos, other.UnixNanos) // so that no Merge brings the exemption back
			}
		}
		e.UnixNanos = max(e.UnixNanos, earlier.UnixNanos)
		return l.withoutName(e.Name).with(e)
	case found && !earlier.Exempt:
		return l, nil
	}
	e.UnixNanos = max(e.UnixNanos, earlier.UnixNanos+1)
	return l.with(e)
}

// Undo returns the list without the entries of a name, or without those of a serial number. An entry without an Issuer
// stands for all issuers.
func (l List) Undo(e Entry) List {
	if e.Serial == "" {
		return l.withoutName(e.Name)
	}
	return l.without(func(other Entry) bool {
		anyIssuer := e.Issuer == "" || other.Issuer == ""
		return other.Serial == e.Serial && !other.Exempt && (anyIssuer || other.Issuer == e.Issuer)
	})
}

// Accept returns a list that does not cover a certificate, and still covers the others of its name. It fails with
// ErrFull.
func (l List) Accept(c Certificate, unixNanos int64) (List, error) {
	exemption := EntryFor(c, unixNanos)
	if l = l.Undo(exemption); !l.Includes(c) {
		return l, nil
	}
	name, _ := l.find(Entry{Name: c.Name})
	exemption.Exempt, exemption.UnixNanos = true, max(unixNanos, name.UnixNanos+1)
	return l.with(exemption)
}

// Merge returns the entries of both lists. Of two that concern the same, the later one counts. It fails with ErrFull.
func (l List) Merge(other List) (List, error) {
	merged := slices.Concat(l, other)
	slices.SortStableFunc(merged, func(a, b Entry) int {
		return cmp.Or(compareKeys(a, b), cmp.Compare(b.UnixNanos, a.UnixNanos))
	})
	merged = slices.CompactFunc(merged, func(a, b Entry) bool { return compareKeys(a, b) == 0 })
	if len(merged) > EntriesMax {
		return l, ErrFull
	}
	return merged, nil
}

// NotAfter returns the list without a time that is later than unixNanos.
func (l List) NotAfter(unixNanos int64) List {
	l = slices.Clone(l)
	for i := range l {
		l[i].UnixNanos = min(l[i].UnixNanos, unixNanos)
	}
	return l
}

func (l List) with(e Entry) (List, error) {
	return l.without(func(other Entry) bool { return compareKeys(other, e) == 0 }).Merge(List{e})
}

// withoutName keeps the certificates of that name that were revoked one by one.
func (l List) withoutName(name string) List {
	return l.without(func(e Entry) bool { return e.Name == name && (e.Serial == "" || e.Exempt) })
}

func (l List) without(matches func(Entry) bool) List {
	return slices.DeleteFunc(slices.Clone(l), matches)
}
