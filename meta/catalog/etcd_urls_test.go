package catalog

import (
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestEtcdURLsCountForTheirIncarnation(t *testing.T) {
	h := newFixture(t)
	start := func(incarnation uint64) {
		if err := h.register(router.NodeRecord{ID: 2, Address: "b:1", Incarnation: incarnation}); err != nil {
			t.Fatal(err)
		}
	}
	record := func(incarnation uint64, url string) {
		h.wait(func(done func()) {
			h.RecordEtcdURLs(EtcdURLsRecord{Node: 2, Incarnation: incarnation, URLs: []string{url}}, func(err error) {
				if done(); err != nil {
					t.Error(err)
				}
			})
		})
	}
	expect := func(when string, want ...string) {
		t.Helper()
		if got, err := await(h, h.ListEtcdURLs); err != nil || !reflect.DeepEqual(got[2], want) {
			t.Errorf("%s: %v, %v; want %v", when, got, err, want)
		}
	}
	start(1)
	record(1, "https://b:1")
	expect("after the first start", "https://b:1")
	start(2)
	expect("after a start without the port")
	start(3)
	record(3, "https://b:3")
	record(1, "https://b:1")
	expect("after a late write of an earlier start", "https://b:3")
	h.kv.Put(router.NodeKey(2), router.AppendNodeRecord(nil, &router.NodeRecord{ID: 2, Incarnation: 3, State: shard.Removed}))
	expect("after its removal")
}

func TestFormatOfEtcdURLsRecord(t *testing.T) {
	s := goldentest.NewSamples(t, "v5_etcd_urls_record", *update)
	s.Bytes("key", etcdURLsKey(300))
	want := EtcdURLsRecord{Node: 300, Incarnation: 7, URLs: []string{"https://n1.example.org:2379", "http://[::1]:2381"}}
	if got, err := decodeEtcdURLsRecord(s.Bytes("two URLs", appendEtcdURLsRecord(nil, &want))); !reflect.DeepEqual(got, want) || err != nil {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestAcceptedEtcdURLsRecords(t *testing.T) {
	l := goldentest.NewList(t, "etcd_urls_record", *update)
	b := appendEtcdURLsRecord(nil, &EtcdURLsRecord{Node: 1, Incarnation: 1, URLs: []string{"http://a:1"}})
	l.Values("format", b, 0, goldentest.ErrorOf(decodeEtcdURLsRecord))
	l.Extension("record", b, goldentest.ErrorOf(decodeEtcdURLsRecord))
	l.Check()
}

func FuzzDecodeEtcdURLsRecord(f *testing.F) {
	f.Add(appendEtcdURLsRecord(nil, &EtcdURLsRecord{Node: 1, Incarnation: 1, URLs: []string{"http://a:1"}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if record, err := decodeEtcdURLsRecord(b); err == nil {
			if again, err := decodeEtcdURLsRecord(appendEtcdURLsRecord(nil, &record)); err != nil || !reflect.DeepEqual(again, record) {
				t.Errorf("%+v becomes %+v, %v", record, again, err)
			}
		}
	})
}
