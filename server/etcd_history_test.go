package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

func TestHistoryFlagsBecomeSettings(t *testing.T) {
	const ran = "snapshot.rate=256MiB "
	for _, c := range []struct {
		name, flag, settings string
		want                 string
	}{
		{"new", "off", "", "[{etcd.compaction off} {etcd.history_size 2147483648}]"},
		{"flag removed", "off", ran + "etcd.compaction=8h etcd.history_size=0", "[{etcd.compaction off}]"},
		{"a larger size", "off", ran + "etcd.compaction=retention etcd.history_size=20GiB", "[]"},
		{"a small quota removed", "off", ran + "etcd.compaction=retention etcd.history_size=1MiB",
			"[{etcd.history_size 2147483648}]"},
		{"upgraded", "8h", ran + "kv.retention=8h",
			"[{etcd.compaction 8h} {kv.retention 10m} {etcd.history_size 0}]"},
		{"upgraded with a short period", "1m", ran + "kv.retention=1m",
			"[{etcd.compaction 1m} {etcd.history_size 0}]"},
		{"upgraded without flags", "off", ran, "[{etcd.compaction retention} {etcd.history_size 0}]"},
		{"and started again", "off", ran + "etcd.compaction=retention etcd.history_size=0", "[]"},
		{"an operator's retention", "8h", ran + "kv.retention=8h etcd.history_size=0", "[{etcd.compaction 8h}]"},
	} {
		var values []catalog.SettingValue
		for _, s := range catalog.Settings() {
			v := catalog.SettingValue{Setting: s, Value: s.Default}
			if _, text, ok := strings.Cut(c.settings, s.Name+"="); ok {
				v, _ = s.ParseValue(strings.Fields(text)[0])
			}
			values = append(values, v)
		}
		policy, _ := autocompact.Parse(c.flag)
		h := historyFlags{flags: &member.Config{Compaction: policy}}
		if got := fmt.Sprint(h.changes(values)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
