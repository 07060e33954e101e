package role

import "github.com/kiloraft/kiloraft/internal/codec"

// Deposit makes a KindReplay store or return rows that wait in a shard for their replay. It exists from cluster version
// 16 on. The command's Key names the deposit, and must be a key that never has a value.
type Deposit struct {
	// Revision is above the standby's position when the deposit is made. Garbage collection removes the deposit once
	// the shard's threshold has reached it.
	Revision uint64
	// Read returns the rows in the result's Value, which is empty if they are gone. Otherwise the command's Value
	// replaces them, and may be empty.
	Read bool
}

// Encode returns the Expect of a command.
func (d Deposit) Encode() []byte {
	var read byte
	if d.Read {
		read = 1
	}
	return codec.AppendUvarints([]byte{read}, d.Revision)
}

// DecodeDeposit decodes what Encode returned.
func DecodeDeposit(b []byte) (Deposit, error) {
	r := codec.NewReader(b)
	read, revision := r.Byte(), r.Uvarint()
	if read > 1 || revision == 0 || revision > revisionEnd {
		r.Fail("a deposit with action %d and revision %d", read, revision)
	}
	return Deposit{Revision: revision, Read: read == 1}, r.Done()
}
