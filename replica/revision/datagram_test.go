package revision

import "testing"

// Any bytes are refused, or are read as they were written.
func FuzzDecodeDatagram(f *testing.F) {
	f.Add(encodeDatagram(datagramAllocate, 1, 300))
	f.Add(encodeDatagram(datagramAllocated, 1, 1<<40))
	f.Add(encodeDatagram(datagramAllocated, 1<<63, 0))
	f.Add(encodeDatagram(datagramAllocatedWithEnd, 1, 1<<40, 1<<39))
	f.Add([]byte{})
	f.Add([]byte{datagramAllocate, 0x80})
	f.Fuzz(func(t *testing.T, datagram []byte) {
		d, ok := decodeDatagram(datagram)
		if !ok {
			return
		}
		fields := []uint64{d.number, d.value}
		if d.kind == datagramAllocatedWithEnd {
			fields = append(fields, uint64(d.leaseEnd))
		}
		encoded := encodeDatagram(d.kind, fields...)
		if again, ok := decodeDatagram(encoded); !ok || again != d || len(encoded) > len(datagram) {
			t.Fatalf("%x is read as %+v, and that as %+v", datagram, d, again)
		}
	})
}
