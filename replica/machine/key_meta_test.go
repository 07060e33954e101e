package machine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestVersionsRecordTheLifeOfTheirKey(t *testing.T) {
	leased := put("k", "1")
	leased.Lease = 9
	runSteps(t, []step{
		{5, 1, remove("k"), "at 5"},
		{6, 2, leased, "at 6"},
		{7, 2, retry(leased, 5), "at 6"},
		{7, 2, retry(put("k", "1"), 5), "*shard.InvalidError: " + errOperationIDReused.Error()},
		{7, 3, retry(batch("-k", "k=2", ""), 6), "at 0"}, // a marker
		{8, 4, batch("", "k=2", ""), "at 8 holds [ @8]"},
		{9, 5, deleteRange("k", "l", 5), "at 9 count 1"},
		{10, 6, batch("", "-k", ""), "at 10 holds [ @10]"},
		{11, 7, put("k", "3"), "at 11"},
		{0, 8, prepare(2, batch("", "k=4", "")), written},
		{0, 9, resolve(2, 12, true), "at 0"},
		{13, 10, remove("k"), "at 13"},
	}, func(t *testing.T, b *fixture) {
		v := b.engine.NewView()
		defer v.Close()
		versions, err := v.Versions(key("k"), shard.PageRowsMax)
		got := ""
		for _, x := range slices.Backward(versions) {
			got += fmt.Sprintf("%d:%d ", x.Revision, x.Header.KeyMeta)
		}
		if want := "5:{0 0 0} 6:{6 1 9} 7:{0 0 0} 8:{6 2 0} 9:{0 1 0} 10:{0 0 0} 11:{11 1 0} 12:{11 2 0} 13:{0 1 0} "; err != nil || got != want {
			t.Errorf("%s, %v; want %s", got, err, want)
		}
	})
}

func TestBatchResultsHaveKeyMeta(t *testing.T) {
	leased := put("k", "1")
	leased.Lease = 9
	runSteps(t, []step{
		{5, 1, put("m", "1"), "at 5"},
		{6, 2, leased, "at 6"},
		{7, 3, retry(batch("-k", "k=2", ""), 6), "at 0"}, // a marker
	}, func(t *testing.T, b *fixture) {
		v := b.engine.NewView()
		defer v.Close()
		for _, reverse := range []bool{false, true} {
			c := batch("", "l=1 m=2 ?k ?l ?m", "")
			c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindScan, Key: key("k"), End: key("n"), Reverse: reverse})
			res, err := EvaluateLists(v, 0, &c, 7)
			if err != nil {
				t.Fatal(err)
			}
			res.SetOwnRevision(8)
			gets, rows := res.Results[2:5], res.Results[5].Rows
			if reverse {
				slices.Reverse(rows)
			}
			for i, want := range []shard.KeyMeta{{CreateRevision: 6, Version: 1, Lease: 9}, {CreateRevision: 8, Version: 1}, {CreateRevision: 5, Version: 2}} {
				if gets[i].KeyMeta != want || rows[i].KeyMeta != want {
					t.Errorf("key %q: get %+v, scan %+v, want %+v", rows[i].Key, gets[i].KeyMeta, rows[i].KeyMeta, want)
				}
			}
		}
	})
}
