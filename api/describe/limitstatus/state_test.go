package limitstatus

import (
	"slices"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestStatesAndWords(t *testing.T) {
	const deleteOrRaise = "delete keys (find them with `kiloraft usage a/`), or raise the limit with `kiloraft limit set a/ "
	prefix := func(keys, bytes, rate uint64) *pb.Limit {
		return &pb.Limit{Prefix: []byte("a/"), Keys: keys, Bytes: bytes, Rate: rate}
	}
	cases := []struct { // in the order of Pressing
		info  *pb.LimitInfo
		state State
		text  string
	}{
		{&pb.LimitInfo{Limit: prefix(1000, 1<<20, 10), Quota: &pb.QuotaUse{Keys: 1204, Bytes: 1, Full: true}}, Full,
			`prefix "a/": full at 1,204 of 1,000 keys (120 %); new keys are rejected; reads, deletes and small updates still work; ` + deleteOrRaise + "--keys N`"},
		{&pb.LimitInfo{Limit: prefix(1000, 0, 0), Quota: &pb.QuotaUse{Full: true}}, Full, ""},
		{&pb.LimitInfo{Limit: &pb.Limit{User: "o'\x1b", Rate: 100}, Rate: &pb.RateUse{BusiestNodePerSecond: 49.6, RefusedPerSecond: 0.1}}, Throttled,
			`user "o'\x1b": throttled at 50 of 100 requests per second on one node (50 %); ` +
				`1 request per second rejected; ` +
				"slow its clients down, or raise the limit with `kiloraft limit set --for-user 'o'\\''\\x1b' --rate N`"},
		{&pb.LimitInfo{Limit: prefix(1000, 1<<20, 0), Quota: &pb.QuotaUse{Keys: 999, Bytes: 900 << 10}}, Near,
			`prefix "a/": near its limit at 999 of 1,000 keys (99 %) and 900 KiB of 1.0 MiB (87 %); new keys will be rejected at 100 %; ` + deleteOrRaise + "--keys N --bytes SIZE`"},
		{&pb.LimitInfo{Limit: prefix(5, 0, 100), Rate: &pb.RateUse{BusiestNodePerSecond: 80}}, Near,
			`prefix "a/": near its limit at 80 of 100 requests per second on one node (80 %); requests above the rate will be rejected; ` +
				"slow its clients down, or raise the limit with `kiloraft limit set a/ --rate N`"},
		{&pb.LimitInfo{Limit: prefix(1000, 0, 100), Quota: &pb.QuotaUse{Keys: 799, Bytes: 1 << 40}, Rate: &pb.RateUse{AdmittedPerSecond: 200, BusiestNodePerSecond: 79}}, OK, ""},
		{&pb.LimitInfo{Limit: prefix(1000, 0, 0)}, Unknown, ""},
		{&pb.LimitInfo{Limit: prefix(0, 0, 5)}, Unknown, ""},
	}
	var all []*pb.LimitInfo
	for _, c := range cases {
		if all = append(all, c.info); Of(c.info) != c.state {
			t.Errorf("%v is %s, want %s", c.info, Of(c.info), c.state)
		}
		if got := Describe(c.info).String(); c.text != "" && got != c.text {
			t.Errorf("got  %s\nwant %s", got, c.text)
		}
	}
	want := slices.Clone(all[:5])
	if slices.Reverse(all); !slices.Equal(Pressing(all), want) {
		t.Errorf("pressing: %v", Pressing(all))
	}
}
