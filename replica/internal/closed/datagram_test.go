package closed

import (
	"flag"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func closeDatagram(kind byte, m Message) []byte { return AppendMessage([]byte{kind}, m) }

var update = flag.Bool("update", false, "write the golden files")

var sampleAnswer = Message{7, 300, Revision{301, 2, raftgroup.Position{Index: 1000, Term: 5}}}

func TestFormatOfCloseDatagrams(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_close_datagrams", *update)
	s.Bytes("a question", closeDatagram(Question, sampleAnswer))
	s.Bytes("a closure", closeDatagram(Answer, sampleAnswer))
	s.Check()
}

func FuzzDecodeDatagram(f *testing.F) {
	f.Add(closeDatagram(Question, sampleAnswer))
	f.Add(closeDatagram(Answer, sampleAnswer))
	f.Fuzz(func(t *testing.T, b []byte) {
		messages, err := DecodeDatagram(b)
		if err != nil {
			return
		}
		encoded := []byte{b[0]}
		for _, m := range messages {
			encoded = AppendMessage(encoded, m)
		}
		if again, err := DecodeDatagram(encoded); err != nil || !reflect.DeepEqual(again, messages) {
			t.Errorf("%v becomes %v: %v", messages, again, err)
		}
	})
}
