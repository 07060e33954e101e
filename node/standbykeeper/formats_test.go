package standbykeeper

import (
	"flag"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var updateGolden = flag.Bool("update", false, "write the golden files")

func TestFormatOfAStoppedStandby(t *testing.T) {
	continuity := &pb.Continuity{Processes: []*pb.Process{{Member: 1, Start: 2, Uptime: 7}}, Time: 8,
		RaftTerm: 3, RaftIndex: 4, Revision: 5}
	value, err := proto.Marshal(&pb.Record{State: pb.State_FOLLOWING, Continuity: continuity,
		Stopped: "x", LastRequest: 6})
	if err != nil {
		t.Fatal(err)
	}
	s := goldentest.NewSamples(t, "v10_standby_record", *updateGolden)
	s.Bytes("a standby that has stopped", value)
	s.Check()
}

func TestFormatOfACopyUnderWay(t *testing.T) {
	value, err := proto.Marshal(&pb.Record{State: pb.State_COPYING, Copied: &pb.Copied{Cursor: []byte("\x02k"),
		Revision: 9, Keys: 3, Witness: []byte("a"), WitnessRevision: 8, Repeated: true}})
	if err != nil {
		t.Fatal(err)
	}
	s := goldentest.NewSamples(t, "v10_standby_copied", *updateGolden)
	s.Bytes("a first copy", value)
	s.Check()
}

func TestFormatOfTheRevisionOfUsers(t *testing.T) {
	value, err := proto.Marshal(&pb.Record{State: pb.State_FOLLOWING, Source: &pb.Source{Id: "a", UsersRevision: 7}})
	if err != nil {
		t.Fatal(err)
	}
	s := goldentest.NewSamples(t, "v11_standby_users", *updateGolden)
	s.Bytes("a standby with users", value)
	s.Check()
}

func TestFormatOfCopiedPins(t *testing.T) {
	copied := &pb.Pins{Pins: []*kiloraftpb.Pin{{Prefix: []byte("eu/"), Locality: "region=eu"}}}
	value, err := proto.Marshal(&pb.Record{State: pb.State_FOLLOWING, Pins: copied})
	if err != nil {
		t.Fatal(err)
	}
	s := goldentest.NewSamples(t, "v16_standby_pins", *updateGolden)
	s.Bytes("a standby with a copied pin", value)
	s.Check()
}
