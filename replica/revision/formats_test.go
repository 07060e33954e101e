package revision

import (
	"flag"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfRevisions(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_revisions", *update)
	s.Bytes("key of the record", RecordKey())
	s.Bytes("record of a new cluster", InitialRecord().Encode())
	record := Record{Bound: 1 << 40, Compacted: 300}
	if got, err := DecodeRecord(s.Bytes("record", record.Encode())); got != record || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Bytes("datagram: allocate", encodeDatagram(datagramAllocate, 300, 7))
	s.Bytes("datagram: allocated", encodeDatagram(datagramAllocated, 300, 1<<40))
	s.Check()
}

func TestFormatOfLeaseEnds(t *testing.T) {
	s := goldentest.NewSamples(t, "v4_lease_ends", *update)
	datagram := s.Bytes("datagram: allocated with end", encodeDatagram(datagramAllocatedWithEnd, 300, 1<<40, 1<<39))
	if got, ok := decodeDatagram(datagram); !ok || got != (decodedDatagram{datagramAllocatedWithEnd, 300, 1 << 40, 1 << 39, 0}) {
		t.Errorf("decoded %+v, %v", got, ok)
	}
	s.Check()
}

func TestFormatOfVouchedRequests(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_vouchers", *update)
	datagram := s.Bytes("datagram: allocate vouched", encodeDatagram(datagramAllocateVouched, 300, 7, 1<<32+5))
	want := decodedDatagram{kind: datagramAllocateVouched, number: 300, value: 7, voucher: 1<<32 + 5}
	if got, ok := decodeDatagram(datagram); !ok || got != want {
		t.Errorf("decoded %+v, %v", got, ok)
	}
	s.Check()
}

func TestAcceptedRevisions(t *testing.T) {
	l := goldentest.NewList(t, "revisions", *update)
	l.Constants("declared kind of datagram", "datagramAllocate")
	l.Extension("datagram", encodeDatagram(datagramAllocate, 300, 7), func(b []byte) error {
		if _, ok := decodeDatagram(b); !ok {
			return shard.ErrMalformed
		}
		return nil
	})
	l.Extension("record", InitialRecord().Encode(), goldentest.ErrorOf(DecodeRecord))
	l.Check()
}
